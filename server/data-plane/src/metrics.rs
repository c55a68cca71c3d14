//! The data plane's metrics. Names use base units. Labels have few values and never contain an actor's key.

use std::sync::Arc;

use callboard_types::{ActorId, CallError, ErrorKind};
use callboard_workflow::{Count, Status};
use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};

/// Completed calls, by outcome: `ok`, `actor_error`, or the reason for a rejection.
pub const CALLS_TOTAL: &str = "callboard_calls_total";
/// Turns sent to hosts.
pub const TURNS_TOTAL: &str = "callboard_turns_total";
/// The time that a call waited in its mailbox before it was sent to a host.
pub const MAILBOX_WAIT_SECONDS: &str = "callboard_mailbox_wait_seconds";
/// The time that a host took for a turn, including the network round trip.
pub const HOST_SECONDS: &str = "callboard_host_seconds";
/// The duration of a commit transaction.
pub const COMMIT_SECONDS: &str = "callboard_commit_seconds";
/// The number of actors that a commit transaction wrote.
pub const COMMIT_ACTORS: &str = "callboard_commit_actors";
/// Commit transactions that failed and were retried.
pub const COMMIT_FAILURES_TOTAL: &str = "callboard_commit_failures_total";
/// Actors in memory.
pub const ACTORS_ACTIVE: &str = "callboard_actors_active";
/// Calls that are queued, running or waiting for their commit.
pub const CALLS_HELD: &str = "callboard_calls_held";
/// Turn results that were dropped because the turn was not assigned to their host any more.
pub const STALE_RESULTS_TOTAL: &str = "callboard_stale_results_total";
/// Turns that a full host returned without starting them. They also count as sent turns and as mailbox waits.
pub const TURNS_DECLINED_TOTAL: &str = "callboard_turns_declined_total";
/// Calls that activations handed back for rerouting, because their shard moved or its epoch ended.
pub const CALLS_HANDED_BACK_TOTAL: &str = "callboard_calls_handed_back_total";
/// Shards that this node released to another node.
pub const SHARDS_RELEASED_TOTAL: &str = "callboard_shards_released_total";
/// Replies that were withheld because the node's lease had lapsed.
pub const ANSWERS_WITHHELD_TOTAL: &str = "callboard_answers_withheld_total";
/// Calls forwarded to the nodes that own their actors.
pub const FORWARDED_TOTAL: &str = "callboard_forwarded_calls_total";
/// Forwarded calls that were rejected because their actor had moved.
pub const REDIRECTED_TOTAL: &str = "callboard_redirected_calls_total";
/// Forwarded calls that were resent because their connection broke.
pub const RESENT_TOTAL: &str = "callboard_resent_calls_total";
/// The delay from a schedule occurrence's due time until it was sent to its actor, for each attempt.
pub const SCHEDULE_LATENESS_SECONDS: &str = "callboard_schedule_lateness_seconds";
/// Attempts to fire schedule occurrences, by outcome: `ok`, `error`, or `again` for a retry.
pub const SCHEDULE_ATTEMPTS_TOTAL: &str = "callboard_schedule_attempts_total";
/// The time since the oldest incomplete occurrence on this node became due.
pub const SCHEDULE_OLDEST_SECONDS: &str = "callboard_schedule_oldest_seconds";
/// Completed deliveries of outbox rows and in-memory outputs, by `end`: `delivered` or `dead`.
pub const DELIVERIES_TOTAL: &str = "callboard_deliveries_total";
/// Accepted calls that were abandoned and became dead letters.
pub const CALLS_GIVEN_UP_TOTAL: &str = "callboard_calls_given_up_total";
/// Deliveries of channel messages to actors, by result: `done`, or `again` for a retry.
pub const CHANNEL_DELIVERIES_TOTAL: &str = "callboard_channel_deliveries_total";
/// Turns that produced a state of at least three quarters of the size limit, by `system` and `type`.
pub const LARGE_STATES_TOTAL: &str = "callboard_large_states_total";
/// Runs of workflows that have started (`running`), were blocked or have finished, by `system`, `workflow` and `status`.
pub const WORKFLOW_RUNS_TOTAL: &str = "callboard_workflow_runs_total";
/// Failed attempts of steps, by `system` and `workflow`.
pub const WORKFLOW_STEP_FAILURES_TOTAL: &str = "callboard_workflow_step_failures_total";
/// Failed attempts of steps and compensations that had already failed twice and are retried, by `system` and `workflow`.
pub const WORKFLOW_REPEATED_FAILURES_TOTAL: &str = "callboard_workflow_repeated_failures_total";
/// Host sessions.
pub const HOST_SESSIONS: &str = "callboard_host_sessions";

