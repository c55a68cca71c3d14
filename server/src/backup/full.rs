//! Takes full backups. Each runs on its own thread, so that its SQL does not delay calls.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_control_plane::{Handle, recover::MetadataSnapshot};
use callboard_proto::control::v1::CreateBackupResponse;
use callboard_statestore_sql::{LiveStore, dump::Snapshot};
use callboard_types::{CallError, ErrorKind, Tick, limits};
use futures::{
    StreamExt as _, TryFutureExt as _,
    stream::{self, BoxStream},
};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;

use super::file::Writer;
use crate::threads;

/// The maximum number of attempts to take a snapshot. An attempt is repeated if a schedule changed during it.
const ATTEMPTS_MAX: u32 = 50;

#[derive(Clone, Debug)]
pub(crate) struct FullBackups {
    pub(super) cluster: Arc<str>,
    pub(super) control: Handle,
    pub(super) store: Arc<LiveStore>,
    permits: Arc<Semaphore>,
}

impl FullBackups {
    pub(crate) fn new(cluster: &str, control: Handle, store: &Arc<LiveStore>) -> Self {
        Self {
            cluster: cluster.into(),
            control,
            store: Arc::clone(store),
            permits: Arc::new(Semaphore::new(limits::BACKUPS_MAX)),
        }
    }

    /// Starts a backup, and returns the pieces of its file. The stream ends with an error if the file is incomplete.
    pub(super) fn start(
        &self,
    ) -> Result<BoxStream<'static, Result<CreateBackupResponse, CallError>>, CallError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| {
            let text =
                "the node is already sending the maximum number of backups; wait for one to finish";
            CallError::new(ErrorKind::MailboxFull, text).with("limit", limits::BACKUPS_MAX)
        })?;
        let (to, chunks) = mpsc::channel(2);
        let (done, end) = oneshot::channel();
        let backups = self.clone();
        let work = move || async move {
            let sent = Box::pin(backups.send(to)).await;
            drop(permit);
            let _gone = done.send(sent);
        };
        threads::spawn("backup".to_owned(), work).map_err(backup_failed)?;
        let failure = stream::once(end).filter_map(|end| async {
            let sent = end.unwrap_or_else(|_| {
                Err(backup_failed("its thread exited unexpectedly; see the node's log"))
            });
            sent.err().map(Err)
        });
        Ok(ReceiverStream::new(chunks).map(Ok).chain(failure).boxed())
    }

    async fn send(&self, to: mpsc::Sender<CreateBackupResponse>) -> Result<(), CallError> {
        let store = self.store.current();
        let mut snapshot = Snapshot::prepare(&store).await.map_err(backup_failed)?;
        let (metadata, warning) = self.take_consistent_snapshot(&mut snapshot).await?;
        // After a move, the old database would not match the metadata.
        store.check_restore_finished().await.map_err(backup_failed)?;
        let mut out = FrameSender { to, file: Writer::default(), warning };
        let (pieces, mut read) = mpsc::channel(1);
        let passing = async {
            // Receive the first chunk before sending anything to the client. The snapshot locks its tables before it
            // produces that chunk, and a slow client must not delay the locking.
            let mut next: Option<Vec<u8>> = read.recv().await;
            out.frame(&self.control.backup_of(&metadata)?).await?;
            while let Some(piece) = next {
                out.frame(&piece).await?;
                next = read.recv().await;
            }
            Ok(())
        };
        tokio::try_join!(snapshot.send(pieces).map_err(backup_failed), passing)?;
        out.frame(&[]).await
    }

    /// Reads the cluster metadata, takes the store snapshot, and reads the metadata again. Returns the second copy of
    /// the metadata, because that copy includes every type that has rows in the snapshot.
    ///
    /// If the schedules differ between the two copies, they may not match the snapshot, so the steps are repeated. If
    /// they still differ in the last attempt, a warning is returned too.
    async fn take_consistent_snapshot(
        &self,
        snapshot: &mut Snapshot,
    ) -> Result<(MetadataSnapshot, String), CallError> {
        let mut attempts = 0;
        loop {
            let started = Tick::now();
            let before = self.control.committed_metadata().await?;
            snapshot.take().await.map_err(backup_failed)?;
            let mut after = self.control.committed_metadata().await?;
            after.mark_changed_projections(&before);
            if after.has_schedules_of(&before) {
                return Ok((after, String::new()));
            }
            attempts += 1;
            if attempts == ATTEMPTS_MAX {
                let ms = Tick::now().micros_since(started).div_ceil(1_000);
                after.rewind_schedules(&before);
                let warning = format!(
                    "schedules changed continuously during the backup; schedules that fired or were deleted \
                         within {ms} ms of the snapshot may fire again after a restore"
                );
                return Ok((after, warning));
            }
        }
    }
}

/// Sends the frames of a backup to the client.
struct FrameSender {
    to: mpsc::Sender<CreateBackupResponse>,
    file: Writer,
    warning: String,
}

impl FrameSender {
    async fn frame(&mut self, body: &[u8]) -> Result<(), CallError> {
        let stall = Duration::from_millis(limits::BACKUP_STALL_MS);
        let frame = Bytes::from(self.file.frame(body));
        for chunk in frame.chunks(limits::PAGE_BYTES) {
            let warning = std::mem::take(&mut self.warning);
            let message = CreateBackupResponse { chunk: frame.slice_ref(chunk), warning };
            self.to.send_timeout(message, stall).await.map_err(|_| {
                let text = format!(
                    "the backup was aborted because the client read nothing for {} s",
                    stall.as_secs()
                );
                CallError::new(ErrorKind::DeadlineExceeded, text)
            })?;
        }
        Ok(())
    }
}

pub(super) fn backup_failed(error: impl std::fmt::Display) -> CallError {
    CallError::new(ErrorKind::StoreUnavailable, format!("the backup failed: {error}"))
}
