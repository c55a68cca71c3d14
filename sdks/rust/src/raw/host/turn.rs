//! One turn from its arrival to its end: the timeout, cancellation, nested calls and streamed messages.

pub(super) mod attempt;
pub(super) mod execution;
mod stream_write;
mod unstarted;

use std::{
    collections::{BTreeMap, VecDeque},
    fmt, mem,
    sync::Arc,
    time::{Duration, SystemTime},
};

use callboard_proto::{
    host::v1::{
        Turn, TurnCall, TurnCallResult, TurnMessage, TurnsAlive, WorkflowNotice, host_frame::Frame,
        turn_call_result::Outcome,
    },
    types::v1::CallError,
};
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use tokio::{
    sync::{Notify, oneshot},
    task::coop::consume_budget,
    time::Instant,
};

use self::unstarted::UnstartedStep;
use super::{ExecutionEvent, executor::Link, results::check_reply_metadata};
use crate::{
    ActorId, Code, Error, Metadata, Payload,
    raw::{FIRST_READ_INDEX, FIRST_WRITE_INDEX, system_name},
    time,
};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// The bytes that each streamed message takes from the flow control window, in addition to its data.
const MESSAGE_OVERHEAD: i64 = 64;
/// The metadata entry in which a saga passes a key that stays the same when it retries a call under a new request id.
const IDEMPOTENCY_KEY_ENTRY: &str = "callboard-key";

/// The values that the turns of one run share.
#[derive(Clone)]
pub(super) struct RunInfo {
    pub(super) link: Arc<Link>,
    pub(super) activation: Arc<(u64, ActorId)>,
    pub(super) epoch: u64,
    pub(super) clock_offset_ms: u64,
    pub(super) received: Instant,
}

#[derive(Clone, Copy)]
pub(super) enum Interruption {
    Cancelled,
    TimedOut,
}

/// A running turn. The handle is cheap to clone, and its operations fail once the turn has ended.
#[derive(Clone)]
pub struct TurnHandle(Arc<Shared>);

struct Shared {
    run: RunInfo,
    turn: Turn,
    progress: Mutex<Progress>,
    changed: Notify,
}

#[derive(PartialEq)]
enum Phase {
    Queued,
    Running,
    /// A message waits for a slow reader. This time does not count toward the timeout.
    Blocked,
    Ended,
}

struct Progress {
    phase: Phase,
    interruption: Option<Interruption>,
    /// When the timeout last started.
    renewed: Instant,
    last_heartbeat: Option<Instant>,
    next_call: u32,
    next_read: u32,
    next_write: u32,
    calls: BTreeMap<u32, oneshot::Sender<Option<Outcome>>>,
    events: VecDeque<ExecutionEvent>,
    /// By the index of their requests.
    unstarted: BTreeMap<u32, UnstartedStep>,
    /// The notices that the updates of attempts repeat.
    warnings: Vec<WorkflowNotice>,
    window: i64,
    has_streamed: bool,
}

impl Progress {
    fn is_over(&self) -> bool {
        self.phase == Phase::Ended || self.interruption.is_some()
    }
}

impl TurnHandle {
    /// The actor that runs the turn.
    pub fn actor(&self) -> &ActorId {
        &self.0.run.activation.1
    }

    /// The call. `read_only` is also set if only this host's definition declares it.
    pub fn turn(&self) -> &Turn {
        &self.0.turn
    }

    /// The epoch of the actor's shard. The pair of epoch and revision is a fencing token for external systems.
    pub fn epoch(&self) -> u64 {
        self.0.run.epoch
    }

    /// How far a test has advanced the node's clock. It is zero in production.
    pub fn clock_offset(&self) -> Duration {
        Duration::from_millis(self.0.run.clock_offset_ms)
    }

    /// The wall clock plus the [clock offset](Self::clock_offset).
    pub fn now(&self) -> SystemTime {
        time::now() + self.clock_offset()
    }

    /// A key that is the same in all attempts of this call. Pass it to external services.
    pub fn idempotency_key(&self) -> &str {
        self.turn().metadata.get(IDEMPOTENCY_KEY_ENTRY).unwrap_or(&self.turn().request_id)
    }

    /// The time until the turn times out.
    pub fn remaining(&self) -> Duration {
        self.timeout().saturating_sub(self.0.progress.lock().renewed.elapsed())
    }

    /// Restarts the turn's timeout. Call it as often as you like: the host limits the rate.
    pub fn heartbeat(&self) {
        let now = Instant::now();
        let mut progress = self.0.progress.lock();
        let interval = HEARTBEAT_INTERVAL.min(self.timeout() / 3);
        if !progress.is_over() && progress.last_heartbeat.is_none_or(|at| now - at >= interval) {
            (progress.renewed, progress.last_heartbeat) = (now, Some(now));
            self.send_alive();
        }
    }

