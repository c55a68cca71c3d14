//! The changes to the registry of connectors. It uses no clock and no I/O.

use std::collections::BTreeMap;

use callboard::{Code, Error, Result};
use callboard_connect_api::{Applied, Change, Connector, Registry, Seek, SeekRequest, Start};
use serde::{Deserialize, Serialize};

/// The maximum number of connectors in a cluster.
const CONNECTORS_MAX: usize = 500;

/// The maximum number of partitions of all sources, for which the status must fit into an actor's state.
const PARTITIONS_MAX: usize = 4_096;

/// A process's answer to a pending seek.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Resolved {
    pub(crate) name: String,
    /// The generation of the connector that the answer is for.
    pub(crate) generation: u64,
    /// The offsets, or why the position does not exist.
    pub(crate) starts: Result<BTreeMap<u32, Start>, String>,
}

pub(super) fn invalid(cause: impl std::fmt::Display) -> Error {
    Error::new(Code::InvalidArgument, "INVALID_CONNECTOR", format!("{cause}. Nothing was changed"))
}

fn find(registry: &Registry, name: &str) -> Result<Connector> {
    registry.connectors.get(name).cloned().ok_or_else(|| {
        Error::new(Code::NotFound, "UNKNOWN_CONNECTOR", format!("there is no connector {name:?}"))
    })
}

/// Stores a connector, and gives it a new generation if it has changed.
fn store(registry: &mut Registry, name: &str, mut connector: Connector) -> Applied {
    let change = match registry.connectors.get(name) {
        None => Change::Created,
        Some(old) if *old == connector => Change::Unchanged,
        Some(_) => Change::Updated,
    };
    if change != Change::Unchanged {
        registry.version += 1;
        (connector.generation, connector.seek_error) = (registry.version, None);
    }
    let generation = connector.generation;
    registry.connectors.insert(name.to_owned(), connector);
    Applied { name: name.to_owned(), change, generation }
}

pub(super) fn apply(registry: &mut Registry, name: &str, new: Connector) -> Result<Applied> {
    let Some(old) = registry.connectors.get(name).cloned() else {
        if registry.connectors.len() >= CONNECTORS_MAX {
            return Err(invalid(format!("a cluster can have at most {CONNECTORS_MAX} connectors")));
        }
        return Ok(store(registry, name, new));
    };
    // Names are global, so this is probably another team's connector, or a forgotten --system.
    if (old.kind, &old.system) != (new.kind, &new.system) {
        return Err(invalid(format!(
            "the name {name:?} belongs to a {} in the system {}; choose another name, or delete that connector",
            old.kind, old.system
        )));
    }
    let is_same_log = (&old.broker, &old.log) == (&new.broker, &new.log);
    let has_started = old.seek.is_none_or(|seek| seek.serial > 0);
    let updated = if is_same_log && has_started {
        Connector { definition: new.definition, ..old }
    } else {
        Connector { uid: old.uid, generation: old.generation, paused: old.paused, ..new }
    };
    Ok(store(registry, name, updated))
}

pub(super) fn pause(registry: &mut Registry, name: &str, paused: bool) -> Result<Applied> {
    let connector = Connector { paused, ..find(registry, name)? };
    Ok(store(registry, name, connector))
}

pub(super) fn delete(registry: &mut Registry, name: &str) -> Result<Applied> {
    find(registry, name)?;
    registry.connectors.remove(name);
    registry.version += 1;
    Ok(Applied { name: name.to_owned(), change: Change::Deleted, generation: registry.version })
}

pub(super) fn seek(registry: &mut Registry, request: &SeekRequest) -> Result<Applied> {
    let SeekRequest { ref name, to, partition } = *request;
    let connector = find(registry, name)?;
    if connector.log.is_none() {
        return Err(invalid(format!(
            "{name} does not read a log, such as a Kafka topic, so it has no position"
        )));
    }
    // Only a seek that sets every partition and cannot be rejected may replace an unresolved one.
    let is_offset = matches!(to, callboard_connect_api::Position::Offset(_));
    if connector.seek.is_some() && (partition.is_some() || is_offset) {
        return Err(invalid(format!(
            "an earlier seek or start of {name} is pending; wait until it has connected"
        )));
    }
    let seek = Some(Seek { serial: registry.version + 1, to, partition });
    Ok(store(registry, name, Connector { seek, ..connector }))
}

/// Stores the first answer to a seek, so that all processes agree on where `latest` was. Returns false for later answers.
pub(super) fn resolve(registry: &mut Registry, answer: Resolved) -> Result<bool> {
    let found = registry.connectors.get_mut(&answer.name);
    let Some(connector) = found.filter(|it| it.generation == answer.generation) else {
        return Ok(false);
    };
    registry.version += 1;
    (connector.generation, connector.seek) = (registry.version, None);
    match answer.starts {
        Ok(starts) => connector.starts.extend(starts),
        Err(cause) => connector.seek_error = Some(cause),
    }
    if registry.connectors.values().map(|it| it.starts.len()).sum::<usize>() > PARTITIONS_MAX {
        return Err(invalid(format!(
            "all sources together can have at most {PARTITIONS_MAX} partitions"
        )));
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use callboard_connect_api::Position;

    use super::*;

    /// A registry in format 1, which must stay readable.
    const STORED: &str = r#"{"version": 4, "connectors": {"in": {"kind": "source", "uid": "u", "broker": "kafka",
        "system": "shop", "definition": {}, "generation": 4, "paused": true, "log": "orders", "seek_error": null,
        "seek": {"serial": 4, "to": "latest", "partition": 0}, "starts": {"0": {"serial": 0, "log_id": "t", "offset": 7}}}}}"#;

    #[test]
    fn a_seek_survives_an_update_and_is_resolved_once() {
        let registry: &mut Registry = &mut serde_json::from_str(STORED).unwrap();
        let start = Some(Seek { serial: 0, to: Position::Earliest, partition: None });
        let new = Connector {
            definition: 1.into(),
            paused: false,
            seek: start,
            ..find(registry, "in").unwrap()
        };
        assert!(
            apply(registry, "in", Connector { system: "other".into(), ..new.clone() }).is_err()
        );
        assert_eq!(apply(registry, "in", new).unwrap().generation, 5);
        let stored = &registry.connectors["in"];
        assert_eq!((stored.paused, stored.seek.unwrap().to), (true, Position::Latest));

        for (generation, offset) in [(4, 10), (5, 11), (5, 12)] {
            let starts = Ok([(0, Start { serial: 4, log_id: "t".into(), offset })].into());
            resolve(registry, Resolved { name: "in".into(), generation, starts }).unwrap();
        }
        assert_eq!(registry.connectors["in"].starts[&0].offset, 11);
    }
}
