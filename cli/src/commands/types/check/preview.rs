//! Asks the node what the deploy of a program would do to a type's indexes, queries, projection and logs.

use callboard_proto::{
    control::v1::{DeployChange, PreviewDeployRequest},
    host::v1::Register,
};
use serde::Serialize;
use tonic::{Code, Response};

use crate::{args::Global, connection::Connection, failure::Failure};

/// The effects of a deploy.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Preview {
    changes: Vec<Change>,
    log_entries_deleted: u64,
}

#[derive(Serialize)]
struct Change {
    subject: String,
    name: String,
    effect: String,
    before: String,
    after: String,
}

impl Preview {
    /// Returns `None` if the node runs an earlier release.
    pub(super) async fn read(
        global: &Global,
        connection: &Connection,
        mut registration: Register,
    ) -> Result<Option<Self>, Failure> {
        let mut request = PreviewDeployRequest {
            system: global.system.clone(),
            definition: registration.types.pop(),
            descriptor_set: registration.descriptor_set,
            page_token: String::new(),
        };
        let mut log_entries_deleted = 0;
        loop {
            let read_page =
                async || match connection.queries().preview_deploy(request.clone()).await {
                    Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                    page => page.map(|page| page.map(Some)),
                };
            let Some(page) = connection.call_with_retry(read_page).await? else {
                global.reporter().note("the node's release cannot show what a deploy would do");
                return Ok(None);
            };
            log_entries_deleted += page.log_entries_deleted;
            if page.next_page_token.is_empty() {
                let changes = page.changes.into_iter().map(Change::from).collect();
                return Ok(Some(Self { changes, log_entries_deleted }));
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Describes the deploy for a person.
    pub(super) fn lines(&self) -> Vec<String> {
        if self.changes.is_empty() {
            return vec![
                "A deploy would change no index, query, source or log setting.".to_owned(),
            ];
        }
        let mut lines = vec!["A deploy would:".to_owned()];
        for Change { subject, name, effect, before, after } in &self.changes {
            lines.push(format!("  {effect} the {subject} {name}"));
            let texts = [("before", before), ("after ", after)];
            for (label, text) in texts.into_iter().filter(|(_, text)| !text.is_empty()) {
                let words: Vec<&str> = text.lines().map(str::trim).collect();
                lines.push(format!("      {label}  {}", words.join(" ").trim()));
            }
        }
        if self.changes.iter().any(|change| change.subject == "log") {
            lines.push(format!("  delete {} log entries", self.log_entries_deleted));
        }
        lines
    }
}

impl From<DeployChange> for Change {
    fn from(change: DeployChange) -> Self {
        let DeployChange { subject, name, effect, before, after } = change;
        Self { subject, name, effect, before, after }
    }
}
