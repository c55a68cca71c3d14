//! `callboard access whoami`.

use callboard_proto::control::v1::GetIdentityRequest;
use serde::Serialize;

use crate::{
    args::Global,
    failure::Failure,
    output::{self, Printable},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Identity {
    /// The principal's name. Empty if the node has authentication disabled.
    principal: String,
    groups: Vec<String>,
    expires_at_ms: i64,
}

impl Printable for Identity {
    const KIND: &'static str = "Identity";
    const COLUMNS: &'static [&'static str] = &["PRINCIPAL", "GROUPS", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        let format_cell = |text: String| if text.is_empty() { "-".into() } else { text };
        let groups = self.groups.join(" ");
        vec![
            format_cell(self.principal.clone()),
            format_cell(groups),
            output::time(self.expires_at_ms),
        ]
    }

    fn name(&self) -> String {
        self.principal.clone()
    }
}

/// Prints the identity that the node authenticates the user as.
pub(super) async fn run(global: &Global) -> Result<(), Failure> {
    let connection = global.connect().await?;
    let answer = connection.call(connection.access().get_identity(GetIdentityRequest {})).await?;
    let identity = Identity {
        principal: answer.principal,
        groups: answer.groups,
        expires_at_ms: answer.expires_at_ms,
    };
    if identity.principal.is_empty() {
        global.reporter().note("this node has authentication disabled and allows every request");
    }
    Ok(global.printer().one(&identity)?)
}