/// Completed reads, by `kind` (`query` or `log`) and `outcome`. Each refresh of a live result counts once.
pub const READS_TOTAL: &str = "callboard_reads_total";
/// The duration of a read, by `kind`, including its wait for other reads.
pub const READ_SECONDS: &str = "callboard_read_seconds";
/// Actors that successful queries have read.
pub const QUERY_SCANNED_TOTAL: &str = "callboard_query_scanned_total";
/// Subscribers of live queries, and followers of logs.
pub const LIVE_SUBSCRIBERS: &str = "callboard_live_subscribers";
/// Unfinished builds of indexes and projections that this node runs.
pub const BUILDS: &str = "callboard_builds";
/// The age of the oldest change that a projection has not processed, by `system` and `type`. Use the maximum of
/// all nodes, because only one measures it. It is NaN while that node cannot read the database.
pub const PROJECTION_LAG_SECONDS: &str = "callboard_projection_lag_seconds";
/// 1 if a projection needs a rebuild, and otherwise 0, by `system` and `type`. Use the maximum of all nodes.
pub const PROJECTION_NEEDS_REBUILD: &str = "callboard_projection_needs_rebuild";

/// Accepted calls that wait in the store until memory is available.
pub const CALLS_STORED: &str = "callboard_calls_stored";
/// Actors that were evicted before their idle timeout to free memory.
pub const ACTORS_LEFT_EARLY_TOTAL: &str = "callboard_actors_left_early_total";
/// Tracked memory in bytes, by `part`: `calls`, `replies`, `states`, `commits`, `messages`, `backlog` for the index of
/// calls in the store, and `small` for items that are estimated from their number.
pub const MEMORY_BYTES: &str = "callboard_memory_bytes";
/// The memory limit, `limits.memory`.
pub const MEMORY_LIMIT_BYTES: &str = "callboard_memory_limit_bytes";
/// Requests that were rejected because memory was full.
pub const MEMORY_REFUSED_TOTAL: &str = "callboard_memory_refused_total";

/// Telemetry that the OTLP collector did not receive or rejected, by `signal`. `traces` counts undelivered sampled
/// turns and rejected spans. `metrics` counts undelivered sets of metrics and rejected data points.
pub const OTLP_DROPPED_TOTAL: &str = "callboard_otlp_dropped_total";

/// A worker's metrics. The frequent counters are accumulated locally and flushed once per tick.
#[derive(Debug)]
pub struct WorkerMetrics {
    ok: u64,
    actor_errors: u64,
    turns: u64,
    active: i64,
    calls_ok: Counter,
    calls_actor_error: Counter,
    turns_total: Counter,
    actors_active: Gauge,
    calls_held: Gauge,
    calls_stored: Gauge,
    mailbox_wait: Histogram,
    host_time: Histogram,
    delivered: u64,
    deliveries_done: Counter,
}

impl WorkerMetrics {
    /// Creates the metrics of a worker.
    #[must_use]
    pub fn new(worker: usize) -> Self {
        let worker = worker.to_string();
        Self {
            ok: 0,
            actor_errors: 0,
            turns: 0,
            active: 0,
            calls_ok: counter!(CALLS_TOTAL, "outcome" => "ok"),
            calls_actor_error: counter!(CALLS_TOTAL, "outcome" => "actor_error"),
            turns_total: counter!(TURNS_TOTAL),
            actors_active: gauge!(ACTORS_ACTIVE, "worker" => worker.clone()),
            calls_held: gauge!(CALLS_HELD, "worker" => worker.clone()),
            calls_stored: gauge!(CALLS_STORED, "worker" => worker),
            mailbox_wait: histogram!(MAILBOX_WAIT_SECONDS),
            host_time: histogram!(HOST_SECONDS),
            delivered: 0,
            deliveries_done: counter!(DELIVERIES_TOTAL, "end" => "delivered"),
        }
    }

