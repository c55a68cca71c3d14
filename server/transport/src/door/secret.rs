//! API keys: drawn once, shown once, kept as a hash.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_types::access::KeyHash;
use sha2::{Digest, Sha256};

/// How a key begins, so that people and scanners know one when they see it.
const PREFIX: &str = "cb_";

/// Draws an API key. Whoever has it is its holder.
#[must_use]
pub fn draw() -> String {
    let bytes: [u8; 32] = rand::random();
    format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
}

/// True if the text is an API key and nothing else, whether anybody knows it or not.
#[must_use]
pub fn is_key(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// True if somebody wrote a key where its name belongs: it must not be told to logs.
#[must_use]
pub fn is_pasted(name: &str) -> bool {
    is_key(name) && name.len() == PREFIX.len() + 43
}

/// The secret as it is meant: some files of variables leave quotes around their values.
#[must_use]
pub fn unquoted(text: &str) -> &str {
    text.trim_matches(['"', '\''])
}

/// What is kept of a key. It needs no salt: nobody can guess 32 random bytes.
#[must_use]
pub fn hash_of(secret: &str) -> KeyHash {
    Sha256::digest(secret.as_bytes()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_fits_into_a_header_and_an_address_and_is_drawn_once() {
        let (one, other) = (draw(), draw());
        assert_ne!(one, other);
        assert_eq!(one.len(), 46, "{one}");
        let rest = one.strip_prefix("cb_").expect("it begins so");
        assert!(rest.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)));
    }

    /// Clusters keep these: keys that people have must be known after every upgrade.
    #[test]
    fn the_hash_of_a_key_is_its_sha_256() {
        let hash = hash_of("abc");
        assert_eq!(hash[..4], [0xba, 0x78, 0x16, 0xbf]);
        assert_eq!(hash[28..], [0xf2, 0x00, 0x15, 0xad]);
    }
}
