//! Gives a continuous backup the changed pages of the database file.
//!
//! After each commit, the writer reads the page numbers of the new frames in the write-ahead log. It keeps only those
//! numbers, so the log can restart as usual. A *capture* later opens a read transaction between two commits. While that
//! is open, checkpoints can neither restart the log nor copy later commits, so another thread can read the pages from the
//! files.
//!
//! The layout of the log is part of SQLite's stable file format.

use std::{
    cell::OnceCell,
    collections::{BTreeSet, HashMap},
    fmt,
    fs::File,
    io,
    os::unix::fs::FileExt as _,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
        mpsc::{Receiver, SyncSender, sync_channel},
    },
};

use callboard_migrations::entities::writer_epoch;
use callboard_statestore::Error;
use callboard_types::backup::{PageCapture, PageReader};

use super::{
    checkpoint::{self, FRAME_HEADER_BYTES},
    connection::StoreConnection,
    data_dir::OpenFiles,
};
use crate::{
    SqlStore,
    requests::{Reply, WriteRequest},
    select::{Select, from},
};

const LOG_HEADER_BYTES: u64 = 32;
/// The offset of the log's salt, which changes when the log restarts.
const SALT_OFFSET: u64 = 16;

/// Captures the pages of a SQLite store, and calls `observe` before the next commit begins. From the first capture on, the
/// store counts its commits in `commits`, except those of housekeeping.
///
/// # Errors
/// Fails if the store has failed, or its files cannot be read.
pub async fn capture_pages<T: Send + 'static>(
    store: &SqlStore,
    commits: &Arc<AtomicU64>,
    observe: impl FnOnce() -> T + Send + 'static,
) -> Result<(PageCapture, T), Error> {
    let request = |reply: Reply<_>| {
        let done = |captured: Result<_, _>| drop(reply.send(captured.map(|it| (it, observe()))));
        WriteRequest::CapturePages(CaptureRequest {
            commits: Arc::clone(commits),
            done: Box::new(done),
        })
    };
    store.monitor(request).await
}

/// Returns how often a SQLite store has been opened.
///
/// # Errors
/// Fails if the store cannot be read.
pub async fn open_count(store: &SqlStore) -> Result<u64, Error> {
    let query = from(writer_epoch::Entity).column(writer_epoch::Column::Epoch).take();
    let select = Select::new(store.reads.0, &query, |row| row.counter(0));
    Ok(store.select(select).await?.pop().unwrap_or(0))
}

/// The request of [`capture_pages`].
pub(crate) struct CaptureRequest {
    pub(crate) commits: Arc<AtomicU64>,
    /// Runs on the writer's thread, before its next commit.
    pub(crate) done: Box<dyn FnOnce(Result<PageCapture, Error>) + Send>,
}

impl fmt::Debug for CaptureRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CaptureRequest").finish_non_exhaustive()
    }
}

/// The write-ahead log's file. SQLite takes no locks on it, so a second descriptor is safe.
#[derive(Clone)]
struct Log {
    file: Arc<File>,
    page_size: u32,
}

impl Log {
    fn offset_of(&self, frame: usize) -> u64 {
        LOG_HEADER_BYTES + frame as u64 * (FRAME_HEADER_BYTES + u64::from(self.page_size))
    }
}

/// The writer's record of the pages that it has written.
pub(super) struct PageTracker {
    log: Log,
    salt: [u8; 8],
    /// The page of each frame in the log.
    frames: Vec<u32>,
    /// `None` if some writes were missed.
    written: Option<BTreeSet<u32>>,
    /// Changes when another connection commits, such as an administrator's `sqlite3` shell.
    data_version: u64,
    commits: Arc<AtomicU64>,
    /// The connection of the previous capture returns through this channel.
    idle: (SyncSender<StoreConnection>, Receiver<StoreConnection>),
}

fn unreadable(error: &io::Error) -> Error {
    Error::Rejected(format!("the write-ahead log cannot be read: {error}"))
}

