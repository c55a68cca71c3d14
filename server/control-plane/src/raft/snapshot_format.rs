//! The encoding of control-plane snapshots.
//!
//! A snapshot is a list of tagged sections. To store something new, append a variant to [`Section`]; the format number
//! stays the same.
//!
//! An unknown section is an error, but older nodes can still read the snapshots of newer nodes, because empty sections
//! are omitted. A new section stays empty until a new command is used, and the cluster does not allow new commands
//! while an older node is a member.

mod legacy;

use std::sync::Arc;

use callboard_types::{
    Amounts, Millis, TypeSettings,
    access::{ApiKey, Rule},
    annotations::Annotations,
    evolution::Evolutions,
    queries::{Features, Queries, Tracking},
};
use serde::{Deserialize, Serialize};

use super::codec::{self, CodecError};
use crate::machine::{
    schedules::stored::StoredSchedules,
    stored::{Stored, StoredCore},
};

const FORMAT: u8 = 9;

/// The content of a snapshot.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct StoredState {
    /// The version of the cluster view.
    pub(super) version: u64,
    pub(super) schedules_version: u64,
    pub(super) machine: Stored,
}

/// One part of a snapshot. The position of a variant is its stored tag, so never reorder, change or remove one.
#[derive(Debug, Serialize, Deserialize)]
enum Section {
    Core(StoredCore),
    TypeSettings(Vec<(u32, TypeSettings)>),
    Schedules(StoredSchedules),
    ScheduleRequests(Vec<(Millis, u128)>),
    ApiKeys(Vec<ApiKey>),
    Rules(Vec<Rule>),
    Quotas(Vec<(String, Amounts)>),
    Evolutions(Evolutions),
    Annotations(Vec<(u32, Annotations)>),
    Queries(Queries),
    /// The parts that the encoding of the previous section leaves out, by type id.
    Tracking(Vec<(u32, Tracking)>),
    Features(Vec<(u32, Features)>),
}

/// Encodes a snapshot, with a checksum. If the cluster may still have a node of an earlier release, the snapshot uses
/// that release's format.
pub(super) fn encode(state: StoredState) -> Vec<u8> {
    legacy::encode(&state).unwrap_or_else(|| {
        let sections = into_sections(state.machine);
        codec::encode_checksummed_as(FORMAT, &(state.version, state.schedules_version, sections))
    })
}

/// Decodes a snapshot in the current format or any earlier one.
pub(super) fn decode(snapshot: &[u8]) -> Result<StoredState, CodecError> {
    match codec::split_checksummed(snapshot)? {
        (FORMAT, body) => {
            let (version, schedules_version, sections) = codec::decode_body(body)?;
            Ok(StoredState { version, schedules_version, machine: from_sections(sections) })
        }
        (format, body) => legacy::decode(format, body),
    }
}

fn into_sections(machine: Stored) -> Vec<Section> {
    fn unless_empty<T: Default + PartialEq>(part: T, tag: fn(T) -> Section) -> Option<Section> {
        (part != T::default()).then(|| tag(part))
    }
    // No `..` here, so that a new field cannot be forgotten.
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
    } = machine;
    let tracking = queries.iter().filter_map(|(id, it)| Some((*id, it.tracking()?))).collect();
    let features = queries.iter().map(|(id, it)| (*id, it.features.clone()));
    let features = features.filter(|(_, it)| *it != Features::default()).collect();
    let sections = [
        Some(Section::Core(core)),
        unless_empty(settings, Section::TypeSettings),
        unless_empty(schedules, Section::Schedules),
        unless_empty(requests, Section::ScheduleRequests),
        unless_empty(keys, Section::ApiKeys),
        unless_empty(rules, Section::Rules),
        unless_empty(quotas, Section::Quotas),
        unless_empty(evolutions, Section::Evolutions),
        unless_empty(annotations, Section::Annotations),
        unless_empty(queries, Section::Queries),
        unless_empty(tracking, Section::Tracking),
        unless_empty(features, Section::Features),
    ];
    sections.into_iter().flatten().collect()
}

fn from_sections(sections: Vec<Section>) -> Stored {
    let mut machine = Stored::default();
    for section in sections {
        match section {
            Section::Core(part) => machine.core = part,
            Section::TypeSettings(part) => machine.settings = part,
            Section::Schedules(part) => machine.schedules = part,
            Section::ScheduleRequests(part) => machine.requests = part,
            Section::ApiKeys(part) => machine.keys = part,
            Section::Rules(part) => machine.rules = part,
            Section::Quotas(part) => machine.quotas = part,
            Section::Evolutions(part) => machine.evolutions = part,
            Section::Annotations(part) => machine.annotations = part,
            Section::Queries(part) => machine.queries = part,
            Section::Tracking(part) => {
                for (type_id, tracking) in part {
                    Arc::make_mut(machine.queries.entry(type_id).or_default())
                        .replace_tracking(tracking);
                }
            }
            Section::Features(part) => {
                for (type_id, features) in part {
                    Arc::make_mut(machine.queries.entry(type_id).or_default()).features = features;
                }
            }
        }
    }
    machine
}

#[cfg(test)]
mod tests {
    use callboard_types::{
        annotations::JsonSchemas,
        call_history::CallHistory,
        queries::TypeQueries,
        tools::{Tool, ToolAction},
    };

    use super::*;
    use crate::{machine::command::SetQueries, raft::types::Proposal};

    #[test]
    fn the_encoding_of_features_is_frozen_in_snapshots_and_commands() {
        let schemas = JsonSchemas { argument: "s".into(), reply: "r".into() };
        let action = Some(ToolAction {
            input_type: "i".into(),
            output_type: "o".into(),
            schemas,
            read_only: true,
        });
        let tool = Tool { name: "n".into(), description: "d".into(), key: "k".into(), action };
        let call_history = Some(CallHistory { is_recording: true, payloads: false, max_age_ms: 9 });
        let features = Features { tools: [("a".to_owned(), tool)].into(), call_history };
        let encoded = b"\x01\x01a\x01n\x01d\x01k\x01\x01i\x01o\x01s\x01r\x01\x01\x01\x00\x09";

        let stored = [&[11, 1, 7][..], encoded].concat();
        let machine = from_sections(vec![postcard::from_bytes(&stored).unwrap()]);
        assert_eq!(machine.queries[&7].features, features);
        assert_eq!(postcard::to_vec(&into_sections(machine).pop().unwrap()).unwrap(), stored);

        let command = SetQueries::command(7, TypeQueries { features, ..TypeQueries::default() });
        let proposal = Proposal::new(&command);
        assert_eq!(proposal.as_bytes()[..3], [1, 29, 7]);
        assert!(proposal.as_bytes().ends_with(encoded));
        assert_eq!(command.needs_version(), 14);
        assert_eq!(proposal.command(), Ok(command));
    }
}
