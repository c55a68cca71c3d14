//! Numbers and sends the requests of an execution, and keeps each until its response arrives.

use std::collections::{HashMap, HashSet};

use callboard_proto::host::v1::{
    WorkflowEmpty, WorkflowNotice, WorkflowRequest, workflow_request::Request,
};

use super::notices::FIELD_IGNORED;
use crate::{
    Result,
    raw::{RunningAttempt, TurnHandle},
};

pub(super) struct Outbox {
    turn: TurnHandle,
    next_index: u32,
    unanswered: HashMap<u32, Sent>,
    /// Set while the function is polled, because a notice may have to precede its requests.
    pub(super) held: Option<Vec<WorkflowRequest>>,
    /// The reasons of the warnings that were sent.
    warnings: HashSet<String>,
    /// True once a notice has asked the node to block the run.
    pub(super) has_blocked: bool,
}

/// A request, and the receivers of its response.
#[derive(Default)]
pub(super) struct Sent {
    pub(super) request: WorkflowRequest,
    pub(super) operation: Option<u32>,
    /// The attempt whose end the request reports.
    pub(super) attempt: Option<RunningAttempt>,
}

impl Sent {
    pub(super) fn new(name: &str, request: Request) -> Self {
        let request =
            WorkflowRequest { name: name.to_owned(), request: Some(request), ..<_>::default() };
        Self { request, ..Self::default() }
    }
}

impl Outbox {
    pub(super) fn new(turn: TurnHandle) -> Self {
        Self {
            turn,
            next_index: 0,
            unanswered: HashMap::new(),
            held: None,
            warnings: HashSet::new(),
            has_blocked: false,
        }
    }

    /// Succeeds after the turn has ended, so that the function keeps waiting until the host drops it.
    pub(super) fn send(&mut self, mut sent: Sent) -> Result<()> {
        sent.request.index = self.next_index;
        self.turn.fit_request(&mut sent.request)?;
        self.next_index += 1;
        match &mut self.held {
            Some(held) => held.push(sent.request.clone()),
            None => drop(self.turn.send_request(sent.request.clone())),
        }
        if !matches!(sent.request.request, Some(Request::Idle(_))) {
            self.unanswered.insert(sent.request.index, sent);
        }
        Ok(())
    }

    /// Sends a small request whose response is not needed.
    pub(super) fn notify(&mut self, name: &str, request: Request) {
        let _always_fits = self.send(Sent::new(name, request));
    }

    pub(super) fn notice(&mut self, notice: WorkflowNotice) {
        // The node compares the ignored fields with those of the first execution, so it needs each of them.
        let key = if notice.reason == FIELD_IGNORED { &notice.message } else { &notice.reason };
        if self.turn.supports_updates() && (notice.blocks || self.warnings.insert(key.clone())) {
            self.has_blocked |= notice.blocks;
            self.notify("", Request::Notice(notice));
        }
    }

    pub(super) fn pause(&mut self, name: &str, is_paused: bool) {
        if self.turn.supports_updates() {
            self.notify(name, Request::Pause(is_paused));
        }
    }

    /// Returns a permit that may already be on its way to the function.
    pub(super) fn release(&mut self, name: &str) {
        if self.turn.supports_updates() {
            self.notify(name, Request::Release(WorkflowEmpty {}));
        }
    }

    /// Sends the notice, and then the held requests.
    pub(super) fn flush(&mut self, notice: Option<WorkflowNotice>) {
        let held = self.held.take();
        if let Some(notice) = notice {
            self.notice(notice);
        }
        for request in held.into_iter().flatten() {
            let _turn_is_over = self.turn.send_request(request);
        }
    }

    pub(super) fn take(&mut self, index: u32) -> Option<Sent> {
        self.unanswered.remove(&index)
    }
}
