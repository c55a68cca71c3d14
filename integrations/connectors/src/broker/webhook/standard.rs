//! The keys of Standard Webhooks, for the source and the sink.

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
