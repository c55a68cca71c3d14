//! The location of a value, used as associated data in encryption, so that the value cannot be decrypted anywhere else.

use callboard_types::{ActorId, ShardId};

/// The kind of value. The numbers are part of the stored format.
#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    State = 1,
    Tags = 2,
    Outcomes = 3,
    Pack = 4,
    Call = 5,
    Item = 6,
    Message = 7,
    DeadLetter = 8,
    PastState = 9,
    PastTags = 10,
    ControlPlane = 11,
    LogEntry = 12,
}

/// A value's kind and row key, encoded so that two different locations never produce the same bytes.
#[derive(Clone, Debug)]
pub(super) struct Location(Vec<u8>);

impl Location {
    fn new(kind: Kind) -> Self {
        /// An initial capacity that is enough for most locations.
        const BYTES: usize = 160;
        let mut bytes = Vec::with_capacity(BYTES);
        bytes.push(kind as u8);
        Self(bytes)
    }

    pub(super) fn of(kind: Kind, id: &ActorId) -> Self {
        Self::new(kind).text(&id.system).text(&id.actor_type).text(&id.key)
    }

    /// Returns the location of a control plane value.
    pub(super) fn control_plane(name: &str) -> Self {
        Self::new(Kind::ControlPlane).text(name)
    }

    /// Returns the location of a row that is identified by a shard, a name and a sequence number.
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
