//! Where a value stands. It is authenticated with the value, which can be read nowhere else.

use callboard_types::{ActorId, ShardId};

/// What kind of value it is. The numbers are part of what is stored.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    State = 1,
    Tags = 2,
    Outcomes = 3,
    Pack = 4,
    Call = 5,
    Item = 6,
    Message = 7,
    Letter = 8,
    PastState = 9,
    PastTags = 10,
    Agreed = 11,
}

/// The kind of a value, and what names its row, so written that two places never look alike.
#[derive(Clone, Debug)]
pub(super) struct Place(Vec<u8>);

impl Place {
    fn new(kind: Kind) -> Self {
        /// Room for most places.
        const BYTES: usize = 160;
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.push(kind as u8);
        Self(bytes)
    }

    pub(super) fn of(kind: Kind, id: &ActorId) -> Self {
        Self::new(kind).text(&id.system).text(&id.actor_type).text(&id.key)
    }

    /// Something of the control plane's.
    pub(super) fn agreed(name: &str) -> Self {
        Self::new(Kind::Agreed).text(name)
    }

    /// A row of a shard that has a name and a sequence there.
    pub(super) fn in_shard(kind: Kind, shard: &ShardId, name: &str, sequence: u64) -> Self {
        let names = Self::new(kind).text(&shard.system).text(&shard.actor_type).text(name);
        names.number(u64::from(shard.number)).number(sequence)
    }

    pub(super) fn text(mut self, text: &str) -> Self {
        self.0.extend((text.len() as u64).to_be_bytes());
        self.0.extend(text.as_bytes());
        self
    }

    pub(super) fn number(mut self, number: u64) -> Self {
        self.0.extend(number.to_be_bytes());
        self
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }
}
