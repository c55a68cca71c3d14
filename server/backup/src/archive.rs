//! The objects of a continuous backup.
//!
//! | Name | Contents |
//! |---|---|
//! | `log/GROUP/NUMBER` | A segment. A group has 1,000 segments, so finding the last one takes two short listings. |
//! | `bases/FIRST_LAST_PERIOD_TIME` | Marks a *base*: a range of segments that holds every page. A restore begins there. |
//! | `latest` | A copy of a recent segment's header. Without it, the loss of the last segments could not be detected. |

use std::ops::RangeInclusive;

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use callboard_types::Millis;
use futures::{StreamExt as _, stream, stream::BoxStream};

use crate::{
    Bucket, Error, Moment,
    bucket::Object,
    format::{Header, Segment},
    local::SegmentId,
};

const GROUP_SEGMENTS: u64 = 1_000;
const LATEST: &str = "latest";
/// The number of segments that are downloaded at once.
const DOWNLOADS: usize = 16;
/// How many of the last segments are tried in the search for an undamaged header.
const HEADERS_TRIED_MAX: usize = 100;
/// How often a takeover tries the next number, because the old node was faster.
const TAKEOVER_ATTEMPTS_MAX: usize = 100_000;

/// A continuous backup in a bucket.
#[derive(Clone, Debug)]
pub struct Archive {
    pub(crate) bucket: Bucket,
}

/// A range of segments that holds every page of the database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Base {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The restore point at which the base is complete.
    pub(crate) moment: Moment,
    /// By the clock of the object store.
    pub(crate) stored_at: Millis,
}

impl Base {
    pub(crate) fn path(&self) -> String {
        let Moment { period, time } = self.moment;
        format!("bases/{:012}_{:012}_{period}_{}", self.first, self.last, time.0)
    }

    fn parse(object: &Object) -> Option<Self> {
        let [first, last, period, time] = Vec::from_iter(object.name.split('_'))[..] else {
            return None;
        };
        Some(Self {
            first: first.parse().ok()?,
            last: last.parse().ok()?,
            moment: Moment { period: period.parse().ok()?, time: Millis(time.parse().ok()?) },
            stored_at: object.stored_at,
        })
    }
}

fn group_path(group: u64) -> String {
    format!("log/{group:09}")
}

pub(crate) fn segment_path(number: u64) -> String {
    format!("{}/{number:012}", group_path(number / GROUP_SEGMENTS))
}

pub(crate) fn missing(number: u64) -> Error {
    Error::Damaged(format!("{} is missing", segment_path(number)))
}

/// Turns damage into `None`, and keeps other errors.
pub(crate) fn unless_damaged<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(Error::Damaged(_)) => Ok(None),
        result => result.map(Some),
    }
}

impl Archive {
    /// Refers to the continuous backup in a bucket, which need not have one.
    #[must_use]
    pub fn new(bucket: &Bucket) -> Self {
        Self { bucket: bucket.clone() }
    }

    async fn groups(&self) -> Result<Vec<u64>, Error> {
        let names = self.bucket.folders("log").await?;
        let mut groups = Vec::from_iter(names.iter().filter_map(|name| name.parse().ok()));
        groups.sort_unstable();
        Ok(groups)
    }

    /// Lists the number and the size of each segment in a group.
    async fn group(&self, group: u64) -> Result<Vec<(u64, u64)>, Error> {
        let objects = self.bucket.list(&group_path(group)).await?;
        Ok(objects.iter().filter_map(|it| Some((it.name.parse().ok()?, it.bytes))).collect())
    }

    /// Returns the header of the last segment, or `None` if there is no segment. If that segment is damaged or lost, the
    /// result has its number, and otherwise comes from an earlier segment.
    pub(crate) async fn head(&self) -> Result<Option<Header>, Error> {
        let copy = match self.bucket.get(LATEST).await? {
            Some(bytes) => unless_damaged(Segment::decode(LATEST, &bytes))?.map(|it| it.header),
            None => None,
        };
        let copied = copy.as_ref().map_or(0, |header| header.number);
        let mut last = copied;
        for group in self.groups().await?.into_iter().rev() {
            if let Some((number, _)) = self.group(group).await?.pop() {
                last = last.max(number);
                break;
            }
        }
        for number in (copied + 1..=last).rev().take(HEADERS_TRIED_MAX) {
            if let Some(segment) = unless_damaged(self.segment(number).await)? {
                return Ok(Some(Header { number: last, ..segment.header }));
            }
        }
        match copy {
            None if last > 0 => Err(Error::Damaged("its last segments cannot be read".into())),
            copy => Ok(copy.map(|header| Header { number: last, ..header })),
        }
    }

