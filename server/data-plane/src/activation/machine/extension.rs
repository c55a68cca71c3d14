//! The part of an actor's data that only actors with a log, a call history, an index or a projection have.

use callboard_statestore::ActorRecord;
use serde::{Deserialize, Serialize};

use super::generation::Generations;
use crate::{
    activation::{
        call_history::RecentCalls,
        log::{ActorLog, INLINE_BYTES_MAX},
        outcome::Outcomes,
    },
    derived::Version,
};

/// Its encoding follows the named timers in the actor's row.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Extension {
    /// The actor's log. Its inline entries are encoded after the generations, and only if they are needed.
    pub log: ActorLog,
    /// The feeds that have received the actor's current state.
    pub(super) feeds: Vec<u64>,
    /// The actor's part in a rebuild. It is encoded after the other fields, and only if it is used.
    #[serde(skip)]
    pub(super) generations: Generations,
    /// The newest records of the call history. They are encoded last, and only if the actor has a history.
    #[serde(skip)]
    pub(crate) calls: RecentCalls,
    /// The data of the last commit, if the type has indexes and the data has changed since.
    #[serde(skip)]
    pub(super) committed: Option<Box<Version>>,
    /// The data before the turn that is being settled, if the type has projections.
    #[serde(skip)]
    pub(super) before_turn: Option<Box<Version>>,
}

impl Extension {
    /// Decodes the end of an actor's row.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is malformed.
    pub fn load(row: &[u8]) -> Result<Option<Box<Self>>, String> {
        if row.is_empty() {
            return Ok(None);
        }
        let (mut extension, mut rest): (Box<Self>, _) =
            postcard::take_from_bytes(row).map_err(|error| error.to_string())?;
        if !rest.is_empty() {
            (extension.generations, rest) =
                postcard::take_from_bytes(rest).map_err(|error| error.to_string())?;
        }
        if !rest.is_empty() {
            let inline: Vec<_>;
            (inline, rest) = postcard::take_from_bytes(rest).map_err(|error| error.to_string())?;
            if !inline.is_empty() {
                extension.log.load_inline(inline);
            }
        }
        if !rest.is_empty() {
            extension.calls = RecentCalls::load(rest)?;
        }
        Ok(Some(extension))
    }

    /// Returns the log of a stored actor.
    ///
    /// # Errors
    /// Returns the decoder's error message if the row is malformed.
    pub fn log_of(record: &ActorRecord) -> Result<ActorLog, String> {
        Ok(Self::of(record)?.log)
    }

    pub(crate) fn of(record: &ActorRecord) -> Result<Box<Self>, String> {
        let (_, rest) = Outcomes::load_front(&record.outcomes, record.spilled_until)?;
        Ok(Self::load(rest)?.unwrap_or_default())
    }

    /// Returns true if the actor's row must contain this value.
    pub(super) fn is_stored(&self) -> bool {
        !(self.log.is_unused()
            && self.feeds.is_empty()
            && self.generations.is_unused()
            && self.calls.is_unused())
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let inline = Vec::from_iter(self.log.inline().iter().map(|it| (it.at, &it.data)));
        let has_calls = !self.calls.is_unused();
        let encoded = match self.generations.is_unused() {
            _ if has_calls || !inline.is_empty() => postcard::serialize_with_flavor(
                &(self, &self.generations, inline),
                Vec::with_capacity(INLINE_BYTES_MAX),
            ),
            true => postcard::to_vec(self),
            false => postcard::to_vec(&(self, &self.generations)),
        };
        let encoded = encoded.expect("plain data always encodes");
        if has_calls { self.calls.encode(encoded) } else { encoded }
    }
}

#[cfg(test)]
mod tests {
    use callboard_types::Millis;

    use super::*;

    #[test]
    fn a_stored_inline_log_moves_to_the_log_table_when_it_grows() {
        let row = b"\x01\x03\x08\x00\x00\x00\x02\x06\x01a\x08\x01b";
        let mut extension = Extension::load(row).unwrap().unwrap();
        extension.log.keep_inline_if_short();
        assert_eq!(extension.encode(), row);
        assert_eq!(extension.log.take_changes().0, []);

        extension.log.append(Millis(5), vec![b'c'; INLINE_BYTES_MAX].into(), 0);
        extension.log.keep_inline_if_short();
        assert_eq!(extension.encode(), [1, 4, 10, 0]);
        let moved = extension.log.take_changes().0;
        let moved = Vec::from_iter(moved.iter().map(|it| (it.position, it.at.0, it.data[0])));
        assert_eq!(moved, [(2, 3, b'a'), (3, 4, b'b'), (4, 5, b'c')]);
    }
}
