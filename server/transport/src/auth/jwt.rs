//! Verifies JSON web tokens of the issuer that the operator trusts.
//!
//! The signature algorithm must match the issuer's signing key, so a token cannot choose an arbitrary algorithm.
//! Symmetric keys are not accepted.

mod claims;
mod crypto;
mod keys;

use std::{collections::HashMap, sync::Arc};

use arc_swap::ArcSwap;
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_types::{
    CallError, ErrorKind,
    access::{KeyHash, Principal},
    limits,
};
use jsonwebtoken::{Algorithm, Validation, decode, errors::ErrorKind as Invalid};
use serde_json::{Map, Value};
use tokio::sync::Notify;

use super::refused;
pub use claims::Issuer;
pub(super) use claims::{GROUP, convert as claims_of};
use keys::Key;

/// The tolerated clock skew, in seconds.
const LEEWAY_S: u32 = 30;
/// The maximum number of verified tokens that are cached to avoid checking their signatures again.
const CACHED_TOKENS_MAX: usize = 1_024;

/// Verifies the tokens of one issuer. The issuer's signing keys are set after construction and can be replaced.
#[derive(Debug)]
pub struct JwtVerifier {
    issuer: Issuer,
    keys: ArcSwap<Vec<Key>>,
    /// The verified tokens, by their hash and by whether they were verified for the MCP endpoint.
    known: ArcSwap<HashMap<(KeyHash, bool), Arc<Principal>>>,
    missing: Notify,
}

impl JwtVerifier {
    /// Creates a verifier. It accepts no token until it has the issuer's signing keys.
    #[must_use]
    pub fn new(issuer: Issuer) -> Self {
        crypto::install();
        Self { issuer, keys: ArcSwap::default(), known: ArcSwap::default(), missing: Notify::new() }
    }

    /// Replaces the issuer's keys with a JSON Web Key Set. Returns the number of keys that can verify tokens.
    ///
    /// # Errors
    /// The text is not a key set.
    pub fn set_keys(&self, json: &str) -> Result<usize, String> {
        let keys = keys::read(json)?;
        let count = keys.len();
        self.keys.store(Arc::new(keys));
        // Clear the cache, so that tokens that were signed with a removed key are verified again and rejected.
        self.known.store(Arc::default());
        Ok(count)
    }

    /// Completes when a token arrives that was signed with an unknown key.
    pub async fn key_missing(&self) {
        self.missing.notified().await;
    }

    /// Verifies a token and returns its principal.
    pub(super) fn read(
        &self,
        token: &str,
        hash: KeyHash,
        is_for_mcp: bool,
    ) -> Result<Arc<Principal>, CallError> {
        if let Some(known) = self.known.load().get(&(hash, is_for_mcp)) {
            return Ok(Arc::clone(known));
        }
        let claims = self.verify(token)?;
        let principal =
            Arc::new(self.issuer.principal(&claims, is_for_mcp).map_err(|why| refused(&why))?);
        self.known.rcu(|known| {
            let mut cache = if known.len() < CACHED_TOKENS_MAX {
                HashMap::clone(known)
            } else {
                HashMap::new()
            };
            cache.insert((hash, is_for_mcp), Arc::clone(&principal));
            cache
        });
        Ok(principal)
    }

    /// Checks the signature and the validity period of a token, and returns its claims.
    fn verify(&self, token: &str) -> Result<Map<String, Value>, CallError> {
        if token.len() > limits::TOKEN_BYTES_MAX {
            let size = token.len();
            let limit = limits::TOKEN_BYTES_MAX;
            return Err(refused(&format!("the token has {size} bytes, over the limit of {limit}")));
        }
        let (algorithm, key_id) = header(token).map_err(|why| refused(&why))?;
        let keys = self.keys.load();
        if keys.is_empty() {
            self.missing.notify_one();
            let text = "this node has not been able to fetch the token issuer's signing keys yet; nothing was run. \
                Try again, or use another node";
            return Err(CallError::new(ErrorKind::StoreUnavailable, text));
        }
        let mut rules = Validation::new(algorithm);
        // `Issuer::principal` checks the other claims, because it can include their values in the error.
        rules.validate_aud = false;
        rules.validate_nbf = true;
        rules.leeway = LEEWAY_S.into();
        for key in keys.iter().filter(|key| key.fits(algorithm, key_id.as_deref())) {
            match decode(token, key.material(), &rules) {
                Ok(verified) => return Ok(verified.claims),
                Err(error) if *error.kind() == Invalid::InvalidSignature => {}
                Err(error) => return Err(refused(&explain(&error))),
            }
        }
        self.missing.notify_one();
        Err(refused("the token's signature matches none of the issuer's signing keys"))
    }
}

/// Returns the algorithm and key id of a token. The library's parser is not used, because its error does not name an
/// unsupported algorithm.
fn header(token: &str) -> Result<(Algorithm, Option<String>), String> {
    let encoded = token.split_once('.').map(|(header, _)| header);
    let decoded = encoded.and_then(|header| URL_SAFE_NO_PAD.decode(header).ok());
    let header: Value =
        decoded.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default();
    let name =
        header["alg"].as_str().ok_or("the token is neither an API key nor a JSON web token")?;
    if header.get("enc").is_some() {
        return Err(
            "the token is encrypted, which is not supported; ask the issuer for a signed access token for the \
             audience in access.jwt_audience".into(),
        );
    }
    let algorithm = name.parse().ok().filter(|known| crypto::SUPPORTED.contains(known));
    let algorithm = algorithm.ok_or_else(|| {
        let name: String = name.chars().take(32).collect();
        format!(
            "the token's algorithm {name:?} is not supported; the supported algorithms are {:?}",
            crypto::SUPPORTED
        )
    })?;
    Ok((algorithm, header["kid"].as_str().map(str::to_owned)))
}

fn explain(error: &jsonwebtoken::errors::Error) -> String {
    match error.kind() {
        Invalid::ExpiredSignature => "the token has expired".to_owned(),
        Invalid::ImmatureSignature => {
            "the token is not valid yet; check the clocks of this node and of the token's \
            issuer"
                .to_owned()
        }
        _ => format!("the token is not valid: {error}"),
    }
}

#[cfg(test)]
mod tests;
