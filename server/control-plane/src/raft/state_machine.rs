//! Applies committed commands to the pure state machine and publishes the resulting cluster view.
//!
//! The state lives in memory. After a restart it is rebuilt from the snapshot on disk and the log entries after it, so
//! applying a command needs no disk write.

use std::{io, sync::Arc};

use futures::{Stream, StreamExt};
use openraft::{
    EntryPayload, OptionalSend,
    storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine},
};
use parking_lot::RwLock;

use super::{
    codec::CodecError,
    snapshot_format::{self, StoredState},
    snapshot_store::{SnapshotBytes, SnapshotStore},
    snapshot_trigger::SnapshotTrigger,
    types::{Entry, LogId, Membership, Reply, Snapshot, SnapshotMeta, TypeConfig},
};
use crate::{
    changes::Recorder,
    machine::{Applied, Command, Machine},
    metrics,
    view::Publisher,
};

/// The replicated cluster metadata. Shared with [`crate::Handle`], which only reads it.
pub(crate) type Replicated = Arc<RwLock<State>>;

/// The state machine and its position in the log.
#[derive(Clone, Debug, Default)]
pub(crate) struct State {
    pub(crate) machine: Machine,
    /// The index of the last entry that changed the cluster view. It is the same on every node.
    pub(crate) version: u64,
    /// The index of the last entry that changed schedules.
    pub(crate) schedules_version: u64,
    pub(crate) membership: Membership,
    applied: Option<LogId>,
    /// Not replicated. It is here so that it changes under the same lock as the state.
    pub(crate) recorder: Arc<Recorder>,
}

/// openraft's state machine. One per node.
pub(crate) struct StateMachine {
    state: Replicated,
    snapshots: SnapshotStore,
    publisher: Publisher,
    snapshot_trigger: SnapshotTrigger,
}

/// Writes a snapshot of the state as it was when the builder was created.
pub(crate) struct SnapshotBuilder {
    state: State,
    snapshots: SnapshotStore,
    snapshot_trigger: SnapshotTrigger,
}

// === impl State ===

impl State {
    /// Returns true if the node votes in the applied Raft membership, or in either half of a joint one.
    pub(crate) fn is_voter(&self, node: callboard_types::NodeId) -> bool {
        self.membership.membership().voter_ids().any(|voter| voter == node.0)
    }

    /// Returns the index of the last applied log entry, or 0 before the first entry.
    pub(crate) fn applied_index(&self) -> u64 {
        self.applied.as_ref().map_or(0, |log_id| log_id.index)
    }

    /// Creates a state from a source other than the log, such as a backup.
    pub(crate) fn rebuilt(machine: Machine, membership: Membership, applied: LogId) -> Self {
        Self {
            machine,
            version: applied.index,
            schedules_version: applied.index,
            membership,
            applied: Some(applied),
            recorder: Arc::default(),
        }
    }

    /// Encodes the state as a snapshot, with a checksum. `snapshot_format::encode` chooses the format.
    pub(crate) fn encode_snapshot(&self) -> Vec<u8> {
        let version = self.version;
        let schedules_version = self.schedules_version;
        let machine = (&self.machine).into();
        snapshot_format::encode(StoredState { version, schedules_version, machine })
    }

    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Returns the result that applying the command would have, without changing the state.
    pub(crate) fn dry_run(&self, command: Command) -> Applied {
        // The state machine shares its parts between clones, so a clone costs only a few pointers per actor type.
        self.machine.clone().apply(command)
    }

    /// Applies one entry and returns the reply for its proposer.
    fn apply(&mut self, entry: Entry) -> io::Result<Reply> {
        let log_id = entry.log_id;
        let mut outcome = Ok(());
        let mut results = Vec::new();
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposal) => {
                let command = proposal.command().map_err(|error| {
                    let text = format!(
                        "failed to apply the command at log index {}: {error}",
                        log_id.index
                    );
                    io::Error::new(io::ErrorKind::InvalidData, text)
                })?;
                metrics::command_applied(command.name());
                self.recorder.record(&proposal);
                let applied = self.machine.apply(command);
                // Only schedule commands have results. Views contain no schedules, so schedules have their own version.
                if applied.changed && applied.results.is_empty() {
                    self.version = log_id.index;
                } else if applied.changed {
                    self.schedules_version = log_id.index;
                }
                (outcome, results) = (applied.outcome, applied.results);
            }
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(Some(log_id), membership);
                self.version = log_id.index;
            }
        }
        self.applied = Some(log_id);
        let schedules_version = self.schedules_version;
        Ok(Reply { version: self.version, outcome, results, schedules_version })
    }
}

