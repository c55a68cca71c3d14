//! The keys and signatures of Standard Webhooks, for the source and the sink.

use std::time::UNIX_EPOCH;

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use ring::hmac;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    error::{Error, Result},
    policy::{Policy, SecretName},
};

pub(crate) const ID: &str = "webhook-id";
pub(crate) const TIMESTAMP: &str = "webhook-timestamp";
pub(crate) const SIGNATURE: &str = "webhook-signature";
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// One secret, or a list of secrets during a rotation.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct Secrets(Vec<SecretName>);

impl TryFrom<Value> for Secrets {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<Self, Self::Error> {
        let values = if let Value::Array(values) = value { values } else { vec![value] };
        if values.is_empty() {
            return Err("expected at least one {secret: NAME}");
        }
        values.into_iter().map(SecretName::try_from).collect::<Result<_, _>>().map(Self)
    }
}

impl Secrets {
    pub(super) fn read(&self, policy: &Policy) -> Result<Vec<String>> {
        self.0.iter().map(|name| policy.secret(name)).collect()
    }

    /// Reads secrets of the form `whsec_BASE64`. The prefix is optional.
    pub(crate) fn standard_keys(&self, policy: &Policy) -> Result<Vec<hmac::Key>> {
        let key = |secret: &String| {
            match BASE64.decode(secret.trim().trim_start_matches("whsec_")) {
            Ok(bytes) if !bytes.is_empty() => Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes)),
            _ => Err(Error::Definition(
                "standard_webhooks.key: the credentials must be base64, with or without the prefix whsec_".into(),
            )),
        }
        };
        self.read(policy)?.iter().map(key).collect()
    }
}

/// Signs the fields and the body, joined with dots.
pub(super) fn sign(key: &hmac::Key, fields: &[&str], body: &[u8]) -> hmac::Tag {
    let mut context = hmac::Context::with_key(key);
    for field in fields {
        context.update(field.as_bytes());
        context.update(b".");
    }
    context.update(body);
    context.sign()
}

/// Returns the value of the signature header, with one signature for each key.
pub(crate) fn signatures(keys: &[hmac::Key], id: &str, timestamp: &str, body: &[u8]) -> String {
    let signature = |key| format!("v1,{}", BASE64.encode(sign(key, &[id, timestamp], body)));
    keys.iter().map(signature).collect::<Vec<_>>().join(" ")
}

#[expect(
    clippy::disallowed_methods,
    reason = "signatures carry the wall-clock time, and this crate has no other clock"
)]
pub(crate) fn unix_seconds() -> u64 {
    std::time::SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs()
}
