//! Polls a workflow function until all its branches wait, and finds the waits that a replay cannot repeat.

use std::{
    sync::Arc,
    task::{Context, Poll, Waker},
};

use callboard_proto::host::v1::{
    ForeignWait, WorkflowNotice, WorkflowRequest, workflow_request::Request,
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::task::{
    coop::{consume_budget, has_budget_remaining, unconstrained},
    yield_now,
};

use super::{
    execution::Execution,
    wakes::{Cause, CountedWaker},
};
use crate::raw::{BoxFuture, TurnOutput};

/// A function that keeps waking itself gets its next outcome after this many polls.
const POLLS_MAX: usize = 10_000;

pub(super) struct Scheduler<'a> {
    execution: &'a Execution,
    function: BoxFuture<'a, TurnOutput>,
    waker: Waker,
    pub(super) output: Option<TurnOutput>,
}

impl<'a> Scheduler<'a> {
    pub(super) fn new(execution: &'a Execution, function: BoxFuture<'a, TurnOutput>) -> Self {
        execution.wakes.add(Cause::Own);
        Self { execution, function, waker: Arc::clone(&execution.wakes).into(), output: None }
    }

    /// Lets the function and its steps react to everything that has woken them.
    pub(super) async fn advance(&mut self) {
        let wakes = &self.execution.wakes;
        self.checked(Self::settle);
        if !wakes.take(Cause::Step) {
            return;
        }
        self.checked(|it| {
            it.poll();
            it.settle();
        });
        if !has_budget_remaining() {
            // Tokio wakes the futures that it has interrupted when the task yields. That is no foreign event.
            deferred_wakes().await;
            if wakes.take(Cause::Foreign) {
                wakes.add(Cause::Own);
            }
        }
    }

    /// Answers a quick idle check. First pauses the waits for signals whose futures the function no longer polls.
    pub(super) fn answer_quick(&mut self, number: u32) {
        let operations = &self.execution.operations;
        self.checked(|it| {
            operations.wake(|request| matches!(request, Request::Signal(_)));
            it.settle();
            operations.pause_unread();
        });
        operations.notify("", Request::Idle(number));
    }

    /// Answers the idle check that precedes a suspension.
    pub(super) async fn answer_idle(&mut self, number: u32, has_attempts: bool) {
        let mut foreign_wait = None;
        if !has_attempts {
            self.checked(|it| foreign_wait = it.find_foreign_wait());
            if foreign_wait.is_none() && self.polls_tokio().await {
                foreign_wait =
                    Some(ForeignWait { description: self.describe_foreign(), uncertain: true });
            }
        }
        let idle = WorkflowRequest {
            request: Some(Request::Idle(number)),
            foreign_wait,
            ..<_>::default()
        };
        let _always_fits = self.execution.operations.post(idle);
    }

    /// After the turn, no outcome can make the function return to a step that it has stopped polling.
    pub(super) fn abort_unpolled_steps(&mut self) {
        let unread = self.find_unread();
        self.execution.operations.abort_attempts(&unread);
    }

    /// Runs `polls`, and reports a foreign wake-up before the requests that it has caused.
    fn checked(&mut self, polls: impl FnOnce(&mut Self)) {
        let Execution { operations, wakes, .. } = self.execution;
        operations.hold();
        polls(self);
        let notice = wakes.take(Cause::Foreign).then(|| {
            wakes.add(Cause::Own);
            self.settle();
            let unread = self.find_unread();
            if self.execution.turn.supports_updates() {
                operations.abort_attempts(&unread);
            }
            self.foreign_notice(operations.overtaken(&unread))
        });
        operations.flush(notice);
    }

    /// Polls until no branch can continue. Tokio's budget must not apply, because it would interrupt a replay at other
    /// points. The bodies of steps need that budget, so they are left out.
    fn settle(&mut self) {
        let wakes = &self.execution.wakes;
        wakes.without_bodies(|| {
            for _ in (0..POLLS_MAX).take_while(|_| wakes.take(Cause::Own)) {
                unconstrained(async { self.poll() }).now_or_never();
            }
        });
    }

    fn poll(&mut self) {
        let cx = &mut Context::from_waker(&self.waker);
        if self.output.is_none()
            && let Poll::Ready(output) =
                self.execution.wakes.attribute(Cause::Own, || self.function.as_mut().poll(cx))
        {
            self.output = Some(output);
        }
    }

    /// Wakes all operations, and returns those that the function does not poll again.
    fn find_unread(&mut self) -> Vec<u32> {
        let operations = &self.execution.operations;
        let mut woken = operations.wake(|_| true);
        self.settle();
        woken.retain(|id| operations.is_unread(*id));
        woken
    }

    /// Polls with a new waker. Waking all operations consumes their clones, so a remaining clone is held by another wait.
    fn find_foreign_wait(&mut self) -> Option<ForeignWait> {
        let Execution { operations, wakes, .. } = self.execution;
        let counted = Arc::new(CountedWaker(self.waker.clone()));
        self.waker = Arc::clone(&counted).into();
        wakes.add(Cause::Own);
        self.settle();
        self.waker = counted.0.clone();
        // A lock or a channel between branches cannot be told apart from a timer.
        let uncertain = !operations.wake(|_| true).is_empty();
        let is_waiting = Arc::strong_count(&counted) > 1;
        wakes.add(Cause::Own);
        self.settle();
        is_waiting.then(|| ForeignWait { description: self.describe_foreign(), uncertain })
    }

    /// Finds a timer next to an operation inside `FuturesUnordered`, which has wakers of its own. Any future of Tokio
    /// that is polled without a budget asks to be woken when the task yields.
    async fn polls_tokio(&mut self) -> bool {
        for _ in (0..POLLS_MAX).take_while(|_| has_budget_remaining()) {
            consume_budget().await;
        }
        let Execution { operations, wakes, .. } = self.execution;
        let woken = operations.wake(|_| true);
        self.checked(Self::poll);
        // `select!` asks for that too, but does not poll its operations.
        let is_conclusive = !woken.into_iter().any(|id| operations.is_unread(id));
        deferred_wakes().await;
        let was_woken = wakes.take(Cause::Foreign);
        wakes.add(Cause::Own);
        self.checked(Self::settle);
        is_conclusive && was_woken
    }

    fn describe_foreign(&self) -> String {
        let place = self.execution.function_name;
        format!(
            "a future outside a step (such as tokio::time::timeout, tokio::time::sleep, tokio::spawn or a channel) in {place}"
        )
    }

    fn foreign_notice(&self, overtaken: Option<String>) -> WorkflowNotice {
        let blocks = overtaken.is_some();
        let event = overtaken.map_or_else(
            || "woke the function".to_owned(),
            |name| format!("overtook the operation {name:?}"),
        );
        let message = format!(
            "{} {event}, which a replay cannot repeat; use `sleep`, `race` or the operation's timeout, or move the wait into a step",
            self.describe_foreign()
        );
        WorkflowNotice { reason: "FOREIGN_WAIT".to_owned(), message, blocks }
    }
}

/// Waits until Tokio has made the wake-ups that it had deferred. A plain `yield_now` ends at any wake-up of the task, so
/// it gets a waker of its own. The second round covers the wake-ups that Tokio makes after the first.
async fn deferred_wakes() {
    for _ in 0..2 {
        FuturesUnordered::from_iter([yield_now()]).next().await;
    }
}