    /// Counts a completed call by its outcome.
    pub fn answered<T>(&mut self, outcome: &Result<T, CallError>) {
        match outcome {
            Ok(_) => self.ok += 1,
            Err(error) if error.from_actor.is_some() => self.actor_errors += 1,
            Err(error) => self.refused(error.kind),
        }
    }

    /// Counts a rejected call.
    pub fn refused(&self, kind: ErrorKind) {
        counter!(CALLS_TOTAL, "outcome" => kind.reason()).increment(1);
    }

    /// Records that a run was sent to a host.
    pub fn dispatched(&mut self, turns: usize, waited_micros: u64) {
        self.turns += turns as u64;
        self.mailbox_wait.record(waited_micros as f64 / 1e6);
    }

    /// Records the time that a host took for a turn.
    pub fn host_answered(&self, micros: u64) {
        self.host_time.record(micros as f64 / 1e6);
    }

    /// Counts a turn result that arrived too late.
    pub fn stale_result(&self) {
        counter!(STALE_RESULTS_TOTAL).increment(1);
    }

    /// Counts a turn that its host declined.
    pub fn declined(&self) {
        counter!(TURNS_DECLINED_TOTAL).increment(1);
    }

    /// Counts a call that an activation handed back.
    pub fn handed_back(&self) {
        counter!(CALLS_HANDED_BACK_TOTAL).increment(1);
    }

    /// Counts a completed delivery.
    pub fn delivery_ended(&mut self, dead: bool) {
        if dead {
            counter!(DELIVERIES_TOTAL, "end" => "dead").increment(1);
        } else {
            self.delivered += 1;
        }
    }

    /// Counts an accepted call that was abandoned.
    pub fn call_given_up(&self) {
        counter!(CALLS_GIVEN_UP_TOTAL).increment(1);
    }

    /// Counts a turn whose state is close to the size limit.
    pub fn large_state(&self, actor: &ActorId) {
        let system = actor.system.to_string();
        let name = actor.actor_type.to_string();
        counter!(LARGE_STATES_TOTAL, "system" => system, "type" => name).increment(1);
    }

    /// Counts a released shard.
    pub fn released(&self) {
        counter!(SHARDS_RELEASED_TOTAL).increment(1);
    }

    /// Counts an activation.
    pub fn activated(&mut self) {
        self.active += 1;
    }

    /// Counts a deactivation.
    pub fn deactivated(&mut self) {
        self.active -= 1;
    }

    /// Sets the number of accepted calls that are only in the store.
    pub fn backlog(&self, calls: usize) {
        self.calls_stored.set(calls as f64);
    }

    /// Counts an actor that was evicted before its idle timeout.
    pub fn evicted_early(&self) {
        counter!(ACTORS_LEFT_EARLY_TOTAL).increment(1);
    }

    /// Publishes the accumulated counters and the gauges.
    pub fn flush(&mut self, held: usize) {
        self.calls_ok.increment(std::mem::take(&mut self.ok));
        self.calls_actor_error.increment(std::mem::take(&mut self.actor_errors));
        self.turns_total.increment(std::mem::take(&mut self.turns));
        self.deliveries_done.increment(std::mem::take(&mut self.delivered));
        self.actors_active.set(self.active as f64);
        self.calls_held.set(held as f64);
    }
}

/// Sets the memory usage of a category.
pub fn memory(part: &'static str, bytes: u64) {
    gauge!(MEMORY_BYTES, "part" => part).set(bytes as f64);
}

/// Sets the memory limit.
pub fn memory_limit(bytes: u64) {
    gauge!(MEMORY_LIMIT_BYTES).set(bytes as f64);
}

/// Counts a request that was rejected because memory was full.
pub fn memory_refused() {
    counter!(MEMORY_REFUSED_TOTAL).increment(1);
}

