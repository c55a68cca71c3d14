//! Seals and opens cursors.
//!
//! A cursor can contain values of rows that its holder may not see, so it is encrypted. The construction is SIV: an HMAC
//! of the query and the content authenticates the cursor, and also selects the key stream. It needs no random numbers,
//! and every node produces the same cursor for the same page.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_types::{CallError, ErrorKind, queries::Secret};
use ring::{digest, hmac};
use serde::{Deserialize, Serialize};

use crate::{error::Result, index::derive_key};

/// The longest sort key in a cursor. It fits an index value and an actor key.
pub(crate) const SORT_KEY_BYTES_MAX: usize = 2_100;
const CURSOR_CHARS_MAX: usize = 4_096;
const TAG_BYTES: usize = digest::SHA256_OUTPUT_LEN;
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
    authentication: hmac::Key,
    encryption: hmac::Key,
}

pub(crate) fn invalid_cursor(reason: &str) -> CallError {
    CallError::new(
        ErrorKind::InvalidCursor,
        format!("{reason}; run the query again without a cursor"),
    )
}

impl CursorKeys {
    pub(crate) fn new(secret: &Secret) -> Self {
        Self {
            authentication: derive_key(secret, "cursor 1 authentication"),
            encryption: derive_key(secret, "cursor 1 encryption"),
        }
    }

    /// Seals a cursor for the query and the parameters that `scope` identifies.
    pub(crate) fn seal(&self, scope: &digest::Digest, cursor: &Cursor) -> String {
        let mut content = postcard::to_stdvec(cursor).unwrap_or_default();
        content.resize(content.len().next_multiple_of(PADDING_BYTES), 0);
        let tag = hmac::sign(&self.authentication, &[scope.as_ref(), &content].concat());
        self.apply_key_stream(tag.as_ref(), &mut content);
        // The fixed first character keeps a cursor from looking like a command-line option or a number.
        format!("c{}", URL_SAFE_NO_PAD.encode([tag.as_ref(), &content].concat()))
    }

    pub(crate) fn open(&self, scope: &digest::Digest, text: &str) -> Result<Cursor> {
        let open = || {
            let text = text.strip_prefix('c').filter(|it| it.len() < CURSOR_CHARS_MAX)?;
            let mut bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
            let (tag, content) = bytes.split_at_mut_checked(TAG_BYTES)?;
            self.apply_key_stream(tag, content);
            hmac::verify(&self.authentication, &[scope.as_ref(), content].concat(), tag).ok()?;
            postcard::from_bytes(content).ok()
        };
        open().ok_or_else(|| {
            invalid_cursor(
                "the cursor is damaged, or belongs to another query, an earlier version of the query, \
                 other parameters or another caller",
            )
        })
    }

    fn apply_key_stream(&self, tag: &[u8], content: &mut [u8]) {
        for (counter, block) in (0_u32..).zip(content.chunks_mut(TAG_BYTES)) {
            let stream = hmac::sign(&self.encryption, &[tag, &counter.to_be_bytes()].concat());
            block.iter_mut().zip(stream.as_ref()).for_each(|(byte, mask)| *byte ^= mask);
        }
    }
}
