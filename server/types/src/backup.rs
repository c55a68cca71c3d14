//! The types through which a continuous backup reads the store and the cluster metadata, and holds their replies.

use std::{collections::BTreeSet, fmt, io, pin::Pin};

/// Holds a reply until its change is in the backup.
pub trait UploadBarrier: fmt::Debug + Send + Sync {
    /// Waits until every change that was made before this call is uploaded. It waits through any outage.
    fn uploaded(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>>;

    /// Returns why uploads fail, if they do.
    fn failure(&self) -> Option<String>;
}

/// The pages of a database file at one moment. Drop it soon, because it delays checkpoints.
pub trait PageReader: Send {
    /// Fills `page` with the page of this number, which starts at 0.
    ///
    /// # Errors
    /// The file cannot be read.
    fn read(&mut self, number: u32, page: &mut [u8]) -> io::Result<()>;
}

/// A database file between two commits, and how it differs from the previous capture.
pub struct PageCapture {
    /// The size of a page in bytes.
    pub page_size: u32,
    /// The number of pages in the file.
    pub page_count: u32,
    /// The pages that were written since the previous capture, or `None` if any page may have been.
    pub written: Option<BTreeSet<u32>>,
    /// Reads the pages.
    pub reader: Box<dyn PageReader>,
}
