//! An attempt of a step. It belongs to the host, which reports it to the cluster also after its turn has ended.

use std::{fmt, pin::pin, sync::Arc, time::Duration};

use callboard_proto::{
    host::v1::{CallOperation, StepReport, StepUpdate, StepUpdateResult, step_report::Outcome},
    types::v1::CallError,
};
use futures::{FutureExt, StreamExt, stream::FuturesUnordered};
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
    time::{Instant, sleep, sleep_until, timeout},
};
use tokio_util::{sync::CancellationToken, task::task_tracker::TaskTrackerToken};

use super::{TurnHandle, stream_write::is_transient, turn_is_over};
use crate::{
    ActorId, Payload, Result, RetryPolicy,
    error::SizeLimit,
    raw::host::{Host, updates::Updates},
};

pub(super) const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
/// How long the host keeps an attempt whose updates do not reach its run.
pub(super) const UNREACHABLE_TIMEOUT: Duration = Duration::from_hours(1);
/// How long a draining host waits for a body that was aborted.
const ABORTED_DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a draining host tries to report an uninterruptible body that has ended.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the report of a failure, or the end of a drain, waits until the last checkpoint is confirmed.
const CHECKPOINT_TIMEOUT: Duration = Duration::from_secs(2);
const CHECKPOINT_BYTES_MAX: u32 = 16 << 10;
const WRITE_RETRY_DELAY: Duration = Duration::from_millis(200);

/// An attempt for which the host sends updates. Its owner must call [`end`](Self::end) or [`forget`](Self::forget).
#[derive(Clone)]
pub struct RunningAttempt(Arc<Shared>);

impl fmt::Debug for RunningAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RunningAttempt").field(&self.0.identity).finish()
    }
}

struct Shared {
    turn: TurnHandle,
    /// The sessions of the host that reports the attempt.
    updates: Arc<Updates>,
    /// The fields that are the same in all updates.
    identity: StepUpdate,
    progress: watch::Sender<Progress>,
    update_now: Notify,
    stop: CancellationToken,
    forgotten: CancellationToken,
}

#[derive(Debug, Default)]
struct Progress {
    /// The newest checkpoint, until the node has confirmed it.
    checkpoint: Option<Payload>,
    checkpoint_count: u64,
    report: Option<StepReport>,
    ended_at: Option<Instant>,
    is_detached: bool,
}

/// Identifies an execution after its turn has ended, without holding the turn's data.
#[derive(Clone)]
pub struct PastExecution {
    updates: Arc<Updates>,
    identity: StepUpdate,
}

impl PastExecution {
    /// Reports that the function has requested an operation after its suspension. The node calls it again.
    pub async fn report_missed(self, name: String) {
        self.updates.send(StepUpdate { name, missed: true, ..self.identity }).await;
    }
}

impl TurnHandle {
    /// True if the attempts of this execution can outlive it. False while the cluster has an older node.
    pub fn supports_updates(&self) -> bool {
        self.turn().execution.as_ref().is_some_and(|it| it.number > 0)
    }

    /// Registers an attempt whose body starts now. Its step must have set `sends_updates`.
    pub fn begin_attempt(
        &self,
        name: &str,
        number: u32,
        retry: Option<RetryPolicy>,
    ) -> RunningAttempt {
        let identity =
            StepUpdate { name: name.to_owned(), attempt: number, retry, ..self.identity() };
        let link = &self.0.run.link;
        RunningAttempt::start(self.clone(), identity, &link.updates, &link.session_runtime)
    }

    /// Returns `None` while the cluster has an older node.
    pub fn past_execution(&self) -> Option<PastExecution> {
        let updates = Arc::clone(&self.0.run.link.updates);
        self.supports_updates().then(|| PastExecution { updates, identity: self.identity() })
    }

    pub(super) fn identity(&self) -> StepUpdate {
        let execution = self.turn().execution.clone().unwrap_or_default();
        let run = Some(self.actor().clone());
        StepUpdate { run, token: execution.token, execution: execution.number, ..<_>::default() }
    }
}

impl RunningAttempt {
    fn start(
        turn: TurnHandle,
        identity: StepUpdate,
        updates: &Arc<Updates>,
        runtime: &Handle,
    ) -> Self {
        let attempt = Self(Arc::new(Shared {
            turn,
            updates: Arc::clone(updates),
            identity,
            progress: watch::Sender::default(),
            update_now: Notify::new(),
            stop: CancellationToken::new(),
            forgotten: CancellationToken::new(),
        }));
        let work = updates.work.token();
        // A body that can no longer be reported is aborted. That includes a host that stops, and drops this task.
        let abort = attempt.0.stop.clone().drop_guard();
        let reported = attempt.clone();
        runtime.spawn(async move {
            let _abort = abort;
            let _forget = reported.0.forgotten.drop_guard_ref();
            reported.0.forgotten.run_until_cancelled(reported.send_updates(work)).await;
        });
        attempt
    }

