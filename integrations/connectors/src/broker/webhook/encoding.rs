//! Decompresses the body of a request.

use std::io::Read as _;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use http::{HeaderMap, StatusCode};

use super::headers::{Refusal, text};
use crate::listener::{self, BODY_BYTES_MAX};

pub(super) fn expand(headers: &HeaderMap, body: &Bytes) -> Result<Bytes, Refusal> {
    match text(headers, "content-encoding").map(str::to_ascii_lowercase).as_deref() {
        None | Some("identity") => return Ok(body.clone()),
        Some("gzip" | "x-gzip") => {}
        Some(_) => {
            let text = "send the body with the Content-Encoding gzip, or with none";
            return Err((StatusCode::UNSUPPORTED_MEDIA_TYPE, text.into()));
        }
    }
    let mut data = Vec::new();
    let result =
        MultiGzDecoder::new(&body[..]).take(BODY_BYTES_MAX as u64 + 1).read_to_end(&mut data);
    result.map_err(|error| {
        (StatusCode::BAD_REQUEST, format!("the body is not valid gzip: {error}"))
    })?;
    if data.len() > BODY_BYTES_MAX {
        let text = format!("the body has more than {BODY_BYTES_MAX} bytes after decompression");
        return Err((StatusCode::PAYLOAD_TOO_LARGE, text));
    }
    listener::counted(data)
        .ok_or_else(|| (StatusCode::SERVICE_UNAVAILABLE, "too many bodies are in memory".into()))
}
