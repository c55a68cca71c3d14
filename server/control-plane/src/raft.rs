//! Replicates the state machine with openraft: provides the durable log, snapshots and the network. No other crate
//! depends on openraft.

pub(crate) mod codec;
pub(crate) mod file;
pub(crate) mod log_store;
pub(crate) mod messages;
pub(crate) mod network;
mod snapshot_format;
pub(crate) mod snapshot_store;
pub(crate) mod snapshot_trigger;
pub(crate) mod state_machine;
pub(crate) mod types;

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};

use crate::{Error, Options};

/// The number of log entries retained after a snapshot, so that a slightly lagging peer can catch up without the
/// snapshot.
const ENTRIES_KEPT: u64 = 200;
/// The capacity of openraft's request and event queues. A command can be megabytes in size, so openraft's default of
/// 65,536 would not limit memory use.
const CHANNEL_SIZE: u64 = 4_096;
/// The timeout for sending a whole snapshot to a peer, in milliseconds.
const SNAPSHOT_TIMEOUT_MS: u64 = 60_000;

/// Builds openraft's configuration from the control plane's options.
pub(crate) fn config(options: &Options) -> Result<Arc<Config>, Error> {
    let millis = |duration: std::time::Duration| {
        u64::try_from(duration.as_millis()).expect("settings are far below 2^64 ms")
    };
    let config = Config {
        cluster_name: "control".into(),
        heartbeat_interval: millis(options.heartbeat),
        // Halve both timeouts, because openraft waits twice before an election. A follower first waits for the maximum
        // timeout (openraft's leader lease), and then for a random time between the minimum and the maximum. Halving
        // keeps the total within the configured range.
        election_timeout_min: millis(options.election.0) / 2,
        election_timeout_max: millis(options.election.1) / 2,
        install_snapshot_timeout: SNAPSHOT_TIMEOUT_MS,
        // The `snapshot_trigger` module triggers snapshots instead.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        // The node's data directory may be a stale copy. The node must not lead or start an election until that has
        // been checked (see `service`).
        enable_elect: false,
        enable_leader_restore: Some(false),
        // A node that rejoins after a partition must not displace a healthy leader.
        enable_pre_vote: Some(true),
        // Do not crash the leader if a follower has lost entries that it acknowledged. Such a follower is normally
        // rejected when it starts, but that check can miss it.
        allow_log_reversion: Some(true),
        api_channel_size: Some(CHANNEL_SIZE),
        notification_channel_size: Some(CHANNEL_SIZE),
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| Error::Options(error.to_string()))
}

#[cfg(test)]
mod conformance;
