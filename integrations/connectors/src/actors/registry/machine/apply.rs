//! Creates, updates, renames and prunes connectors. It uses no clock and no I/O.

use std::collections::BTreeSet;

use callboard::Result;
use callboard_connect_api::{Applied, Change, Connector, Kind, Logs, Registry, Storage};

use super::{delete, handover, invalid, store};
use crate::definition::validation::Wanted;

/// The maximum number of connectors in a cluster.
const CONNECTORS_MAX: usize = 500;

/// Applies the definitions of one request. After an error, the registry must be discarded.
pub(in crate::actors) fn apply(
    registry: &mut Registry,
    wanted: Vec<Wanted>,
    prune: bool,
    now_ms: i64,
) -> Result<Vec<Applied>> {
    let before = registry.clone();
    let names: BTreeSet<_> = wanted.iter().map(|it| it.name.clone()).collect();
    let systems: BTreeSet<_> = wanted.iter().map(|it| it.connector.system.clone()).collect();
    let mut renamed = BTreeSet::new();
    let mut changes = Vec::new();
    for definition in &wanted {
        if let Some(old) = rename(registry, definition, &names)? {
            renamed.insert(definition.name.clone());
            changes.push(old);
        }
    }
    for definition in wanted.iter().filter(|it| !registry.connectors.contains_key(&it.name)) {
        check_is_no_former_name(registry, definition, &names)?;
    }
    let pruned = (registry.connectors.iter())
        .filter(|(name, it)| prune && systems.contains(&it.system) && !names.contains(*name));
    for name in pruned.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        changes.push(delete(registry, &name)?);
    }
    for definition in wanted {
        let applied = create_or_update(registry, definition, now_ms)?;
        let change = if renamed.contains(&applied.name) { Change::Renamed } else { applied.change };
        changes.push(Applied { change, ..applied });
    }
    handover::check(&before, registry, prune)?;
    Ok(changes)
}

/// Moves the source `renamed_from` to its new name, unless that was done before. Returns the deletion of the old name.
fn rename(
    registry: &mut Registry,
    new: &Wanted,
    names: &BTreeSet<String>,
) -> Result<Option<Applied>> {
    let name = &new.name;
    let Some(from) = &new.renamed_from else { return Ok(None) };
    if registry.renames.get(name).is_some_and(|it| it.renamed_from.as_ref() == Some(from)) {
        return Ok(None);
    }
    let old = registry.connectors.get(from).cloned();
    let problem = |text: &str| Err(invalid(format!("source {name:?}: renamed_from: {text}")));
    if registry.connectors.contains_key(name) {
        return match old {
            Some(_) if names.contains(from) => problem(&format!(
                "both {from} and {name} exist; to swap two names, first rename one source to a third name"
            )),
            Some(_) => problem(&format!("both {from} and {name} exist; delete one of them first")),
            None => Ok(None),
        };
    }
    if names.contains(from) {
        return problem(&format!("{from} is still defined; remove its definition"));
    }
    if old.as_ref().is_some_and(|it| (it.kind, &it.system) != (Kind::Source, &new.connector.system))
    {
        return problem(&format!("{from} is not a source in the system {}", new.connector.system));
    }
    // The old source may have been deleted, or the cluster may be new. A source with the same events and
    // target suggests a misspelled `renamed_from` instead.
    if let (None, Some(twin)) = (&old, twin(registry, new, names)) {
        return problem(&format!(
            "there is no source {from:?}, but {twin} has the same events and target"
        ));
    }
    // A later source with the old name must not share the cursors. No name contains a tilde.
    let vacated = Storage { key: format!("{from}~{}", registry.version), renamed_from: None };
    let key =
        registry.renames.insert(from.clone(), vacated).map_or_else(|| from.clone(), |it| it.key);
    registry.renames.insert(name.clone(), Storage { key, renamed_from: Some(from.clone()) });
    let Some(old) = old else { return Ok(None) };
    registry.connectors.insert(name.clone(), old);
    delete(registry, from).map(Some)
}

/// Returns a stored source that the request lacks, and that delivers the same events to the same target as `new`.
fn twin<'a>(registry: &'a Registry, new: &Wanted, names: &BTreeSet<String>) -> Option<&'a String> {
    let new = &new.connector;
    let predecessor = registry.connectors.iter().find(|(name, old)| {
        !names.contains(*name)
            && handover::overlap(old, new)
            && ["action", "filter"]
                .iter()
                .all(|field| old.definition[field] == new.definition[field])
    });
    predecessor.map(|(name, _)| name)
}

