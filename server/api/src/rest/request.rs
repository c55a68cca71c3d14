//! Parses an HTTP/JSON request: authenticates the caller, and decodes the query and the body.

use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use callboard_data_plane::transcode;
use callboard_transport::auth::{AUDIT, AuthContext, api_key};
use callboard_types::{CallError, ErrorKind, limits};
use connectrpc::{CompressionRegistry, ErrorCode};
use http::{
    HeaderMap, Method, Request, StatusCode,
    header::{AUTHORIZATION, AsHeaderName, CONTENT_ENCODING, CONTENT_TYPE},
    request::Parts,
};
use tonic::body::Body;

use super::{accept::Accept, response::EVENTS};
use crate::{
    api::{Api, too_large},
    error::{HttpError, invalid},
    headers::{self, decoded},
};

/// The query parameter that carries the token for `EventSource`, which cannot set headers (RFC 6750).
pub(crate) const TOKEN: &str = "access_token";

static COMPRESSIONS: LazyLock<CompressionRegistry> = LazyLock::new(CompressionRegistry::default);

/// An authenticated HTTP/JSON request, without its body.
pub(super) struct RestRequest {
    pub(super) api: Arc<Api>,
    pub(super) auth: AuthContext,
    pub(super) head: Request<()>,
    pub(super) query: Vec<(String, String)>,
}

impl RestRequest {
    pub(super) fn new(api: &Arc<Api>, head: Parts) -> Result<Self, CallError> {
        let mut head = Request::from_parts(head, ());
        let mut query = query(head.uri().query().unwrap_or_default())?;
        if query.iter().any(|(name, _)| name == TOKEN) && wants_events(head.headers()) {
            for (_, token) in query.extract_if(.., |(name, _)| name == TOKEN) {
                if api_key::is_key(&token) || token.split('.').count() != 3 {
                    let method = head.uri().path();
                    tracing::info!(target: AUDIT, outcome = "denied", method, reason = "KEY_IN_URL");
                    return Err(invalid(
                        "the query parameter `access_token` must be a JSON Web Token, not an API key, because URLs \
                         are often logged. Send the API key in the Authorization header",
                    ));
                }
                let value = format!("Bearer {token}").parse();
                head.headers_mut().insert(
                    AUTHORIZATION,
                    value.map_err(|_| {
                        invalid("the query parameter `access_token` is not a valid token")
                    })?,
                );
            }
        }
        let auth = api.authenticator.authenticate(&head, "http").map_err(|mut refusal| {
            let is_unread = query.iter().any(|(name, _)| name == TOKEN);
            if is_unread && refusal.kind == ErrorKind::Unauthenticated {
                refusal.message += ". The query parameter `access_token` is accepted only with `Accept: \
                    text/event-stream`; for other requests, use the Authorization header";
            }
            refusal
        })?;
        Ok(Self { api: Arc::clone(api), auth, head, query })
    }

    pub(super) fn header(&self, name: impl AsHeaderName) -> &str {
        headers::text(self.head.headers(), name)
    }

    /// Returns true if the request matches the HTTP method of a `google.api.http` rule. `*` matches any method, and
    /// `GET` also matches `HEAD`.
    pub(super) fn matches_method(&self, method: &str) -> bool {
        let actual = self.head.method();
        actual == method || method == "*" || (actual == Method::HEAD && method == "GET")
    }

    pub(super) fn wants_events(&self) -> bool {
        wants_events(self.head.headers())
    }

    /// Returns the system from the `system` query parameter or the header. Use this only for built-in paths. On other
    /// paths, the user's protos define the query parameters.
    pub(super) fn system(&self) -> Result<String, CallError> {
        let is_bracketed =
            |name: &&String| ["system[", "channel["].iter().any(|it| name.starts_with(it));
        if let Some(name) = self.query.iter().map(|(name, _)| name).find(is_bracketed) {
            return Err(invalid(format!(
                "invalid query parameter {name:?}; write the name without brackets"
            )));
        }
        let mut systems = self.parameters("system");
        match systems.next() {
            Some(system) if systems.all(|other| other == system) => Ok(system.to_owned()),
            Some(_) => Err(invalid(
                "the query parameter `system` has conflicting values; specify only one system",
            )),
            None => Ok(headers::system(self.head.headers())?.into_owned()),
        }
    }

    /// Returns all values of a query parameter.
    pub(super) fn parameters(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.query.iter().filter(move |(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Reads and decompresses the body.
    pub(super) async fn bytes(&self, body: Body) -> Result<Bytes, HttpError> {
        let data = self.api.read_body(body).await?;
        let encoding = self.header(CONTENT_ENCODING).to_ascii_lowercase();
        if matches!(encoding.as_str(), "" | "identity") {
            return Ok(data);
        }
        let unpacked =
            COMPRESSIONS.decompress_with_limit(&encoding, data, limits::MESSAGE_BYTES_MAX);
        unpacked.map_err(|error| match error.code {
            ErrorCode::ResourceExhausted => too_large().into(),
            ErrorCode::Unimplemented => unsupported(format!(
                "unsupported Content-Encoding {encoding:?}; only gzip is supported"
            )),
            _ => invalid(format!(
                "the Content-Encoding header is {encoding}, but the body is not valid {encoding} data"
            ))
            .into(),
        })
    }

    /// Returns the body as JSON text. A body that looks like JSON is accepted with any Content-Type, because `curl -d`
    /// labels it as a form and `fetch` as plain text.
    pub(super) fn json<'a>(&self, body: &'a [u8]) -> Result<&'a str, HttpError> {
        let text = json_text(body)?;
        let content_type = self.header(CONTENT_TYPE);
        if content_type.is_empty() || transcode::has_content_type(content_type, transcode::JSON) {
            return Ok(text);
        }
        if text.trim_start().starts_with(['{', '[']) || transcode::parsed(text).is_ok() {
            return Ok(text);
        }
        Err(unsupported(format!("the body must be JSON, but its Content-Type is {content_type}")))
    }
}

pub(super) fn wants_events(headers: &HeaderMap) -> bool {
    Accept::of(headers).names(EVENTS)
}

fn query(text: &str) -> Result<Vec<(String, String)>, CallError> {
    let decode =
        |text: &str| decoded("the query", text.replace('+', " ").as_bytes()).map(String::from);
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| Ok((decode(name)?, decode(value)?))).collect()
}

/// Returns a JSON body as text, without the byte order mark that Windows tools add. An empty body becomes `null`.
pub(crate) fn json_text(body: &[u8]) -> Result<&str, HttpError> {
    if matches!(body, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..]) {
        return Err(unsupported("the body is in UTF-16; send it in UTF-8".to_owned()));
    }
    let text = std::str::from_utf8(body).map_err(|error| {
        unsupported(format!("the body is not valid UTF-8 at byte {}", error.valid_up_to()))
    })?;
    let text = text.trim_start_matches('\u{feff}');
    Ok(if text.trim_start().is_empty() { "null" } else { text })
}

fn unsupported(text: String) -> HttpError {
    HttpError { status: StatusCode::UNSUPPORTED_MEDIA_TYPE, error: invalid(text) }
}
