//! The pending operations of an execution: hands each its responses, and tracks whether the function still waits for it.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll},
};

use callboard_proto::host::v1::{
    StepAttempt, UndoOperation, WorkflowEmpty, WorkflowNotice, WorkflowRequest, WorkflowResponse,
    workflow_request::Request, workflow_response::Response,
};
use parking_lot::Mutex;

use super::{
    attempt::{aborted, unpolled},
    execution::is_stop,
    launcher::Spawner,
    notices,
    outbox::{Outbox, Sent},
    slot::{Slot, is_attempt},
    wakes::{Cause, Wakes},
};
use crate::{
    Error, Result,
    raw::{RunningAttempt, TurnHandle},
};

pub(super) struct Operations {
    wakes: Arc<Wakes>,
    state: Mutex<State>,
}

struct State {
    outbox: Outbox,
    next_id: u32,
    /// The value of `next_id` when the current round of polls began.
    round_start: u32,
    slots: BTreeMap<u32, Slot>,
    /// The operation that has received the newest response.
    newest: Option<u32>,
    response_count: u64,
    /// The number of those responses that were not attempts.
    outcome_count: u64,
    /// Collects the operations that are polled during [`Operations::trace`].
    trace: Option<Vec<u32>>,
    /// The operations that each poll of the function reaches. Those inside `FuturesUnordered` are not among them.
    awaited: BTreeSet<u32>,
    /// The name of an operation that the function has stopped waiting for in this round.
    overtaken: Option<String>,
}

/// The operations to wake.
#[derive(Clone, Copy)]
pub(super) enum Selection {
    All,
    Signals,
    /// Those that each poll of the function reaches.
    Awaited,
    /// Those inside a combinator that has wakers of its own, such as `FuturesUnordered`.
    Nested,
    /// The steps that are not `Awaited`, although their bodies need polls.
    Bodies,
}

/// Work that a response asks for, and that must not depend on the function's polls.
pub(super) enum Order {
    /// A compensation, and the request to repeat after it.
    Undo(UndoOperation, Box<Sent>),
    Spawn(Spawner, StepAttempt),
}

/// A pending operation. Dropping it tells the node that the function no longer waits.
pub(super) struct Operation<'a> {
    operations: &'a Operations,
    pub(super) id: u32,
}

impl Operations {
    pub(super) fn new(turn: TurnHandle, wakes: Arc<Wakes>) -> Self {
        let state = State {
            outbox: Outbox::new(turn),
            next_id: 0,
            round_start: 0,
            slots: BTreeMap::new(),
            newest: None,
            response_count: 0,
            outcome_count: 0,
            trace: None,
            awaited: BTreeSet::new(),
            overtaken: None,
        };
        Self { wakes, state: Mutex::new(state) }
    }

