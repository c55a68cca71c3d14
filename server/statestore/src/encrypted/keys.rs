//! A node's encryption keys, and the format of the key file.

use std::{fmt, sync::Arc};

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use ring::aead::{AES_256_GCM, LessSafeKey, UnboundKey};

use super::usage::Usage;

/// The length of an encryption key, in bytes.
const KEY_BYTES: usize = 32;
/// The length of the key name that is stored with each value.
pub(super) const NAME_BYTES: usize = 16;
/// The maximum number of keys.
const KEYS_MAX: usize = 256;

/// A base64 decoder that accepts input with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// A key's name, padded with zeros.
pub(super) type Name = [u8; NAME_BYTES];

/// A node's encryption keys. The first key encrypts, and all keys decrypt. The default is no keys, which leaves values
/// in plaintext.
#[derive(Clone, Debug, Default)]
pub struct Keys(Arc<[Key]>);

/// A key and its name. The key is never printed.
pub(super) struct Key {
    pub(super) name: Name,
    pub(super) secret: LessSafeKey,
    pub(super) usage: Usage,
}

// === impl Keys ===

impl Keys {
    /// Parses one key per line, as `NAME:KEY`. `KEY` is 32 bytes in base64 or hexadecimal.
    ///
    /// # Errors
    /// Returns the number of the invalid line and the reason. The error never includes the line's contents.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut keys: Vec<Key> = Vec::new();
        let lines = text.lines().map(str::trim).enumerate();
        for (at, line) in lines.filter(|(_, line)| !line.is_empty()) {
            let key = Key::parse(line).map_err(|why| format!("line {} {why}", at + 1))?;
            if keys.iter().any(|other| other.name == key.name) {
                return Err(format!("line {} repeats the name of an earlier key", at + 1));
            }
            keys.push(key);
        }
        match keys.len() {
            0 => Err(
                "there is no key in the encryption keys file; generate one with `echo \"first:$(openssl rand \
                 -base64 32)\"`"
                    .to_owned(),
            ),
            count if count > KEYS_MAX => Err(format!("there are more than {KEYS_MAX} encryption keys")),
            _ => Ok(Self(keys.into())),
        }
    }

    /// Returns the name of the encryption key, and the number of values that this process has encrypted with it since
    /// the previous call.
    #[must_use]
    pub fn take_encryption_count(&self) -> Option<(String, u64)> {
        self.encryption_key().map(|key| (display_name(&key.name), key.usage.take()))
    }

    /// Returns the key that encrypts new values, if there is one.
    pub(super) fn encryption_key(&self) -> Option<&Key> {
        self.0.first()
    }

    /// Returns the key with this name.
    pub(super) fn named(&self, name: &Name) -> Option<&Key> {
        self.0.iter().find(|key| key.name == *name)
    }
}

// === impl Key ===

impl Key {
    fn parse(line: &str) -> Result<Self, String> {
        let (name_text, key) = line.split_once(':').ok_or("is not NAME:KEY")?;
        let name_text = name_text.trim();
        let key = key.trim();
        let is_fine = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
        if !(1..=NAME_BYTES).contains(&name_text.len()) || !name_text.bytes().all(is_fine) {
            return Err(format!(
                "has an invalid key name: use 1 to {NAME_BYTES} ASCII letters, digits, '.', '_' or '-', \
                     followed by a colon"
            ));
        }
        let mut name = Name::default();
        name[..name_text.len()].copy_from_slice(name_text.as_bytes());
        let bytes = hexadecimal(key).or_else(|| BASE64.decode(key).ok()).unwrap_or_default();
        if bytes.len() != KEY_BYTES {
            return Err(format!(
                "has no key of {KEY_BYTES} bytes in base64 or hexadecimal; generate one with `openssl rand \
                     -base64 32`"
            ));
        }
        let secret = UnboundKey::new(&AES_256_GCM, &bytes).map_err(|_| "has no usable key")?;
        Ok(Self { name, secret: LessSafeKey::new(secret), usage: Usage::of(name) })
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&display_name(&self.name))
    }
}

/// Formats a key name for display. It is escaped, because a name read from a store can contain any bytes.
pub(super) fn display_name(name: &[u8]) -> String {
    let text = String::from_utf8_lossy(name);
    text.trim_end_matches('\0').escape_debug().to_string()
}

/// Decodes a key of 64 hexadecimal digits, or returns `None`. Try this before base64: 64 digits are also valid base64,
/// for different bytes.
fn hexadecimal(text: &str) -> Option<Vec<u8>> {
    if text.len() != 2 * KEY_BYTES || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
        return None;
    }
    let byte = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).ok();
    (0..text.len()).step_by(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEX: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191A1B1C1D1E1F";
    const SAME: &str = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8";

    #[test]
    fn keys_are_read_however_people_save_them() {
        let text = format!("\r\n  new:{HEX} \r\n\n\told : {SAME}=\r\nolder:{SAME}");
        let keys = Keys::parse(&text).expect("three keys");
        assert_eq!(format!("{keys:?}"), "Keys([new, old, older])", "no key material is printed");
        assert_eq!(hexadecimal(HEX), BASE64.decode(SAME).ok());
    }

    #[test]
    fn an_invalid_line_is_reported_without_its_contents() {
        let short = &SAME[..40];
        let refused = [
            (String::new(), "openssl rand"),
            (SAME.to_owned(), "line 1 is not NAME:KEY"),
            (format!("a:{SAME}\n\nb:{short}"), "line 3 has no key of 32 bytes"),
            (format!(":{SAME}"), "line 1 has an invalid key name"),
            (format!("a-name-of-17-byte:{SAME}"), "line 1 has an invalid key name"),
            (format!("a:{SAME}\na:{HEX}"), "line 2 repeats the name"),
        ];
        for (text, expected) in refused {
            let error = Keys::parse(&text).expect_err(expected);
            assert!(error.contains(expected) && !error.contains(short), "{error}");
        }
    }
}
