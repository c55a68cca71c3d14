//! The part of an actor's data that only actors with a log, an index or a projection have.

use serde::{Deserialize, Serialize};

use crate::{activation::log::ActorLog, derived::Version};

/// Its encoding follows the named timers in the actor's row.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Extension {
    /// The actor's log.
    pub log: ActorLog,
    /// The feeds that have received the actor's current state.
    pub(super) feeds: Vec<u64>,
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
        (!row.is_empty())
            .then(|| postcard::from_bytes(row))
            .transpose()
            .map_err(|error| error.to_string())
    }

    /// Returns true if the actor's row must contain this value.
    pub(super) fn is_stored(&self) -> bool {
        !self.log.is_unused() || !self.feeds.is_empty()
    }
}
