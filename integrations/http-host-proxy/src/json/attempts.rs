//! The attempts that an endpoint runs for one execution. The proxy reports them to the cluster on its behalf.

use std::{collections::HashMap, sync::Arc, time::Duration};

use callboard::raw::{Host, RunningAttempt};
use callboard_proto::host::v1::{self as proto, workflow_response::Response};
use serde::Deserialize;
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

use super::{empty, operation::StepReport, requests::Requests, value::Value};

/// The time that a body gets if an update has stopped it.
const STOP_WITHIN_MS: u32 = 5_000;
/// How long a stopped attempt may stay unreported. Closing the turn's connection is then the only way to abort it.
const REPORT_TIMEOUT: Duration = Duration::from_secs(30);
/// How long its body counts as running after that. A late report makes the node repeat the step's compensation.
const LATE_REPORT_TIMEOUT: Duration = Duration::from_hours(1);
/// How long a body that outlasts its report counts as running after its last request.
const ALIVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a body can still be reported after the turn's connection has closed. This is a step's default timeout.
const LOST_TIMEOUT: Duration = Duration::from_mins(5);

/// The body of a POST to `CALLBACK_URL/attempt`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct AttemptUpdate {
    /// The step's name, including its scopes.
    name: String,
    number: u32,
    /// A value for the next attempt, of at most 16 KiB.
    #[serde(default, deserialize_with = "Value::present")]
    checkpoint: Option<Value>,
    /// The outcome of a body that was reported as `running`.
    #[serde(default, deserialize_with = "empty::object")]
    report: Option<StepReport>,
}

/// The part of a POST to `CALLBACK_URL/workflow` that still matters after the turn.
#[derive(Deserialize)]
pub(super) struct LateReport {
    pub(super) name: String,
    pub(super) report: StepReport,
}

#[derive(Default)]
pub(super) struct Attempts(watch::Sender<State>);

#[derive(Default)]
struct State {
    /// The attempts that the endpoint has not reported, by name.
    unreported: HashMap<String, Arc<Attempt>>,
    /// These, and the bodies that outlast their report, by name and number.
    running: HashMap<(String, u32), Arc<Attempt>>,
    /// The stopped attempts that were not reported in time, by their names.
    overdue: Vec<String>,
}

struct Attempt {
    raw: RunningAttempt,
    /// True if the attempt was taken for lost, which has probably aborted its body.
    is_resumed: bool,
    /// Each request of the body also counts as a change.
    phase: watch::Sender<Phase>,
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Started,
    /// The request with this index waits for a stop.
    Watched(u32),
    /// The node has answered that request.
    Stopped,
    Reported,
    Lost,
}

impl Attempts {
    pub(super) fn begin(
        self: &Arc<Self>,
        name: String,
        number: u32,
        raw: RunningAttempt,
        requests: Requests,
    ) {
        let phase = watch::Sender::new(Phase::Started);
        let attempt = Arc::new(Attempt { raw, is_resumed: false, phase });
        self.0.send_modify(|state| {
            state.unreported.insert(name.clone(), Arc::clone(&attempt));
            state.running.insert((name.clone(), number), Arc::clone(&attempt));
        });
        let attempts = Arc::clone(self);
        tokio::spawn(async move {
            if !attempt.supervise(&requests).await {
                attempts.0.send_modify(|state| {
                    state.unreported.remove(&name);
                    state.overdue.push(name);
                });
                if timeout(LATE_REPORT_TIMEOUT, attempt.raw.ended()).await.is_err() {
                    attempt.raw.forget();
                }
            }
            attempts.remove(&attempt).await;
        });
    }

    async fn remove(&self, attempt: &Arc<Attempt>) {
        if attempt.is_lost() {
            sleep(LOST_TIMEOUT).await;
        }
        self.0.send_modify(|state| state.running.retain(|_, it| !Arc::ptr_eq(it, attempt)));
    }

    /// Reports an attempt again if it was taken for lost. Without a number, this applies to the step's latest attempt.
    fn resume(self: &Arc<Self>, name: &str, number: Option<u32>, host: Option<&Host>) {
        let mut resumed = None;
        self.0.send_modify(|state| {
            let matching = state
                .running
                .iter_mut()
                .filter(|(key, _)| key.0 == name && number.is_none_or(|it| it == key.1));
            if let Some((_, attempt)) =
                matching.max_by_key(|(key, _)| key.1).filter(|(_, it)| it.is_lost())
            {
                let phase = watch::Sender::new(Phase::Reported);
                *attempt =
                    Arc::new(Attempt { raw: attempt.raw.resume(host), is_resumed: true, phase });
                resumed = Some(Arc::clone(attempt));
            }
        });
        let Some(attempt) = resumed else { return };
        let attempts = Arc::clone(self);
        tokio::spawn(async move {
            attempt.follow_body().await;
            attempts.remove(&attempt).await;
        });
    }

    /// Returns the step's attempt, unless the endpoint has reported it.
    pub(super) fn get(&self, name: &str) -> Option<RunningAttempt> {
        self.0.borrow().unreported.get(name).map(|it| it.raw.clone())
    }

    /// Returns the attempt that writes a part of a stream. A step's further parts have the suffix `#NUMBER`.
    pub(super) fn writer_of(&self, part: &str) -> Option<RunningAttempt> {
        self.get(part).or_else(|| self.get(part.rsplit_once('#')?.0))
    }

