//! Reads call options from request headers and writes reply metadata to response headers. All protocols use the same
//! headers.

use std::{borrow::Cow, collections::HashMap};

use callboard_data_plane::convert::DEFAULT_SYSTEM;
use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse};
use callboard_types::{
    CallError,
    queries::{EXPLAIN_ENTRY, INCOMPLETE_ENTRY, PLAN_ENTRY, RUN_AS_ENTRY},
};
use http::{HeaderMap, HeaderName, HeaderValue, header::AsHeaderName};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode};

use crate::error::invalid;

pub(crate) const SYSTEM: &str = "callboard-system";
pub(crate) const ACTOR_KEY: &str = "callboard-actor-key";
pub(crate) const IDEMPOTENCY_KEY: &str = "idempotency-key";
pub(crate) const TIMEOUT: &str = "callboard-timeout";
pub(crate) const REVISION: &str = "callboard-revision";
/// Names that every call uses. A name in a string would be validated again each time.
pub(crate) static PREFER: HeaderName = HeaderName::from_static("prefer");
static REQUEST_ID_NAME: HeaderName = HeaderName::from_static("callboard-request-id");
static REVISION_NAME: HeaderName = HeaderName::from_static(REVISION);

/// The characters that are percent-encoded in a name.
pub(crate) const ENCODED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns a header's value as text, or an empty string if the header is missing or is not UTF-8.
pub(crate) fn text(headers: &HeaderMap, name: impl AsHeaderName) -> &str {
    let value = headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default();
    std::str::from_utf8(value).unwrap_or_default().trim()
}

/// Decodes percent-encoded text. `what` names the value in the error.
pub(crate) fn decoded<'a>(what: &str, encoded: &'a [u8]) -> Result<Cow<'a, str>, CallError> {
    percent_decode(encoded).decode_utf8().map_err(|_| invalid(format!("{what} is not valid UTF-8")))
}

/// Reads a header that identifies the call or its target. A malformed or conflicting value is an error, so that it is
/// never treated as absent.
fn single_value<'a>(
    headers: &'a HeaderMap,
    name: &'static str,
) -> Result<Option<&'a str>, CallError> {
    let mut values = headers.get_all(name).iter();
    let Some(first) = values.next() else { return Ok(None) };
    if values.any(|other| other != first) {
        return Err(invalid(format!("the request has conflicting values for the header {name}")));
    }
    let value = std::str::from_utf8(first.as_bytes());
    Ok(Some(value.map_err(|_| invalid(format!("the header {name} is not valid UTF-8")))?.trim()))
}

pub(crate) fn system(headers: &HeaderMap) -> Result<Cow<'_, str>, CallError> {
    let system = single_value(headers, SYSTEM)?.filter(|name| !name.is_empty());
    decoded(SYSTEM, system.unwrap_or(DEFAULT_SYSTEM).as_bytes())
}

pub(crate) fn actor_key(headers: &HeaderMap) -> Result<Cow<'_, str>, CallError> {
    decoded(ACTOR_KEY, single_value(headers, ACTOR_KEY)?.unwrap_or_default().as_bytes())
}

