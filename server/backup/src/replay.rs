//! Rebuilds a database file and its cluster metadata from a continuous backup.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, Write as _},
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use callboard_types::{Cipher, Millis};
use futures::TryStreamExt as _;

use crate::{
    Archive, Catalog, Error, LocalState, Moment,
    archive::segment_path,
    format::{Header, Point, Record, Segment, pages},
    local::{Ownership, SegmentId},
    page_hashes::PageHashes,
    show_time,
};

/// How long a node may have had newer data than a restore point, for that point to count as the state at a later time.
const GAP_MS_MAX: i64 = 5_000;
/// The number of records that wait in memory for their restore point. Later ones wait in a file.
const RECORDS_IN_MEMORY_MAX: usize = 64;

/// A restore in progress.
pub struct Replay {
    archive: Archive,
    cipher: Arc<dyn Cipher>,
    head: Header,
    target: Moment,
    image: Image,
    pending: Pending,
    /// The last segment that was read. Its checksum is 0 before the first.
    last: SegmentId,
    /// The restore point whose state the image has.
    point: Option<Point>,
    is_past_target: bool,
    has_claimed: bool,
}

/// What a restore needs besides the database file.
#[derive(Debug)]
pub struct Replayed {
    /// The time of the restored state.
    pub time: Millis,
    /// A snapshot of the cluster metadata.
    pub metadata: Vec<u8>,
    /// The later changes to the metadata, in order.
    pub commands: Vec<Bytes>,
    /// The highest shard epoch in the whole backup.
    pub highest_epoch: u64,
}

/// The state that records are applied to.
struct Image {
    file: File,
    hashes: PageHashes,
    metadata: Vec<u8>,
    commands: Vec<Bytes>,
}

/// The records since the last restore point. They must not be applied unless another point follows in time.
struct Pending {
    records: Vec<Record>,
    directory: PathBuf,
    overflow: Option<(File, Vec<usize>)>,
}

impl Replay {
    /// Writes the database, as it was at `target`, to a new file.
    ///
    /// # Errors
    /// Fails if a needed segment is damaged or cannot be decrypted, or if the backup has a gap at that time.
    #[boxed]
    pub async fn run(
        catalog: &Catalog,
        cipher: Arc<dyn Cipher>,
        target: Moment,
        database: &Path,
    ) -> Result<Self, Error> {
        let base = catalog.bases.iter().rfind(|base| base.moment <= target);
        let (base, head) = base.zip(catalog.head.clone()).ok_or_else(no_point)?;
        let mut replay = Self {
            archive: catalog.archive.clone(),
            cipher,
            head,
            target,
            image: Image {
                file: File::create_new(database)?,
                hashes: PageHashes::default(),
                metadata: Vec::new(),
                commands: Vec::new(),
            },
            pending: Pending {
                records: Vec::new(),
                directory: database.with_file_name("."),
                overflow: None,
            },
            last: SegmentId { number: base.first.saturating_sub(1), checksum: 0 },
            point: None,
            is_past_target: false,
            has_claimed: false,
        };
        let earlier = catalog.bases.iter().rfind(|other| other.first < base.first);
        match (replay.read_to_head().await, earlier) {
            (Err(Error::Damaged(why)), Some(earlier)) if replay.point.is_none() => {
                Err(Error::Damaged(format!(
                    "{why}. An older base has the times from {} on. To find the last intact one, try --at {}",
                    show_time(earlier.moment.time),
                    show_time(base.moment.time.plus(-1))
                )))
            }
            (result, _) => result.map(|()| replay),
        }
    }

    /// Returns the snapshot of the cluster metadata so far, and its later changes.
    #[must_use]
    pub fn metadata(&self) -> (&[u8], &[Bytes]) {
        (&self.image.metadata, &self.image.commands)
    }

    /// Fences the node that writes the backup, and then adds what it has uploaded since [`run`](Self::run). The fence comes
    /// this late so that a restore with a wrong key does not stop a healthy node.
    ///
    /// # Errors
    /// The same as for [`run`](Self::run).
    #[boxed]
    pub async fn take_over(&mut self) -> Result<(), Error> {
        self.head = self.archive.head().await?.ok_or_else(no_point)?;
        self.head.writer = rand::random();
        self.archive.claim(&mut self.head, true).await?;
        self.has_claimed = true;
        self.read_to_head().await
    }

    /// Syncs the file, and writes the files with which a node continues the backup.
    ///
    /// # Errors
    /// Fails if the disk fails.
    pub fn finish(self, local: &LocalState) -> Result<Replayed, Error> {
        let point = self.point.ok_or_else(no_point)?;
        let Image { file, hashes, metadata, commands } = self.image;
        file.set_len(u64::from(point.page_count) * u64::from(point.page_size))?;
        file.sync_all()?;
        if self.has_claimed {
            let mut ownership = Ownership::default();
            ownership.add(self.head.writer);
            local.save_ownership(&ownership)?;
        } else {
            local.allow_takeover(&self.head.cluster)?;
        }
        if !self.is_past_target && self.pending.records.is_empty() {
            local.save_hashes(self.last, &hashes);
        }
        let highest_epoch = self.head.highest_epoch;
        Ok(Replayed { time: point.moment.time, metadata, commands, highest_epoch })
    }