    /// True once the turn was cancelled, has timed out or has ended. Work outside the turn's future should then stop.
    pub fn is_cancelled(&self) -> bool {
        self.0.progress.lock().is_over()
    }

    /// Waits until [`is_cancelled`](Self::is_cancelled) is true.
    pub async fn cancelled(&self) {
        self.wait_until(Progress::is_over).await;
    }

    /// Calls another actor and waits for its reply. The host sets `turn_id` and `call_index`, and an empty system means
    /// the actor's own.
    ///
    /// Calls are deduplicated by their position, so every attempt of a turn must start its calls in the same order.
    pub async fn call(&self, call: TurnCall) -> Result<Payload, CallError> {
        self.nested_call(|progress| progress.next_call, call).await
    }

    /// Like [`call`](Self::call), but keeps the given `call_index`. Fails while another call with that index is pending.
    pub async fn call_at(&self, call: TurnCall) -> Result<Payload, CallError> {
        let index = call.call_index;
        self.nested_call(|_| index, call).await
    }

    /// Like [`call`](Self::call), for a query or a log read. These are numbered separately, from [`FIRST_READ_INDEX`].
    pub async fn query(&self, call: TurnCall) -> Result<Payload, CallError> {
        self.nested_call(|progress| progress.next_read, call).await
    }

    async fn nested_call(
        &self,
        index: impl FnOnce(&Progress) -> u32,
        mut call: TurnCall,
    ) -> Result<Payload, CallError> {
        let link = &self.0.run.link;
        link.check_payload("argument", call.payload.as_ref())?;
        link.check_frame("call", &call)?;
        if let Some(target) = call.target.as_mut().filter(|target| target.system.is_empty()) {
            target.system.clone_from(&self.actor().system);
        }
        let (sender, reply) = oneshot::channel();
        {
            let mut progress = self.0.progress.lock();
            if progress.is_over() {
                return Err(turn_is_over());
            }
            let index = index(&progress);
            if progress.calls.contains_key(&index) {
                return Err(
                    Error::invalid(format!("call {index} of this turn is still pending")).into()
                );
            }
            (call.turn_id, call.call_index) = (self.turn().turn_id, index);
            if call.request_id.is_empty() {
                call.request_id = self.saga_request_id(call.call_index).unwrap_or_default();
            }
            let next = match index {
                ..FIRST_READ_INDEX => &mut progress.next_call,
                FIRST_READ_INDEX..FIRST_WRITE_INDEX => &mut progress.next_read,
                _ => &mut progress.next_write,
            };
            *next = index.saturating_add(1).max(*next);
            progress.calls.insert(call.call_index, sender);
            link.outgoing.send(Frame::Call(call));
        }
        match reply.await.map_err(|_| turn_is_over())? {
            Some(Outcome::Reply(reply)) => Ok(reply),
            Some(Outcome::Error(error)) => Err(error),
            None => Err(Error::crash("the node sent a call result without an outcome").into()),
        }
    }

    /// Sends one message of a streaming action, and waits if the reader is slow. The first message takes the entries
    /// of `reply_metadata` with it.
    pub async fn send(
        &self,
        message: Payload,
        reply_metadata: &mut Metadata,
    ) -> Result<(), CallError> {
        // An action that sends in a loop must remain cancellable, even if it never has to wait.
        consume_budget().await;
        if self.turn().window_bytes == 0 {
            return Ok(());
        }
        let link = &self.0.run.link;
        link.check_payload("message", Some(&message))?;
        check_reply_metadata(reply_metadata)?;
        loop {
            {
                let mut progress = self.0.progress.lock();
                if progress.is_over() {
                    return Err(turn_is_over());
                }
                if progress.window > 0 {
                    progress.window -= message.data.len() as i64 + MESSAGE_OVERHEAD;
                    progress.renewed = Instant::now();
                    let is_first = !mem::replace(&mut progress.has_streamed, true);
                    let reply_metadata =
                        if is_first { mem::take(reply_metadata) } else { Metadata::new() };
                    let turn_id = self.turn().turn_id;
                    let payload = Some(message);
                    let message = TurnMessage { turn_id, payload, reply_metadata };
                    link.outgoing.send(Frame::Message(message));
                    return Ok(());
                }
                progress.phase = Phase::Blocked;
            }
            self.wait_until(|progress| progress.phase != Phase::Blocked).await;
        }
    }

