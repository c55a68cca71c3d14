//! The file of a full backup; frozen.
//!
//! After [`MAGIC`] and [`FORMAT`] come frames: the control plane, the pieces of the store, and an empty one. A frame is
//! its length, a checksum, its bytes and a checksum. Numbers have 64 bits, big-endian. Each checksum is the XXH3 of all
//! lengths and bytes so far, so that no frame can be missing or out of place, and no damaged length is believed.

use std::{
    fs::File,
    io::{self, BufReader, Read as _},
    path::Path,
};

use xxhash_rust::xxh3::Xxh3;

const MAGIC: &[u8] = b"callboard full backup\n";
const FORMAT: u8 = 1;

/// Makes the bytes of a file.
#[derive(Default)]
pub(super) struct Writer {
    checksum: Box<Xxh3>,
    has_begun: bool,
}

impl Writer {
    /// The next frame. An empty one ends the file.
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
    /// Reads a file up to the pieces of the store. Returns the control plane as well.
    pub(super) fn open(path: &Path) -> io::Result<(Self, Vec<u8>)> {
        let file = BufReader::new(File::open(path)?);
        let mut reader = Self { file, checksum: Box::default(), position: 0 };
        if reader.bytes(MAGIC.len() as u64 + 1)? != [MAGIC, &[FORMAT]].concat() {
            return Err(io::Error::other("it is damaged, or a newer release made it"));
        }
        let control = reader.next_frame()?.unwrap_or_default();
        Ok((reader, control))
    }

    /// `None` at the end of a file that is whole.
    pub(super) fn next_frame(&mut self) -> io::Result<Option<Vec<u8>>> {
        let length = self.checked(8)?.try_into().expect("eight bytes were read");
        let body = self.checked(u64::from_be_bytes(length))?;
        if body.is_empty() && self.file.read(&mut [0])? > 0 {
            return Err(io::Error::other("it is damaged: something follows its end"));
        }
        Ok(Some(body).filter(|body| !body.is_empty()))
    }

    fn checked(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let from = self.position;
        let bytes = self.bytes(length)?;
        self.checksum.update(&bytes);
        if self.bytes(8)? != self.checksum.digest().to_be_bytes() {
            let text = format!("it is damaged between bytes {from} and {}", self.position);
            return Err(io::Error::other(text));
        }
        Ok(bytes)
    }

    fn bytes(&mut self, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = self.file.by_ref().take(length).read_to_end(&mut bytes)? as u64;
        self.position += read;
        if read < length {
            return Err(io::Error::other(format!("it is cut off after {} bytes", self.position)));
        }
        Ok(bytes)
    }
}

/// True if a full backup begins with these bytes.
#[must_use]
pub fn begins(head: &[u8]) -> bool {
    head.starts_with(MAGIC)
}

/// True if a file begins as a full backup does. Of a pipe nothing is read: a restore reads its file twice.
#[must_use]
pub fn is_full(path: &Path) -> bool {
    let mut head = [0; MAGIC.len()];
    path.is_file()
        && File::open(path).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && begins(&head)
}

/// Reads a full backup to its end.
///
/// # Errors
/// Says where it is damaged or cut off.
pub fn verify(path: &Path) -> io::Result<()> {
    let (mut reader, _) = Reader::open(path)?;
    while reader.next_frame()?.is_some() {}
    Ok(())
}
