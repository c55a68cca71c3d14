//! The requests that an execution cannot handle yet.

use std::collections::{BTreeSet, VecDeque};

use callboard_proto::host::v1::{WorkflowRequest, workflow_request::Request};
use callboard_types::limits;
use prost::Message as _;

use super::{asked::Asked, history::History, permits, tentative::Tentative};
use crate::state::RunState;

/// Requests that wait for the end of the replay, for other operations to end, or for the decision of a race.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    queue: VecDeque<Asked>,
    bytes: u64,
    /// The branches that have ended in races without a winner.
    branches: Vec<Asked>,
    /// The limits that were abandoned before they began. The host may release them all the same.
    abandoned_limits: BTreeSet<String>,
}

impl Deferred {
    pub(super) fn first(&self) -> Option<&WorkflowRequest> {
        self.queue.front().or(self.branches.first()).map(|asked| &asked.request)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Asked> {
        self.queue.iter()
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len() + self.branches.len()
    }

    /// Returns true if the waiting requests alone would overflow the journal.
    pub(super) fn is_full(&self) -> bool {
        self.len() + self.abandoned_limits.len() > limits::RUN_OPERATIONS_MAX as usize
            || self.bytes > limits::JOURNAL_BYTES_MAX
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

    /// Takes the oldest request that can begin after the replay.
    pub(super) fn take_next(&mut self, state: &RunState, tentative: &Tentative) -> Option<Asked> {
        let has_room = !self.queue.is_empty() && permits::has_room(state);
        self.remove(|it| (has_room || !permits::is_limit(it)) && !tentative.covers(&it.name))
    }

    /// Returns the requests that no tentative decision holds back.
    pub(super) fn open<'a>(
        &'a self,
        tentative: &'a Tentative,
    ) -> impl Iterator<Item = &'a WorkflowRequest> {
        self.queue.iter().map(|asked| &asked.request).filter(|it| !tentative.covers(&it.name))
    }

    /// Takes the oldest sleep or wait for a signal that `matches`.
    pub(super) fn take_wait(
        &mut self,
        tentative: &Tentative,
        matches: impl Fn(&WorkflowRequest) -> bool,
    ) -> Option<Asked> {
        self.remove(|it| {
            matches!(it.request, Some(Request::Sleep(_) | Request::Signal(_)))
                && !tentative.covers(&it.name)
                && matches(it)
        })
    }

    /// Takes the oldest limit that has only waited for the run to return a permit.
    pub(super) fn take_limit(&mut self, history: &History, tentative: &Tentative) -> Option<Asked> {
        self.remove(|it| {
            permits::is_limit(it)
                && !history.decisions.will_refuse(&it.name, it.shielded)
                && !tentative.covers(&it.name)
        })
    }

    /// Removes a request for which the function no longer waits. A patch stays, and so does a request that is about to be
    /// refused. Without their entries, a replay would answer them at once, before the function has stopped waiting.
    pub(super) fn abandon(&mut self, name: &str, tentative: &Tentative) -> Option<Asked> {
        let stays = |it: &WorkflowRequest| {
            matches!(it.request, Some(Request::Patch(_)))
                || !it.shielded && tentative.has_lost(name)
        };
        let asked = self.remove(|it| it.name == name && !stays(it))?;
        self.abandoned_limits.extend(permits::is_limit(&asked.request).then(|| name.to_owned()));
        Some(asked)
    }

    /// Handles the release of a limit that has not begun, and so has no permit. Returns false for any other name.
    pub(super) fn release_unbegun_limit(&mut self, name: &str) -> bool {
        self.abandoned_limits.remove(name)
            || self.queue.iter().any(|it| it.request.name == name && permits::is_limit(&it.request))
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Asked> + use<> {
        self.bytes = 0;
        std::mem::take(&mut self.queue).into_iter().chain(std::mem::take(&mut self.branches))
    }

    /// Returns the position of the next winner: the ended branch whose last operation ended first. The order of the
    /// requests would depend on the host's threads. Also returns true if a rival with an earlier outcome may end soon.
    pub(super) fn next_winner(
        &self,
        history: &History,
        tentative: &Tentative,
    ) -> Option<(usize, bool)> {
        let undecided = self.branches.iter().enumerate().filter(|(_, asked)| {
            history.get(&asked.request.name).is_none() && !tentative.covers(&asked.request.name)
        });
        let candidates = undecided.map(|(at, asked)| {
            let ends = history.branches(&asked.request.name, |name| tentative.has_lost(name));
            let own = ends.get(branch(asked)).copied().unwrap_or(0);
            (own, at, ends.values().any(|end| (1..own).contains(end)))
        });
        candidates.min().map(|(_, at, has_rival)| (at, has_rival))
    }

    /// Takes the request at that position, with the name of its branch.
    pub(super) fn take_winner(&mut self, at: usize) -> (WorkflowRequest, String) {
        let winner = branch(&self.branches[at]).to_owned();
        (self.branches.remove(at).request, winner)
    }
}

fn branch(asked: &Asked) -> &str {
    match &asked.request.request {
        Some(Request::RaceBranch(name)) => name,
        _ => "",
    }
}
