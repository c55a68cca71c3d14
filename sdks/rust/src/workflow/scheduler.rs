//! Polls a workflow function until all its branches wait, and finds the waits that a replay cannot repeat.

use std::{
    iter::repeat_with,
    sync::{Arc, atomic::Ordering::SeqCst},
    task::{Context, Poll, Waker},
};

use callboard_proto::host::v1::{
    ForeignWait, WorkflowNotice, WorkflowRequest, workflow_request::Request,
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::task::{
    coop::{has_budget_remaining, unconstrained},
    yield_now,
};

use super::{
    error_data::find_missed,
    execution::Execution,
    notices,
    operations::Selection,
    wakes::{Cause, CountedWaker, spend_budget},
};
use crate::raw::{BoxFuture, TurnOutput};

/// A function that keeps waking itself gets its next outcome after this many polls.
const POLLS_MAX: usize = 10_000;
/// How many polls must agree on the order of the branches. A random choice between two passes once in 65,536 times.
const ORDER_PROBES: usize = 16;
/// The number of polls before each outcome is a multiple of this. It covers a round robin among two to four branches.
const POLLS_PERIOD: usize = 12;

pub(super) struct Scheduler<'a> {
    execution: &'a Execution,
    function: BoxFuture<'a, TurnOutput>,
    waker: Waker,
    poll_count: usize,
    pub(super) output: Option<TurnOutput>,
}

impl<'a> Scheduler<'a> {
    pub(super) fn new(execution: &'a Execution, function: BoxFuture<'a, TurnOutput>) -> Self {
        execution.wakes.add(Cause::Own);
        let waker = Arc::clone(&execution.wakes).into();
        Self { execution, function, waker, poll_count: 0, output: None }
    }

    /// Precedes an outcome. `futures::stream::select` prefers its other stream after each poll, and the bodies of steps need
    /// polls that a replay lacks. This brings such a round robin into the same position in every execution.
    pub(super) fn align_polls(&mut self) {
        let wakes = &self.execution.wakes;
        while self.output.is_none() && !self.poll_count.is_multiple_of(POLLS_PERIOD) {
            self.checked(|it| {
                wakes.without_bodies(|| {
                    unconstrained(async { it.poll() }).now_or_never();
                });
            });
        }
    }