/// Refuses a file from before a rename, which would create a second source for the same events.
fn check_is_no_former_name(
    registry: &Registry,
    new: &Wanted,
    names: &BTreeSet<String>,
) -> Result<()> {
    let name = &new.name;
    let successor = registry.connectors.iter().find(|(other, it)| {
        !names.contains(*other)
            && registry.renames.get(*other).is_some_and(|it| it.renamed_from.as_ref() == Some(name))
            && handover::overlap(it, &new.connector)
    });
    let Some((successor, _)) = successor else { return Ok(()) };
    Err(invalid(format!(
        "source {name:?} was renamed to {successor}, and both would deliver the same events; to undo the rename, add \
         `renamed_from: {successor}`"
    )))
}

fn create_or_update(registry: &mut Registry, wanted: Wanted, now_ms: i64) -> Result<Applied> {
    let Wanted { name, connector: mut new, renamed_from } = wanted;
    let key = registry.renames.get(&name).map(|it| it.key.clone());
    new.stored_as = key.or_else(|| renamed_from.map(|_| name.clone()));
    let Some(old) = registry.connectors.get(&name).cloned() else {
        if registry.connectors.len() >= CONNECTORS_MAX {
            return Err(invalid(format!("a cluster can have at most {CONNECTORS_MAX} connectors")));
        }
        return Ok(store(registry, &name, new));
    };
    // Names are global, so this is probably another team's connector, or a forgotten --system.
    if (old.kind, &old.system) != (new.kind, &new.system) {
        return Err(invalid(format!(
            "the name {name:?} belongs to a {} in the system {}; choose another name, or delete that connector",
            old.kind, old.system
        )));
    }
    let mut updated =
        Connector { uid: old.uid.clone(), generation: old.generation, paused: old.paused, ..new };
    if old.broker == updated.broker {
        let start = updated.seek.clone();
        keep_positions(&name, &old, &mut updated)?;
        // A changed `start` applies only to logs that still wait for their start time, and never replaces an admin's seek.
        if old.definition["start"] != updated.definition["start"]
            && updated.seek.as_ref().is_none_or(|seek| seek.serial == 0)
            && forget_future_starts(&mut updated, now_ms)
        {
            updated.seek = start;
        }
    }
    Ok(store(registry, &name, updated))
}

/// Keeps the numbers and positions of the logs that both definitions read. Only added logs get the start position.
fn keep_positions(name: &str, old: &Connector, new: &mut Connector) -> Result<()> {
    let new_logs = new.logs();
    let mut logs = old.logs();
    logs.0.retain(|_, log| new_logs.number(log).is_some());
    if logs.0.is_empty() {
        return Ok(());
    }
    new.starts.clone_from(&old.starts);
    new.starts.retain(|id, _| logs.0.contains_key(&Logs::split(*id).0));
    let added: Vec<_> = new_logs.0.into_values().filter(|log| logs.number(log).is_none()).collect();
    let pending_seek = old.seek.clone().filter(|seek| seek.serial > 0);
    if pending_seek.is_some() && !added.is_empty() {
        return Err(invalid(format!(
            "a seek of {name} is pending; add topics after it has connected"
        )));
    }
    let free_numbers: Vec<_> =
        (0..).filter(|it| !logs.0.contains_key(it)).take(added.len()).collect();
    logs.0.extend(free_numbers.into_iter().zip(added));
    // `new.seek` holds the start position, which stays only while a log lacks its offsets.
    if pending_seek.is_some() || logs.0.keys().all(|log| new.starts_of(*log).next().is_some()) {
        new.seek = pending_seek;
    }
    new.seek_error.clone_from(&old.seek_error);
    new.set_logs(logs);
    Ok(())
}

/// Removes the positions of the logs that still wait for their start time. Returns true if there were any.
///
/// A log that was moved by a seek has started, even if the seek was to a future time.
fn forget_future_starts(connector: &mut Connector, now_ms: i64) -> bool {
    let is_waiting = |log: &u32| {
        connector.starts_of(*log).all(|it| it.serial == 0 && it.not_before_ms > Some(now_ms))
    };
    let waiting: Vec<_> = connector.logs().0.into_keys().filter(is_waiting).collect();
    connector.starts.retain(|id, _| !waiting.contains(&Logs::split(*id).0));
    !waiting.is_empty()
}
