//! Lists what a location can restore, and chooses the backup for a time.

use async_recursion::async_recursion as boxed;
use callboard_types::Millis;

use crate::{
    Archive, Bucket, Error, Moment, Period,
    archive::{Base, missing},
    format::Header,
    full::{self, FullBackup},
    show_time,
};

/// How far a requested time may be ahead of this machine's clock.
const AHEAD_MS_MAX: i64 = 60_000;

/// The backups at one location. It has both kinds after a store has moved.
#[derive(Debug)]
pub struct Catalog {
    pub(crate) archive: Archive,
    pub(crate) head: Option<Header>,
    pub(crate) bases: Vec<Base>,
    /// The full backups, oldest first.
    pub full: Vec<FullBackup>,
}

/// The backup that holds a requested time.
#[derive(Clone, Debug)]
pub enum Choice {
    /// The continuous backup, up to this moment.
    Continuous(Moment),
    /// The latest full backup before that time.
    Full(FullBackup),
}

impl Catalog {
    /// Reads the listings of a location.
    ///
    /// # Errors
    /// Fails if the bucket fails, or if the end of the continuous backup cannot be read.
    #[boxed]
    pub async fn read(bucket: &Bucket) -> Result<Self, Error> {
        let archive = Archive::new(bucket);
        // The bases come first, so that none ends after the head.
        let bases = archive.bases().await?;
        let mut head = archive.head().await?;
        if let (Some(head), Some(base)) = (&mut head, bases.last()) {
            head.number = head.number.max(base.last);
        }
        Ok(Self { archive, head, bases, full: full::list(bucket).await? })
    }

    /// Returns true if no node has ever had data to upload to this location.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let is_blank = self.head.as_ref().is_none_or(|head| head.is_blank);
        is_blank && self.bases.is_empty() && self.full.is_empty()
    }

    /// Returns the cluster that last wrote to the continuous backup.
    #[must_use]
    pub fn cluster(&self) -> Option<&str> {
        self.head.as_ref().map(|head| head.cluster.as_str())
    }

    /// Stops the node that writes the continuous backup, unless it belongs to `cluster`.
    ///
    /// # Errors
    /// Fails if the bucket fails.
    #[boxed]
    pub async fn fence_for(&self, cluster: &str) -> Result<(), Error> {
        let Some(head) = self.head.clone().filter(|head| head.cluster != cluster) else {
            return Ok(());
        };
        let mut claim = Header { writer: rand::random(), cluster: cluster.to_owned(), ..head };
        self.archive.claim(&mut claim, true).await?;
        self.archive.copy_head(&claim).await
    }

    /// Returns the ranges of times that the continuous backup holds.
    #[must_use]
    pub fn periods(&self) -> Vec<Period> {
        let known = self.head.as_ref().zip(self.bases.first());
        known.map(|(head, oldest)| head.timeline.since(oldest.moment)).unwrap_or_default()
    }

    /// Chooses the backup for a time, or the newest one. `period` is needed only for a time that has occurred twice.
    ///
    /// # Errors
    /// Fails if no backup holds the time, or if it is ambiguous.
    pub fn choose(&self, at: Option<Millis>, period: Option<u32>) -> Result<Choice, Error> {
        let mut periods = self.periods();
        periods.retain(|it| period.is_none_or(|number| number == it.number));
        let time = at.unwrap_or(Moment::LATEST.time);
        let ends = periods.iter().map(|it| it.end).chain(self.full.iter().map(|it| it.time));
        if at > ends.chain([Millis::now().plus(AHEAD_MS_MAX)]).max() {
            return Err(Error::Time(format!(
                "{} is in the future; check the time zone",
                show_time(time)
            )));
        }
        let current = self.head.as_ref().map(|head| head.timeline.latest().period);
        // An idle node uploads nothing, so the current period lasts beyond its last restore point.
        let is_open = |it: &Period| Some(it.number) == current && time <= Millis::now();
        let holds = |it: &&Period| it.start <= time && (time <= it.end || is_open(it));
        let found = match Vec::from_iter(periods.iter().filter(holds))[..] {
            [] => periods.iter().rfind(|it| it.start <= time),
            [only] => Some(only),
            [first, .., last] => return Err(ambiguous(time, first, last)),
        };
        let full = self.full.iter().rfind(|it| it.time <= time && period.is_none());
        match (found, full) {
            (found, Some(full)) if found.is_none_or(|it| it.end < full.time) => {
                Ok(Choice::Full(full.clone()))
            }
            (Some(_), _) if at.is_none() && period.is_none() => {
                Ok(Choice::Continuous(Moment::LATEST))
            }
            (Some(found), _) => Ok(Choice::Continuous(Moment { period: found.number, time })),
            (None, _) => Err(self.not_held(time, period)),
        }
    }

    fn not_held(&self, time: Millis, period: Option<u32>) -> Error {
        let place = &self.archive.bucket;
        let starts = self.periods().into_iter().map(|it| it.start);
        let oldest = starts.chain(self.full.iter().map(|it| it.time)).min();
        Error::Time(match (oldest, period, self.bases.last()) {
            (None, ..) if self.is_empty() => format!("{place} holds no backup"),
            (None, _, Some(base)) => return missing(base.last),
            (None, ..) => format!(
                "{place} holds only a part of a backup: its first upload never finished, or the folder bases/ was \
                 deleted. To start without that data, delete the backup or use another URL"
            ),
            (Some(_), Some(period), _) => {
                format!("period {period} does not hold that time; see `callboard backup list`")
            }
            (Some(oldest), None, _) => format!(
                "{} is before the oldest time that {place} holds, which is {}. Older data has expired \
                 (backup.retention), or was never backed up",
                show_time(time),
                show_time(oldest)
            ),
        })
    }
}

fn ambiguous(time: Millis, first: &Period, last: &Period) -> Error {
    Error::Time(format!(
        "the node's clock was set back, so it showed {} more than once. Choose with --period: {} is the first \
         occurrence, and {} is the last. `callboard backup list` shows the periods",
        show_time(time),
        first.number,
        last.number
    ))
}