/// Builds a call from the request id, timeout and metadata in `headers`.
pub(crate) fn call(headers: &HeaderMap) -> Result<InvokeRequest, CallError> {
    // The specification of Idempotency-Key requires quotes around the key, but most callers omit them.
    let request_id = single_value(headers, IDEMPOTENCY_KEY)?.map(|key| key.trim_matches('"'));
    if request_id == Some("") {
        return Err(invalid(
            "the Idempotency-Key header is empty, so the node cannot recognize a retry of this call; give the \
             header a unique value, or omit the header",
        ));
    }
    let timeout = single_value(headers, TIMEOUT)?.map(humantime::parse_duration).transpose();
    let timeout = timeout.map_err(|_| {
        invalid(format!("the header {TIMEOUT} must be a duration such as 500ms or 2m"))
    })?;
    let mut metadata = HashMap::<String, String>::new();
    let is_passed = |name: &str| is_metadata(name) || [EXPLAIN_ENTRY, RUN_AS_ENTRY].contains(&name);
    for (name, value) in headers.iter().filter(|(name, _)| is_passed(name.as_str())) {
        // Decode a value that is not UTF-8 as Latin-1, which browsers and Python send.
        let latin = |_| value.as_bytes().iter().copied().map(char::from).collect();
        let value = std::str::from_utf8(value.as_bytes()).map_or_else(latin, Cow::Borrowed);
        let entry = metadata.entry(name.as_str().to_owned());
        entry.and_modify(|all| all.extend([", ", &value])).or_insert_with(|| value.into_owned());
    }
    Ok(InvokeRequest {
        request_id: request_id.unwrap_or_default().to_owned(),
        timeout_ms: timeout
            .map_or(0, |time| u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)),
        metadata,
        // Set the age to 0, so that the call counts as created now. Otherwise, if the idempotency key is a UUIDv7, the
        // gateway would take the creation time from the UUID's timestamp.
        age_ms: request_id.map(|_| 0),
        ..InvokeRequest::default()
    })
}

/// Returns false for connection, protocol and authentication headers. Call metadata may be stored, so it must not
/// contain credentials.
fn is_metadata(name: &str) -> bool {
    const NAMES: [&str; 23] = [
        "accept",
        "accept-encoding",
        "authorization",
        "connection",
        "content-encoding",
        "content-length",
        "content-type",
        "cookie",
        "expect",
        "host",
        IDEMPOTENCY_KEY,
        "keep-alive",
        "origin",
        "prefer",
        "priority",
        "referer",
        "te",
        "trailer",
        "transfer-encoding",
        "upgrade",
        "user-agent",
        "x-grpc-web",
        "x-user-agent",
    ];
    const STARTS: [&str; 6] =
        ["access-control-", "callboard-", "connect-", "grpc-", "proxy-", "sec-"];
    !NAMES.contains(&name) && !STARTS.iter().any(|start| name.starts_with(start))
}

/// The metadata that an action attached to its reply, as headers and trailers.
#[derive(Debug, Default)]
pub(crate) struct ReplyMetadata {
    pub(crate) headers: HeaderMap,
    pub(crate) trailers: HeaderMap,
}

impl ReplyMetadata {
    /// Converts reply metadata. Skips entries that are not valid headers and names that an action may not set.
    pub(crate) fn new(metadata: &HashMap<String, String>) -> Self {
        let mut attached = Self::default();
        for (name, value) in metadata {
            let name = name.to_ascii_lowercase();
            let (name, to) = match name.strip_prefix("trailer-") {
                Some(name) => (name, &mut attached.trailers),
                None => (name.as_str(), &mut attached.headers),
            };
            if (is_metadata(name) || [INCOMPLETE_ENTRY, PLAN_ENTRY].contains(&name))
                && let (Ok(name), Ok(value)) = (HeaderName::try_from(name), value.parse())
            {
                to.append(name, value);
            }
        }
        attached
    }

    /// Converts a reply's metadata and adds the request id and revision.
    pub(crate) fn from_reply(reply: &InvokeResponse) -> Self {
        let mut attached = Self::new(&reply.metadata);
        if let Ok(mut id) = HeaderValue::try_from(&reply.request_id) {
            // Mark the id as sensitive to keep it out of the HTTP/2 header table. Each id is unique, so it would only
            // evict useful entries.
            id.set_sensitive(true);
            attached.headers.insert(&REQUEST_ID_NAME, id);
        }
        if reply.revision > 0 {
            attached.headers.insert(&REVISION_NAME, reply.revision.into());
        }
        attached
    }

    /// Merges the trailers into the headers, because plain HTTP clients do not expose trailers.
    pub(crate) fn into_headers(mut self) -> HeaderMap {
        if !self.trailers.is_empty() {
            self.headers.extend(self.trailers);
        }
        self.headers
    }
}
