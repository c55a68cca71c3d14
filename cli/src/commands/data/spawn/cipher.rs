//! Decrypts Spawn's states. Spawn stores them in the format of the Elixir library Cloak: a header that names the
//! cipher, a 16-byte nonce, the authentication tag, and the ciphertext.

use aes_gcm::{
    AesGcm, KeyInit as _,
    aead::{Aead as _, Payload, consts::U16},
    aes::Aes256,
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard::raw::variable;

use crate::failure::Failure;

const KEY_VARIABLE: &str = "SPAWN_STATESTORE_KEY";
/// The first byte of every encrypted value. No protobuf message starts with it, because it would mean field 0.
const ENCRYPTED: u8 = 1;
const GCM_HEADER: &[u8] = b"\x01\x0aAES.GCM.V1";
const ASSOCIATED_DATA: &[u8] = b"AES256GCM";

/// Spawn's key, if the environment has it.
pub(super) struct Cipher(Option<AesGcm<Aes256, U16>>);

impl Cipher {
    pub(super) fn from_env() -> Result<Self, Failure> {
        let Some(text) = variable(KEY_VARIABLE) else { return Ok(Self(None)) };
        let cipher =
            BASE64_STANDARD.decode(text).ok().and_then(|key| AesGcm::new_from_slice(&key).ok());
        let invalid = || {
            Failure::usage(format!(
                "{KEY_VARIABLE} must be 32 bytes in base64, which is 44 characters"
            ))
            .advice(
                "if you copied the key from a Kubernetes Secret, decode it once with `base64 -d`",
            )
        };
        Ok(Self(Some(cipher.ok_or_else(invalid)?)))
    }

    /// Decrypts a state. A state that is not encrypted is returned unchanged.
    pub(super) fn decrypt(&self, data: Vec<u8>) -> Result<Vec<u8>, String> {
        if data.first() != Some(&ENCRYPTED) {
            return Ok(data);
        }
        let rest =
            data.strip_prefix(GCM_HEADER).ok_or("the state is not encrypted with AES.GCM.V1")?;
        let cipher =
            self.0.as_ref().ok_or(format!("the state is encrypted; set {KEY_VARIABLE}"))?;
        let decrypt = || {
            let (nonce, rest) = rest.split_first_chunk::<16>()?;
            let (tag, ciphertext) = rest.split_at_checked(16)?;
            cipher
                .decrypt(
                    nonce.into(),
                    Payload { msg: &[ciphertext, tag].concat(), aad: ASSOCIATED_DATA },
                )
                .ok()
        };
        decrypt().ok_or(format!(
            "the state cannot be decrypted: {KEY_VARIABLE} is wrong, or the row is damaged"
        ))
    }
}
