//! Gives a continuous backup the changes to the cluster metadata, as the commands that caused them. A snapshot for each
//! change would be far too large with many schedules.

use std::sync::{Arc, OnceLock};

use callboard_types::{Epoch, backup::UploadBarrier};
use parking_lot::Mutex;

use crate::{
    Error, Handle,
    machine::{
        Command,
        command::{EpochRaise, RaiseEpochs},
    },
    raft::{
        codec,
        state_machine::{Replicated, State},
        types::Proposal,
    },
    recover,
};

/// The maximum size of the commands that wait for a capture. Beyond it, the next capture takes a snapshot.
const BYTES_MAX: usize = 16 * 1024 * 1024;

/// The commands that were applied since the last capture.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    recorded: Mutex<Recorded>,
    barrier: OnceLock<Arc<dyn UploadBarrier>>,
}

#[derive(Debug, Default)]
struct Recorded {
    /// `None` until the first capture, and after commands were dropped.
    commands: Option<Vec<Vec<u8>>>,
    bytes: usize,
    count: u64,
}

impl Recorder {
    pub(crate) fn record(&self, proposal: &Proposal) {
        let Recorded { commands, bytes, count } = &mut *self.recorded.lock();
        *count += 1;
        *bytes = bytes.saturating_add(proposal.as_bytes().len());
        match commands {
            Some(commands) if *bytes <= BYTES_MAX => commands.push(proposal.as_bytes().to_vec()),
            _ => *commands = None,
        }
    }

    /// Records that a snapshot has replaced the state.
    pub(crate) fn record_snapshot(&self) {
        let mut recorded = self.recorded.lock();
        recorded.count += 1;
        recorded.commands = None;
    }

    /// Waits for the backup, if replies must.
    pub(crate) async fn uploaded(&self) {
        if let Some(barrier) = self.barrier.get() {
            barrier.uploaded().await;
        }
    }

    pub(crate) fn upload_failure(&self) -> Option<String> {
        self.barrier.get()?.failure()
    }
}

/// Reads the changes to the cluster metadata. Only one reader may capture them.
#[derive(Clone, Debug)]
pub struct MetadataChanges(Replicated);

/// The cluster metadata at one moment.
#[derive(Debug)]
pub enum Captured {
    /// All of it. [`encode_snapshot`] gives its bytes.
    Snapshot(Box<recover::MetadataSnapshot>),
    /// The encoded commands since the previous capture.
    Commands(Vec<u8>),
    /// There were no commands.
    Unchanged,
}

impl MetadataChanges {
    /// Creates the reader for a node.
    #[must_use]
    pub fn of(control: &Handle) -> Self {
        Self(Arc::clone(&control.proposer.replicated))
    }

    /// Returns a number that increases with each change.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.read().recorder.recorded.lock().count
    }

    /// Returns the highest epoch of any shard, or `None` if there are no types.
    #[must_use]
    pub fn highest_epoch(&self) -> Option<Epoch> {
        self.0.read().machine.types().flat_map(|it| it.shards.iter()).map(|it| it.epoch).max()
    }

    /// Returns the metadata with its [`count`](Self::count). It is fast, because a snapshot shares its parts with the state.
    #[must_use]
    pub fn capture(&self, needs_snapshot: bool) -> (Captured, u64) {
        let state = self.0.read();
        let mut recorded = state.recorder.recorded.lock();
        recorded.bytes = 0;
        let captured = match recorded.commands.replace(Vec::new()).filter(|_| !needs_snapshot) {
            None => Captured::Snapshot(Box::new(recover::MetadataSnapshot(state.clone()))),
            Some(commands) if commands.is_empty() => Captured::Unchanged,
            Some(commands) => Captured::Commands(codec::encode(&(state.version, commands))),
        };
        (captured, recorded.count)
    }

    /// Makes each later proposal return only after it has been uploaded.
    pub fn wait_for_uploads(&self, barrier: Arc<dyn UploadBarrier>) {
        self.0.read().recorder.barrier.get_or_init(|| barrier);
    }
}

/// Encodes a snapshot as an unencrypted backup of the cluster metadata.
#[must_use]
pub fn encode_snapshot(snapshot: &recover::MetadataSnapshot) -> Vec<u8> {
    recover::backup(&snapshot.0)
}

/// Applies captured commands to an encoded snapshot, and raises all epochs above `used`. Returns the resulting snapshot.
///
/// # Errors
/// [`Error::Backup`] if the data is damaged, or was written by a newer release.
pub fn replay(snapshot: &[u8], captures: &[bytes::Bytes], used: Epoch) -> Result<Vec<u8>, Error> {
    let unusable = |error: codec::CodecError| Error::Backup(error.to_string());
    let mut state = State::default();
    (state.machine, state.version) = recover::decode(snapshot)?;
    for capture in captures {
        let commands: Vec<Vec<u8>>;
        (state.version, commands) = codec::decode(capture).map_err(unusable)?;
        for bytes in commands {
            // A command that was rejected at the time is rejected again.
            state.machine.apply(Proposal::from_bytes(bytes).command().map_err(unusable)?);
        }
    }
    let shards = state.machine.types().flat_map(|view| {
        let numbers = (0..).take(view.shards.len());
        numbers.map(|shard| EpochRaise { type_id: view.id, shard, above: used.next() })
    });
    let raise = Command::RaiseEpochs(RaiseEpochs { shards: shards.collect() });
    state.machine.apply(raise).outcome.map_err(|error| Error::Backup(error.message))?;
    Ok(recover::backup(&state))
}
