//! Keeps the unanswered calls of one client to one actor in order.
//!
//! Each call names its predecessor, which the node must have accepted first. Calls are sent immediately until the node
//! rejects one. The queue then waits for the backoff of the oldest rejected call, and resumes in order. From then on, a
//! window limits the calls in flight. The window starts at one call and grows with each reply.
//!
//! While calls are in flight, the queue is pinned to their stream, so that a new route cannot reorder them.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use callboard_proto::gateway::v1::InvokeRequest;
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout_at},
};

use super::nodes::StreamPin;
use crate::raw::{actor_key, system_name};

/// If the window stays full for this long without a rejection, its calls are probably just slow, and it doubles.
const STALL_TIMEOUT: Duration = Duration::from_millis(100);
/// The bounds of the delay before a call that overtook its predecessor is sent again.
const PROBE_DELAY_MIN: Duration = Duration::from_millis(10);
const PROBE_DELAY_MAX: Duration = Duration::from_secs(1);

/// The queue of each actor that has unanswered calls.
#[derive(Default)]
pub(super) struct CallOrder(Mutex<HashMap<Arc<str>, Arc<Mutex<Queue>>>>);

#[derive(Default)]
struct Queue {
    calls: BTreeMap<u64, Call>,
    /// The calls that are not in flight.
    waiting: BTreeSet<u64>,
    /// The oldest call of each request id.
    by_id: HashMap<Arc<str>, u64>,
    last_number: u64,
    /// The number of attempts that have been sent.
    sent: u64,
    window: Option<Window>,
    pin: StreamPin,
}

struct Window {
    /// The value of `Queue::sent` at the rejection. Earlier attempts do not count against the window, because the node
    /// has either accepted them or is about to reject them.
    since: u64,
    size: usize,
    in_flight: usize,
    last_sent: Instant,
}

#[derive(Default)]
struct Call {
    request_id: Arc<str>,
    wake: Arc<Notify>,
    /// The value of `Queue::sent` after the latest attempt.
    attempt: u64,
    /// The predecessor's attempt at that time.
    after: Option<u64>,
    not_before: Option<Instant>,
    /// The current delay after `OUT_OF_ORDER`, or zero if the latest rejection had another reason.
    probe_delay: Duration,
}

/// A call's position in its queue. Dropping it lets later calls proceed.
pub(super) struct Slot<'a> {
    order: &'a CallOrder,
    actor: Arc<str>,
    queue: Arc<Mutex<Queue>>,
    number: u64,
    wake: Arc<Notify>,
}

impl CallOrder {
    pub(super) fn join(&self, request: &InvokeRequest) -> Slot<'_> {
        let actor = request.actor.as_ref().map_or_else(Arc::default, |actor| {
            Arc::<str>::from(
                [system_name(&actor.system), &actor.r#type, actor_key(actor)].join("\0"),
            )
        });
        let call = Call { request_id: request.request_id.as_str().into(), ..Call::default() };
        let wake = call.wake.clone();
        let mut queues = self.0.lock();
        let queue = queues.entry(actor.clone()).or_default().clone();
        let number = queue.lock().push(call);
        Slot { order: self, actor, queue, number, wake }
    }
}

impl Slot<'_> {
    /// Waits until the call may be sent, and passes the request id of its predecessor and the actor's pin to `send`.
    pub(super) async fn send<T>(&self, send: impl FnOnce(String, &mut StreamPin) -> T) -> T {
        loop {
            // `send` runs under the lock, so that the next call cannot overtake this one from another thread.
            let until = {
                let mut queue = self.queue.lock();
                match queue.start(self.number, Instant::now()) {
                    Ok(predecessor) => return send(predecessor, &mut queue.pin),
                    Err(until) => until,
                }
            };
            match until {
                Some(until) => drop(timeout_at(until, self.wake.notified()).await),
                None => self.wake.notified().await,
            }
        }
    }

    /// Queues the call again. It waits for `delay`, and later calls wait behind it.
    pub(super) fn rejected(&self, delay: Duration) {
        self.queue.lock().requeue(self.number, Some(delay));
    }

    /// Queues the call again until its predecessor is resent or completes, or a growing delay has passed.
    pub(super) fn out_of_order(&self) {
        self.queue.lock().requeue(self.number, None);
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        let mut queues = self.order.0.lock();
        let mut queue = self.queue.lock();
        queue.remove(self.number);
        if queue.calls.is_empty() {
            queues.remove(&self.actor);
        }
    }
}