impl PageTracker {
    pub(super) fn new(
        writer: &StoreConnection,
        files: &OpenFiles,
        commits: Arc<AtomicU64>,
    ) -> Result<Self, Error> {
        let file = File::open(files.log()).map_err(|error| unreadable(&error))?;
        let page_size = writer.counter("PRAGMA page_size", ())? as u32;
        Ok(Self {
            log: Log { file: Arc::new(file), page_size },
            salt: [0; 8],
            frames: Vec::new(),
            written: None,
            data_version: 0,
            commits,
            idle: sync_channel(1),
        })
    }

    /// Records a commit, after which the log has `frames` frames. Call it before the next commit, which may restart the log.
    pub(super) fn on_commit(&mut self, frames: u64, is_housekeeping: bool) {
        if self.scan(frames as usize).is_err() {
            // The next capture reads the log again, and reports the error.
            self.written = None;
        }
        self.commits.fetch_add((!is_housekeeping).into(), Ordering::SeqCst);
    }

    fn scan(&mut self, count: usize) -> io::Result<()> {
        let before = self.salt;
        if count > 0 {
            self.log.file.read_exact_at(&mut self.salt, SALT_OFFSET)?;
        }
        if self.salt != before || count < self.frames.len() {
            self.frames.clear();
        }
        for frame in self.frames.len()..count {
            let mut number = [0; 4];
            self.log.file.read_exact_at(&mut number, self.log.offset_of(frame))?;
            // SQLite numbers pages from 1.
            let page = u32::from_be_bytes(number).wrapping_sub(1);
            self.frames.push(page);
            if let Some(written) = &mut self.written {
                written.insert(page);
            }
        }
        Ok(())
    }

    pub(super) fn capture(
        &mut self,
        writer: &StoreConnection,
        files: &OpenFiles,
    ) -> Result<PageCapture, Error> {
        let reader = self.idle.1.try_recv().or_else(|_| StoreConnection::open(files.database()))?;
        let data_version = writer.counter("PRAGMA data_version", ())?;
        if std::mem::replace(&mut self.data_version, data_version) != data_version {
            self.written = None;
        }
        if self.written.is_none() {
            self.frames.clear();
        }
        reader.execute("BEGIN", ())?;
        let page_count = reader.counter("PRAGMA page_count", ())? as u32;
        // A transaction protects the log only if some frames were not copied yet when it began. Frames that are copied
        // by now must therefore be read from the database file.
        let (copied, frames) = checkpoint::copied_and_total(writer)?;
        self.scan(frames).map_err(|error| unreadable(&error))?;
        if writer.counter("PRAGMA data_version", ())? != data_version {
            return Err(Error::Rejected("another process is writing to the database".into()));
        }
        let reader = PinnedPages {
            connection: Some(reader),
            idle: self.idle.0.clone(),
            log: self.log.clone(),
            copied,
            later_frames: self.frames[copied..].to_vec(),
            frame_of: OnceCell::new(),
        };
        Ok(PageCapture {
            page_size: self.log.page_size,
            page_count,
            written: self.written.replace(BTreeSet::new()),
            reader: Box::new(reader),
        })
    }
}

/// The pages that an open read transaction sees.
struct PinnedPages {
    connection: Option<StoreConnection>,
    idle: SyncSender<StoreConnection>,
    log: Log,
    /// The number of frames that are in the database file, and the pages of the other frames.
    copied: usize,
    later_frames: Vec<u32>,
    /// The last frame of each page. It is built on first use, so that the writer does not wait for it.
    frame_of: OnceCell<HashMap<u32, usize>>,
}

impl PageReader for PinnedPages {
    fn read(&mut self, number: u32, page: &mut [u8]) -> io::Result<()> {
        let frames = || self.later_frames.iter().copied().zip(self.copied..).collect();
        if let Some(frame) = self.frame_of.get_or_init(frames).get(&number) {
            let offset = self.log.offset_of(*frame) + FRAME_HEADER_BYTES;
            return self.log.file.read_exact_at(page, offset);
        }
        let connection = self.connection.as_ref().expect("only drop takes the connection");
        connection.read_database(page, i64::from(number) * i64::from(self.log.page_size))
    }
}

impl Drop for PinnedPages {
    fn drop(&mut self) {
        if let Some(connection) = self.connection.take()
            && connection.execute("ROLLBACK", ()).is_ok()
        {
            let _store_closed = self.idle.try_send(connection);
        }
    }
}
