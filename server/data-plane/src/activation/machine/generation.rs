//! The second state of a projection's actor during a rebuild.
//!
//! While a rebuild fills a new generation, queries and clients keep reading the actor's state. The changes of the new
//! generation run on a *next* state, which is stored at the end of the actor's row. The last step of the rebuild replaces
//! the state with the next state.

use bytes::Bytes;
use callboard_statestore::StateBlob;
use serde::{Deserialize, Serialize};

/// How far an actor has come in its projection's latest rebuild.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Generations {
    /// The generation to which the actor's state belongs, or 0 if the actor was never switched.
    current: u64,
    next: Option<Box<NextState>>,
}

/// The data of a generation that is being filled.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct NextState {
    generation: u64,
    #[serde(with = "stored_blob")]
    pub(super) blob: Option<StateBlob>,
    pub(super) tags: Bytes,
    /// The last position of the log that belongs to earlier generations.
    pub(super) log_start: u64,
}

impl Generations {
    pub(super) fn is_unused(&self) -> bool {
        self.current == 0 && self.next.is_none()
    }

    /// Returns true if the actor's state belongs to this generation.
    pub(super) fn has_switched_to(&self, generation: u64) -> bool {
        self.current >= generation
    }

    pub(super) fn next(&self, generation: u64) -> Option<&NextState> {
        self.next.as_deref().filter(|next| next.generation == generation)
    }

    pub(super) fn next_bytes(&self) -> usize {
        self.next.iter().flat_map(|next| &next.blob).map(|blob| blob.data.len()).sum()
    }

    /// Returns the next state for a change. It begins empty, also if an abandoned rebuild has left one.
    pub(super) fn next_mut(&mut self, generation: u64, log_end: u64) -> &mut NextState {
        self.next.take_if(|next| next.generation != generation);
        self.next.get_or_insert_with(|| {
            Box::new(NextState { generation, blob: None, tags: Bytes::new(), log_start: log_end })
        })
    }

    pub(super) fn delete_next(&mut self) {
        self.next = None;
    }

    /// Records the switch, and returns the actor's new data. Returns `None` if the generation does not have this actor.
    pub(super) fn switch_to(&mut self, generation: u64) -> Option<Box<NextState>> {
        self.current = generation;
        self.next.take().filter(|next| next.generation == generation)
    }
}

/// Encodes a state as its three fields.
mod stored_blob {
    use bytes::Bytes;
    use callboard_statestore::StateBlob;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(
        blob: &Option<StateBlob>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        blob.as_ref().map(|it| (&it.content_type, &it.type_url, &it.data)).serialize(to)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<StateBlob>, D::Error> {
        let fields = Option::<(String, String, Bytes)>::deserialize(from)?;
        Ok(fields.map(|(content_type, type_url, data)| StateBlob { content_type, type_url, data }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::activation::machine::Extension;

    #[test]
    fn the_encoding_is_frozen_and_rows_of_earlier_releases_have_no_next_state() {
        let mut extension = Extension { feeds: vec![9], ..Extension::default() };
        let earlier = [0, 0, 0, 1, 9];
        assert_eq!(extension.encode(), earlier);
        assert!(Extension::load(&earlier).unwrap().unwrap().generations.is_unused());

        extension.generations.switch_to(2);
        let blob = StateBlob { content_type: "c".into(), type_url: "t".into(), data: "d".into() };
        extension.generations.next_mut(3, 4).blob = Some(blob.clone());
        let row = [&earlier[..], b"\x02\x01\x03\x01\x01c\x01t\x01d\x00\x04"].concat();
        assert_eq!(extension.encode(), row);
        let loaded = Extension::load(&row).unwrap().unwrap();
        assert_eq!(loaded.generations.next(3).unwrap().blob, Some(blob));
    }
}
