//! Signs requests to an endpoint, following the Standard Webhooks specification.

use std::fmt;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard_http::signature::{self, signatures};
use http::{HeaderMap, HeaderValue};
use ring::hmac;

use crate::Error;

/// The minimum length of a key, in bytes.
const KEY_BYTES_MIN: usize = 16;

/// The secrets that the proxy shares with an endpoint. There are several only during a rotation.
#[derive(Clone)]
pub struct Secret {
    text: String,
    keys: Vec<hmac::Key>,
}

impl Secret {
    /// Parses a comma-separated list of secrets.
    ///
    /// # Errors
    /// Fails if a secret is too short, or has the prefix `whsec_` without valid base64 after it.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let keys = text.split(',').map(|secret| key(secret.trim())).collect::<Result<_, _>>()?;
        Ok(Self { text: text.to_owned(), keys })
    }

    /// Generates a random secret.
    #[must_use]
    pub fn generate() -> Self {
        let bytes: [u8; 32] = rand::random();
        let text = format!("whsec_{}", BASE64_STANDARD.encode(bytes));
        Self { text, keys: vec![hmac::Key::new(hmac::HMAC_SHA256, &bytes)] }
    }

    /// Returns the text to give to the endpoint.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.text
    }

    /// Adds the signature headers for a request with this body.
    pub(crate) fn sign(&self, headers: &mut HeaderMap, body: &[u8]) {
        let id = format!("msg_{:032x}", rand::random::<u128>());
        let seconds = signature::unix_seconds().to_string();
        let header = |text: String| HeaderValue::try_from(text).expect("the text is ASCII");
        headers.insert(signature::SIGNATURE, header(signatures(&self.keys, &id, &seconds, body)));
        headers.insert(signature::ID, header(id));
        headers.insert(signature::TIMESTAMP, header(seconds));
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("redacted")
    }
}

fn key(secret: &str) -> Result<hmac::Key, Error> {
    let invalid = |cause: &str| {
        Error::Settings(format!(
            "CALLBOARD_ENDPOINT_SECRET {cause}; create a secret with `openssl rand -hex 32`"
        ))
    };
    let bytes = match secret.strip_prefix("whsec_") {
        Some(encoded) => BASE64_STANDARD
            .decode(encoded)
            .map_err(|_| invalid("starts with whsec_, but the rest is not base64"))?,
        None => secret.into(),
    };
    if bytes.len() < KEY_BYTES_MIN {
        return Err(invalid(&format!("has a secret of fewer than {KEY_BYTES_MIN} bytes")));
    }
    Ok(hmac::Key::new(hmac::HMAC_SHA256, &bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_key_give_the_signature_that_openssl_computes() {
        let secret = Secret::parse("0123456789abcdef, whsec_MDEyMzQ1Njc4OWFiY2RlZg==").unwrap();
        let expected = "v1,iNp3YIHkefQPpzfKvZUCtkIYugSm4UIVh611quU/L+M=";
        assert_eq!(
            signatures(&secret.keys, "msg_1", "17", b"{}"),
            format!("{expected} {expected}")
        );
    }

    #[test]
    fn a_weak_secret_is_rejected_without_being_printed() {
        for text in ["hunter2", "0123456789abcdef,", "whsec_hunter2-hunter2-hunter2!"] {
            let error = Secret::parse(text).unwrap_err().to_string();
            assert!(
                error.contains("CALLBOARD_ENDPOINT_SECRET") && !error.contains(text),
                "{error}"
            );
        }
    }
}