    pub(super) fn begin(&self, request: WorkflowRequest) -> Result<Operation<'_>> {
        let mut state = self.state.lock();
        let id = state.next_id;
        state.outbox.send(Sent { request: request.clone(), operation: Some(id), attempt: None })?;
        state.next_id += 1;
        let is_in_function = state.outbox.held.is_some();
        state.slots.insert(id, Slot { request, is_in_function, ..Slot::default() });
        Ok(Operation { operations: self, id })
    }

    pub(super) fn send(&self, sent: Sent) -> Result<()> {
        self.state.lock().outbox.send(sent)
    }

    /// Sends a request whose response is not needed.
    pub(super) fn post(&self, request: WorkflowRequest) -> Result<()> {
        self.send(Sent { request, ..Sent::default() })
    }

    pub(super) fn notify(&self, name: &str, request: Request) {
        self.state.lock().outbox.notify(name, request);
    }

    pub(super) fn warn(&self, notice: WorkflowNotice) {
        self.state.lock().outbox.notice(notice);
    }

    /// Sends a request again after a compensation, unless its operation was dropped.
    pub(super) fn repeat(&self, sent: Sent) -> Result<()> {
        let is_dropped =
            sent.operation.is_some_and(|id| !self.state.lock().slots.contains_key(&id));
        if is_dropped { Ok(()) } else { self.send(sent) }
    }

    /// Hands a response to its operation, unless it is an order for the execution.
    pub(super) fn deliver(&self, response: WorkflowResponse) -> Option<Order> {
        let mut state = self.state.lock();
        let sent = state.outbox.take(response.index)?;
        if let Some(attempt) = &sent.attempt {
            attempt.forget();
        }
        if let Some(Response::Undo(undo)) = response.response {
            return Some(Order::Undo(undo, Box::new(sent)));
        }
        if let Some(Response::Attempt(attempt)) = &response.response
            && let Some(spawner) =
                sent.operation.and_then(|id| state.slots.get(&id)?.spawner.clone())
        {
            return Some(Order::Spawn(spawner, attempt.clone()));
        }
        state.newest = sent.operation;
        state.response_count += 1;
        state.outcome_count += u64::from(sent.operation.is_some() && !is_attempt(&response));
        let arrival = state.response_count;
        if let Some(slot) = sent.operation.and_then(|id| state.slots.get_mut(&id)) {
            slot.response = Some(response);
            slot.arrival = arrival;
            slot.was_woken_early = slot.waker.is_none() && slot.branch != self.wakes.address();
            let waker = slot.waker.take()?;
            drop(state);
            self.wakes.attribute(Cause::Own, || waker.wake());
        } else if is_attempt(&response) {
            state.outbox.notify(&sent.request.name, Request::Report(aborted()));
        }
        None
    }

    /// Holds requests back until [`flush`](Self::flush).
    pub(super) fn hold(&self) {
        let mut state = self.state.lock();
        state.outbox.held = Some(Vec::new());
        state.round_start = state.next_id;
        state.overtaken = None;
    }

    pub(super) fn flush(&self, notice: Option<WorkflowNotice>) {
        self.state.lock().outbox.flush(notice);
    }

    /// Wakes the selected operations that the function has polled, and returns their ids.
    pub(super) fn wake(&self, selection: Selection) -> Vec<u32> {
        let mut state = self.state.lock();
        let State { slots, awaited, .. } = &mut *state;
        let selected = slots.iter_mut().filter(|(id, slot)| {
            slot.is_in_function
                && match selection {
                    Selection::All => true,
                    Selection::Signals => matches!(slot.request.request, Some(Request::Signal(_))),
                    Selection::Awaited => awaited.contains(id),
                    Selection::Nested => slot.branch != self.wakes.address(),
                    Selection::Bodies => slot.attempt.is_some() && !awaited.contains(id),
                }
        });
        let (ids, wakers): (_, Vec<_>) =
            selected.filter_map(|(id, slot)| Some((*id, slot.waker.take()?))).unzip();
        drop(state);
        self.wakes.wake_all(wakers);
        ids
    }

    /// True if the operation was woken, and has not been polled since.
    pub(super) fn is_unread(&self, id: u32) -> bool {
        self.state.lock().slots.get(&id).is_some_and(|slot| slot.waker.is_none())
    }

    /// Keeps signals away from the waits that were woken and not polled since, until the function polls them again.
    pub(super) fn pause_unread(&self) {
        let State { slots, outbox, outcome_count, .. } = &mut *self.state.lock();
        for slot in slots.values_mut().filter(|it| it.waker.is_none() && it.response.is_none()) {
            if matches!(slot.request.request, Some(Request::Signal(_)))
                && !mem::replace(&mut slot.is_paused, true)
            {
                outbox.pause(&slot.request.name, true);
                if slot.resumed_at == Some(*outcome_count) {
                    outbox.notice(notices::polled_signal(&slot.request.name));
                }
            }
        }
    }

    pub(super) fn set_attempt(&self, id: u32, attempt: Option<RunningAttempt>) {
        if let Some(slot) = self.state.lock().slots.get_mut(&id) {
            slot.attempt = attempt;
        }
    }

    pub(super) fn set_spawner(&self, id: u32, spawner: Spawner) {
        if let Some(slot) = self.state.lock().slots.get_mut(&id) {
            slot.spawner = Some(spawner);
        }
    }

    /// True if the function has begun an operation, or has stopped waiting for one, since [`hold`](Self::hold).
    pub(super) fn has_changed_waits(&self) -> bool {
        let state = self.state.lock();
        state.next_id > state.round_start || state.overtaken.is_some()
    }

    /// Warns of a step that was woken and not polled since, although it has an attempt to start or to finish.
    pub(super) fn warn_of_unpolled_step(&self) {
        let State { slots, outbox, .. } = &mut *self.state.lock();
        let mut unread = slots.values().filter(|it| it.is_in_function && it.waker.is_none());
        if let Some(slot) =
            unread.find(|it| it.attempt.is_some() || it.response.as_ref().is_some_and(is_attempt))
        {
            outbox.notice(notices::unpolled_step(&slot.request.name));
        }
    }

    /// Returns the name of a shielded operation that starts with `prefix` and has not ended.
    pub(super) fn find_shielded(&self, prefix: &str) -> Option<String> {
        let state = self.state.lock();
        let mut requests =
            state.slots.values().filter(|it| !it.has_outcome()).map(|it| &it.request);
        requests.find(|it| it.shielded && it.name.starts_with(prefix)).map(|it| it.name.clone())
    }

    /// Ends the attempts of steps that the function no longer polls. The node would wait for them until their timeout.
    pub(super) fn abort_unread_attempts(&self) {
        let state = self.state.lock();
        let unread = state.slots.values().filter(|it| it.is_in_function && it.waker.is_none());
        for attempt in unread.filter_map(|it| it.attempt.as_ref()) {
            attempt.end(unpolled());
            attempt.stop();
        }
    }

    /// The node blocks a run only when its attempts have ended, including those that the function has not read.
    pub(super) fn abort_unstarted_if_blocked(&self) {
        let State { slots, outbox, .. } = &mut *self.state.lock();
        if !outbox.has_blocked {
            return;
        }
        for slot in slots.values_mut().filter(|it| it.is_in_function) {
            if slot.response.take_if(|it| is_attempt(it)).is_some() {
                outbox.notify(&slot.request.name, Request::Report(unpolled()));
            }
        }
    }

    /// Returns to the node the attempts that the function has not read by the end of the turn.
    pub(super) fn give_up_unstarted(&self, turn: &TurnHandle) {
        for slot in self.state.lock().slots.values_mut() {
            // Without its response, the body cannot start.
            if let Some(Request::Step(step)) = &slot.request.request
                && slot.response.take_if(|it| is_attempt(it)).is_some()
            {
                turn.report_unstarted(&slot.request.name, &step.nonce);
            }
        }
    }

    /// Returns the operations that `poll` polls, in that order.
    pub(super) fn trace(&self, poll: impl FnOnce()) -> Vec<u32> {
        self.state.lock().trace = Some(Vec::new());
        poll();
        self.state.lock().trace.take().unwrap_or_default()
    }

    /// Records which operations the function waits for. Returns true if it did not wait for one of them before.
    pub(super) fn set_awaited(&self, ids: &[u32]) -> bool {
        let state = &mut *self.state.lock();
        let before = mem::replace(&mut state.awaited, ids.iter().copied().collect());
        if let Some(left) = before.difference(&state.awaited).find_map(|id| state.slots.get(id)) {
            state.overtaken = Some(left.request.name.clone());
        }
        !state.awaited.is_subset(&before)
    }

    /// Returns the name of an operation that the function has stopped waiting for since [`hold`](Self::hold).
    pub(super) fn overtaken(&self) -> Option<String> {
        self.state.lock().overtaken.clone()
    }
}