    /// Sets the checkpoint that the next attempt receives. Fails if it has more than 16 KiB.
    pub fn set_checkpoint(&self, checkpoint: Payload) -> Result<()> {
        SizeLimit::Payload.check("checkpoint", checkpoint.data.len(), CHECKPOINT_BYTES_MAX)?;
        if self.0.turn.supports_updates() {
            self.0.progress.send_modify(|progress| {
                progress.checkpoint = Some(checkpoint);
                progress.checkpoint_count += 1;
            });
        }
        Ok(())
    }

    /// Waits briefly until the node has the last checkpoint. Call it before reporting an error in the turn.
    pub async fn flush_checkpoint(&self) {
        if self.0.progress.borrow().checkpoint.is_some() {
            self.0.update_now.notify_one();
            let mut progress = self.0.progress.subscribe();
            drop(
                timeout(CHECKPOINT_TIMEOUT, progress.wait_for(|it| it.checkpoint.is_none())).await,
            );
        }
    }

    /// Makes a drain wait until the body has ended, so that its undo cannot run before its effect.
    pub(crate) fn hold_drain(&self) {
        let link = &self.0.turn.0.run.link;
        let updates = Arc::clone(&link.updates);
        let tokens = [updates.work.token(), updates.uninterruptible.token()];
        let attempt = self.clone();
        let hold = async move {
            let _tokens = tokens;
            if updates.drain_timed_out.run_until_cancelled(attempt.ended()).await.is_none() {
                attempt.stop();
                attempt.ended().await;
            }
            sleep(LAST_REPORT_TIMEOUT).await;
        };
        link.session_runtime.spawn(self.0.forgotten.clone().run_until_cancelled_owned(hold));
    }

    /// Asks the body to abort.
    pub fn stop(&self) {
        self.0.stop.cancel();
    }

    /// True if the body must abort.
    pub fn is_stopped(&self) -> bool {
        self.0.stop.is_cancelled()
    }

    /// Waits until the body must abort.
    pub async fn stopped(&self) {
        self.0.stop.cancelled().await;
    }

    /// Records that the turn has sent an empty report, so that only an update can report the end of the body.
    pub fn detach(&self) {
        self.0.progress.send_modify(|progress| progress.is_detached = true);
        if self.0.progress.borrow().report.is_some() {
            self.0.update_now.notify_one();
        }
    }

    /// Records how the body has ended. An empty report stands for an abort. Only the first call counts.
    pub fn end(&self, mut report: StepReport) {
        self.0.turn.fit_report(&mut report);
        let updates = &self.0.updates;
        let is_shutdown = updates.aborting.is_cancelled();
        report.after_abort |= updates.drain_timed_out.is_cancelled() && self.is_stopped();
        if let Some(Outcome::Error(error)) = &report.outcome
            && (is_shutdown || error.crashed && self.is_stopped())
        {
            report = StepReport::default();
        }
        self.0.progress.send_modify(|progress| {
            if progress.report.is_none() {
                progress.report = Some(report);
                progress.ended_at = Some(Instant::now());
            }
        });
        if self.0.turn.is_cancelled() || self.0.progress.borrow().is_detached {
            self.0.update_now.notify_one();
        }
    }

    /// Waits until the body has ended, and returns its report.
    pub async fn ended(&self) -> StepReport {
        let mut progress = self.0.progress.subscribe();
        let ended = progress.wait_for(|it| it.report.is_some()).await;
        ended.ok().and_then(|it| it.report.clone()).unwrap_or_default()
    }

    /// Ends the updates, because the report has got a response in the turn, or because the body is lost.
    pub fn forget(&self) {
        self.0.forgotten.cancel();
    }

    /// Begins the updates of a forgotten attempt again, because its body was not lost after all. The host of its turn
    /// may have drained in the meantime, so pass the host that has replaced it, if there is one.
    #[must_use]
    pub fn resume(&self, host: Option<&Host>) -> Self {
        let link = &self.0.turn.0.run.link;
        let (updates, runtime) = match host {
            Some(host) => (&host.cluster.config.updates, &host.session_runtime),
            None => (&link.updates, &link.session_runtime),
        };
        let resumed = Self::start(self.0.turn.clone(), self.0.identity.clone(), updates, runtime);
        resumed.detach();
        resumed
    }