    pub(crate) async fn copy_head(&self, header: &Header) -> Result<(), Error> {
        self.bucket.put(LATEST, Segment::encode(header, &[]).0).await
    }

    pub(crate) async fn segment(&self, number: u64) -> Result<Segment, Error> {
        let path = segment_path(number);
        let bytes = self.bucket.get(&path).await?.ok_or_else(|| missing(number))?;
        let segment = Segment::decode(&path, &bytes)?;
        if segment.header.number != number {
            return Err(Error::Damaged(format!("{path} was replaced by another segment")));
        }
        Ok(segment)
    }

    /// Downloads segments concurrently, and returns them in order.
    pub(crate) fn segments(
        &self,
        numbers: RangeInclusive<u64>,
    ) -> BoxStream<'_, Result<Segment, Error>> {
        stream::iter(numbers).map(|number| self.segment(number)).buffered(DOWNLOADS).boxed()
    }

    /// Writes a segment. Returns false if another writer has used the number. It is safe to repeat with the same bytes.
    pub(crate) async fn append(&self, number: u64, bytes: &Bytes) -> Result<bool, Error> {
        let path = segment_path(number);
        if self.bucket.create(&path, bytes.clone()).await? {
            return Ok(true);
        }
        // An earlier attempt may have succeeded although its response was lost.
        let stored = self.bucket.get(&path).await?;
        let busy = || Error::Bucket(format!("another upload of {path} is still in progress"));
        Ok(stored.ok_or_else(busy)? == bytes)
    }

    /// Appends a claim after the segment `header.number`, and updates `header`. The previous writer can then upload nothing
    /// more. A takeover also skips the segments that it has written in the meantime.
    pub(crate) async fn claim(
        &self,
        header: &mut Header,
        is_takeover: bool,
    ) -> Result<SegmentId, Error> {
        header.previous = None;
        for _ in 0..if is_takeover { TAKEOVER_ATTEMPTS_MAX } else { 1 } {
            header.number += 1;
            let path = segment_path(header.number);
            let (bytes, checksum) = Segment::encode(header, &[]);
            if !self.bucket.create(&path, bytes.clone()).await? {
                continue;
            }
            if self.bucket.create(&path, bytes).await? {
                return Err(Error::Settings(format!(
                    "{} ignores conditional writes (If-None-Match), so two nodes could overwrite each other's segments. \
                     Upgrade the object store, or use another one",
                    self.bucket
                )));
            }
            return Ok(SegmentId { number: header.number, checksum });
        }
        Err(Error::Bucket(format!("another process has just written to {}", self.bucket)))
    }

    /// Lists the bases, oldest first.
    pub(crate) async fn bases(&self) -> Result<Vec<Base>, Error> {
        Ok(self.bucket.list("bases").await?.iter().filter_map(Base::parse).collect())
    }

    pub(crate) async fn mark_base(&self, base: &Base) -> Result<(), Error> {
        self.bucket.put(&base.path(), Bytes::from_static(b"base\n")).await
    }

    /// Returns the total size of a range of segments. Fails if one is missing.
    pub(crate) async fn measure(&self, numbers: RangeInclusive<u64>) -> Result<u64, Error> {
        let mut next = *numbers.start();
        let mut total = 0;
        for group in next / GROUP_SEGMENTS..=numbers.end() / GROUP_SEGMENTS {
            for (number, bytes) in self.group(group).await? {
                if number == next && numbers.contains(&number) {
                    next += 1;
                    total += bytes;
                }
            }
        }
        if numbers.contains(&next) { Err(missing(next)) } else { Ok(total) }
    }

    /// Deletes the bases and segments before a segment, oldest first.
    pub(crate) async fn delete_before(&self, kept: u64, bases: &[Base]) -> Result<(), Error> {
        let expired = bases.iter().filter(|base| base.first < kept);
        self.bucket.delete(expired.map(Base::path).collect()).await?;
        for group in self.groups().await? {
            if group > kept / GROUP_SEGMENTS {
                break;
            }
            let numbers = self.group(group).await?.into_iter().map(|(number, _)| number);
            self.bucket.delete(numbers.filter(|it| *it < kept).map(segment_path).collect()).await?;
            self.bucket.clean_up(&group_path(group));
        }
        Ok(())
    }

    /// Deletes a backup that has ended before `cutoff`, because its store has moved to a shared database.
    #[boxed]
    pub(crate) async fn expire_ended(&self, cutoff: Millis) -> Result<(), Error> {
        if self.bucket.find(LATEST).await?.is_some_and(|latest| latest.stored_at < cutoff) {
            self.delete_before(u64::MAX, &self.bases().await?).await?;
            self.bucket.delete(vec![LATEST.to_owned()]).await?;
        }
        Ok(())
    }
}
