//! The cancelled children that may still be working under a permit of their parent. They are stored as JSON in the run's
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
struct EndingChild {
    name: String,
    token: String,
    since: i64,
    /// When the returned permits stop waiting for it. Its own clean-up may need one of them.
    until: Option<i64>,
    is_overdue: bool,
}

/// The children by ticket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndingChildren(BTreeMap<String, EndingChild>);

impl EndingChildren {
    /// Adds the children among these stopped operations.
    pub(super) fn add<'a>(&mut self, token: &str, stopped: impl Iterator<Item = &'a Pending>) {
        for child in stopped.filter(|it| it.kind == Kind::Child && it.state == Phase::Waiting) {
            if self.0.len() < limits::RUN_PENDING_MAX && !self.0.contains_key(&child.ticket) {
                let ending = EndingChild {
                    name: child.name.clone(),
                    token: token.to_owned(),
                    since: child.since,
                    ..EndingChild::default()
                };
                self.0.insert(child.ticket.clone(), ending);
            }
        }
    }

    pub(super) fn on_reply(&mut self, cx: &mut Context<'_>, ticket: &str) {
        cx.changes.must_save |= self.0.remove(ticket).is_some();
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the token, the name and the beginning of each child for which permits wait.
    pub(super) fn running(&self) -> impl Iterator<Item = (&str, &str, i64)> {
        self.0.values().filter(|it| !it.is_overdue).map(|it| (&*it.token, &*it.name, it.since))
    }

    /// Limits the wait for each child for which a returned permit waits.
    pub(super) fn begin_waits(
        &mut self,
        cx: &mut Context<'_>,
        is_awaited: impl Fn((&str, &str, i64)) -> bool,
    ) {
        for child in self.0.values_mut().filter(|it| it.until.is_none() && !it.is_overdue) {
            if is_awaited((&child.token, &child.name, child.since)) {
                child.until = Some(cx.now.after(limits::CLEAN_UP_PERMIT_WAIT_MAX_MS));
                cx.changes.must_save = true;
            }
        }
    }

    pub(crate) fn next_due(&self) -> Option<i64> {
        self.0.values().filter_map(|it| it.until).min()
    }

    /// Ends the waits that are due. Returns the name of one such child.
    pub(super) fn on_due(&mut self, cx: &mut Context<'_>) -> Option<String> {
        let mut overdue = None;
        for child in self.0.values_mut() {
            if child.until.take_if(|until| *until <= cx.now.wall).is_some() {
                child.is_overdue = true;
                cx.changes.must_save = true;
                overdue = Some(child.name.clone());
            }
        }
        overdue
    }
}