    /// Like [`TurnHandle::write_stream`], but keeps trying until the attempt is stopped, also after the turn.
    pub async fn write_stream(
        &self,
        stream: ActorId,
        argument: Payload,
    ) -> Result<Payload, CallError> {
        let turn = &self.0.turn;
        match turn.write_stream(stream.clone(), argument.clone()).await {
            Err(error)
                if turn.supports_updates() && (turn.is_cancelled() || is_transient(&error)) => {}
            outcome => return outcome,
        }
        let link = &turn.0.run.link;
        link.check_payload("argument", Some(&argument))?;
        let write = CallOperation {
            target: Some(ActorId { system: turn.actor().system.clone(), ..stream }),
            action: "write".into(),
            payload: Some(argument),
            ..CallOperation::default()
        };
        let update = StepUpdate { write: Some(write), ..self.0.identity.clone() };
        link.check_frame("write", &update)?;
        loop {
            let error = match link.updates.send(update.clone()).await.map(|it| (it.reply, it.error))
            {
                Some((reply, None)) => return Ok(reply.unwrap_or_default()),
                Some((_, Some(error))) if !is_transient(&error) => return Err(error),
                Some((_, Some(error))) => error,
                None => turn_is_over(),
            };
            self.0.stop.run_until_cancelled(sleep(WRITE_RETRY_DELAY)).await.ok_or(error)?;
        }
    }

    /// Returns when the node needs no further update, or cannot be given one.
    async fn send_updates(&self, work: TaskTrackerToken) {
        let turn = &self.0.turn;
        if !turn.supports_updates() {
            return turn.cancelled().await;
        }
        let mut registrations = self.0.updates.registrations.subscribe();
        let mut turn_end = pin!(turn.cancelled().fuse());
        let mut drain_release = pin!(self.release_after_abort(work).fuse());
        let mut drain_end = pin!(self.abort_after_drain().fuse());
        let mut results = FuturesUnordered::new();
        let mut reached_at = Instant::now();
        let mut due = reached_at + UPDATE_INTERVAL;
        while reached_at.elapsed() < UNREACHABLE_TIMEOUT {
            tokio::select! {
                () = sleep_until(due) => {}
                () = self.0.update_now.notified() => {}
                () = &mut turn_end => {}
                _ = registrations.changed() => {}
                () = &mut drain_release => {}
                () = &mut drain_end => continue,
                Some(result) = results.next() => {
                    match result {
                        Some(StepUpdateResult { done: true, .. }) => return,
                        Some(_) => reached_at = Instant::now(),
                        None => {}
                    }
                    continue;
                }
            }
            due = Instant::now() + UPDATE_INTERVAL;
            results.push(self.send_update());
        }
    }

    async fn release_after_abort(&self, _work: TaskTrackerToken) {
        self.stopped().await;
        sleep(ABORTED_DRAIN_TIMEOUT).await;
    }

    /// Aborts the body at the end of a drain, and keeps the sessions open for an unconfirmed checkpoint.
    async fn abort_after_drain(&self) {
        let updates = &self.0.updates;
        let _flush = updates.flushes.token();
        updates.aborting.cancelled().await;
        self.stop();
        if self.0.progress.borrow().checkpoint.is_some() {
            self.0.update_now.notify_one();
            let flush = async {
                // The endpoint of a proxy sets further checkpoints until the abort reaches it.
                self.ended().await;
                self.flush_checkpoint().await;
            };
            drop(timeout(CHECKPOINT_TIMEOUT, flush).await);
        }
    }

    /// Returns the result if the update has reached the run.
    async fn send_update(&self) -> Option<StepUpdateResult> {
        let warnings = self.0.turn.0.progress.lock().warnings.clone();
        let (update, count) = {
            let progress = self.0.progress.borrow();
            let update = StepUpdate {
                checkpoint: progress.checkpoint.clone(),
                report: progress.report.clone(),
                report_age_ms: progress
                    .ended_at
                    .and_then(|it| it.elapsed().as_millis().try_into().ok()),
                warnings: if progress.report.is_some() { warnings } else { Vec::new() },
                ..self.0.identity.clone()
            };
            (update, progress.checkpoint_count)
        };
        let result = self.0.updates.send(update).await;
        let result = result.filter(|it| it.error.is_none())?;
        self.0
            .progress
            .send_if_modified(|it| it.checkpoint_count == count && it.checkpoint.take().is_some());
        if result.stop {
            self.stop();
        }
        Some(result)
    }
}
