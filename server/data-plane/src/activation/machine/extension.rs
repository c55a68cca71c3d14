//! The part of an actor's data that only actors with a log, an index or a projection have.

use serde::{Deserialize, Serialize};

use super::generation::Generations;
use crate::{activation::log::ActorLog, derived::Version};

/// Its encoding follows the named timers in the actor's row.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Extension {
    /// The actor's log.
    pub log: ActorLog,
    /// The feeds that have received the actor's current state.
    pub(super) feeds: Vec<u64>,
    /// The actor's part in a rebuild. It is encoded after the other fields, and only if it is used.
    #[serde(skip)]
    pub(super) generations: Generations,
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
        let (mut extension, rest): (Box<Self>, _) =
            postcard::take_from_bytes(row).map_err(|error| error.to_string())?;
        if !rest.is_empty() {
            extension.generations =
                postcard::from_bytes(rest).map_err(|error| error.to_string())?;
        }
        Ok(Some(extension))
    }

    /// Returns true if the actor's row must contain this value.
    pub(super) fn is_stored(&self) -> bool {
        !self.log.is_unused() || !self.feeds.is_empty() || !self.generations.is_unused()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let encoded = match self.generations.is_unused() {
            true => postcard::to_stdvec(self),
            false => postcard::to_stdvec(&(self, &self.generations)),
        };
        encoded.expect("plain data always encodes")
    }
}
