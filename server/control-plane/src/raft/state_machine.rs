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
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    cadence::Cadence,
    codec::{self, CodecError},
    snapshot_store::{SnapshotBytes, SnapshotStore},
    types::{Entry, LogId, Membership, Reply, Snapshot, SnapshotMeta, TypeConfig},
};
use crate::{
    machine::{
        Applied, Command, Machine,
        stored::{
            Stored, StoredEvolved, StoredGuarded, StoredKnown, StoredLimited, StoredPlain,
            StoredRequested,
        },
    },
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
}

/// openraft's state machine. One per node.
pub(crate) struct StateMachine {
    state: Replicated,
    snapshots: SnapshotStore,
    publisher: Publisher,
    cadence: Cadence,
}

/// The format number of a [`StoredState`]. Earlier formats store the state machine as another type:
///
/// - format 7: [`StoredEvolved`]
/// - format 6: [`StoredLimited`]
/// - format 5: [`StoredGuarded`]
/// - format 4: [`StoredRequested`]
/// - format 3: [`StoredKnown`]
/// - format 2: [`StoredPlain`], without a schedules version
const SNAPSHOT_FORMAT: u8 = 8;
const EVOLVED_FORMAT: u8 = 7;
const LIMITED_FORMAT: u8 = 6;
const GUARDED_FORMAT: u8 = 5;
const REQUESTED_FORMAT: u8 = 4;
const KNOWN_FORMAT: u8 = 3;
const PLAIN_FORMAT: u8 = 2;

/// The serialized form of a [`State`].
#[derive(Serialize, Deserialize)]
struct StoredState {
    version: u64,
    schedules_version: u64,
    machine: Stored,
}

/// Writes a snapshot of the state as it was when the builder was created.
pub(crate) struct SnapshotBuilder {
    state: State,
    snapshots: SnapshotStore,
    cadence: Cadence,
}

// === impl State ===

impl State {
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
        }
    }

    /// Encodes the state in the oldest format that can represent it, and appends a checksum.
    pub(crate) fn sealed(&self) -> Vec<u8> {
        let machine = Stored::from(&self.machine);
        if let Some(plain) = machine.as_plain() {
            return codec::seal_format(PLAIN_FORMAT, &(self.version, plain));
        }
        let (version, schedules_version) = (self.version, self.schedules_version);
        if let Some(known) = machine.as_known() {
            return codec::seal_format(KNOWN_FORMAT, &(version, schedules_version, known));
        }
        if let Some(requested) = machine.as_requested() {
            let state = (version, schedules_version, requested);
            return codec::seal_format(REQUESTED_FORMAT, &state);
        }
        if let Some(guarded) = machine.as_guarded() {
            let state = (version, schedules_version, guarded);
            return codec::seal_format(GUARDED_FORMAT, &state);
        }
        if let Some(limited) = machine.as_limited() {
            return codec::seal_format(LIMITED_FORMAT, &(version, schedules_version, limited));
        }
        if let Some(evolved) = machine.as_evolved() {
            return codec::seal_format(EVOLVED_FORMAT, &(version, schedules_version, evolved));
        }
        let stored = StoredState { version, schedules_version, machine };
        codec::seal_format(SNAPSHOT_FORMAT, &stored)
    }

    pub(crate) fn meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }

    /// Returns the result that applying the command would have, without changing the state.
    pub(crate) fn try_out(&self, command: Command) -> Applied {
        // The state machine shares its parts between clones, so a clone costs only a few pointers per actor type.
        self.machine.clone().apply(command)
    }

    /// Applies one entry and returns the reply for its proposer.
    fn apply(&mut self, entry: Entry) -> io::Result<Reply> {
        let log_id = entry.log_id;
        let (mut outcome, mut results) = (Ok(()), Vec::new());
        match entry.payload {
            EntryPayload::Blank => {}
            EntryPayload::Normal(proposal) => {
                let command = proposal.command().map_err(|error| {
                    let text =
                        format!("failed to apply the command at log index {}: {error}", log_id.index);
                    io::Error::new(io::ErrorKind::InvalidData, text)
                })?;
                metrics::command_applied(command.name());
                let applied = self.machine.apply(command);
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
        cadence: Cadence,
    ) -> Self {
        Self { state, snapshots, publisher, cadence }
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
        let (mut count, mut bytes) = (0, 0);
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
        self.cadence.applied(count, bytes);
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        self.cadence.began();
        SnapshotBuilder {
            state: self.state.read().clone(),
            snapshots: self.snapshots.clone(),
            cadence: self.cadence.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotBytes,
    ) -> Result<(), io::Error> {
        // Decode the snapshot before saving it, so that a damaged snapshot cannot replace a valid one.
        let stored = read(&snapshot).map_err(|error| {
            let text = format!(
                "the control plane's snapshot cannot be used: {error}. Restore the data directory, or remove \
                     the node and let it join again with an empty data directory"
            );
            io::Error::new(io::ErrorKind::InvalidData, text)
        })?;
        self.cadence.began();
        self.cadence.written(snapshot.len());
        let (snapshots, saved) = (self.snapshots.clone(), meta.clone());
        blocking(move || snapshots.save_unless_stale(&saved, &snapshot)).await?;
        {
            let mut state = self.state.write();
            *state = State {
                machine: stored.machine.into(),
                version: stored.version,
                schedules_version: stored.schedules_version,
                membership: meta.last_membership.clone(),
                applied: meta.last_log_id,
            };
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
        let (state, snapshots) = (self.state.clone(), self.snapshots.clone());
        let cadence = self.cadence.clone();
        blocking(move || {
            let bytes = SnapshotBytes::from(state.sealed());
            let meta = state.meta();
            if snapshots.save_unless_stale(&meta, &bytes)? {
                metrics::snapshot_built(bytes.len());
                cadence.written(bytes.len());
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
pub(crate) fn is_whole(snapshot: &[u8]) -> bool {
    read(snapshot).is_ok()
}

/// Decodes the output of [`State::sealed`]. Returns the state machine and the view version.
pub(crate) fn from_sealed(snapshot: &[u8]) -> Result<(Machine, u64), CodecError> {
    read(snapshot).map(|stored| (stored.machine.into(), stored.version))
}

/// Decodes a snapshot in the current format or an earlier one.
fn read(snapshot: &[u8]) -> Result<StoredState, CodecError> {
    match codec::unseal_format(snapshot)? {
        (SNAPSHOT_FORMAT, body) => codec::decode_body(body),
        (EVOLVED_FORMAT, body) => read_earlier::<StoredEvolved>(body),
        (LIMITED_FORMAT, body) => read_earlier::<StoredLimited>(body),
        (GUARDED_FORMAT, body) => read_earlier::<StoredGuarded>(body),
        (REQUESTED_FORMAT, body) => read_earlier::<StoredRequested>(body),
        (KNOWN_FORMAT, body) => read_earlier::<StoredKnown>(body),
        (PLAIN_FORMAT, body) => {
            let (version, machine): (u64, StoredPlain) = codec::decode_body(body)?;
            Ok(StoredState { version, schedules_version: 0, machine: machine.into() })
        }
        (format, _) => Err(CodecError::UnknownFormat(format)),
    }
}

fn read_earlier<T: DeserializeOwned + Into<Stored>>(
    body: &[u8],
) -> Result<StoredState, CodecError> {
    let (version, schedules_version, machine): (u64, u64, T) = codec::decode_body(body)?;
    Ok(StoredState { version, schedules_version, machine: machine.into() })
}

#[cfg(test)]
mod tests;
