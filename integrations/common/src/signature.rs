//! Request signatures, following the Standard Webhooks specification.

use std::time::UNIX_EPOCH;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ring::hmac;

/// The header with the message's id.
pub const ID: &str = "webhook-id";
/// The header with the time of sending, in Unix seconds.
pub const TIMESTAMP: &str = "webhook-timestamp";
/// The header with the signatures.
pub const SIGNATURE: &str = "webhook-signature";

/// Signs the fields and the body, joined with dots.
#[must_use]
pub fn sign(key: &hmac::Key, fields: &[&str], body: &[u8]) -> hmac::Tag {
    let mut context = hmac::Context::with_key(key);
    for field in fields {
        context.update(field.as_bytes());
        context.update(b".");
    }
    context.update(body);
    context.sign()
}

/// Returns the value of the signature header, with one signature for each key.
#[must_use]
pub fn signatures(keys: &[hmac::Key], id: &str, timestamp: &str, body: &[u8]) -> String {
    let signature =
        |key| format!("v1,{}", BASE64_STANDARD.encode(sign(key, &[id, timestamp], body)));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

/// Returns the wall-clock time, in the unit of the timestamp header.
#[must_use]
pub fn unix_seconds() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
