//! Reads the headers of a request, and decides which become part of its events.

use http::{HeaderMap, HeaderName, StatusCode};

use crate::{
    error::{Error, Result},
    event::{self, Header, PROTOBUF_TYPE},
    routing::{HeaderNames, Selector, SourceSettings},
};

/// The headers that describe the HTTP connection instead of the event.
pub(in crate::broker) const TRANSPORT_HEADERS: [&str; 12] = [
    "accept-encoding",
    "connection",
    "content-encoding",
    "content-length",
    "expect",
    "host",
    "keep-alive",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Senders and proxies invent their own headers for credentials, so a name that contains one of these is not passed on.
const CONFIDENTIAL: [&str; 17] = [
    "access-key",
    "api-key",
    "api_key",
    "apikey",
    "assertion",
    "authentication",
    "authorization",
    "cookie",
    "credential",
    "hmac",
    "jwt",
    "oidc",
    "password",
    "secret",
    "signature",
    "subscription-key",
    "token",
];
/// These are confidential only as whole words, unlike in `author` and `assignee`.
const CONFIDENTIAL_WORDS: [&str; 2] = ["auth", "sig"];
/// The headers that routing reads, even if they do not become metadata.
const ROUTING_HEADERS: [&str; 4] = ["content-type", event::KEY, event::KEY_ENCODING, PROTOBUF_TYPE];
/// The limit for the headers that are passed on. Every event of a batch has a copy of them.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// The status and the text with which a request is refused.
pub(super) type Refusal = (StatusCode, String);

pub(super) struct HeaderFilter {
    /// The source's setting `headers`.
    listed: Option<HeaderNames>,
    /// The headers that the key, the id and the filter read, in lower case.
    selected: Vec<String>,
    /// The header with the source's own signature or token.
    credential: Option<String>,
}

impl HeaderFilter {
    pub(super) fn new(settings: &SourceSettings, credential: Option<&str>) -> Self {
        let selected = settings.selectors().filter_map(|it| match it {
            Selector::Header(name) => Some(name.to_ascii_lowercase()),
            _ => None,
        });
        Self {
            listed: settings.headers.clone(),
            selected: selected.collect(),
            credential: credential.map(Into::into),
        }
    }

    /// Fails if the source relies on a header that no event can have.
    pub(super) fn check(&self) -> Result<()> {
        let builtin_names = TRANSPORT_HEADERS
            .into_iter()
            .chain(self.credential.as_deref())
            .filter(|it| self.is_named(it));
        for name in self.selected.iter().map(String::as_str).chain(builtin_names) {
            let problem = if HeaderName::try_from(name).is_err() {
                "is not a valid name"
            } else if self.is_private(name) {
                "belongs to the connection or to the authentication, and is never passed on"
            } else if !self.passes(name) {
                "is dropped, because its name suggests a credential; to keep it, list it in `headers`"
            } else {
                continue;
            };
            return Err(Error::Definition(format!("the header {name:?} {problem}")));
        }
        Ok(())
    }

    pub(super) fn apply(&self, headers: &HeaderMap) -> Result<Vec<Header>, Refusal> {
        let passed = headers.iter().filter(|(name, _)| self.passes(name.as_str()));
        let passed: Vec<_> = passed
            .map(|(name, value)| Header::new(name.as_str(), value.as_bytes().to_vec()))
            .collect();
        if passed.iter().map(|it| it.name.len() + it.value.len()).sum::<usize>() > HEADER_BYTES_MAX
        {
            let text = format!("the headers are larger than {HEADER_BYTES_MAX} bytes");
            return Err((StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, text));
        }
        Ok(passed)
    }

    fn is_named(&self, name: &str) -> bool {
        self.listed.as_ref().is_some_and(|it| it.names(name))
    }

    fn is_private(&self, name: &str) -> bool {
        TRANSPORT_HEADERS.contains(&name) || self.credential.as_deref() == Some(name)
    }

    fn passes(&self, name: &str) -> bool {
        let is_confidential = CONFIDENTIAL.iter().any(|part| name.contains(part))
            || name.split(['-', '_']).any(|word| CONFIDENTIAL_WORDS.contains(&word));
        let is_needed = self.listed.as_ref().is_none_or(|it| it.keeps(name))
            || self.selected.iter().any(|it| it == name)
            || ROUTING_HEADERS.contains(&name)
            || name.starts_with("ce-");
        !self.is_private(name) && (self.is_named(name) || (is_needed && !is_confidential))
    }
}

/// Returns the value of a header, unless it is empty or not UTF-8.
pub(super) fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    std::str::from_utf8(headers.get(name)?.as_bytes()).ok().filter(|text| !text.is_empty())
}

pub(super) fn media_type(content_type: &str) -> String {
    content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
}