// === impl StateMachine ===

impl StateMachine {
    pub(crate) fn new(
        state: Replicated,
        snapshots: SnapshotStore,
        publisher: Publisher,
        snapshot_trigger: SnapshotTrigger,
    ) -> Self {
        Self { state, snapshots, publisher, snapshot_trigger }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotBytes;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership), io::Error> {
        let state = self.state.read();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut replies: Vec<(ApplyResponder<TypeConfig>, Reply)> = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        while let Some(entry) = entries.next().await {
            let (entry, responder) = entry?;
            count += 1;
            bytes += match &entry.payload {
                EntryPayload::Normal(proposal) => proposal.as_bytes().len(),
                EntryPayload::Blank | EntryPayload::Membership(_) => 0,
            };
            let reply = self.state.write().apply(entry)?;
            replies.extend(responder.map(|responder| (responder, reply)));
        }
        // Publish the view before replying, because a proposer may read the view as soon as it gets its reply.
        self.publisher.publish(&self.state.read());
        for (responder, reply) in replies {
            responder.send(reply);
        }
        self.snapshot_trigger.record_applied(count, bytes);
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.snapshot_trigger.record_snapshot_start();
        SnapshotBuilder {
            state: self.state.read().clone(),
            snapshots: self.snapshots.clone(),
            snapshot_trigger: self.snapshot_trigger.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBytes,
    ) -> Result<(), io::Error> {
        // Decode the snapshot before saving it, so that a damaged snapshot cannot replace a valid one.
        let stored = snapshot_format::decode(&snapshot).map_err(|error| {
            let text = format!(
                "the control plane's snapshot cannot be used: {error}. Restore the data directory, or remove \
                     the node and let it join again with an empty data directory"
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        })?;
        self.snapshot_trigger.record_snapshot_start();
        self.snapshot_trigger.record_snapshot_size(snapshot.len());
        let snapshots = self.snapshots.clone();
        let saved = meta.clone();
        blocking(move || snapshots.save_unless_stale(&saved, &snapshot)).await?;
        {
            let mut state = self.state.write();
            *state = State {
                machine: stored.machine.into(),
                version: stored.version,
                schedules_version: stored.schedules_version,
                membership: meta.last_membership.clone(),
                applied: meta.last_log_id,
                recorder: Arc::clone(&state.recorder),
            };
            state.recorder.record_snapshot();
        }
        self.publisher.publish(&self.state.read());
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        let snapshots = self.snapshots.clone();
        blocking(move || snapshots.load()).await
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotBytes;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        let state = self.state.clone();
        let snapshots = self.snapshots.clone();
        let snapshot_trigger = self.snapshot_trigger.clone();
        blocking(move || {
            let bytes = SnapshotBytes::from(state.encode_snapshot());
            let meta = state.meta();
            if snapshots.save_unless_stale(&meta, &bytes)? {
                metrics::snapshot_built(bytes.len());
                snapshot_trigger.record_snapshot_size(bytes.len());
            }
            Ok(Snapshot { meta, snapshot: bytes })
        })
        .await
    }
}

/// Runs disk I/O on Tokio's blocking thread pool.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

/// Returns true if this version can install the snapshot. Call this before passing a snapshot to openraft, because a
/// failed installation stops the node.
pub(crate) fn is_valid_snapshot(snapshot: &[u8]) -> bool {
    snapshot_format::decode(snapshot).is_ok()
}

/// Decodes the output of [`State::encode_snapshot`]. Returns the state machine and the view version.
pub(crate) fn decode_snapshot(snapshot: &[u8]) -> Result<(Machine, u64), CodecError> {
    snapshot_format::decode(snapshot).map(|stored| (stored.machine.into(), stored.version))
}

#[cfg(test)]
mod tests;
