//! Queries the runs of several workflows and statuses as one list, newest first. The declared query `runs` has only one
//! status, so this is an ad-hoc query on the same index. Limiters have no status, and never match.

use std::str::FromStr;

use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use callboard_proto::types::v1::ActorId;
use callboard_types::{limits, queries::QUERY_ACTION};
use futures::{Stream, StreamExt as _, stream};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    actor_ref::ActorRef,
    args::Global,
    connection::Connection,
    failure::Failure,
    read_call::{ReadCall, invalid_reply},
};

/// A row of the list. The order of the fields is the sort order.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ListedRun {
    pub(super) started_at: i64,
    pub(crate) id: String,
    workflow: String,
    pub(super) status: String,
    pub(super) finished_at: Option<i64>,
    /// Set while an operation keeps failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) failing: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) warnings: Option<Vec<ListedWarning>>,
}

/// A warning without its message, which `describe` shows.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct ListedWarning {
    pub(super) reason: String,
}

impl ListedRun {
    pub(super) fn run(&self) -> ActorRef {
        ActorRef { actor_type: self.workflow.clone(), key: self.id.clone() }
    }

    /// Returns the cursor that continues after this run.
    pub(super) fn cursor(&self) -> String {
        BASE64_URL_SAFE_NO_PAD.encode(json!([self.started_at, self.id, self.workflow]).to_string())
    }
}

impl FromStr for ListedRun {
    type Err = &'static str;

    fn from_str(cursor: &str) -> Result<Self, Self::Err> {
        let json = BASE64_URL_SAFE_NO_PAD.decode(cursor).unwrap_or_default();
        let (started_at, id, workflow) =
            serde_json::from_slice(&json).map_err(|_| "this command did not print this cursor")?;
        Ok(Self { started_at, id, workflow, ..Self::default() })
    }
}

#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Page {
    pub(super) runs: Vec<ListedRun>,
    pub(super) has_more: bool,
}

/// One workflow's page, or the changes to it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Reply {
    rows: Option<Vec<ListedRun>>,
    changes: Vec<Splice>,
    next_cursor: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Splice {
    index: usize,
    remove: usize,
    insert: Vec<ListedRun>,
}

impl Page {
    fn update(&mut self, workflow: &str, reply: Reply) -> Result<(), Failure> {
        if let Some(rows) = reply.rows {
            self.runs = rows;
        }
        for Splice { index, remove, insert } in reply.changes {
            if index.saturating_add(remove) > self.runs.len() {
                return Err(invalid_reply("a change refers to a row that is not in the page"));
            }
            self.runs.splice(index..index + remove, insert);
        }
        self.runs.iter_mut().for_each(|run| workflow.clone_into(&mut run.workflow));
        self.has_more = reply.next_cursor.is_some();
        Ok(())
    }

    fn merge<'a>(pages: impl Iterator<Item = &'a Self> + Clone, size: usize) -> Self {
        // The node can end a page early. Older runs of other workflows must then wait for the next page.
        let oldest = pages.clone().filter(|it| it.has_more).filter_map(|it| it.runs.last()).max();
        let all = pages.flat_map(|page| &page.runs);
        let mut runs: Vec<_> = all.filter(|run| Some(*run) >= oldest).cloned().collect();
        runs.sort_by(|one, other| other.cmp(one));
        let has_more = oldest.is_some() || runs.len() > size;
        runs.truncate(size);
        Self { runs, has_more }
    }
}

/// A selection of runs.
pub(crate) struct RunQuery<'a> {
    calls: Vec<ReadCall<'a>>,
    statuses: Value,
    pub(super) page_size: usize,
    pub(super) only_failing: bool,
    pub(super) after: Option<ListedRun>,
}

impl<'a> RunQuery<'a> {
    pub(crate) fn new(
        global: &'a Global,
        connection: &'a Connection,
        workflows: &[impl ToString],
        statuses: &[impl Serialize],
    ) -> Self {
        let calls = workflows.iter().map(|name| {
            let system = global.system.clone();
            let actor = ActorId { system, r#type: name.to_string(), key: String::new() };
            ReadCall::new(global, connection, actor, QUERY_ACTION)
        });
        let page_size = limits::QUERY_PAGE_ROWS_MAX;
        Self {
            calls: calls.collect(),
            statuses: json!(statuses),
            page_size,
            only_failing: false,
            after: None,
        }
    }

    pub(super) async fn next_page(&mut self) -> Result<Page, Failure> {
        let mut pages = vec![Page::default(); self.calls.len()];
        for (call, page) in self.calls.iter().zip(&mut pages) {
            let workflow = &call.actor.r#type;
            page.update(workflow, call.get(&self.argument(workflow)).await?)?;
        }
        let page = Page::merge(pages.iter(), self.page_size);
        self.after = page.runs.last().cloned();
        Ok(page)
    }

    pub(crate) async fn all(mut self) -> Result<Vec<ListedRun>, Failure> {
        let mut runs = Vec::new();
        loop {
            let page = self.next_page().await?;
            runs.extend(page.runs);
            if !page.has_more {
                return Ok(runs);
            }
        }
    }

    /// Yields the page after each change, or `None` until every workflow has replied.
    pub(super) fn watch(&self) -> impl Stream<Item = Result<Option<Page>, Failure>> + Unpin {
        let replies = self.calls.iter().enumerate().map(|(at, call)| {
            Box::pin(stream::unfold(call.subscribe(), move |mut messages| async move {
                let reply = messages.next::<Reply>(&self.argument(&call.actor.r#type)).await;
                Some(((at, reply), messages))
            }))
        });
        let mut pages: Vec<Option<Page>> = vec![None; self.calls.len()];
        stream::select_all(replies).map(move |(at, reply)| {
            pages[at].get_or_insert_default().update(&self.calls[at].actor.r#type, reply?)?;
            let is_complete = pages.iter().all(Option::is_some);
            Ok(is_complete.then(|| Page::merge(pages.iter().flatten(), self.page_size)))
        })
    }

    fn argument(&self, workflow: &str) -> Value {
        let mut parameters = json!({ "statuses": self.statuses });
        let mut range = String::new();
        if let Some(after) = &self.after {
            let below = if workflow < after.workflow.as_str() { "<=" } else { "<" };
            range = format!("AND startedAt <= :at AND (startedAt < :at OR _key {below} :id)");
            parameters["at"] = json!(after.started_at);
            parameters["id"] = json!(after.id);
        }
        let failing = if self.only_failing { "AND failing = TRUE" } else { "" };
        let sql = format!(
            "SELECT _key AS id, status, startedAt, finishedAt, failing, warnings WHERE status IN :statuses {failing} \
             {range} ORDER BY startedAt DESC"
        );
        json!({ "sql": sql, "parameters": parameters, "pageSize": self.page_size })
    }
}