impl Operation<'_> {
    /// Polls for the next response, which is an attempt or the outcome.
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Result<WorkflowResponse>> {
        self.operations.wakes.on_operation_poll();
        let state = &mut *self.operations.state.lock();
        let Some(slot) = state.slots.get_mut(&self.id) else { return Poll::Pending };
        let Some(response) = slot.response.take() else {
            slot.waker = Some(cx.waker().clone());
            slot.branch = cx.waker().data().addr();
            // A poll reaches a step inside `FuturesUnordered` only if its body has just woken it.
            if let Some(trace) = &mut state.trace
                && (slot.attempt.is_none() || slot.branch == self.operations.wakes.address())
            {
                trace.push(self.id);
            }
            if mem::take(&mut slot.is_paused) {
                slot.resumed_at = Some(state.outcome_count);
                state.outbox.pause(&slot.request.name, false);
            }
            return Poll::Pending;
        };
        if !is_attempt(&response)
            && let Some(slot) = state.slots.remove(&self.id)
            && slot.is_in_function
            && (state.newest != Some(self.id) || slot.was_woken_early)
        {
            state.warn_of_choice(&slot);
        }
        Poll::Ready(match response.response {
            Some(Response::Error(error)) => {
                Err(Error::from(error).with_class(response.error_class))
            }
            _ => Ok(response),
        })
    }

    pub(super) async fn outcome(self) -> Result<WorkflowResponse> {
        poll_fn(|cx| self.poll(cx)).await
    }
}

impl State {
    /// Outcomes accumulate while the function does not poll their futures. It may then read them in any order.
    fn warn_of_choice(&mut self, read: &Slot) {
        let competes = |it: &Slot| {
            it.branch == read.branch || (read.was_woken_early && it.arrival < read.arrival)
        };
        if let Some(other) = self.slots.values().find(|it| it.has_outcome() && competes(it)) {
            self.outbox.notice(notices::open_choice(&read.request.name, &other.request.name));
        }
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut state = self.operations.state.lock();
        let Some(Slot { request, response, branch, .. }) = state.slots.remove(&self.id) else {
            return;
        };
        if request.name.is_empty()
            || matches!(request.request, Some(Request::Watch(_) | Request::RaceBranch(_)))
        {
            return;
        }
        let is_new = self.id >= state.round_start && state.outbox.held.is_some();
        if is_new && matches!(request.request, Some(Request::Signal(_))) {
            state.outbox.notice(notices::polled_signal(&request.name));
        }
        let is_nested = branch != self.operations.wakes.address();
        if state.awaited.contains(&self.id) || (is_nested && self.id < state.round_start) {
            state.overtaken = Some(request.name.clone());
        }
        state.outbox.notify(&request.name, Request::Abandon(WorkflowEmpty {}));
        if matches!(request.request, Some(Request::Permit(_))) {
            state.outbox.release(&request.name);
        }
        if response.as_ref().is_some_and(is_attempt) {
            state.outbox.notify(&request.name, Request::Report(aborted()));
        } else if let Some(Response::Error(error)) = response.and_then(|it| it.response) {
            let error = Error::from(error);
            if !is_stop(&error) {
                state.outbox.notice(notices::unread_outcome(&request.name, error.reason()));
            }
        }
    }
}
