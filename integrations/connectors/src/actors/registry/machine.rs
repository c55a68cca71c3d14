//! The changes to the registry of connectors. It uses no clock and no I/O.

pub(super) mod apply;
mod handover;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use callboard::{Code, Error, Result};
use callboard_connect_api::{
    Applied, Change, Connector, Logs, Position, Registry, Seek, SeekRequest, Start,
};
use serde::{Deserialize, Serialize};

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
        connector.generation = registry.version;
        connector.seek_error = None;
    }
    let generation = connector.generation;
    registry.connectors.insert(name.to_owned(), connector);
    Applied { name: name.to_owned(), change, generation }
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
    let SeekRequest { name, to, partition, topic } = request.clone();
    let connector = find(registry, &name)?;
    if connector.log.is_none() {
        return Err(invalid(format!(
            "{name} does not read a log, such as a Kafka topic, so it has no position"
        )));
    }
    let logs = connector.logs();
    let needs_topic =
        logs.0.len() > 1 && (partition.is_some() || matches!(to, Position::Offset(_)));
    if topic.as_ref().map_or(needs_topic, |topic| logs.number(topic).is_none()) {
        let names: Vec<_> = logs.0.into_values().collect();
        return Err(invalid(format!(
            "choose one of the topics of {name} with --topic: {}",
            names.join(", ")
        )));
    }
    // Only a seek that sets every partition and cannot be rejected may replace an unresolved one.
    let can_be_rejected = matches!(to, Position::Offset(_) | Position::Group(_));
    if connector.seek.is_some() && (partition.is_some() || topic.is_some() || can_be_rejected) {
        return Err(invalid(format!(
            "an earlier seek or start of {name} is pending; wait until it has connected"
        )));
    }
    let seek = Some(Seek { serial: registry.version + 1, to, partition, topic });
    Ok(store(registry, &name, Connector { seek, ..connector }))
}

/// A recreated log may have fewer partitions. If the others return, the seek applies to them too.
fn restart_vanished(starts: &mut BTreeMap<u32, Start>, resolved: &BTreeMap<u32, Start>) {
    for (id, start) in starts {
        if let Some(first) = resolved.get(&Logs::id(Logs::split(*id).0, 0)) {
            *start = Start { offset: 0, gaps: None, ..first.clone() };
        }
    }
}

/// Stores the first answer to a seek, so that all processes agree on where `latest` was. Returns false for later answers.
pub(super) fn resolve(registry: &mut Registry, answer: Resolved) -> Result<bool> {
    let connector = registry.connectors.get_mut(&answer.name);
    let Some(connector) = connector.filter(|it| it.generation == answer.generation) else {
        return Ok(false);
    };
    registry.version += 1;
    connector.generation = registry.version;
    let seek = connector.seek.take();
    match answer.starts {
        Ok(starts) => {
            if seek.is_some_and(|it| it.partition.is_none()) {
                restart_vanished(&mut connector.starts, &starts);
            }
            connector.starts.extend(starts);
        }
        Err(cause) => connector.seek_error = Some(cause),
    }
    if registry.connectors.values().map(|it| it.starts.len()).sum::<usize>() > PARTITIONS_MAX {
        return Err(invalid(format!(
            "all sources together can have at most {PARTITIONS_MAX} partitions"
        )));
    }
    Ok(true)
}
