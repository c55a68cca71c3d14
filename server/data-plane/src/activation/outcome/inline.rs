//! The outcomes in an actor's row, kept in their stored form.
//!
//! Every commit writes them, and only a retry reads them. Encoded, they need one allocation instead of four each, and
//! about a third of the memory.

use callboard_types::Millis;

use super::stored::{
    StoredOutcome, decode, decode_front, encode_appended, encode_front, first_created_at,
};

/// The outcomes in a row, oldest first.
#[derive(Debug, Default)]
pub(super) struct InlineOutcomes {
    /// Empty if there are no outcomes.
    encoded: Box<[u8]>,
    len: u32,
    /// The sum of [`StoredOutcome::size`].
    size: u32,
}

impl InlineOutcomes {
    /// Reads the outcomes at the start of a row, and returns them with the rest of the row.
    pub(super) fn load(row: &[u8]) -> Result<(Self, &[u8]), String> {
        let (outcomes, rest) = decode_front(row)?;
        Ok((Self::with_encoding(&outcomes, &row[..row.len() - rest.len()]), rest))
    }

    pub(super) fn of(outcomes: &[StoredOutcome]) -> Self {
        Self::with_encoding(outcomes, &encode_front(outcomes.iter()))
    }

    fn with_encoding(outcomes: &[StoredOutcome], encoded: &[u8]) -> Self {
        if outcomes.is_empty() {
            return Self::default();
        }
        Self {
            encoded: encoded.into(),
            len: to_u32(outcomes.len()),
            size: to_u32(outcomes.iter().map(StoredOutcome::size).sum()),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len as usize
    }

    pub(super) fn size(&self) -> usize {
        self.size as usize
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.encoded
    }

    pub(super) fn to_vec(&self) -> Vec<StoredOutcome> {
        decode(&self.encoded).expect("this type encoded the outcomes")
    }

    pub(super) fn find(&self, request_id: &str) -> Option<StoredOutcome> {
        // Request ids are stored verbatim, so a search of the bytes rules out almost every new call.
        memchr::memmem::find(&self.encoded, request_id.as_bytes())?;
        self.to_vec().into_iter().find(|outcome| outcome.request_id == request_id)
    }

    /// Returns true if the oldest outcome is of a call that was created before `time`.
    pub(super) fn begins_before(&self, time: Millis) -> bool {
        first_created_at(&self.encoded).is_some_and(|created_at| created_at < time)
    }

    pub(super) fn push(&mut self, outcome: &StoredOutcome) {
        // Copy the bytes, because the allocator does not release the spare capacity of a small buffer.
        self.encoded = encode_appended(&self.encoded, outcome).as_slice().into();
        self.len += 1;
        self.size += to_u32(outcome.size());
    }
}

fn to_u32(count: usize) -> u32 {
    u32::try_from(count).expect("a row is far smaller than 4 GiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::activation::outcome::StoredResult;

    fn outcome(number: u64) -> StoredOutcome {
        StoredOutcome {
            request_id: format!("id-{number}"),
            fingerprint: number,
            created_at: Millis(7),
            revision: number,
            end: StoredResult::Reply("text".into(), String::new(), "in the reply".into()),
            extras: number.is_multiple_of(2).then(Box::default),
        }
    }

    #[test]
    fn appending_gives_the_stored_format_and_only_whole_ids_are_found() {
        let mut inline = InlineOutcomes::default();
        let mut all = Vec::new();
        for number in 10..110 {
            all.push(outcome(number));
            inline.push(&outcome(number));
            assert_eq!(inline.as_bytes(), encode_front(all.iter()));
        }
        assert_eq!(inline.find("id-12"), Some(outcome(12)));
        assert_eq!((inline.find("id-1"), inline.find("in the reply")), (None, None));
    }
}