    /// Derives a nested call's request id from a saga's key, in the same way as the other SDKs.
    fn saga_request_id(&self, index: u32) -> Option<String> {
        let saga_key = self.turn().metadata.get(IDEMPOTENCY_KEY_ENTRY)?;
        let ActorId { system, r#type: name, key } = self.actor();
        let hash = digest(&SHA256, format!("{}/{name}/{key}", system_name(system)).as_bytes());
        let prefix = u32::from_be_bytes(*hash.as_ref().first_chunk()?);
        Some(format!("{saga_key}/{index}-{prefix:08x}"))
    }

    fn timeout(&self) -> Duration {
        match self.turn().timeout_ms {
            0 => Duration::MAX,
            millis => Duration::from_millis(millis.into()),
        }
    }

    fn send_alive(&self) {
        let turn_ids = vec![self.turn().turn_id];
        self.0.run.link.outgoing.send(Frame::Alive(TurnsAlive { turn_ids }));
    }

    async fn wait_until(&self, condition: impl Fn(&Progress) -> bool) {
        loop {
            let changed = self.0.changed.notified();
            if condition(&self.0.progress.lock()) {
                return;
            }
            changed.await;
        }
    }
}

// The operations of the executor and the session.
impl TurnHandle {
    pub(super) fn new(run: RunInfo, turn: Turn) -> Self {
        let progress = Mutex::new(Progress {
            phase: Phase::Queued,
            interruption: None,
            renewed: run.received,
            last_heartbeat: None,
            next_call: 0,
            next_read: FIRST_READ_INDEX,
            next_write: FIRST_WRITE_INDEX,
            calls: BTreeMap::new(),
            events: VecDeque::new(),
            unstarted: BTreeMap::new(),
            warnings: Vec::new(),
            window: turn.window_bytes.into(),
            has_streamed: false,
        });
        Self(Arc::new(Shared { run, turn, progress, changed: Notify::new() }))
    }

    /// Starts the timeout. Returns false if the turn was cancelled while it was queued.
    pub(super) fn begin(&self) -> bool {
        let now = Instant::now();
        let mut progress = self.0.progress.lock();
        if now - self.0.run.received > HEARTBEAT_INTERVAL.min(self.timeout() / 10) {
            self.send_alive();
        }
        (progress.phase, progress.renewed) = (Phase::Running, now);
        progress.interruption.is_none()
    }

    /// Runs `work` until it completes or the turn is interrupted.
    pub(super) async fn interruptible<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            output = work => Some(output),
            () = self.cancelled() => None,
        }
    }

    pub(super) fn end(&self) -> Option<Interruption> {
        let mut progress = self.0.progress.lock();
        progress.phase = Phase::Ended;
        progress.calls.clear();
        while let Some((_, step)) = progress.unstarted.pop_first() {
            self.report_unstarted(&step.name, &step.nonce);
        }
        self.0.changed.notify_waiters();
        progress.interruption
    }

    pub(super) fn cancel(&self) {
        self.interrupt(&mut self.0.progress.lock(), Interruption::Cancelled);
    }

    /// Interrupts the turn if it has timed out. Returns true if it is queued and needs a heartbeat.
    pub(super) fn sweep(&self, now: Instant) -> bool {
        let mut progress = self.0.progress.lock();
        let elapsed = now - progress.renewed;
        if progress.phase == Phase::Running && elapsed >= self.timeout() {
            self.interrupt(&mut progress, Interruption::TimedOut);
        }
        let needs_heartbeat = progress.phase == Phase::Queued && elapsed >= self.timeout() / 3;
        if needs_heartbeat {
            progress.renewed = now;
        }
        needs_heartbeat
    }

    fn interrupt(&self, progress: &mut Progress, interruption: Interruption) {
        if progress.is_over() {
            return;
        }
        // The node's timer starts slightly earlier, so a timeout often arrives as a cancellation.
        let timeout = self.timeout();
        if progress.phase == Phase::Running && progress.renewed.elapsed() >= timeout / 10 * 9 {
            tracing::warn!(
                "{self:?} timed out after {timeout:?}; increase the turn timeout and the caller's timeout, \
                 or send heartbeats"
            );
        }
        progress.interruption = Some(interruption);
        self.0.changed.notify_waiters();
    }

    pub(super) fn complete_call(&self, result: TurnCallResult) {
        if let Some(caller) = self.0.progress.lock().calls.remove(&result.call_index) {
            let _ = caller.send(result.outcome);
        }
    }

    pub(super) fn extend_window(&self, bytes: u32) {
        let mut progress = self.0.progress.lock();
        progress.window += i64::from(bytes);
        if progress.phase == Phase::Blocked {
            (progress.phase, progress.renewed) = (Phase::Running, Instant::now());
            self.0.changed.notify_waiters();
        }
    }
}

/// Names the turn in logs. The text that comes from callers is escaped.
impl fmt::Debug for TurnHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let actor = self.actor();
        let turn = self.turn();
        let [name, key, action] =
            [&actor.r#type, &actor.key, &turn.action].map(|text| text.escape_debug());
        write!(f, "{name}/{key}: action {action} (attempt {})", turn.attempt)
    }
}

fn turn_is_over() -> CallError {
    Error::platform(Code::Cancelled, "CANCELLED", "the turn was cancelled or has ended").into()
}
