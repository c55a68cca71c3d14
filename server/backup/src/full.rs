//! Scheduled full backups. Each is the file that `callboard backup --full` writes, named `full/NUMBER_TIME_CLUSTER.backup`.
//! The number keeps them in order if the clock is set back.

use std::{fs::File, time::UNIX_EPOCH};

use async_recursion::async_recursion as boxed;
use bytes::{Bytes, BytesMut};
use callboard_types::Millis;
use futures::{TryStreamExt as _, stream::BoxStream};
use object_store::MultipartUpload;

use crate::{Archive, Bucket, Error, bucket::Object, show_time};

const FOLDER: &str = "full";
/// The minimum size of an upload's parts.
const PART_BYTES_MIN: u64 = 8 * 1024 * 1024;
/// The number of parts for a backup of the expected size. S3 allows 10,000, and a database may compress its rows.
const PARTS_EXPECTED: u64 = 2_000;

/// A full backup in a bucket.
#[derive(Clone, Debug)]
pub struct FullBackup {
    number: u64,
    /// When the backup began.
    pub time: Millis,
    /// The id of the cluster.
    pub cluster: String,
    /// The size.
    pub bytes: u64,
    stored_at: Millis,
}

impl FullBackup {
    /// Returns the object's name, relative to the backup's URL.
    #[must_use]
    pub fn path(&self) -> String {
        // Some file systems do not allow colons.
        let time = show_time(self.time).replace(':', "-");
        format!("{FOLDER}/{:08}_{time}_{}.backup", self.number, self.cluster)
    }

    fn parse(object: &Object) -> Option<Self> {
        let (number, rest) = object.name.strip_suffix(".backup")?.split_once('_')?;
        let (time, cluster) = rest.split_once('_')?;
        let (day, clock) = time.split_once('T')?;
        let time = humantime::parse_rfc3339(&format!("{day}T{}", clock.replace('-', ":"))).ok()?;
        Some(Self {
            number: number.parse().ok()?,
            time: Millis(time.duration_since(UNIX_EPOCH).ok()?.as_millis().try_into().ok()?),
            cluster: cluster.to_owned(),
            bytes: object.bytes,
            stored_at: object.stored_at,
        })
    }

    /// Downloads at most the first `bytes` bytes.
    ///
    /// # Errors
    /// Fails if the bucket fails.
    #[boxed]
    pub async fn download_start(&self, bucket: &Bucket, bytes: u64) -> Result<Bytes, Error> {
        bucket.get_start(&self.path(), bytes.min(self.bytes)).await
    }

    /// Copies the backup into a file.
    ///
    /// # Errors
    /// Fails if the bucket or the disk fails.
    #[boxed]
    pub async fn download(&self, bucket: &Bucket, file: &mut File) -> Result<(), Error> {
        match bucket.download(&self.path(), file).await? {
            true => Ok(()),
            false => Err(Error::Damaged(format!("{} is missing", self.path()))),
        }
    }
}

/// Lists the full backups, oldest first.
///
/// # Errors
/// Fails if the bucket fails.
#[boxed]
pub async fn list(bucket: &Bucket) -> Result<Vec<FullBackup>, Error> {
    Ok(bucket.list(FOLDER).await?.iter().filter_map(FullBackup::parse).collect())
}

/// Uploads a new backup. It appears in the bucket only if `chunks` ends without an error.
///
/// # Errors
/// Returns the error of the bucket or of `chunks`.
#[boxed]
pub async fn upload(
    bucket: &Bucket,
    cluster: &str,
    expected_bytes: u64,
    chunks: BoxStream<'static, Result<Bytes, Error>>,
) -> Result<(), Error> {
    let number = list(bucket).await?.last().map_or(0, |last| last.number) + 1;
    let time = Millis::now();
    let backup = FullBackup { number, time, cluster: cluster.into(), bytes: 0, stored_at: time };
    let mut upload = bucket.put_in_parts(&backup.path()).await?;
    let part_bytes = PART_BYTES_MIN.max(expected_bytes / PARTS_EXPECTED) as usize;
    let sent = send_parts(bucket, &mut *upload, part_bytes, chunks).await;
    if sent.is_err() {
        let _best_effort = bucket.request(0, upload.abort()).await;
    }
    sent
}

/// Some object stores require that all parts except the last have the same size.
async fn send_parts(
    bucket: &Bucket,
    upload: &mut dyn MultipartUpload,
    part_bytes: usize,
    mut chunks: BoxStream<'static, Result<Bytes, Error>>,
) -> Result<(), Error> {
    let mut buffer = BytesMut::new();
    while let Some(chunk) = chunks.try_next().await? {
        buffer.extend_from_slice(&chunk);
        while buffer.len() > part_bytes {
            let part = buffer.split_to(part_bytes).freeze();
            bucket.request(part_bytes, upload.put_part(part.into())).await?;
        }
    }
    bucket.request(buffer.len(), upload.put_part(buffer.freeze().into())).await?;
    bucket.complete(upload).await
}

/// Deletes the backups that were stored more than `retention_ms` before the newest one. The node's clock plays no part.
///
/// # Errors
/// Fails if the bucket fails.
#[boxed]
pub async fn expire(bucket: &Bucket, retention_ms: i64) -> Result<(), Error> {
    let Some(newest) = list(bucket).await?.pop() else { return Ok(()) };
    let cutoff = newest.stored_at.plus(-retention_ms);
    delete_before(bucket, cutoff).await?;
    Archive::new(bucket).expire_ended(cutoff).await
}

pub(crate) async fn delete_before(bucket: &Bucket, cutoff: Millis) -> Result<(), Error> {
    let expired = list(bucket).await?.into_iter().filter(|it| it.stored_at < cutoff);
    bucket.delete(expired.map(|it| it.path()).collect()).await?;
    bucket.clean_up(FOLDER);
    Ok(())
}