impl Queue {
    fn push(&mut self, call: Call) -> u64 {
        self.last_number += 1;
        let number = self.last_number;
        self.by_id.entry(call.request_id.clone()).or_insert(number);
        self.calls.insert(number, call);
        self.waiting.insert(number);
        number
    }

    /// Marks a call as in flight and returns its predecessor's request id, or else returns when to ask again.
    fn start(&mut self, number: u64, now: Instant) -> Result<String, Option<Instant>> {
        if self.waiting.first() != Some(&number) || self.pin.is_blocked() {
            return Err(None);
        }
        let predecessor = self.predecessor(number);
        let (after, id) =
            predecessor.map(|call| (call.attempt, call.request_id.to_string())).unzip();
        let call = self.calls.get_mut(&number).ok_or(None)?;
        let unblocked = !call.probe_delay.is_zero() && after != call.after;
        if !unblocked && call.not_before > Some(now) {
            return Err(call.not_before);
        }
        if let Some(window) = &mut self.window {
            window.admit(now)?;
        }
        self.sent += 1;
        (call.attempt, call.after) = (self.sent, after);
        self.waiting.remove(&number);
        self.wake_first();
        Ok(id.unwrap_or_default())
    }

    /// Returns the previous call, skipping repeated request ids. In the queue A, B, A, C, the predecessor of C is B: the
    /// node counts the second A as accepted once it has the first, so naming A would let C overtake B.
    fn predecessor(&self, number: u64) -> Option<&Call> {
        let mut earlier = self.calls.range(..number).rev();
        earlier.find_map(|(number, call)| {
            self.by_id.get(&call.request_id).is_none_or(|first| first >= number).then_some(call)
        })
    }

    fn requeue(&mut self, number: u64, delay: Option<Duration>) {
        let Some(call) = self.calls.get_mut(&number) else { return };
        let now = Instant::now();
        if self.window.as_ref().is_none_or(|window| call.attempt > window.since) {
            self.window = Some(Window { since: self.sent, size: 1, in_flight: 0, last_sent: now });
        }
        call.probe_delay = match delay {
            Some(_) => Duration::ZERO,
            None => (call.probe_delay * 2).clamp(PROBE_DELAY_MIN, PROBE_DELAY_MAX),
        };
        call.not_before = Some(now + delay.unwrap_or(call.probe_delay));
        self.waiting.insert(number);
        self.attempt_ended();
    }

    fn remove(&mut self, number: u64) {
        let Some(call) = self.calls.remove(&number) else { return };
        if self.by_id.get(&call.request_id) == Some(&number) {
            self.by_id.remove(&call.request_id);
        }
        let was_in_flight = !self.waiting.remove(&number);
        if let Some(window) = self.window.as_mut().filter(|_| was_in_flight) {
            window.size += 1;
            window.in_flight -= usize::from(call.attempt > window.since);
        }
        self.attempt_ended();
    }

    fn attempt_ended(&mut self) {
        if self.waiting.len() == self.calls.len() {
            self.pin = StreamPin::Unpinned;
        }
        self.wake_first();
    }

    fn wake_first(&self) {
        if let Some(call) = self.waiting.first().and_then(|number| self.calls.get(number)) {
            call.wake.notify_one();
        }
    }
}

impl Window {
    /// Counts one more call as in flight, or returns when the window grows.
    fn admit(&mut self, now: Instant) -> Result<(), Instant> {
        if self.in_flight >= self.size {
            let stalled = self.last_sent + STALL_TIMEOUT;
            if now < stalled {
                return Err(stalled);
            }
            self.size *= 2;
        }
        self.in_flight += 1;
        self.last_sent = now;
        Ok(())
    }
}
