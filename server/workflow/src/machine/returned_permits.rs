//! The permits of `limit` that the function no longer needs, but under which a stopped operation or a clean-up may
//! still be running. They are stored as JSON in the run's state, and fields may only be added.

use std::{collections::BTreeMap, ops::RangeInclusive};

use callboard_types::limits;
use serde::{Deserialize, Serialize};

use super::{operations::Operations, stragglers::Stragglers, unanswered::Unanswered};
use crate::{
    context::Context,
    message::{Message, Waiter},
    pending::{Pending, Phase},
    value::is_default,
};

/// A permit, and the steps that count as its users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReturnedPermit {
    pub(super) permit: Waiter,
    token: String,
    /// The prefix of their names.
    scope: String,
    /// When their attempts began.
    held: RangeInclusive<i64>,
    /// The attempts that were running when the function released the permit, by name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(super) running: BTreeMap<String, u32>,
    /// Set while the loser of a race may still clean up under the permit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) release: Option<Release>,
}

/// The point at which a function has released a `limit`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Release {
    pub(super) limit: String,
    /// The length of the journal.
    pub(super) entries: u64,
    /// See [`RunState::executions`](crate::RunState::executions).
    pub(super) execution: u32,
}

impl ReturnedPermit {
    pub(super) fn new(permit: Waiter, token: &str, scope: &str, held: RangeInclusive<i64>) -> Self {
        Self {
            permit,
            token: token.to_owned(),
            scope: scope.to_owned(),
            held,
            running: BTreeMap::new(),
            release: None,
        }
    }

    pub(super) fn returned_at(&self) -> i64 {
        *self.held.end()
    }

    /// Stops waiting for further clean-ups. The attempts of the earlier ones count as users.
    pub(super) fn end_clean_up(&mut self, cx: &mut Context<'_>) {
        if self.release.take().is_some() {
            self.held = *self.held.start()..=cx.now.wall;
            cx.changes.must_save = true;
        }
    }

    pub(super) fn covers(&self, (token, name, since): (&str, &str, i64)) -> bool {
        self.token == token && name.starts_with(&self.scope) && self.held.contains(&since)
    }

    fn awaits(&self, step: &Pending) -> bool {
        step.state == Phase::Running && self.running.get(&step.name) == Some(&step.attempts)
    }

    fn send_back(self, cx: &mut Context<'_>) {
        cx.send(self.permit.actor, &Message::Release(self.permit.ticket));
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReturnedPermits(Vec<ReturnedPermit>);

impl ReturnedPermits {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add(&mut self, cx: &mut Context<'_>, returned: ReturnedPermit) {
        if self.0.len() >= limits::RUN_PENDING_MAX {
            self.0.remove(0).send_back(cx);
        }
        self.0.push(returned);
        cx.changes.must_save = true;
    }

    /// Returns true if a permit may wait for this running step.
    pub(super) fn may_await(&self, step: &Pending) -> bool {
        self.0.iter().any(|it| step.stop.is_some() || it.awaits(step))
    }

    pub(super) fn holds(&self, permit: &Waiter) -> bool {
        self.0.iter().any(|it| it.permit == *permit)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut ReturnedPermit> {
        self.0.iter_mut()
    }

    /// Releases the permits under which nothing is running.
    pub(super) fn release_unused(
        &mut self,
        cx: &mut Context<'_>,
        (token, operations): (&str, &Operations),
        stragglers: &Stragglers,
        unanswered: &mut Unanswered,
    ) {
        if self.is_empty() {
            return;
        }
        let stopped =
            operations.iter().filter(|it| it.state == Phase::Running && it.stop.is_some());
        let stopped = stopped.map(|it| (token, it.name.as_str(), it.attempt_since()));
        unanswered.begin_waits(cx, |sent| self.0.iter().any(|it| it.covers(sent)));
        let running =
            Vec::from_iter(stopped.chain(stragglers.running()).chain(unanswered.running()));
        let unused = self.0.extract_if(.., |it| {
            it.release.is_none()
                && !operations.iter().any(|step| it.awaits(step))
                && !running.iter().any(|step| it.covers(*step))
        });
        unused.for_each(|it| it.send_back(cx));
    }
}
