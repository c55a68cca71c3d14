//! The stopped calls and children that may still be working under a permit of the run. They are stored as JSON in the run's
//! state, and fields may only be added.

use std::collections::BTreeMap;

use callboard_types::limits;
use serde::{Deserialize, Serialize};

use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Phase},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Request {
    name: String,
    token: String,
    since: i64,
    /// When the returned permits stop waiting for it. Its own clean-up may need one of them.
    until: Option<i64>,
    is_overdue: bool,
}

/// The calls and children by ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unanswered(BTreeMap<String, Request>);

impl Unanswered {
    /// Adds the calls and children among these stopped operations.
    pub(super) fn add<'a>(&mut self, token: &str, stopped: impl Iterator<Item = &'a Pending>) {
        let is_sent = |it: &&Pending| {
            matches!(it.kind, Kind::Call | Kind::Child) && it.state == Phase::Waiting
        };
        for sent in stopped.filter(is_sent) {
            if self.0.len() < limits::RUN_PENDING_MAX && !self.0.contains_key(&sent.ticket) {
                let request = Request {
                    name: sent.name.clone(),
                    token: token.to_owned(),
                    since: sent.since,
                    ..Request::default()
                };
                self.0.insert(sent.ticket.clone(), request);
            }
        }
    }

    pub(super) fn on_reply(&mut self, cx: &mut Context<'_>, ticket: &str) {
        cx.changes.must_save |= self.0.remove(ticket).is_some();
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the token, the name and the beginning of each operation for which permits wait.
    pub(super) fn running(&self) -> impl Iterator<Item = (&str, &str, i64)> {
        self.0.values().filter(|it| !it.is_overdue).map(|it| (&*it.token, &*it.name, it.since))
    }

    /// Limits the wait for each operation for which a returned permit waits.
    pub(super) fn begin_waits(
        &mut self,
        cx: &mut Context<'_>,
        is_awaited: impl Fn((&str, &str, i64)) -> bool,
    ) {
        for sent in self.0.values_mut().filter(|it| it.until.is_none() && !it.is_overdue) {
            if is_awaited((&sent.token, &sent.name, sent.since)) {
                sent.until = Some(cx.now.after(limits::CLEAN_UP_PERMIT_WAIT_MAX_MS));
                cx.changes.must_save = true;
            }
        }
    }

    pub(crate) fn next_due(&self) -> Option<i64> {
        self.0.values().filter_map(|it| it.until).min()
    }

    /// Ends the waits that are due. Returns the name of one such operation.
    pub(super) fn on_due(&mut self, cx: &mut Context<'_>) -> Option<String> {
        let mut overdue = None;
        for sent in self.0.values_mut() {
            if sent.until.take_if(|until| *until <= cx.now.wall).is_some() {
                sent.is_overdue = true;
                cx.changes.must_save = true;
                overdue = Some(sent.name.clone());
            }
        }
        overdue
    }
}