    /// Lets the function and its steps react to everything that has woken them.
    pub(super) async fn advance(&mut self) {
        let Execution { operations, wakes, .. } = self.execution;
        if wakes.has(Cause::Own) {
            // This round is not checked, because an outcome may drop operations just when a foreign event arrives.
            operations.hold();
            self.settle();
            self.observe();
            self.find_unpolled_step();
            operations.flush(None);
        }
        self.checked(Self::settle);
        operations.abort_unstarted_if_blocked();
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
            operations.wake(Selection::Signals);
            it.poll_again();
            operations.pause_unread();
        });
        operations.notify("", Request::Idle(number));
    }

    /// Answers the idle check that precedes a suspension.
    pub(super) async fn answer_idle(&mut self, number: u32, has_attempts: bool) {
        let foreign_wait = if has_attempts { None } else { self.find_foreign_wait().await };
        let idle = WorkflowRequest {
            request: Some(Request::Idle(number)),
            foreign_wait,
            ..<_>::default()
        };
        let _always_fits = self.execution.operations.post(idle);
    }

    /// After the turn, no outcome can make the function return to a step that it has stopped polling.
    pub(super) fn abort_unpolled_steps(&mut self) {
        let operations = &self.execution.operations;
        operations.wake(Selection::All);
        self.poll_again();
        operations.abort_unread_attempts();
    }

    fn find_unpolled_step(&mut self) {
        let operations = &self.execution.operations;
        if operations.has_changed_waits() && !operations.wake(Selection::Bodies).is_empty() {
            self.poll_again();
        }
        operations.warn_of_unpolled_step();
    }

    /// Runs `polls`, and reports a foreign wake-up before the requests that it has caused.
    fn checked<T>(&mut self, polls: impl FnOnce(&mut Self) -> T) -> T {
        let Execution { operations, wakes, .. } = self.execution;
        operations.hold();
        let result = polls(self);
        let notice = wakes.take(Cause::Foreign).then(|| self.react_to_foreign());
        operations.flush(notice);
        result
    }

    fn react_to_foreign(&mut self) -> WorkflowNotice {
        let Execution { operations, turn, function_name, .. } = self.execution;
        self.poll_again();
        self.observe();
        let overtaken = operations.overtaken();
        if overtaken.is_some() && turn.supports_updates() {
            self.abort_unpolled_steps();
        }
        notices::foreign_event(function_name, overtaken.as_deref())
    }

    /// Finds the operations that the settled function waits for, and warns if it polls them in a changing order.
    /// [`align_polls`](Self::align_polls) cannot fix a random order, or a round robin among many branches.
    fn observe(&mut self) {
        let Execution { operations, function_name, .. } = self.execution;
        let mut trace = || operations.trace(|| self.poll_again());
        let first = trace();
        let is_reordered = |next: Vec<u32>| {
            next != first && next.len() == first.len() && next.iter().all(|id| first.contains(id))
        };
        if operations.set_awaited(&first)
            && first.len() > 1
            && repeat_with(trace).take(ORDER_PROBES).any(is_reordered)
        {
            operations.warn(notices::changing_order(function_name));
        }
    }

    /// Polls even without a wake-up. A `FuturesUnordered` that a body has just woken passes on no second one.
    fn poll_again(&mut self) {
        self.execution.wakes.add(Cause::Own);
        self.settle();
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
        if self.output.is_some() {
            return;
        }
        self.poll_count += 1;
        let Execution { operations, wakes, .. } = self.execution;
        let cx = &mut Context::from_waker(&self.waker);
        let (polled, missed) =
            find_missed(|| wakes.attribute(Cause::Own, || self.function.as_mut().poll(cx)));
        if let Some(stored_type) = missed {
            operations.warn(notices::missed_error_data(&stored_type));
        }
        if let Poll::Ready(output) = polled {
            self.output = Some(output);
        }
    }

    async fn find_foreign_wait(&mut self) -> Option<ForeignWait> {
        let Execution { operations, function_name, .. } = self.execution;
        // Most functions stop here. A needless wake-up would reorder a `FuturesUnordered` that is not being polled.
        let combinators = self.checked(|it| it.probe(Selection::Awaited)).other_waits;
        if combinators == 0 {
            return None;
        }
        let probe = self.checked(|it| it.probe(Selection::All));
        let is_waiting = if probe.other_waits > 0 { Some(true) } else { self.polls_tokio().await };
        if is_waiting == Some(true) {
            // A lock or a channel between branches cannot be told apart from a timer.
            let uncertain = probe.has_operations;
            return Some(ForeignWait {
                description: notices::describe_foreign(function_name),
                uncertain,
            });
        }
        if is_waiting.is_none() || probe.yields < combinators {
            operations.warn(notices::hidden_wait(function_name));
        }
        None
    }

    /// Polls with a new waker. Waking operations consumes their clones, so a remaining clone is held by another wait.
    fn probe(&mut self, selection: Selection) -> Probe {
        let target = self.waker.clone();
        let counted = Arc::new(CountedWaker { target, wake_count: 0.into() });
        self.waker = Arc::clone(&counted).into();
        self.poll_again();
        let has_operations = !self.execution.operations.wake(selection).is_empty();
        // `counted` and `self.waker` are no waits.
        let other_waits = Arc::strong_count(&counted) - 2;
        counted.wake_count.store(0, SeqCst);
        unconstrained(async { self.poll() }).now_or_never();
        let yields = counted.wake_count.load(SeqCst);
        self.waker = counted.target.clone();
        self.poll_again();
        Probe { has_operations, other_waits, yields }
    }

    /// Finds a timer next to an operation inside `FuturesUnordered`, which has wakers of its own. Any future of Tokio
    /// that is polled without a budget asks to be woken when the task yields.
    ///
    /// Returns `None` if a `select!` hides the answer. It asks for that too, but does not poll its operations.
    async fn polls_tokio(&mut self) -> Option<bool> {
        let Execution { operations, wakes, .. } = self.execution;
        // The second round keeps the budget until the first operation, in order to get past an outer `select!`.
        for keeps_budget in [false, true] {
            if !keeps_budget {
                spend_budget();
            }
            let direct = operations.wake(Selection::Awaited);
            let nested = operations.wake(Selection::Nested);
            wakes.operations_spend_budget.store(true, SeqCst);
            self.checked(Self::poll);
            wakes.operations_spend_budget.store(false, SeqCst);
            let [skips_direct, skips_nested] =
                [direct, nested].map(|ids| ids.into_iter().any(|id| operations.is_unread(id)));
            deferred_wakes().await;
            let was_woken = wakes.take(Cause::Foreign);
            self.checked(Self::poll_again);
            if !was_woken {
                break;
            }
            if !skips_direct {
                return (!skips_nested).then_some(true);
            }
        }
        Some(false)
    }
}

/// The function's reaction when some of its operations are woken without a response.
struct Probe {
    has_operations: bool,
    other_waits: usize,
    /// Each `FuturesUnordered` yields once it has polled all its futures. Otherwise one of them has no operation.
    yields: usize,
}

/// Waits until Tokio has made the wake-ups that it had deferred. A plain `yield_now` ends at any wake-up of the task, so
/// it gets a waker of its own. The second round covers the wake-ups that Tokio makes after the first.
async fn deferred_wakes() {
    for _ in 0..2 {
        FuturesUnordered::from_iter([yield_now()]).next().await;
    }
}
