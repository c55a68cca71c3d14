//! The read-only context of an activation's state machine.

use callboard_types::{Epoch, Millis, Tick, TypeDefinition, host_settings::HostSettings};

use crate::derived::Derivations;

/// The context that the worker passes to the state machine at each step.
#[derive(Clone, Copy, Debug)]
pub struct Env<'a> {
    /// The current time on the monotonic clock.
    pub now: Tick,
    /// The current cluster time.
    pub wall: Millis,
    /// An upper bound on the cluster time. Delays are measured from it, so that they never expire early.
    pub latest: Millis,
    /// The test clock's offset in milliseconds. `latest` includes it, and `wall` does not.
    pub offset_ms: u64,
    /// The actor's type.
    pub definition: &'a TypeDefinition,
    /// The type's indexes, log settings and projections.
    pub derivations: &'a Derivations,
    /// The epoch in which this node owns the shard.
    pub epoch: Epoch,
    /// The low-water mark: calls created before this time are rejected.
    pub low_water: Millis,
    /// The runtime settings that the connected hosts declared for the type.
    pub settings: &'a HostSettings,
    /// True if any host of the type is connected.
    pub hosted: bool,
    /// True if more than one host of the type is connected.
    pub other_hosts: bool,
    /// True if the actor stays in memory even when idle, because it is NAMED or counts toward its pool's minimum size.
    pub keep_in_memory: bool,
    /// True if the actor must not start work on its own, because the node is draining, its lease has lapsed, or the
    /// shard is about to move.
    pub quiet: bool,
    /// The actor's system.
    pub system: &'a str,
    /// The actor's key.
    pub key: &'a str,
    /// True if the in-memory delivery queue is full. Durable types are not affected: their outputs wait in outbox rows.
    pub outbox_full: bool,
    /// The number of the actor's accepted calls that are in the store but not in memory.
    pub backlog_len: usize,
    /// True if newly accepted calls must wait in the store instead of the mailbox.
    pub use_backlog: bool,
    /// True if outcomes must have full fingerprints, because a node of an earlier release may own the actor next. A
    /// full fingerprint hashes the exact bytes of the call's argument. See
    /// [`ClusterView`](callboard_types::ClusterView).
    pub full_fingerprints: bool,
    /// True if a node older than command version 12 may own the actor next. See
    /// [`ClusterView`](callboard_types::ClusterView).
    pub before_version_12: bool,
    /// The same for command version 14.
    pub before_version_14: bool,
    /// The same for command version 15.
    pub before_version_15: bool,
    /// The cluster's id.
    pub cluster_id: &'a str,
    /// When this node claimed the shard, or when the first host connected after that.
    pub served_since: Tick,
    /// True while calls to durable actors wait for the store.
    pub store_is_unusable: bool,
}

impl Env<'_> {
    /// Returns the time that due times are compared with: the cluster time plus the test clock's offset.
    pub(super) fn advanced_wall(&self) -> Millis {
        self.wall.advanced(self.offset_ms)
    }

    /// Returns the turn timeout for an action, in milliseconds.
    #[must_use]
    pub fn turn_timeout_ms(&self, action: &str) -> u64 {
        let action_ms =
            self.settings.actions.get(action).map_or(0, |action| action.turn_timeout_ms);
        if action_ms == 0 { self.definition.turn_timeout_ms } else { action_ms }
    }

    /// Returns true if a connected host declares the action as streaming.
    pub(super) fn streams(&self, action: &str) -> bool {
        self.settings.actions.get(action).is_some_and(|action| action.streaming)
    }
}
