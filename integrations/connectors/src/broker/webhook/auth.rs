//! Verifies the signature or token of a webhook request.

use std::time::Duration;

use base64::Engine as _;
use callboard_http::signature;
use http::{HeaderMap, HeaderName};
use ring::{digest, hmac};
use serde::Deserialize;

use super::{
    headers::text,
    standard::{BASE64, Secrets},
};
use crate::{
    error::{Error, Result},
    policy::Policy,
    settings::Span,
};

const DEFAULT_TOLERANCE: Duration = Duration::from_secs(300);
/// The number of signatures in one request that are checked.
const SIGNATURES_MAX: usize = 16;

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    standard_webhooks: Option<Timestamped>,
    stripe: Option<Timestamped>,
    hmac: Option<Hmac>,
    bearer_token: Option<Secrets>,
    #[serde(default)]
    unauthenticated: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Timestamped {
    key: Secrets,
    tolerance: Option<Span>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Hmac {
    key: Secrets,
    header: String,
    #[serde(default)]
    prefix: String,
    #[serde(default)]
    encoding: Encoding,
    #[serde(default)]
    algorithm: Algorithm,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Encoding {
    #[default]
    Hex,
    Base64,
}

impl Encoding {
    fn decode(self, text: &str) -> Option<Vec<u8>> {
        let byte = |pair: &[u8]| {
            let digit = |index: usize| char::from(*pair.get(index)?).to_digit(16);
            u8::try_from(digit(0)? * 16 + digit(1)?).ok()
        };
        match self {
            Self::Hex => text.as_bytes().chunks(2).map(byte).collect(),
            Self::Base64 => BASE64.decode(text).ok(),
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Algorithm {
    Sha1,
    #[default]
    Sha256,
    Sha512,
}

pub(super) enum Authenticator {
    Standard(Vec<hmac::Key>, Option<Span>),
    Stripe(Vec<hmac::Key>, Option<Span>),
    Hmac { keys: Vec<hmac::Key>, header: HeaderName, prefix: String, encoding: Encoding },
    Bearer(Vec<String>),
    Unauthenticated,
}

#[derive(Deserialize)]
struct StripeEvent {
    id: String,
}

impl Authenticator {
    pub(super) fn new(settings: Option<Settings>, policy: &Policy) -> Result<Self> {
        let keys = |secrets: &Secrets, algorithm| -> Result<Vec<_>> {
            Ok(secrets
                .read(policy)?
                .iter()
                .map(|it| hmac::Key::new(algorithm, it.as_bytes()))
                .collect())
        };
        let Settings { standard_webhooks, stripe, hmac, bearer_token, unauthenticated } =
            settings.unwrap_or_default();
        match (standard_webhooks, stripe, hmac, bearer_token, unauthenticated) {
            (Some(it), None, None, None, false) => {
                Ok(Self::Standard(it.key.standard_keys(policy)?, it.tolerance))
            }
            (None, Some(it), None, None, false) => {
                Ok(Self::Stripe(keys(&it.key, hmac::HMAC_SHA256)?, it.tolerance))
            }
            (None, None, Some(Hmac { key, header, prefix, encoding, algorithm }), None, false) => {
                let algorithm = match algorithm {
                    Algorithm::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
                    Algorithm::Sha256 => hmac::HMAC_SHA256,
                    Algorithm::Sha512 => hmac::HMAC_SHA512,
                };
                let invalid =
                    |_| Error::Definition(format!("hmac.header: {header:?} is not a header name"));
                let header = header.parse().map_err(invalid)?;
                Ok(Self::Hmac { keys: keys(&key, algorithm)?, header, prefix, encoding })
            }
            (None, None, None, Some(tokens), false) => Ok(Self::Bearer(tokens.read(policy)?)),
            (None, None, None, None, true) => Ok(Self::Unauthenticated),
            _ => Err(Error::Definition(
                "specify exactly one of `standard_webhooks`, `hmac`, `stripe`, `bearer_token` and \
                 `unauthenticated: true`"
                    .into(),
            )),
        }
    }

    /// Returns the name of the header with the signature or token.
    pub(super) fn header(&self) -> Option<&str> {
        match self {
            Self::Hmac { header, .. } => Some(header.as_str()),
            Self::Stripe(..) => Some("stripe-signature"),
            Self::Standard(..) => Some(signature::SIGNATURE),
            Self::Bearer(_) => Some("authorization"),
            Self::Unauthenticated => None,
        }
    }

    pub(super) fn covers_body(&self) -> bool {
        !matches!(self, Self::Bearer(_) | Self::Unauthenticated)
    }

    /// Returns the event's id if the method has it in the body, which must be verified and decompressed.
    pub(super) fn id_in_body(&self, body: &[u8]) -> Option<String> {
        let Self::Stripe(..) = self else { return None };
        serde_json::from_slice(body).ok().map(|StripeEvent { id }| id)
    }

    /// Authenticates a request. Returns the event's id if the signature covers a header with one.
    pub(super) fn verify(
        &self,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<Option<String>, String> {
        let required =
            |name: &str| text(headers, name).ok_or_else(|| format!("the header {name} is missing"));
        match self {
            Self::Standard(keys, tolerance) => {
                // Svix sends the same headers with its own prefix.
                let required = |name: &str| {
                    required(name).or_else(|error| {
                        required(&name.replace("webhook-", "svix-")).or(Err(error))
                    })
                };
                let id = required(signature::ID)?;
                let time = required(signature::TIMESTAMP)?;
                let sent = required(signature::SIGNATURE)?
                    .split(' ')
                    .filter_map(|it| it.strip_prefix("v1,"));
                check_signature(keys, &[id, time], body, sent, Encoding::Base64)?;
                check_time(time, *tolerance)?;
                Ok(Some(id.into()))
            }
            Self::Stripe(keys, tolerance) => {
                let fields = required("stripe-signature")?.split(',').map(str::trim);
                let time = fields.clone().find_map(|it| it.strip_prefix("t=")).unwrap_or_default();
                let sent = fields.filter_map(|it| it.strip_prefix("v1="));
                check_signature(keys, &[time], body, sent, Encoding::Hex)?;
                check_time(time, *tolerance).map(|()| None)
            }
            Self::Hmac { keys, header, prefix, encoding } => {
                let sent = required(header.as_str())?.strip_prefix(prefix.as_str());
                check_signature(keys, &[], body, sent.into_iter(), *encoding).map(|()| None)
            }
            Self::Bearer(tokens) => {
                let (scheme, sent) = required("authorization")?.split_once(' ').unwrap_or_default();
                let is_valid = scheme.eq_ignore_ascii_case("bearer")
                    && tokens.iter().any(|token| is_same(token.as_bytes(), sent.trim().as_bytes()));
                is_valid.then_some(None).ok_or_else(|| "the bearer token does not match".into())
            }
            Self::Unauthenticated => Ok(None),
        }
    }
}

fn check_signature<'a>(
    keys: &[hmac::Key],
    fields: &[&str],
    body: &[u8],
    sent: impl Iterator<Item = &'a str>,
    encoding: Encoding,
) -> Result<(), String> {
    let sent: Vec<_> = sent.take(SIGNATURES_MAX).filter_map(|it| encoding.decode(it)).collect();
    let mut valid = keys.iter().map(|key| signature::sign(key, fields, body));
    let matches = valid.any(|valid| sent.iter().any(|sent| is_same(valid.as_ref(), sent)));
    matches.then_some(()).ok_or_else(|| "the signature does not match".into())
}

fn check_time(timestamp: &str, tolerance: Option<Span>) -> Result<(), String> {
    let tolerance = tolerance.map_or(DEFAULT_TOLERANCE, |span| span.0).as_secs();
    match timestamp.parse::<u64>() {
        Ok(seconds) if seconds.abs_diff(signature::unix_seconds()) <= tolerance => Ok(()),
        _ => Err(format!("the timestamp is not within {tolerance} seconds of the current time")),
    }
}

/// Compares digests without an early exit, so that the time reveals nothing about the expected value.
fn is_same(expected: &[u8], sent: &[u8]) -> bool {
    let [expected, sent] = [expected, sent].map(|bytes| digest::digest(&digest::SHA256, bytes));
    expected.as_ref().iter().zip(sent.as_ref()).fold(0, |bits, (a, b)| bits | (a ^ b)) == 0
}
