//! The storage format of dead letters: failed deliveries and abandoned accepted calls, which operators can inspect and
//! retry.

use bytes::Bytes;
use callboard_types::{CallError, Millis};
use serde::{Deserialize, Serialize};

/// The origin of a dead letter's item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Origin {
    /// A side effect of the source's turn.
    Turn,
    /// An accepted call from the source actor to the target.
    Actor,
    /// An accepted call from a client. The target is recorded as the source.
    Outside,
}

/// The contents of a dead letter. Its source and the time of the failure are stored separately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterBody {
    /// The encoded item. See [`Item::decode`](super::Item::decode).
    pub item: Bytes,
    /// The error that caused the item to be abandoned.
    pub error: CallError,
    /// The number of attempts that the shard's last owner counted.
    pub attempts: u32,
    /// When the item was due, or 0 for immediately.
    pub due_at: Millis,
    /// The origin of the item.
    pub origin: Origin,
}

/// The storage format. Version 1 can hold only a side effect of a turn. Side effects are still written as version 1, so
/// that earlier releases can read their dead letters.
#[derive(Serialize, Deserialize)]
enum DeadLetterRecord {
    V1 { item: Bytes, error: CallError, attempts: u32, due_at: Millis },
    V2 { item: Bytes, error: CallError, attempts: u32, due_at: Millis, origin: Origin },
}

impl DeadLetterBody {
    /// Encodes the dead letter for its row.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let item = self.item.clone();
        let error = self.error.clone();
        let attempts = self.attempts;
        let due_at = self.due_at;
        let stored = match self.origin {
            Origin::Turn => DeadLetterRecord::V1 { item, error, attempts, due_at },
            origin => DeadLetterRecord::V2 { item, error, attempts, due_at, origin },
        };
        postcard::to_vec(&stored).expect("plain data always encodes").into()
    }

    /// Decodes a dead letter from its row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is corrupt or was written by a later version.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let stored = postcard::from_bytes(bytes).map_err(|error| error.to_string())?;
        let (item, error, attempts, due_at, origin) = match stored {
            DeadLetterRecord::V1 { item, error, attempts, due_at } => {
                (item, error, attempts, due_at, Origin::Turn)
            }
            DeadLetterRecord::V2 { item, error, attempts, due_at, origin } => {
                (item, error, attempts, due_at, origin)
            }
        };
        Ok(Self { item, error, attempts, due_at, origin })
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::ErrorKind;

    use super::*;

    #[test]
    fn dead_letters_round_trip_and_those_of_turns_use_version_1() {
        for origin in [Origin::Turn, Origin::Actor, Origin::Outside] {
            let letter = DeadLetterBody {
                item: Bytes::from_static(b"item"),
                error: CallError::new(ErrorKind::TurnCrashedHost, "no"),
                attempts: 3,
                due_at: Millis(7),
                origin,
            };
            let written = letter.encode();
            assert_eq!(DeadLetterBody::decode(&written).expect("readable"), letter);
            assert_eq!(written[0], u8::from(origin != Origin::Turn), "the variant");
        }
        assert!(
            DeadLetterBody::decode(b"\x63junk").is_err(),
            "corrupt data is not decoded as a dead letter"
        );
    }
}
