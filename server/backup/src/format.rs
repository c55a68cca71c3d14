//! The encoding of a continuous backup's segments. The format is frozen.
//!
//! A segment consists of [`MAGIC`], [`FORMAT`], a [`Header`] and a list of records in postcard, and the little-endian
//! XXH3 of all that. Each [`Record`] is encoded with postcard, compressed with LZ4, and then encrypted if the store is.
//! The header is never encrypted, so listing a backup needs no key.

use bytes::Bytes;
use callboard_types::{Cipher, Millis};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::{Error, Moment, time::Timeline};

const MAGIC: &[u8] = b"callboard backup segment\n";
const FORMAT: u8 = 1;
/// The first byte of a record before encryption. It also keeps a plain record from looking like an encrypted one.
const LZ4: u8 = 1;
const ENCRYPTION_CONTEXT: &str = "continuous backup";

/// Describes a segment, and the backup up to its end.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The position in the log, from 1.
    pub(crate) number: u64,
    /// The checksum of the previous segment. `None` in a *claim*: the empty segment with which a writer begins.
    pub(crate) previous: Option<u64>,
    /// The random id of the process that wrote the segment.
    pub(crate) writer: u64,
    pub(crate) cluster: String,
    pub(crate) timeline: Timeline,
    /// The highest shard epoch that any writer has used. A restore assigns higher ones.
    pub(crate) highest_epoch: u64,
    /// True while there is neither a base nor any data, so that a new node may start empty.
    pub(crate) is_blank: bool,
    /// True if the node has stopped with all of its changes uploaded.
    pub(crate) is_final: bool,
}

/// One entry of the log. The position of a variant is its stored tag.
#[derive(Serialize, Deserialize)]
pub(crate) enum Record {
    /// Pages of the database file. `data` holds one page for each number.
    Pages {
        numbers: Vec<u32>,
        data: Bytes,
    },
    /// A part of a snapshot of the cluster metadata.
    Metadata {
        is_first: bool,
        data: Bytes,
    },
    /// Changes to the cluster metadata since the snapshot, or since the previous such record.
    Commands(Bytes),
    Point(Point),
}

/// A *restore point*: the records before it add up to a state that the node really had.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Point {
    pub(crate) moment: Moment,
    /// The latest time at which the node is known to have had the state of the previous point.
    pub(crate) unchanged_until: Millis,
    pub(crate) page_size: u32,
    pub(crate) page_count: u32,
    /// The checksum of the whole database file; see `page_hashes`.
    pub(crate) checksum: u64,
    /// True if every page has been uploaded since the current base began.
    pub(crate) ends_base: bool,
}

/// A segment whose checksum is correct.
pub(crate) struct Segment {
    pub(crate) header: Header,
    pub(crate) records: Vec<Bytes>,
    pub(crate) checksum: u64,
}

impl Record {
    pub(crate) fn seal(&self, cipher: &dyn Cipher) -> Result<Bytes, Error> {
        let plain = postcard::to_vec(self).expect("plain data always encodes");
        let compressed = [&[LZ4], &*lz4_flex::block::compress_prepend_size(&plain)].concat();
        Ok(cipher.seal(ENCRYPTION_CONTEXT, compressed)?.into())
    }

    pub(crate) fn open(sealed: &[u8], cipher: &dyn Cipher) -> Result<Self, Error> {
        let opened = cipher.open(ENCRYPTION_CONTEXT, sealed.to_vec()).map_err(Error::Key)?;
        let compressed = opened.strip_prefix(&[LZ4]);
        let plain = compressed.and_then(|it| lz4_flex::block::decompress_size_prepended(it).ok());
        let record = plain.and_then(|plain| postcard::from_bytes(&plain).ok());
        record.ok_or_else(|| Error::Damaged("a record cannot be decoded".into()))
    }
}

/// Returns each page of a [`Record::Pages`] with its number.
pub(crate) fn pages<'a>(
    numbers: &'a [u32],
    data: &'a [u8],
) -> impl Iterator<Item = (u32, &'a [u8])> {
    let page_size = data.len() / numbers.len().max(1);
    numbers.iter().copied().zip(data.chunks(page_size.max(1)))
}

impl Segment {
    /// Returns the bytes of a segment, and its checksum.
    pub(crate) fn encode(header: &Header, records: &[Bytes]) -> (Bytes, u64) {
        let start = [MAGIC, &[FORMAT]].concat();
        let mut bytes = postcard::serialize_with_flavor(&(header, records), start)
            .expect("plain data always encodes");
        let checksum = xxh3_64(&bytes);
        bytes.extend(checksum.to_le_bytes());
        (bytes.into(), checksum)
    }

    /// Decodes the object at `path`.
    pub(crate) fn decode(path: &str, bytes: &Bytes) -> Result<Self, Error> {
        let damaged = || Error::Damaged(format!("{path} is truncated or altered"));
        let (content, stored) = bytes.split_last_chunk().ok_or_else(damaged)?;
        let checksum = xxh3_64(content);
        let body = match content.strip_prefix(MAGIC) {
            _ if checksum.to_le_bytes() != *stored => return Err(damaged()),
            Some([FORMAT, body @ ..]) => body,
            Some([format, ..]) => return Err(Error::Newer(*format)),
            _ => return Err(damaged()),
        };
        let (header, records): (Header, Vec<&[u8]>) =
            postcard::from_bytes(body).map_err(|_| damaged())?;
        let records = records.into_iter().map(|record| bytes.slice_ref(record)).collect();
        Ok(Self { header, records, checksum })
    }
}
