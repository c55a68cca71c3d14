//! Encodes values for the log, snapshots and peer messages: one format byte, followed by postcard.
//!
//! An unknown format or trailing bytes are always an error. A node that skipped a value it cannot decode would diverge
//! from its peers. A type whose encoding has changed uses its own format number, and the code that owns the type also
//! reads the earlier formats: see [`split_checksummed`].

use std::io;

use serde::{Serialize, de::DeserializeOwned};
use xxhash_rust::xxh3::xxh3_64;

/// The format number of every type whose encoding has never changed.
pub(crate) const FORMAT: u8 = 1;

/// An error from decoding a value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error(
        "the data has format {0}, which this version of callboard does not support. Start the version that wrote \
         the data, or a newer version"
    )]
    UnknownFormat(u8),
    #[error("the data is damaged, or was written by a newer version: {0}")]
    Malformed(String),
    #[error("the data is damaged: its checksum does not match")]
    Damaged,
}

const CHECKSUM_BYTES: usize = 8;

impl From<CodecError> for io::Error {
    fn from(error: CodecError) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

pub(crate) fn encode<T: Serialize>(value: &T) -> Vec<u8> {
    encode_format(FORMAT, value)
}

/// Encodes a value like [`encode`], with the given format number.
pub(crate) fn encode_format<T: Serialize>(format: u8, value: &T) -> Vec<u8> {
    postcard::serialize_with_flavor(value, vec![format]).expect("values in memory always encode")
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    match bytes.split_first() {
        None => Err(CodecError::Malformed("it is empty".into())),
        Some((&FORMAT, body)) => decode_body(body),
        Some((format, _)) => Err(CodecError::UnknownFormat(*format)),
    }
}

/// Decodes the bytes after the format byte.
pub(crate) fn decode_body<T: DeserializeOwned>(body: &[u8]) -> Result<T, CodecError> {
    match postcard::take_from_bytes(body) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(CodecError::Malformed(format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(CodecError::Malformed(error.to_string())),
    }
}

/// Encodes a value for storage and appends a checksum, so that a flipped bit cannot turn it into another command.
pub(crate) fn encode_checksummed<T: Serialize>(value: &T) -> Vec<u8> {
    encode_checksummed_as(FORMAT, value)
}

/// Encodes a value like [`encode_checksummed`], with the given format number.
pub(crate) fn encode_checksummed_as<T: Serialize>(format: u8, value: &T) -> Vec<u8> {
    let mut bytes = encode_format(format, value);
    let checksum = xxh3_64(&bytes).to_le_bytes();
    bytes.extend_from_slice(&checksum);
    bytes
}

/// Verifies the checksum and decodes the output of [`encode_checksummed`].
pub(crate) fn decode_checksummed<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    decode(verify_checksum(bytes)?)
}

/// Verifies the checksum of the output of [`encode_checksummed_as`]. Returns the format number and the bytes to pass to
/// [`decode_body`].
pub(crate) fn split_checksummed(bytes: &[u8]) -> Result<(u8, &[u8]), CodecError> {
    let value = verify_checksum(bytes)?;
    let (format, body) =
        value.split_first().ok_or_else(|| CodecError::Malformed("it is empty".into()))?;
    Ok((*format, body))
}

/// Verifies the checksum and returns the bytes without it.
fn verify_checksum(bytes: &[u8]) -> Result<&[u8], CodecError> {
    let split = bytes.len().checked_sub(CHECKSUM_BYTES).ok_or(CodecError::Damaged)?;
    let (value, checksum) = bytes.split_at(split);
    if xxh3_64(value).to_le_bytes() == checksum { Ok(value) } else { Err(CodecError::Damaged) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{Command, command::CreateSystem};

    fn command() -> Command {
        Command::CreateSystem(CreateSystem { name: "shop".into() })
    }

    /// These bytes are stored in logs on disk. Cases may be added to this test, but existing bytes must never change.
    #[test]
    fn the_encoding_of_a_command_is_frozen() {
        let bytes = encode(&command());
        assert_eq!(bytes, [1, 2, 4, b's', b'h', b'o', b'p']);
        assert_eq!(decode::<Command>(&bytes), Ok(command()));
    }

    #[test]
    fn an_unknown_format_or_command_is_an_error_and_never_passed_over() {
        let mut newer = encode(&command());
        newer[0] = 2;
        assert_eq!(decode::<Command>(&newer), Err(CodecError::UnknownFormat(2)));
        let mut unknown = encode(&command());
        unknown[1] = 200;
        assert!(matches!(decode::<Command>(&unknown), Err(CodecError::Malformed(_))));
        let mut longer = encode(&command());
        longer.push(0);
        assert!(matches!(decode::<Command>(&longer), Err(CodecError::Malformed(_))));
    }

    #[test]
    fn a_flipped_bit_or_a_missing_end_is_found() {
        let encoded = encode_checksummed(&command());
        assert_eq!(decode_checksummed(&encoded), Ok(command()));
        for at in 0..encoded.len() {
            let mut flipped = encoded.clone();
            flipped[at] ^= 1;
            assert_eq!(decode_checksummed::<Command>(&flipped), Err(CodecError::Damaged));
            assert_eq!(decode_checksummed::<Command>(&encoded[..at]), Err(CodecError::Damaged));
        }
    }
}