    async fn read_to_head(&mut self) -> Result<(), Error> {
        let archive = self.archive.clone();
        let mut segments = archive.segments(self.last.number + 1..=self.head.number);
        while !self.is_past_target {
            let applied = match segments.try_next().await {
                Ok(None) => break,
                Ok(Some(segment)) => self.apply(&segment),
                Err(error) => Err(error),
            };
            match (applied, self.point) {
                (Err(Error::Damaged(_)), Some(point)) if point.moment == self.target => {
                    self.is_past_target = true;
                }
                (Err(Error::Damaged(why)), Some(point)) => {
                    let time = show_time(point.moment.time);
                    return Err(Error::Damaged(format!(
                        "{why}. To restore the last state before the damage, use `callboard restore` with --at {time}"
                    )));
                }
                (applied, _) => applied?,
            }
        }
        self.point.map(drop).ok_or_else(no_point)
    }

    fn apply(&mut self, segment: &Segment) -> Result<(), Error> {
        let Header { number, previous, .. } = segment.header;
        if self.last.checksum != 0 && previous.is_some_and(|it| it != self.last.checksum) {
            let path = segment_path(number);
            return Err(Error::Damaged(format!("{path} does not continue the segment before it")));
        }
        self.last = SegmentId { number, checksum: segment.checksum };
        for sealed in &segment.records {
            match (Record::open(sealed, &*self.cipher)?, self.point) {
                (Record::Point(next), Some(point)) if next.moment > self.target => {
                    self.is_past_target = true;
                    return check_no_gap(&point, &next, self.target);
                }
                // This point is complete only together with an earlier base.
                (Record::Point(next), None) if !next.ends_base => {}
                (Record::Point(next), _) => self.reach(next)?,
                (record, None) => self.image.apply(record)?,
                (record, Some(_)) => self.pending.push(record, sealed)?,
            }
        }
        Ok(())
    }

    fn reach(&mut self, point: Point) -> Result<(), Error> {
        self.point = None;
        self.pending.apply(&mut self.image, &*self.cipher)?;
        self.image.hashes.truncate(point.page_count);
        if self.image.hashes.checksum() != point.checksum {
            return Err(Error::Damaged(format!(
                "the restored pages do not match the database's checksum at {}; restore an earlier time",
                show_time(point.moment.time)
            )));
        }
        self.point = Some(point);
        Ok(())
    }
}

fn no_point() -> Error {
    Error::Damaged("it has no complete copy of the database for that time".into())
}

/// Fails if the node had much newer data at `target` than `point` has.
fn check_no_gap(point: &Point, next: &Point, target: Moment) -> Result<(), Error> {
    let known_until = next.unchanged_until.max(point.moment.time);
    if next.moment.period != target.period || target.time <= known_until.plus(GAP_MS_MAX) {
        return Ok(());
    }
    Err(Error::Time(format!(
        "the backup has no restore point at {}. After a crash or an outage, it cannot tell which changes were made by \
         then. The nearest times are {} and {}",
        show_time(target.time),
        show_time(point.moment.time),
        show_time(next.moment.time)
    )))
}

impl Image {
    fn apply(&mut self, record: Record) -> io::Result<()> {
        match record {
            Record::Pages { numbers, data } => {
                for (number, page) in pages(&numbers, &data) {
                    self.hashes.update(number, page);
                    self.file.write_all_at(page, u64::from(number) * page.len() as u64)?;
                }
            }
            Record::Metadata { is_first, data } => {
                if is_first {
                    self.metadata.clear();
                    self.commands.clear();
                }
                self.metadata.extend_from_slice(&data);
            }
            Record::Commands(commands) => self.commands.push(commands),
            Record::Point(_) => {}
        }
        Ok(())
    }
}

impl Pending {
    fn push(&mut self, record: Record, sealed: &[u8]) -> io::Result<()> {
        if self.records.len() < RECORDS_IN_MEMORY_MAX {
            self.records.push(record);
            return Ok(());
        }
        let (file, lengths) = match &mut self.overflow {
            Some(overflow) => overflow,
            empty => empty.insert((tempfile::tempfile_in(&self.directory)?, Vec::new())),
        };
        lengths.push(sealed.len());
        file.write_all(sealed)
    }

    fn apply(&mut self, image: &mut Image, cipher: &dyn Cipher) -> Result<(), Error> {
        self.records.drain(..).try_for_each(|record| image.apply(record))?;
        let Some((mut file, lengths)) = self.overflow.take() else { return Ok(()) };
        file.rewind()?;
        for length in lengths {
            let mut sealed = vec![0; length];
            file.read_exact(&mut sealed)?;
            image.apply(Record::open(&sealed, cipher)?)?;
        }
        Ok(())
    }
}
