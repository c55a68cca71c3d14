//! The requests that an execution cannot handle yet.

use std::collections::VecDeque;

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::{CallError, limits};
use prost::Message as _;

use super::{history::History, tentative::Tentative};

/// A host's request, with the error that the node has found in the call that it describes.
#[derive(Debug)]
pub(super) struct Asked {
    pub(super) request: WorkflowRequest,
    pub(super) rejection: Option<Box<CallError>>,
}

/// Requests that wait for the end of the replay, for other operations to end, or for the decision of a race.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    queue: VecDeque<Asked>,
    bytes: u64,
    /// The branches that have ended in races without a winner.
    branches: Vec<Asked>,
}

impl Deferred {
    pub(super) fn first(&self) -> Option<&WorkflowRequest> {
        self.queue.front().or(self.branches.first()).map(|asked| &asked.request)
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len() + self.branches.len()
    }

    /// Returns true if the waiting requests alone would overflow the journal.
    pub(super) fn is_full(&self) -> bool {
        self.len() > limits::RUN_OPERATIONS_MAX as usize || self.bytes > limits::JOURNAL_BYTES_MAX
    }

    pub(super) fn push(&mut self, asked: Asked) {
        if matches!(asked.request.request, Some(Request::RaceBranch(_))) {
            return self.branches.push(asked);
        }
        self.bytes += asked.request.encoded_len() as u64;
        self.queue.push_back(asked);
    }

    pub(super) fn remove(&mut self, matches: impl Fn(&WorkflowRequest) -> bool) -> Option<Asked> {
        let at = self.queue.iter().position(|asked| matches(&asked.request))?;
        let asked = self.queue.remove(at)?;
        self.bytes -= asked.request.encoded_len() as u64;
        Some(asked)
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Asked> + use<> {
        let Self { queue, branches, .. } = std::mem::take(self);
        queue.into_iter().chain(branches)
    }

    /// Takes the winner of a race: the ended branch whose last operation ended first. The order of the requests would
    /// depend on the host's threads.
    ///
    /// A branch with an earlier outcome may be about to end too, so the race waits for it, unless the host `is_idle`.
    pub(super) fn take_winner(
        &mut self,
        history: &History,
        tentative: &Tentative,
        is_idle: bool,
    ) -> Option<(WorkflowRequest, String)> {
        let wins = |asked: &Asked| {
            let race = &asked.request.name;
            let has_ended = |name: &str| {
                self.branches.iter().any(|it| it.request.name == *race && branch(it) == name)
            };
            let ends = history.branches(race);
            let own = ends.get(branch(asked)).map_or(0, |(end, _)| *end);
            let is_ahead = |(name, (end, is_busy)): (&&str, &(u64, bool))| {
                *end < own && (has_ended(name) || !is_idle && !is_busy)
            };
            history.get(race).is_none() && !tentative.covers(race) && !ends.iter().any(is_ahead)
        };
        let at = self.branches.iter().position(wins)?;
        let winner = branch(&self.branches[at]).to_owned();
        Some((self.branches.remove(at).request, winner))
    }
}

fn branch(asked: &Asked) -> &str {
    match &asked.request.request {
        Some(Request::RaceBranch(name)) => name,
        _ => "",
    }
}
