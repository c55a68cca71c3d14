//! Encrypts single values with AES-256-GCM and a random nonce. Each encrypted value carries the name of its key.

use std::io;

use base64::{Engine as _, prelude::BASE64_STANDARD_NO_PAD as BASE64};
use bytes::Bytes;
use callboard_types::Cipher;
use ring::{
    aead::{Aad, NONCE_LEN, Nonce},
    rand::{SecureRandom as _, SystemRandom},
};

use super::{
    keys::{Key, Keys, NAME_BYTES, Name, display_name},
    location::Location,
};
use crate::{Error, StateBlob};

/// The prefix of every encrypted value. It cannot occur at the start of a plaintext value. Plaintext values start with
/// a version number or an item count, and these bytes would decode to a number far too large for either.
const MAGIC: [u8; 4] = [0xff, 0xca, 0xb0, 0x01];
/// The prefix of an encrypted state's type URL.
const STATE_PREFIX: &str = "callboard-encrypted:";

const TAG_BYTES: usize = 16;
/// The length of the header before the ciphertext.
const HEADER_BYTES: usize = MAGIC.len() + NAME_BYTES + NONCE_LEN;
/// The number of bytes that encryption adds to a value.
pub(super) const EXTRA_BYTES: usize = HEADER_BYTES + TAG_BYTES;

/// The reason why a value cannot be decrypted.
#[derive(Debug)]
pub(super) enum DecryptError {
    /// The node does not have the key with this name.
    NoKey(String),
    /// The value is corrupt, was encrypted with a different key of the same name, or belongs to another row.
    Damaged,
}

impl From<DecryptError> for Error {
    fn from(why: DecryptError) -> Self {
        Self::Rejected(match why {
            DecryptError::NoKey(name) => format!(
                "a value is encrypted with the key \"{name}\", which this node does not have; add that key to the \
                 node's store.encryption_keys_file and restart the node"
            ),
            DecryptError::Damaged => {
                "an encrypted value is damaged, or was copied from another row".into()
            }
        })
    }
}

/// Returns true if an actor's state or tags are encrypted.
pub(super) fn is_any_sealed(state: Option<&StateBlob>, tags: &[u8]) -> bool {
    state.is_some_and(|state| state.type_url.starts_with(STATE_PREFIX)) || tags.starts_with(&MAGIC)
}

impl Keys {
    /// Encrypts a value in place. An empty value means "absent" and is left unchanged.
    pub(super) fn seal(&self, place: &Location, value: &mut Bytes) -> Result<(), Error> {
        let Some(key) = self.encryption_key().filter(|_| !value.is_empty()) else {
            return Ok(());
        };
        let nonce = random_nonce()?;
        let mut sealed = Vec::with_capacity(value.len() + EXTRA_BYTES);
        sealed.extend(MAGIC);
        sealed.extend(key.name);
        sealed.extend(nonce);
        sealed.extend_from_slice(value);
        let tag = key.encrypt(nonce, place, &mut sealed[HEADER_BYTES..])?;
        sealed.extend(tag);
        *value = sealed.into();
        Ok(())
    }

    /// Decrypts a value in place. The value is left unchanged if it was never encrypted, or if decryption fails.
    pub(super) fn open(&self, place: &Location, value: &mut Bytes) -> Result<(), DecryptError> {
        let Some(rest) = value.strip_prefix(&MAGIC) else {
            return Ok(());
        };
        let (name, rest) = rest.split_first_chunk().ok_or(DecryptError::Damaged)?;
        let (nonce, rest) = rest.split_first_chunk().ok_or(DecryptError::Damaged)?;
        *value = self.decrypt(name, *nonce, place, rest.to_vec())?;
        Ok(())
    }

    /// Encrypts a state in place. The data keeps its length, because listings report it. The key name, nonce and tag
    /// are stored in the type URL.
    pub(super) fn seal_state(&self, place: Location, state: &mut StateBlob) -> Result<(), Error> {
        let Some(key) = self.encryption_key() else {
            return Ok(());
        };
        let place = place.text(&state.content_type).text(&state.type_url);
        let nonce = random_nonce()?;
        let mut data = state.data.to_vec();
        let tag = key.encrypt(nonce, &place, &mut data)?;
        let head = BASE64.encode([&key.name[..], &nonce, &tag].concat());
        state.type_url = format!("{STATE_PREFIX}{head}:{}", state.type_url);
        state.data = data.into();
        Ok(())
    }

    /// Decrypts a state in place.
    pub(super) fn open_state(
        &self,
        place: Location,
        state: &mut StateBlob,
    ) -> Result<(), DecryptError> {
        let Some(rest) = state.type_url.strip_prefix(STATE_PREFIX) else {
            return Ok(());
        };
        let (head, type_url) = rest.split_once(':').ok_or(DecryptError::Damaged)?;
        let head = BASE64.decode(head).map_err(|_| DecryptError::Damaged)?;
        let (name, rest) = head.split_first_chunk().ok_or(DecryptError::Damaged)?;
        let (nonce, tag) = rest.split_first_chunk().ok_or(DecryptError::Damaged)?;
        let place = place.text(&state.content_type).text(type_url);
        let data = self.decrypt(name, *nonce, &place, [&state.data[..], tag].concat())?;
        (state.data, state.type_url) = (data, type_url.to_owned());
        Ok(())
    }

    /// Decrypts a ciphertext that ends with its authentication tag.
    fn decrypt(
        &self,
        name: &Name,
        nonce: [u8; NONCE_LEN],
        place: &Location,
        mut sealed: Vec<u8>,
    ) -> Result<Bytes, DecryptError> {
        let key = self.named(name).ok_or_else(|| DecryptError::NoKey(display_name(name)))?;
        let nonce = Nonce::assume_unique_for_key(nonce);
        let plaintext = key.secret.open_in_place(nonce, Aad::from(place.bytes()), &mut sealed);
        let length = plaintext.map_err(|_| DecryptError::Damaged)?.len();
        sealed.truncate(length);
        Ok(sealed.into())
    }
}

/// Encrypts the control plane's data, which includes the arguments of delayed calls.
impl Cipher for Keys {
    fn seal(&self, place: &str, plain: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut value = Bytes::from(plain);
        Self::seal(self, &Location::control_plane(place), &mut value).map_err(io::Error::other)?;
        Ok(value.into())
    }

    fn open(&self, place: &str, sealed: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut value = Bytes::from(sealed);
        let opened = Self::open(self, &Location::control_plane(place), &mut value);
        opened.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, Error::from(why)))?;
        Ok(value.into())
    }

    fn is_sealed(&self, value: &[u8]) -> bool {
        value.starts_with(&MAGIC)
    }
}

impl Key {
    /// Encrypts `data` in place and returns the authentication tag.
    fn encrypt(
        &self,
        nonce: [u8; NONCE_LEN],
        place: &Location,
        data: &mut [u8],
    ) -> Result<[u8; TAG_BYTES], Error> {
        self.usage.add_one();
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.secret.seal_in_place_separate_tag(nonce, Aad::from(place.bytes()), data);
        let tag = tag.map_err(|_| Error::Rejected("a value is too long to be encrypted".into()))?;
        tag.as_ref()
            .try_into()
            .map_err(|_| Error::Rejected("the authentication tag has an unexpected length".into()))
    }
}

fn random_nonce() -> Result<[u8; NONCE_LEN], Error> {
    let mut nonce = [0; NONCE_LEN];
    let result = SystemRandom::new().fill(&mut nonce);
    result.map_err(|_| Error::Unavailable("the system's random number generator failed".into()))?;
    Ok(nonce)
}
