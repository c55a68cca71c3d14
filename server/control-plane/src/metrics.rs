//! The control plane's metrics. Values use base units, and each label has a fixed set of values.

use ::metrics::{counter, gauge, histogram};

callboard_transport::metric_names! {
    /// The number of commands applied to the replicated state. Label: `command`.
    pub const COMMANDS_APPLIED: &str = "callboard_control_commands_applied_total";
    /// The duration of one durable write to the Raft log.
    pub const LOG_COMMIT_SECONDS: &str = "callboard_control_log_commit_seconds";
    /// The size of the latest snapshot.
    pub const SNAPSHOT_BYTES: &str = "callboard_control_snapshot_bytes";
    /// 1 while this node is the control plane's leader, otherwise 0.
    pub const IS_LEADER: &str = "callboard_control_is_leader";
    /// The current Raft term.
    pub const TERM: &str = "callboard_control_term";
    /// The version of the latest cluster view.
    pub const VIEW_VERSION: &str = "callboard_control_view_version";
    /// The version of the time zone database that this node uses: 1 for the version in the `version` label.
    pub const TIME_ZONES: &str = "callboard_control_time_zones";
    /// The number of renewals of this node's lease. Label: `confirmed`.
    pub const RENEWALS: &str = "callboard_control_lease_renewals_total";
    /// The time from sending a lease renewal to receiving its confirmation.
    pub const RENEWAL_SECONDS: &str = "callboard_control_lease_renewal_seconds";
    /// The duration of one quorum round that confirms this node's leadership.
    pub const ROUND_SECONDS: &str = "callboard_control_lease_round_seconds";
    /// The number of lease renewals confirmed by one quorum round.
    pub const ROUND_RENEWALS: &str = "callboard_control_lease_round_renewals";
    /// How far this node's wall clock is ahead of cluster time. The value is negative if the clock is behind.
    pub const CLOCK_AHEAD: &str = "callboard_control_clock_ahead_seconds";
    /// How far this node's estimate of cluster time may lag the true value. Delayed calls can be late by this much.
    pub const CLOCK_ERROR: &str = "callboard_control_clock_error_seconds";
    /// How long this node had no known leader, recorded each time it finds one.
    pub const LEADERLESS_SECONDS: &str = "callboard_control_leaderless_seconds";
    /// The number of nodes that this node declared down while it was the leader.
    pub const NODES_DOWN: &str = "callboard_control_nodes_down_total";
    /// The number of voters that the cluster can lose and still keep running.
    pub const LOSSES_TOLERATED: &str = "callboard_control_losses_tolerated";
    /// The number of planned shard moves that this node started while it was the leader.
    pub const MOVES_PLANNED: &str = "callboard_control_moves_planned_total";
    /// The number of shard ownership changes that this node observed. Label `why`: `moved` or `taken_over`.
    pub const SHARDS_MOVED: &str = "callboard_control_shards_moved_total";
    /// The number of schedules in the cluster.
    pub const SCHEDULES: &str = "callboard_control_schedules";
    /// The number of schedule changes in each batch that this node proposed.
    pub const SCHEDULE_BATCH_CHANGES: &str = "callboard_control_schedule_batch_changes";
    /// The time from proposing a batch of schedule changes to applying it on this node.
    pub const SCHEDULE_BATCH_SECONDS: &str = "callboard_control_schedule_batch_seconds";
    /// The number of occurrences that this node skipped because they were too late to fire.
    pub const SCHEDULE_LATE: &str = "callboard_control_schedule_late_total";
    /// On the leader, the number of log entries by which the slowest voter lags. 0 on other nodes.
    pub const REPLICATION_LAG: &str = "callboard_control_replication_lag_entries";
}

pub(crate) fn replication_lag(entries: u64) {
    gauge!(REPLICATION_LAG).set(entries as f64);
}

pub(crate) fn command_applied(command: &'static str) {
    counter!(COMMANDS_APPLIED, "command" => command).increment(1);
}

#[expect(clippy::cast_precision_loss, reason = "microseconds of one write are far below 2^53")]
pub(crate) fn log_committed(micros: u64) {
    histogram!(LOG_COMMIT_SECONDS).record(micros as f64 / 1e6);
}

#[expect(clippy::cast_precision_loss, reason = "snapshots are far smaller than 2^53 bytes")]
pub(crate) fn snapshot_built(bytes: usize) {
    gauge!(SNAPSHOT_BYTES).set(bytes as f64);
}

pub(crate) fn losses_tolerated(losses: u32) {
    gauge!(LOSSES_TOLERATED).set(losses);
}

#[expect(clippy::cast_precision_loss, reason = "terms and versions are far below 2^53")]
pub(crate) fn view_published(is_leader: bool, term: u64, version: u64) {
    gauge!(IS_LEADER).set(f64::from(u8::from(is_leader)));
    gauge!(TERM).set(term as f64);
    gauge!(VIEW_VERSION).set(version as f64);
}

#[expect(clippy::cast_precision_loss, reason = "microseconds of one round are far below 2^53")]
fn seconds(micros: u64) -> f64 {
    micros as f64 / 1e6
}

pub(crate) fn renewal(confirmed: bool, micros: u64) {
    let label = if confirmed { "yes" } else { "no" };
    counter!(RENEWALS, "confirmed" => label).increment(1);
    if confirmed {
        histogram!(RENEWAL_SECONDS).record(seconds(micros));
    }
}

#[expect(clippy::cast_precision_loss, reason = "no clock is wrong by 2^53 milliseconds")]
pub(crate) fn clock(ahead_ms: i64, error_us: i64) {
    gauge!(CLOCK_AHEAD).set(ahead_ms as f64 / 1e3);
    gauge!(CLOCK_ERROR).set(error_us as f64 / 1e6);
}

pub(crate) fn round_confirmed(micros: u64, renewals: usize) {
    histogram!(ROUND_SECONDS).record(seconds(micros));
    histogram!(ROUND_RENEWALS).record(f64::from(u32::try_from(renewals).unwrap_or(u32::MAX)));
}

pub(crate) fn leader_found(micros: u64) {
    histogram!(LEADERLESS_SECONDS).record(seconds(micros));
}

#[expect(clippy::cast_precision_loss, reason = "there are far fewer than 2^53 schedules")]
pub(crate) fn schedules_pending(count: usize) {
    gauge!(SCHEDULES).set(count as f64);
}

#[expect(clippy::cast_precision_loss, reason = "a batch is far smaller than 2^53")]
pub(crate) fn schedules_proposed(changes: usize, micros: u64) {
    histogram!(SCHEDULE_BATCH_CHANGES).record(changes as f64);
    histogram!(SCHEDULE_BATCH_SECONDS).record(seconds(micros));
}

pub(crate) fn schedules_late(count: u64) {
    counter!(SCHEDULE_LATE).increment(count);
}

pub(crate) fn time_zones(version: String, in_use: bool) {
    gauge!(TIME_ZONES, "version" => version).set(f64::from(u8::from(in_use)));
}

pub(crate) fn nodes_down(count: usize) {
    counter!(NODES_DOWN).increment(count as u64);
}

pub(crate) fn moves_planned(count: usize) {
    counter!(MOVES_PLANNED).increment(count as u64);
}

pub(crate) fn shards_moved(planned: bool, count: u64) {
    counter!(SHARDS_MOVED, "why" => if planned { "moved" } else { "taken_over" }).increment(count);
}
