//! The permits of `limit` that the function no longer needs, but under which a stopped step or child may still be
//! running. They are stored as JSON in the run's state, and fields may only be added.

use std::ops::RangeInclusive;

use callboard_types::limits;
use serde::{Deserialize, Serialize};

use super::{ending_children::EndingChildren, operations::Operations, stragglers::Stragglers};
use crate::{
    context::Context,
    message::{Message, Waiter},
    pending::Phase,
};

/// A permit, and the steps that count as its users.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ReturnedPermit {
    pub(super) permit: Waiter,
    pub(super) token: String,
    /// The prefix of their names.
    pub(super) scope: String,
    /// When their attempts began.
    pub(super) held: RangeInclusive<i64>,
}

impl ReturnedPermit {
    fn covers(&self, (token, name, since): (&str, &str, i64)) -> bool {
        self.token == token && name.starts_with(&self.scope) && self.held.contains(&since)
    }

    fn release(self, cx: &mut Context<'_>) {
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
            self.0.remove(0).release(cx);
        }
        self.0.push(returned);
        cx.changes.must_save = true;
    }

    pub(super) fn holds(&self, permit: &Waiter) -> bool {
        self.0.iter().any(|it| it.permit == *permit)
    }

    pub(super) fn permits_mut(&mut self) -> impl Iterator<Item = &mut Waiter> {
        self.0.iter_mut().map(|it| &mut it.permit)
    }

    /// Releases the permits under which no stopped step or child is running.
    pub(super) fn release_unused(
        &mut self,
        cx: &mut Context<'_>,
        (token, operations): (&str, &Operations),
        stragglers: &Stragglers,
        children: &mut EndingChildren,
    ) {
        if self.is_empty() {
            return;
        }
        let stopped =
            operations.iter().filter(|it| it.state == Phase::Running && it.stop.is_some());
        let stopped = stopped.map(|it| (token, it.name.as_str(), it.attempt_since()));
        children.begin_waits(cx, |child| self.0.iter().any(|it| it.covers(child)));
        let running = Vec::from_iter(stopped.chain(stragglers.running()).chain(children.running()));
        let unused = self.0.extract_if(.., |it| !running.iter().any(|step| it.covers(*step)));
        unused.for_each(|it| it.release(cx));
    }
}
