//! Snapshot formats 2 to 8, which store the parts of the state in a fixed order. Each format appends to the previous one.
//!
//! All of them can be read. Only the formats of released versions are still written: 4 for 0.1.0-rc.1, and 7 for 0.1.0-rc.2.

use callboard_types::access::Rule;
use serde::de::DeserializeOwned;

use super::StoredState;
use crate::{
    machine::{
        command::{ACCESS_VERSION, ANNOTATIONS_VERSION},
        stored::Stored,
    },
    raft::codec::{self, CodecError},
};

/// Encodes the state in format 4 or 7, if the cluster version requires it and the format can hold the whole state.
pub(super) fn encode(state: &StoredState) -> Option<Vec<u8>> {
    // No `..` here, so that a new field causes a compile error. The old formats cannot store a new field, so they may
    // be used only if it is empty.
    let Stored {
        core,
        settings,
        schedules,
        requests,
        keys,
        rules,
        quotas,
        evolutions,
        annotations,
        queries,
    } = &state.machine;
    let fits_7 =
        annotations.is_empty() && queries.is_empty() && !rules.iter().any(Rule::is_extended);
    if core.cluster_version >= ANNOTATIONS_VERSION || !fits_7 {
        return None;
    }
    let format_4 = (state.version, state.schedules_version, core, settings, schedules, requests);
    let fits_4 = keys.is_empty() && rules.is_empty() && quotas.is_empty() && evolutions.is_empty();
    Some(if core.cluster_version < ACCESS_VERSION && fits_4 {
        codec::encode_checksummed_as(4, &format_4)
    } else {
        codec::encode_checksummed_as(7, &(format_4, keys, rules, quotas, evolutions))
    })
}

pub(super) fn decode(format: u8, body: &[u8]) -> Result<StoredState, CodecError> {
    if !(2..=8).contains(&format) {
        return Err(CodecError::UnknownFormat(format));
    }
    let mut reader = Reader { format, rest: body };
    // Struct fields are evaluated in the order in which they are written here.
    let state = StoredState {
        version: reader.since(2)?,
        schedules_version: reader.since(3)?,
        machine: Stored {
            core: reader.since(2)?,
            settings: reader.since(3)?,
            schedules: reader.since(3)?,
            requests: reader.since(4)?,
            keys: reader.since(5)?,
            rules: reader.since(5)?,
            quotas: reader.since(6)?,
            evolutions: reader.since(7)?,
            annotations: reader.since(8)?,
            ..Stored::default()
        },
    };
    codec::decode_body::<()>(reader.rest).map(|()| state)
}

struct Reader<'a> {
    format: u8,
    rest: &'a [u8],
}

impl Reader<'_> {
    /// Reads the next part, which was introduced in `format`. In an earlier format, the part is empty.
    fn since<T: DeserializeOwned + Default>(&mut self, format: u8) -> Result<T, CodecError> {
        if self.format < format {
            return Ok(T::default());
        }
        let (part, rest) = postcard::take_from_bytes(self.rest)
            .map_err(|error| CodecError::Malformed(error.to_string()))?;
        self.rest = rest;
        Ok(part)
    }
}
