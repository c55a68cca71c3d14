//! Claims a backup for this process, and finds out which pages it already holds.

use std::time::Duration;

use callboard_types::Millis;
use futures::TryStreamExt as _;

use super::{Handle, Options};
use crate::{
    Bucket, Catalog, Error,
    archive::{Base, missing, segment_path},
    format::{Header, Record, pages},
    local::{Ownership, SegmentId},
    page_hashes::PageHashes,
    show_time,
};

/// The maximum number of segments that are downloaded to update the saved page hashes. A new base is cheaper beyond that.
const CATCH_UP_SEGMENTS_MAX: u64 = 10_000;

/// A backup that this process has claimed.
pub(super) struct Attachment {
    pub(super) header: Header,
    pub(super) claim: SegmentId,
    /// By the clock of the object store.
    pub(super) served_since: Millis,
    /// `None` if the node must upload a new base.
    pub(super) continued: Option<Continued>,
}

/// The newest base, and what has followed it.
#[derive(Default)]
pub(super) struct Continued {
    pub(super) base: Option<Base>,
    pub(super) hashes: PageHashes,
    pub(super) base_bytes: u64,
    pub(super) base_age: Duration,
    pub(super) later_bytes: u64,
    pub(super) later_segments: u64,
}

pub(super) fn fenced(bucket: &Bucket) -> Error {
    Error::Fenced(format!(
        "another node has taken over the backup at {bucket}, so this node must not serve. If that node was restored to \
         replace this one, leave this one stopped. To run both nodes, give this one another backup.url"
    ))
}

pub(super) async fn attach(
    options: &Options,
    handle: &Handle,
    writer: u64,
) -> Result<Attachment, Error> {
    let Options { archive, local, .. } = options;
    let catalog = Catalog::read(&archive.bucket).await?;
    let mut ownership = local.ownership()?;
    let is_takeover = check_owner(&catalog, &ownership)?;
    let base = catalog.bases.last();
    let mut header = catalog.head.clone().unwrap_or_default();
    if ownership.has_written(&header) {
        // This keeps the id from being forgotten, however often the claim fails.
        ownership.add(header.writer);
    }
    ownership.add(writer);
    local.save_ownership(&ownership)?;

    header.number = header.number.max(base.map_or(0, |base| base.last));
    header.writer = writer;
    // Another process may have changed the database without uploading anything.
    header.is_final &= ownership.finished.map(|count| count + 1) == Some(options.open_count);
    header.cluster.clone_from(&options.cluster);
    header.is_blank = catalog.is_empty() && handle.source.highest_epoch().is_none();
    let claim = archive.claim(&mut header, is_takeover).await?;
    if ownership.replaces.take().is_some() {
        local.save_ownership(&ownership)?;
    }
    if is_takeover {
        tracing::warn!(
            its_last_upload = show_time(header.timeline.latest().time),
            "this node has taken over the backup of the node that it was restored from. That node's later changes \
             are not in this node, but can be restored until they expire"
        );
    }
    let stored = archive.bucket.find(&segment_path(claim.number)).await?;
    let served_since = stored.ok_or_else(|| missing(claim.number))?.stored_at;
    let continued = match continuation(options, base, claim.number, served_since).await {
        Err(error @ (Error::Damaged(_) | Error::Key(_))) => {
            tracing::warn!(%error, "uploading the whole database again");
            None
        }
        continued => continued?,
    };
    Ok(Attachment { header, claim, served_since, continued })
}

/// Fails unless this node may write to the backup. Returns true if it takes the backup from another node.
fn check_owner(catalog: &Catalog, ownership: &Ownership) -> Result<bool, Error> {
    let head = catalog.head.as_ref().filter(|_| !catalog.is_empty());
    let owner = match (head, catalog.full.last()) {
        (Some(head), _) if ownership.has_written(head) => return Ok(false),
        (Some(head), _) => &head.cluster,
        (None, Some(full)) => &full.cluster,
        (None, None) => return Ok(false),
    };
    if ownership.replaces.as_ref() == Some(owner) {
        return Ok(head.is_some());
    }
    Err(Error::Fenced(format!(
        "the backup at {} belongs to another node (cluster {owner}), which may have replaced this one. To keep this \
         node's data, give it another backup.url. To continue from the backup, start with an empty data directory",
        catalog.archive.bucket
    )))
}

/// Applies the segments up to `last` to the saved page hashes.
async fn continuation(
    Options { archive, local, cipher, .. }: &Options,
    base: Option<&Base>,
    last: u64,
    now: Millis,
) -> Result<Option<Continued>, Error> {
    let (Some(base), Some((saved_at, mut hashes))) = (base, local.hashes()) else {
        return Ok(None);
    };
    if last.checked_sub(saved_at.number).is_none_or(|count| count > CATCH_UP_SEGMENTS_MAX) {
        return Ok(None);
    }
    let base_bytes = archive.measure(base.first..=base.last).await?;
    let later_bytes = archive.measure(base.last + 1..=last).await?;
    let mut segments = archive.segments(saved_at.number..=last);
    if segments.try_next().await?.is_none_or(|it| it.checksum != saved_at.checksum) {
        return Ok(None);
    }
    while let Some(segment) = segments.try_next().await? {
        for sealed in &segment.records {
            match Record::open(sealed, &**cipher)? {
                Record::Pages { numbers, data } => {
                    for (number, page) in pages(&numbers, &data) {
                        hashes.update(number, page);
                    }
                }
                Record::Point(point) => hashes.truncate(point.page_count),
                Record::Metadata { .. } | Record::Commands(_) => {}
            }
        }
    }
    Ok(Some(Continued {
        base: Some(*base),
        hashes,
        base_bytes,
        base_age: Duration::from_millis((now.0 - base.stored_at.0).try_into().unwrap_or(0)),
        later_bytes,
        later_segments: last - base.last,
    }))
}
