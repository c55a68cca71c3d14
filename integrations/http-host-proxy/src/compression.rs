//! Expands HTTP bodies that have a `Content-Encoding`.

use std::io::Read;

use bytes::Bytes;
use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use http::{HeaderMap, header::CONTENT_ENCODING};

/// The most encodings of one body. A framework and a reverse proxy may each add one.
const ENCODINGS_MAX: usize = 2;

/// A body that cannot be expanded. The text completes a sentence about the body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExpandError {
    #[error("has the Content-Encoding \"{0:.100}\"; use gzip, deflate or no compression")]
    Unsupported(String),
    #[error("is not valid {encoding}: {cause}")]
    Corrupt { encoding: String, cause: std::io::Error },
    #[error("expands to more than {0} bytes")]
    TooLarge(usize),
}

/// Undoes the encodings that the headers name. It stops reading when the result exceeds `bytes_max`.
pub(crate) fn expand(
    headers: &HeaderMap,
    mut body: Bytes,
    bytes_max: usize,
) -> Result<Bytes, ExpandError> {
    let values = headers.get_all(CONTENT_ENCODING).iter();
    let values = Vec::from_iter(values.map(|value| String::from_utf8_lossy(value.as_bytes())));
    let names = values.join(",").to_ascii_lowercase();
    let encodings = names.split(',').map(str::trim).filter(|name| !["", "identity"].contains(name));
    if encodings.clone().count() > ENCODINGS_MAX {
        return Err(ExpandError::Unsupported(names));
    }
    for encoding in encodings.rev() {
        body = expand_once(encoding, &body, bytes_max)?;
    }
    Ok(body)
}

fn expand_once(encoding: &str, body: &[u8], bytes_max: usize) -> Result<Bytes, ExpandError> {
    let decoder: Box<dyn Read> = match encoding {
        // PHP may add a line break. Gzip ends with the size's highest byte, which is not white space below 144 MiB.
        "gzip" | "x-gzip" => Box::new(MultiGzDecoder::new(body.trim_ascii_end())),
        "deflate" if has_zlib_header(body) => Box::new(ZlibDecoder::new(body)),
        // HTTP's "deflate" is the zlib format, but some servers omit its header.
        "deflate" => Box::new(DeflateDecoder::new(body)),
        _ => return Err(ExpandError::Unsupported(encoding.to_owned())),
    };
    let mut expanded = Vec::new();
    match decoder.take(bytes_max as u64 + 1).read_to_end(&mut expanded) {
        Ok(length) if length > bytes_max => Err(ExpandError::TooLarge(bytes_max)),
        Ok(_) => Ok(expanded.into()),
        Err(cause) => Err(ExpandError::Corrupt { encoding: encoding.to_owned(), cause }),
    }
}

/// Checks the method and the checksum in the first two bytes, as RFC 1950 defines them.
fn has_zlib_header(body: &[u8]) -> bool {
    body.first_chunk()
        .is_some_and(|head| head[0] & 0x0f == 8 && u16::from_be_bytes(*head).is_multiple_of(31))
}