/// Records a successful commit transaction.
pub fn commit(micros: u64, actors: usize) {
    histogram!(COMMIT_SECONDS).record(micros as f64 / 1e6);
    histogram!(COMMIT_ACTORS).record(actors as f64);
}

/// Counts a commit transaction that failed and will be retried.
pub fn commit_failed() {
    counter!(COMMIT_FAILURES_TOTAL).increment(1);
}

/// Counts replies that were withheld because the lease had lapsed.
pub fn answers_withheld(count: usize) {
    counter!(ANSWERS_WITHHELD_TOTAL).increment(count as u64);
}

/// Counts an event of a run.
pub fn workflow_event(run: &ActorId, event: Count) {
    if event == Count::Run(Status::Blocked) {
        tracing::warn!(%run, "a run is blocked; `callboard workflows describe` shows why");
    }
    workflow_counter(Arc::clone(&run.system), Arc::clone(&run.actor_type), event).increment(1);
}

/// Logs a warning of a run. Every run of a workflow tends to have the same one, so at most one is logged per second.
pub fn workflow_warning(run: &ActorId, warning: &str) {
    use std::sync::atomic::{AtomicU64, Ordering};
    static NEXT: AtomicU64 = AtomicU64::new(0);
    let now = callboard_types::Tick::now();
    if NEXT.load(Ordering::Relaxed) <= now.0 {
        NEXT.store(now.plus_millis(1_000).0, Ordering::Relaxed);
        tracing::warn!(%run, warning, "a run has a warning");
    }
}

/// Exports a workflow's counters as zero. An alert on their increase would miss the first event otherwise.
pub fn workflow_hosted(system: &str, name: &str) {
    use Status::{Blocked, Cancelled, Completed, Failed, Running, Terminated};
    let runs = [Running, Blocked, Completed, Failed, Cancelled, Terminated].map(Count::Run);
    for event in runs.into_iter().chain([Count::FailedAttempt, Count::RepeatedFailure]) {
        workflow_counter(system.into(), name.into(), event).increment(0);
    }
}

fn workflow_counter(system: Arc<str>, name: Arc<str>, event: Count) -> Counter {
    match event {
        Count::Run(status) => {
            counter!(WORKFLOW_RUNS_TOTAL, "system" => system, "workflow" => name, "status" => status.name())
        }
        Count::RepeatedFailure => {
            counter!(WORKFLOW_REPEATED_FAILURES_TOTAL, "system" => system, "workflow" => name)
        }
        Count::FailedAttempt => {
            counter!(WORKFLOW_STEP_FAILURES_TOTAL, "system" => system, "workflow" => name)
        }
    }
}

/// Adjusts the number of host sessions.
pub fn host_sessions(change: f64) {
    gauge!(HOST_SESSIONS).increment(change);
}

/// Counts calls that were forwarded to another node.
pub fn forwarded(calls: usize) {
    if calls > 0 {
        counter!(FORWARDED_TOTAL).increment(calls as u64);
    }
}

/// Counts a forwarded call that the peer rejected for rerouting.
pub fn redirected() {
    counter!(REDIRECTED_TOTAL).increment(1);
}

/// Counts calls that are resent because their connection broke.
pub fn resent(calls: usize) {
    if calls > 0 {
        counter!(RESENT_TOTAL).increment(calls as u64);
    }
}

/// Records how many milliseconds after its due time an occurrence was sent to its actor.
pub fn schedule_fired(late_ms: i64) {
    histogram!(SCHEDULE_LATENESS_SECONDS).record(late_ms as f64 / 1e3);
}

/// Counts a completed attempt to fire an occurrence.
pub fn schedule_answered(outcome: &'static str) {
    counter!(SCHEDULE_ATTEMPTS_TOTAL, "outcome" => outcome).increment(1);
}

/// Sets the age of the oldest incomplete occurrence.
pub fn schedule_oldest(millis: i64) {
    gauge!(SCHEDULE_OLDEST_SECONDS).set(millis as f64 / 1e3);
}

/// Counts telemetry items that did not reach the OTLP collector.
pub fn otlp_dropped(signal: &'static str, count: usize) {
    counter!(OTLP_DROPPED_TOTAL, "signal" => signal).increment(count as u64);
}
