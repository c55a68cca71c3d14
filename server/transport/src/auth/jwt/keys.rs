//! The signing keys in a JSON Web Key Set (RFC 7517).

use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, jwk::Jwk};
use serde_json::Value;

/// A public key that verifies tokens.
#[derive(Debug)]
pub(super) struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    material: DecodingKey,
}

/// Parses a key set. Keys that cannot verify a token are skipped, as section 5 of RFC 7517 recommends.
pub(super) fn read(json: &str) -> Result<Vec<Key>, String> {
    let set: Value = serde_json::from_str(json).map_err(|error| error.to_string())?;
    let keys = set["keys"]
        .as_array()
        .ok_or("the document is not a JSON Web Key Set: it has no array \"keys\"")?;
    Ok(keys.iter().filter_map(Key::of).collect())
}

impl Key {
    fn of(published: &Value) -> Option<Self> {
        let signs = published["use"].as_str().is_none_or(|purpose| purpose == "sig");
        let operations = published["key_ops"].as_array();
        let verifies =
            operations.is_none_or(|all| all.iter().any(|it| it == "verify" || it == "sign"));
        if !signs || !verifies {
            return None;
        }
        let jwk: Jwk = serde_json::from_value(published.clone()).ok()?;
        let material = DecodingKey::from_jwk(&jwk).ok()?;
        let mut algorithms = match material.family() {
            AlgorithmFamily::Hmac => return None,
            family => family.algorithms().to_vec(),
        };
        if let Some(name) = published["alg"].as_str() {
            let declared: Algorithm = name.parse().ok()?;
            algorithms.retain(|algorithm| *algorithm == declared);
        }
        Some(Self { id: jwk.common.key_id, algorithms, material })
    }

    /// Returns true if the key could have signed a token with this algorithm and key id.
    pub(super) fn fits(&self, algorithm: Algorithm, key_id: Option<&str>) -> bool {
        let is_named = key_id.zip(self.id.as_deref()).is_none_or(|(wanted, own)| wanted == own);
        is_named && self.algorithms.contains(&algorithm)
    }

    pub(super) fn material(&self) -> &DecodingKey {
        &self.material
    }
}
