//! The continuous backup of a SQLite node.
//!
//! `attach` claims the backup for this process. Three loops then run on one thread:
//!
//! * `capture` reads the changed pages once a second, and appends them to the `spool`.
//! * `upload` sends the spool's records as segments, one at a time.
//! * `maintain` deletes expired segments, and checks that the others still exist.
//!
//! If one of them finds that the backup cannot be continued, all three end, and the node attaches again.

mod attach;
mod capture;
mod handle;
mod maintain;
mod pages;
mod spool;
mod upload;

use std::{
    cell::{Cell, RefCell},
    io,
    sync::Arc,
    time::Duration,
};

use async_recursion::async_recursion as boxed;
use async_trait::async_trait;
use callboard_types::{Cipher, Millis, backup::PageCapture};
use tokio::sync::Notify;

use crate::{Archive, Error, LocalState, archive::Base, local::SegmentId};
use attach::Attachment;
use capture::Capturer;
use handle::Activity;
pub use handle::{Handle, Status};
use spool::Spool;
use upload::Uploader;

/// The pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a failure that an administrator must correct. Each attempt leaves a claim in the bucket.
const SETTINGS_RETRY_PAUSE: Duration = Duration::from_secs(300);

/// The node whose data is backed up.
#[async_trait]
pub trait Source: Send + Sync {
    /// Returns a number that increases with each change that needs an upload. Housekeeping does not count.
    fn change_count(&self) -> u64;

    /// Returns the highest epoch of any shard, or `None` if no actor type is registered.
    fn highest_epoch(&self) -> Option<u64>;

    /// Captures the database and the cluster metadata at the same moment.
    async fn capture(&self, needs_snapshot: bool) -> io::Result<Capture>;
}

/// A node's data at one moment.
pub struct Capture {
    /// The database.
    pub pages: PageCapture,
    /// The cluster metadata.
    pub metadata: Metadata,
    /// The value of [`Source::change_count`] at that moment.
    pub change_count: u64,
    /// The time of that moment.
    pub time: Millis,
}

/// The cluster metadata of a [`Capture`].
pub enum Metadata {
    /// All of it.
    Snapshot(Vec<u8>),
    /// The changes since the previous capture.
    Commands(Vec<u8>),
    /// There were no changes.
    Unchanged,
}

/// The settings of a continuous backup.
pub struct Options {
    /// Where the backup is stored.
    pub archive: Archive,
    /// The backup's files in the data directory.
    pub local: LocalState,
    /// The id of the node's cluster.
    pub cluster: String,
    /// How often the database has been opened.
    pub open_count: u64,
    /// Encrypts the records.
    pub cipher: Arc<dyn Cipher>,
    /// How long a restore point is kept.
    pub retention: Duration,
    /// The maximum size of the records that wait for their upload.
    pub spool_bytes: u64,
}

/// What the three loops share.
struct Context<'a> {
    options: &'a Options,
    handle: &'a Handle,
    spool: RefCell<Spool>,
    has_records: Notify,
    /// The last segment that was uploaded.
    uploaded: Cell<SegmentId>,
    /// The base from which the latest state can be restored, once there is one.
    base: Cell<Option<Base>>,
    /// True once the capture has ended.
    is_complete: Cell<bool>,
}

/// Backs up a node until [`Handle::finish`] is called. It reads files and compresses pages, so run it on its own thread.
///
/// # Errors
/// Returns [`Error::Fenced`] if another node has the backup. It retries after all other errors.
#[boxed(?Send)]
pub async fn run(options: &Options, handle: &Handle) -> Result<(), Error> {
    let writer = rand::random();
    loop {
        let error = match attach::attach(options, handle, writer).await {
            Ok(attachment) => match run_attached(options, handle, attachment).await {
                Ok(()) => return Ok(()),
                Err(error) => error,
            },
            Err(error) => error,
        };
        let pause = match error {
            Error::Fenced(_) => return Err(error),
            Error::Settings(_) => SETTINGS_RETRY_PAUSE,
            _ => RETRY_PAUSE,
        };
        handle.on_detached(&error);
        tokio::time::sleep(pause).await;
    }
}

async fn run_attached(options: &Options, handle: &Handle, found: Attachment) -> Result<(), Error> {
    let context = Context {
        options,
        handle,
        spool: RefCell::new(Spool::new(&options.local.directory, options.spool_bytes)),
        has_records: Notify::new(),
        uploaded: Cell::new(found.claim),
        base: Cell::new(found.continued.as_ref().and_then(|it| it.base)),
        is_complete: Cell::new(false),
    };
    handle.on_attached(found.continued.as_ref().map(|_| found.header.timeline.latest().time));
    let capturer = Capturer::new(&context, &found.header, found.continued);
    let uploader = Uploader::new(&context, found.header);
    tokio::select! {
        ended = async { tokio::try_join!(capturer.run(), uploader.run()) } => ended.map(drop),
        damage = maintain::run(&context, found.served_since) => Err(damage),
    }
}
