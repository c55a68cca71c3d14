//! Seals and opens cursors.
//!
//! A cursor can contain values of rows that its holder may not see, so it is encrypted with AES-256-GCM-SIV (RFC 8452). That
//! cipher is safe with a fixed nonce, so every node produces the same cursor for the same page. The query is the associated
//! data.

mod legacy;

use aes_gcm_siv::{
    Aes256GcmSiv, KeyInit as _, Nonce,
    aead::{Aead as _, Payload},
};
use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_types::{CallError, ErrorKind, queries::Secret};
use ring::digest;
use serde::{Deserialize, Serialize};

use crate::{error::Result, index::derive_bytes};
use legacy::LegacyKeys;

/// The longest sort key in a cursor. It fits an index value and an actor key.
pub(crate) const SORT_KEY_BYTES_MAX: usize = 2_100;
const CURSOR_CHARS_MAX: usize = 4_096;
/// The first character names the format, and keeps a cursor from looking like a command-line option or a number.
const PREFIX: &str = "d";
const LEGACY_PREFIX: &str = "c";
/// The content is padded to a multiple of this size, which hides the exact length of its values.
const PADDING_BYTES: usize = 32;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Cursor {
    pub index: Option<u64>,
    /// A hash of the query's resolved fields. A position has no meaning after their types have changed.
    pub fields: u64,
    /// The value of `:now` on the first page, or 0 if the query does not use it.
    pub now: i64,
    /// The number of rows on earlier pages.
    pub returned: u64,
    pub position: Position,
}

/// The place where the next page starts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Position {
    /// After this index entry, for a query without an order.
    AfterEntry { value: Vec<u8>, key: String },
    /// At this sort key or the next higher one.
    AtSortKey(Vec<u8>),
    /// After a row whose sort key is too long for a cursor. The sort key is computed again, and must have this hash.
    AfterRow { key: String, hash: u128 },
}

#[derive(Debug)]
pub(crate) struct CursorKeys {
    key: Secret,
    legacy: LegacyKeys,
}

pub(crate) fn invalid_cursor(reason: &str) -> CallError {
    CallError::new(
        ErrorKind::InvalidCursor,
        format!("{reason}; run the query again without a cursor"),
    )
}

impl CursorKeys {
    pub(crate) fn new(secret: &Secret) -> Self {
        Self { key: Secret(derive_bytes(secret, "cursor 2")), legacy: LegacyKeys::new(secret) }
    }

    fn cipher(&self) -> Aes256GcmSiv {
        Aes256GcmSiv::new(&self.key.0.into())
    }

    /// Seals a cursor for the query and the parameters that `scope` identifies.
    pub(crate) fn seal(&self, scope: &digest::Digest, cursor: &Cursor, is_legacy: bool) -> String {
        let mut content = postcard::to_vec(cursor).unwrap_or_default();
        content.resize(content.len().next_multiple_of(PADDING_BYTES), 0);
        if is_legacy {
            let sealed = self.legacy.seal(scope.as_ref(), content);
            return format!("{LEGACY_PREFIX}{}", URL_SAFE_NO_PAD.encode(sealed));
        }
        let payload = Payload { msg: &content, aad: scope.as_ref() };
        let sealed = self.cipher().encrypt(&Nonce::default(), payload);
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(sealed.expect("a cursor is short")))
    }

    pub(crate) fn open(&self, scope: &digest::Digest, text: &str) -> Result<Cursor> {
        let open = || {
            let (prefix, text) =
                text.split_at_checked(1).filter(|_| text.len() <= CURSOR_CHARS_MAX)?;
            let sealed = URL_SAFE_NO_PAD.decode(text).ok()?;
            let payload = Payload { msg: &sealed, aad: scope.as_ref() };
            let content = match prefix {
                PREFIX => self.cipher().decrypt(&Nonce::default(), payload).ok()?,
                LEGACY_PREFIX => self.legacy.open(scope.as_ref(), sealed)?,
                _ => return None,
            };
            postcard::from_bytes(&content).ok()
        };
        open().ok_or_else(|| {
            invalid_cursor(
                "the cursor is damaged, or belongs to another query, an earlier version of the query, \
                 other parameters or another caller",
            )
        })
    }
}
