//! The file format of a full backup. The format is frozen.
//!
//! The file starts with [`MAGIC`] and [`FORMAT`], followed by frames: one with the cluster metadata, one for each chunk
//! of the store, and an empty one that marks the end. A frame consists of its length, a checksum, its bytes and another
//! checksum. Numbers are 64-bit big-endian. Each checksum is the XXH3 of all lengths and bytes so far. This detects
//! missing or reordered frames, and a damaged length is detected before it is used.

use std::{
    fs::File,
    io::{self, BufReader, Read as _},
    path::Path,
};

use xxhash_rust::xxh3::Xxh3;

const MAGIC: &[u8] = b"callboard full backup\n";
const FORMAT: u8 = 1;

/// Encodes the frames of a backup file.
#[derive(Default)]
pub(super) struct Writer {
    checksum: Box<Xxh3>,
    has_begun: bool,
}

impl Writer {
    /// Encodes the next frame. An empty frame ends the file.
    pub(super) fn frame(&mut self, body: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(body.len() + 64);
        if !std::mem::replace(&mut self.has_begun, true) {
            bytes.extend(MAGIC);
            bytes.push(FORMAT);
        }
        for part in [&(body.len() as u64).to_be_bytes()[..], body] {
            self.checksum.update(part);
            bytes.extend_from_slice(part);
            bytes.extend(self.checksum.digest().to_be_bytes());
        }
        bytes
    }
}

pub(super) struct Reader {
    file: BufReader<File>,
    checksum: Box<Xxh3>,
    position: u64,
}

impl Reader {
    /// Opens a backup and reads the cluster metadata. Returns that metadata and a reader positioned at the store's
    /// first chunk.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Vec<u8>)> {
        let file = BufReader::new(File::open(path)?);
        let mut reader = Self { file, checksum: Box::default(), position: 0 };
        if reader.bytes(MAGIC.len() as u64 + 1)? != [MAGIC, &[FORMAT]].concat() {
            return Err(io::Error::other("the file is damaged, or was created by a newer release"));
        }
        let control = reader.next_frame()?.unwrap_or_default();
        Ok((reader, control))
    }

    /// Reads the next frame. Returns `None` at the end of a complete file.
    pub(super) fn next_frame(&mut self) -> io::Result<Option<Vec<u8>>> {
        let length = self.read_checked(8)?.try_into().expect("eight bytes were read");
        let body = self.read_checked(u64::from_be_bytes(length))?;
        if body.is_empty() && self.file.read(&mut [0])? > 0 {
            return Err(io::Error::other(
                "the file is damaged: there is data after its end marker",
            ));
        }
        Ok(Some(body).filter(|body| !body.is_empty()))
    }

    fn read_checked(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let from = self.position;
        let bytes = self.bytes(length)?;
        self.checksum.update(&bytes);
        if self.bytes(8)? != self.checksum.digest().to_be_bytes() {
            let text = format!("the file is damaged between bytes {from} and {}", self.position);
            return Err(io::Error::other(text));
        }
        Ok(bytes)
    }

    fn bytes(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let count = self.file.by_ref().take(length).read_to_end(&mut bytes)? as u64;
        self.position += count;
        if count < length {
            return Err(io::Error::other(format!(
                "the file is truncated after {} bytes",
                self.position
            )));
        }
        Ok(bytes)
    }
}

/// Returns true if `head` is the start of a full backup.
#[must_use]
pub fn has_magic(head: &[u8]) -> bool {
    head.starts_with(MAGIC)
}

/// Returns true if `path` is a regular file that starts like a full backup. A pipe is never read, because a restore
/// must read its file twice.
#[must_use]
pub fn is_full(path: &Path) -> bool {
    let mut head = [0; MAGIC.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && has_magic(&head)
}

/// Reads a full backup to its end and verifies its checksums.
///
/// # Errors
/// Fails if the file is damaged or truncated. The error gives the position.
pub fn verify(path: &Path) -> io::Result<()> {
    let (mut reader, _) = Reader::open(path)?;
    while reader.next_frame()?.is_some() {}
    Ok(())
}
