//! Uploads the spool's records as segments, and notices when another node has taken the backup over.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::{Activity, Context, RETRY_PAUSE, attach::fenced, spool::Label};
use crate::{
    Error,
    archive::{Base, missing, segment_path},
    format::{Header, Segment},
    local::SegmentId,
};

/// The time between two checks that the log still ends with this node's last segment.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Uploader<'a> {
    context: &'a Context<'a>,
    /// The header of the last segment.
    header: Header,
    /// The first segment of the current base.
    base_start: u64,
    /// The last segment whose header was copied to the object `latest`.
    copied: u64,
}

impl<'a> Uploader<'a> {
    pub(super) fn new(context: &'a Context<'a>, claim: Header) -> Self {
        Self { context, header: Header { is_final: false, ..claim }, base_start: 0, copied: 0 }
    }

    pub(super) async fn run(mut self) -> Result<(), Error> {
        let Context { spool, has_records, is_complete, .. } = self.context;
        let mut checked_at = Instant::now();
        loop {
            if checked_at.elapsed() >= CHECK_INTERVAL {
                self.retry(async || self.check().await).await?;
                self.copied = self.header.number;
                checked_at = Instant::now();
            }
            let (records, labels) = spool.borrow().next_segment()?;
            if !records.is_empty() {
                self.upload(&records, &labels).await?;
            } else if is_complete.get() {
                self.header.is_final = true;
                self.upload(&[], &[]).await?;
                let options = self.context.options;
                let mut ownership = options.local.ownership()?;
                ownership.finished = Some(options.open_count);
                options.local.save_ownership(&ownership)?;
                return self.retry(async || self.check().await).await;
            } else {
                let wait = CHECK_INTERVAL.saturating_sub(checked_at.elapsed());
                let _due = tokio::time::timeout(wait, has_records.notified()).await;
            }
        }
    }

    /// Repeats a request while the bucket is unavailable.
    async fn retry(&self, request: impl AsyncFn() -> Result<(), Error>) -> Result<(), Error> {
        let handle = self.context.handle;
        let mut result = request().await;
        while let Err(error @ Error::Bucket(_)) = &result {
            handle.record(Activity::Upload, Some(error));
            tokio::time::sleep(RETRY_PAUSE).await;
            // During a long outage, the claim of another node may have expired, and this node's segments before it.
            result = match self.check_last_exists().await {
                Ok(()) => request().await,
                failed => failed,
            };
        }
        result.inspect(|()| handle.record(Activity::Upload, None))
    }

    async fn check_last_exists(&self) -> Result<(), Error> {
        let last = self.context.uploaded.get().number;
        let found = self.context.options.archive.bucket.find(&segment_path(last)).await?;
        found.map(drop).ok_or_else(|| missing(last))
    }

    /// On a busy node, the last segment exists even if everything before it was deleted.
    async fn check_base_exists(&self) -> Result<(), Error> {
        let Some(path) = self.context.base.get().map(|base| base.path()) else { return Ok(()) };
        let found = self.context.options.archive.bucket.find(&path).await?;
        found.map(drop).ok_or_else(|| Error::Damaged(format!("{path} is missing")))
    }

    /// Explains a segment that should not exist yet. It is the node's own if a disk with an earlier backup was mounted.
    async fn conflict(&self, number: u64) -> Result<Error, Error> {
        let options = self.context.options;
        let found = options.archive.segment(number).await?.header;
        Ok(match options.local.ownership()?.has_written(&found) {
            true => Error::Damaged("it was replaced by an earlier backup of this node".into()),
            false => fenced(&options.archive.bucket),
        })
    }

    /// An idle node uploads nothing, so only this check shows it a takeover, an outage or a deleted backup.
    async fn check(&self) -> Result<(), Error> {
        let archive = &self.context.options.archive;
        let next = segment_path(self.header.number + 1);
        let (claim, (), ()) = tokio::try_join!(
            archive.bucket.find(&next),
            self.check_last_exists(),
            self.check_base_exists()
        )?;
        if claim.is_some() {
            return Err(self.conflict(self.header.number + 1).await?);
        }
        if self.copied < self.header.number {
            archive.copy_head(&self.header).await?;
        }
        Ok(())
    }

    async fn upload(&mut self, records: &[Bytes], labels: &[Label]) -> Result<(), Error> {
        let Context { handle, options, uploaded, spool, .. } = self.context;
        let archive = &options.archive;
        let number = self.header.number + 1;
        let mut base = None;
        let mut covered = None;
        for label in labels {
            match label {
                Label::Data => {}
                Label::BaseStart => self.base_start = number,
                Label::Point(point, coverage) => {
                    let moment = point.moment;
                    self.header.timeline.extend(moment);
                    covered = Some((*coverage, moment.time));
                    if point.ends_base {
                        let first = self.base_start;
                        base = Some(Base { first, last: number, moment, stored_at: moment.time });
                    }
                }
            }
        }
        let epoch = handle.source.highest_epoch();
        self.header.number = number;
        self.header.previous = Some(uploaded.get().checksum);
        self.header.highest_epoch = self.header.highest_epoch.max(epoch.unwrap_or(0));
        self.header.is_blank &= epoch.is_none() && self.context.base.get().is_none();
        let (bytes, checksum) = Segment::encode(&self.header, records);
        self.retry(async || match archive.append(number, &bytes).await? {
            true => Ok(()),
            false => Err(self.conflict(number).await?),
        })
        .await?;
        uploaded.set(SegmentId { number, checksum });
        if let Some(base) = base {
            self.retry(async || archive.mark_base(&base).await).await?;
            self.context.base.set(Some(base));
        }
        if let Some((coverage, time)) = covered {
            handle.on_current(coverage, time);
        }
        if base.is_some() {
            handle.on_base();
        }
        spool.borrow_mut().remove(records.len());
        handle.wake.notify_one();
        Ok(())
    }
}