    pub(super) fn on_watch(&self, name: &str, index: u32) {
        if let Some(attempt) = self.0.borrow().unreported.get(name) {
            attempt.phase.send_replace(Phase::Watched(index));
        }
    }

    pub(super) fn on_stop(&self, name: &str) {
        if let Some(attempt) = self.0.borrow().unreported.get(name) {
            attempt.phase.send_replace(Phase::Stopped);
            attempt.raw.stop();
        }
    }

    pub(super) fn on_report(&self, name: &str) {
        self.0.send_modify(|state| {
            if let Some(attempt) = state.unreported.remove(name) {
                attempt.phase.send_replace(Phase::Reported);
            }
        });
    }

    /// Ends the step's attempt if it is overdue or lost.
    pub(super) fn on_late_report(
        self: &Arc<Self>,
        name: &str,
        report: proto::StepReport,
        host: Option<&Host>,
    ) {
        // The node would not count a lost attempt whose report is empty.
        if report.outcome.is_some() {
            self.resume(name, None, host);
        }
        let state = self.0.borrow();
        let attempts = state.running.iter().filter(|(key, _)| key.0 == name);
        if let Some((_, latest)) = attempts.max_by_key(|(key, _)| key.1) {
            latest.raw.end(proto::StepReport { after_abort: latest.is_resumed, ..report });
        }
    }

    /// Returns false if the attempt is not running.
    pub(super) fn on_update(
        self: &Arc<Self>,
        update: AttemptUpdate,
        host: Option<&Host>,
    ) -> Result<bool, String> {
        self.resume(&update.name, Some(update.number), host);
        let Some(attempt) = self.0.borrow().running.get(&(update.name, update.number)).cloned()
        else {
            return Ok(false);
        };
        attempt.phase.send_modify(|_| {});
        if let Some(checkpoint) = update.checkpoint {
            attempt.raw.set_checkpoint(checkpoint.into()).map_err(|it| it.message().to_owned())?;
        }
        if let Some(report) = update.report {
            // This can overtake the report `running`. Without a stop, the endpoint has noticed a closed connection first.
            let is_expected =
                attempt.raw.is_stopped() || *attempt.phase.borrow() == Phase::Reported;
            let after_abort = attempt.is_resumed || !is_expected;
            attempt.raw.end(proto::StepReport { after_abort, ..report.try_into()? });
        }
        Ok(true)
    }

    /// Stops the updates of the unreported attempts, because the turn's connection to the endpoint has ended.
    pub(super) fn lose_unreported(&self) {
        self.0.send_modify(|state| {
            for (_, attempt) in state.unreported.drain() {
                attempt.raw.forget();
                attempt.phase.send_replace(Phase::Lost);
            }
        });
    }

    pub(super) async fn all_reported(&self) {
        drop(self.0.subscribe().wait_for(|state| state.unreported.is_empty()).await);
    }

    pub(super) async fn all_ended(&self) {
        drop(self.0.subscribe().wait_for(|state| state.running.is_empty()).await);
    }

    /// Waits until a stopped attempt is overdue and no other attempt needs the connection. Returns the step's name.
    pub(super) async fn overdue(&self) -> String {
        let mut state = self.0.subscribe();
        let state = state.wait_for(|it| !it.overdue.is_empty() && it.unreported.is_empty()).await;
        state.ok().and_then(|it| it.overdue.first().cloned()).unwrap_or_default()
    }
}

impl Attempt {
    fn is_lost(&self) -> bool {
        *self.phase.borrow() == Phase::Lost
    }

    /// Follows the attempt until its body has ended or is lost. Returns false if its report is overdue.
    async fn supervise(&self, requests: &Requests) -> bool {
        let mut phase = self.phase.subscribe();
        tokio::select! {
            biased;
            _ = phase.wait_for(|it| matches!(it, Phase::Reported | Phase::Lost)) => {}
            () = self.pass_on_stop(requests) => return false,
        }
        self.follow_body().await;
        true
    }

    /// Waits until a body that outlasts its report has ended, or has gone silent.
    async fn follow_body(&self) {
        let mut phase = self.phase.subscribe();
        while *phase.borrow_and_update() == Phase::Reported {
            tokio::select! {
                biased;
                _ = self.raw.ended() => return,
                request = timeout(ALIVE_TIMEOUT, phase.changed()) => if request.is_err() {
                    self.phase.send_replace(Phase::Lost);
                },
            }
        }
        self.raw.forget();
    }

    /// Answers the watch after a stop, which the node cannot do once the turn is over. Returns when the report is overdue.
    async fn pass_on_stop(&self, requests: &Requests) {
        self.raw.stopped().await;
        let overdue = sleep(REPORT_TIMEOUT);
        let mut phase = self.phase.subscribe();
        drop(timeout(REPORT_TIMEOUT, phase.wait_for(|it| *it != Phase::Started)).await);
        let phase = *phase.borrow();
        if let Phase::Watched(index) = phase {
            let response = Some(Response::StopWithinMs(STOP_WITHIN_MS));
            requests.respond(proto::WorkflowResponse { index, response, ..<_>::default() });
        }
        overdue.await;
    }
}
