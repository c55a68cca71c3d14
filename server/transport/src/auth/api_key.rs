//! Generates and hashes API keys. A key is shown once, and only its hash is stored.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_types::access::KeyHash;
use sha2::{Digest, Sha256};

/// The prefix of every API key, which lets people and secret scanners recognize a key.
const PREFIX: &str = "cb_";

/// Generates a random API key.
#[must_use]
pub fn generate() -> String {
    let bytes: [u8; 32] = rand::random();
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
}

/// Returns true if the text has the API key prefix. It does not check that the key exists.
#[must_use]
pub fn is_key(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// Returns true if `name` looks like the secret of an API key, not like its name. Such a value must not be logged.
#[must_use]
pub fn looks_like_key(name: &str) -> bool {
    is_key(name) && name.len() == PREFIX.len() + 43
}

/// Strips the quotes that some env files leave around a value.
#[must_use]
pub fn unquoted(text: &str) -> &str {
    text.trim_matches(['"', '\''])
}

/// Returns the hash that is stored for a key. No salt is needed, because 32 random bytes cannot be guessed.
#[must_use]
pub fn hash_of(secret: &str) -> KeyHash {
    Sha256::digest(secret.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_unique_and_safe_in_headers_and_urls() {
        let one = generate();
        let other = generate();
        assert_ne!(one, other);
        assert_eq!(one.len(), 46, "{one}");
        let rest = one.strip_prefix("cb_").expect("the key has the prefix");
        assert!(rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
    }

    /// Clusters store these hashes, so the function must not change between releases.
    #[test]
    fn the_hash_of_a_key_is_its_sha_256() {
        let hash = hash_of("abc");
        assert_eq!(hash[..4], [0xba, 0x78, 0x16, 0xbf]);
        assert_eq!(hash[28..], [0xf2, 0x00, 0x15, 0xad]);
    }
}
