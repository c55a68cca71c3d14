//! The pending operations of an execution: hands each its responses, and tracks whether the function still waits for it.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use callboard_proto::host::v1::{
    UndoOperation, WorkflowEmpty, WorkflowNotice, WorkflowRequest, WorkflowResponse,
    workflow_request::Request, workflow_response::Response,
};
use parking_lot::Mutex;

use super::{
    attempt::aborted,
    outbox::{Outbox, Sent},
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
}

#[derive(Default)]
struct Slot {
    request: WorkflowRequest,
    response: Option<WorkflowResponse>,
    waker: Option<Waker>,
    /// The address of the last waker. The arms of a `select!` share it.
    branch: usize,
    /// False for the requests of compensations and watches, which the SDK awaits.
    is_in_function: bool,
    is_paused: bool,
    /// The step's latest attempt, if its body runs only while the function polls it.
    attempt: Option<RunningAttempt>,
}

impl Slot {
    fn has_outcome(&self) -> bool {
        self.response.as_ref().is_some_and(|it| !is_attempt(it))
    }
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

    /// Sends a request again after a compensation, unless its operation was dropped.
    pub(super) fn repeat(&self, sent: Sent) -> Result<()> {
        let is_dropped =
            sent.operation.is_some_and(|id| !self.state.lock().slots.contains_key(&id));
        if is_dropped { Ok(()) } else { self.send(sent) }
    }

    /// Hands a response to its operation. Returns an order to compensate instead, with the request to repeat afterwards.
    pub(super) fn deliver(&self, response: WorkflowResponse) -> Option<(UndoOperation, Sent)> {
        let mut state = self.state.lock();
        let sent = state.outbox.take(response.index)?;
        if let Some(attempt) = &sent.attempt {
            attempt.forget();
        }
        if let Some(Response::Undo(undo)) = response.response {
            return Some((undo, sent));
        }
        state.newest = sent.operation;
        if let Some(slot) = sent.operation.and_then(|id| state.slots.get_mut(&id)) {
            slot.response = Some(response);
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
    }

    pub(super) fn flush(&self, notice: Option<WorkflowNotice>) {
        self.state.lock().outbox.flush(notice);
    }

    /// Wakes the selected operations that the function has polled, and returns their ids.
    pub(super) fn wake(&self, select: fn(&Request) -> bool) -> Vec<u32> {
        let mut state = self.state.lock();
        let selected = state.slots.iter_mut().filter(|(_, slot)| {
            slot.is_in_function && slot.request.request.as_ref().is_some_and(select)
        });
        let (ids, wakers): (_, Vec<_>) =
            selected.filter_map(|(id, slot)| Some((*id, slot.waker.take()?))).unzip();
        drop(state);
        self.wakes.attribute(Cause::Own, || wakers.into_iter().for_each(Waker::wake));
        ids
    }

    /// True if the operation was woken, and has not been polled since.
    pub(super) fn is_unread(&self, id: u32) -> bool {
        self.state.lock().slots.get(&id).is_some_and(|slot| slot.waker.is_none())
    }

    /// Keeps signals away from the waits that were woken and not polled since, until the function polls them again.
    pub(super) fn pause_unread(&self) {
        let State { slots, outbox, .. } = &mut *self.state.lock();
        for slot in slots.values_mut().filter(|it| it.waker.is_none() && it.response.is_none()) {
            if matches!(slot.request.request, Some(Request::Signal(_)))
                && !mem::replace(&mut slot.is_paused, true)
            {
                outbox.pause(&slot.request.name, true);
            }
        }
    }

    pub(super) fn set_attempt(&self, id: u32, attempt: RunningAttempt) {
        if let Some(slot) = self.state.lock().slots.get_mut(&id) {
            slot.attempt = Some(attempt);
        }
    }

    /// Ends the attempts of steps that the function no longer polls. The node would wait for them until their timeout.
    pub(super) fn abort_attempts(&self, unread: &[u32]) {
        let state = self.state.lock();
        for attempt in unread.iter().filter_map(|id| state.slots.get(id)?.attempt.as_ref()) {
            attempt.stop();
            attempt.end(aborted());
        }
    }

    /// Returns the name of an operation that this round of polls has dropped, has left `unread`, or has passed by
    /// beginning another one.
    pub(super) fn overtaken(&self, unread: &[u32]) -> Option<String> {
        let state = self.state.lock();
        let dropped = state
            .outbox
            .held
            .iter()
            .flatten()
            .find(|it| matches!(it.request, Some(Request::Abandon(_))));
        let request = dropped.or_else(|| Some(&state.slots.get(unread.first()?)?.request));
        let mut earlier = state.slots.range(..state.round_start).map(|(_, slot)| slot);
        let passed = earlier.find(|it| it.is_in_function && state.next_id > state.round_start);
        request.or(passed.map(|it| &it.request)).map(|it| it.name.clone())
    }
}

impl Operation<'_> {
    /// Polls for the next response, which is an attempt or the outcome.
    pub(super) fn poll(&self, cx: &Context<'_>) -> Poll<Result<WorkflowResponse>> {
        let state = &mut *self.operations.state.lock();
        let Some(slot) = state.slots.get_mut(&self.id) else { return Poll::Pending };
        let Some(response) = slot.response.take() else {
            slot.waker = Some(cx.waker().clone());
            slot.branch = cx.waker().data().addr();
            if mem::take(&mut slot.is_paused) {
                state.outbox.pause(&slot.request.name, false);
            }
            return Poll::Pending;
        };
        if !is_attempt(&response)
            && let Some(slot) = state.slots.remove(&self.id)
            && slot.is_in_function
            && state.newest != Some(self.id)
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
        let other = self.slots.values().find(|it| it.branch == read.branch && it.has_outcome());
        let Some(other) = other else { return };
        let message = format!(
            "{:?} and {:?} had both ended when the function polled them, and tokio::select! without `biased;` then \
             chooses at random, also in a replay; use `biased;` or `race`",
            read.request.name, other.request.name
        );
        self.outbox.notice(WorkflowNotice {
            reason: "NATIVE_CONCURRENCY".to_owned(),
            message,
            blocks: false,
        });
    }
}

impl Drop for Operation<'_> {
    fn drop(&mut self) {
        let mut state = self.operations.state.lock();
        let Some(Slot { request, response, .. }) = state.slots.remove(&self.id) else { return };
        if request.name.is_empty()
            || matches!(request.request, Some(Request::Watch(_) | Request::RaceBranch(_)))
        {
            return;
        }
        state.outbox.notify(&request.name, Request::Abandon(WorkflowEmpty {}));
        if response.as_ref().is_some_and(is_attempt) {
            state.outbox.notify(&request.name, Request::Report(aborted()));
        }
    }
}

fn is_attempt(response: &WorkflowResponse) -> bool {
    matches!(response.response, Some(Response::Attempt(_)))
}
