//! Reads a run's state together with the journal that belongs to it.

use callboard_proto::{gateway::v1::GetStateRequest, types::v1::ActorId};
use callboard_types::{limits, queries::LOG_ACTION};
use callboard_workflow::{Entry, RunState};
use serde::Deserialize;
use serde_json::json;

use crate::{
    actor_ref::name_of,
    args::Global,
    connection::Connection,
    failure::{Exit, Failure},
    read_call::{ReadCall, invalid_reply},
};

const ATTEMPTS_MAX: usize = 50;

/// A run at one moment.
pub(crate) struct StoredRun {
    pub(crate) actor: ActorId,
    pub(crate) state: RunState,
    pub(crate) journal: Vec<Entry>,
}

#[derive(Deserialize)]
struct LogPage {
    entries: Vec<LogEntry>,
    #[serde(default)]
    more: bool,
}

#[derive(Deserialize)]
struct LogEntry {
    position: u64,
    value: Entry,
}

impl StoredRun {
    /// Returns `None` if the run does not exist.
    pub(crate) async fn read(
        global: &Global,
        connection: &Connection,
        actor: ActorId,
    ) -> Result<Option<Self>, Failure> {
        let call = ReadCall::new(global, connection, actor, LOG_ACTION);
        let mut latest = read_state(&call).await?;
        for _ in 0..ATTEMPTS_MAX {
            let Some(state) = latest else { return Ok(None) };
            let journal = read_journal(&call, state.entries as usize).await?;
            latest = read_state(&call).await?;
            // While the token is unchanged, the journal only grows, so its first entries match the earlier state.
            let is_same_journal = latest.as_ref().is_some_and(|it| it.token == state.token);
            let is_complete = journal.len() as u64 == state.entries;
            if (is_same_journal && is_complete) || latest.as_ref() == Some(&state) {
                return Ok(Some(Self { actor: call.actor, state, journal }));
            }
        }
        let text = format!("{} restarts faster than its journal can be read", name_of(&call.actor));
        Err(Failure::new(Exit::Conflict, "RUN_CONFLICT", text).advice("repeat the command"))
    }
}

async fn read_state(call: &ReadCall<'_>) -> Result<Option<RunState>, Failure> {
    let request = GetStateRequest { actor: Some(call.actor.clone()), ..GetStateRequest::default() };
    let read = async || call.connection.gateway().get_state(request.clone()).await;
    let state = call.connection.call_with_retry(read).await?.state.filter(|it| !it.data.is_empty());
    let parsed = state.map(|state| serde_json::from_slice(&state.data)).transpose();
    parsed.map_err(|error| invalid_reply(error).at(&name_of(&call.actor)))
}

async fn read_journal(call: &ReadCall<'_>, count: usize) -> Result<Vec<Entry>, Failure> {
    let mut journal = Vec::new();
    let mut after = 0;
    let mut has_more = true;
    while has_more && journal.len() < count {
        let limit = limits::QUERY_PAGE_ROWS_MAX.min(count - journal.len());
        let page = call.get::<LogPage>(&json!({ "after": after, "limit": limit })).await;
        let page = page.map_err(|failure| failure.at(&name_of(&call.actor)))?;
        after = page.entries.last().map_or(after, |entry| entry.position);
        has_more = page.more;
        journal.extend(page.entries.into_iter().map(|entry| entry.value));
    }
    Ok(journal)
}
