//! The cursors of release 0.1.0. Clients and actors may still hold them, and nodes of that release can open no others.
//!
//! An HMAC of the query and the content authenticates the cursor, and also selects the key stream.

use callboard_types::queries::Secret;
use ring::{digest::SHA256_OUTPUT_LEN as TAG_BYTES, hmac};

use crate::index::derive_key;

#[derive(Debug)]
pub(super) struct LegacyKeys {
    authentication: hmac::Key,
    encryption: hmac::Key,
}

impl LegacyKeys {
    pub(super) fn new(secret: &Secret) -> Self {
        Self {
            authentication: derive_key(secret, "cursor 1 authentication"),
            encryption: derive_key(secret, "cursor 1 encryption"),
        }
    }

    pub(super) fn seal(&self, scope: &[u8], mut content: Vec<u8>) -> Vec<u8> {
        let tag = hmac::sign(&self.authentication, &[scope, &content].concat());
        self.apply_key_stream(tag.as_ref(), &mut content);
        [tag.as_ref(), &content].concat()
    }

    pub(super) fn open(&self, scope: &[u8], mut sealed: Vec<u8>) -> Option<Vec<u8>> {
        let (tag, content) = sealed.split_at_mut_checked(TAG_BYTES)?;
        self.apply_key_stream(tag, content);
        hmac::verify(&self.authentication, &[scope, content].concat(), tag).ok()?;
        Some(content.to_vec())
    }

    fn apply_key_stream(&self, tag: &[u8], content: &mut [u8]) {
        for (counter, block) in (0_u32..).zip(content.chunks_mut(TAG_BYTES)) {
            let stream = hmac::sign(&self.encryption, &[tag, &counter.to_be_bytes()].concat());
            block.iter_mut().zip(stream.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        }
    }
}
