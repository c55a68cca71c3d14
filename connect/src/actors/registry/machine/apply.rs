//! Creates, updates, renames and prunes connectors. It uses no clock and no I/O.

use std::collections::BTreeSet;

use callboard::Result;
use callboard_connect_api::{Applied, Change, Connector, Kind, Logs, Registry, Seek, Storage};

use super::{delete, invalid, store};

/// The maximum number of connectors in a cluster.
const CONNECTORS_MAX: usize = 500;

/// A valid definition.
pub(crate) struct Wanted {
    pub(crate) name: String,
    /// The connector as it would be if it were new.
    pub(crate) connector: Connector,
    pub(crate) renamed_from: Option<String>,
}

/// Applies the definitions of one request. After an error, the registry must be discarded.
pub(crate) fn apply(
    registry: &mut Registry,
    wanted: Vec<Wanted>,
    prune: bool,
    now_ms: i64,
) -> Result<Vec<Applied>> {
    let names: BTreeSet<_> = wanted.iter().map(|it| it.name.clone()).collect();
    let systems: BTreeSet<_> = wanted.iter().map(|it| it.connector.system.clone()).collect();
    let mut renamed = BTreeSet::new();
    let mut changes = Vec::new();
    for it in &wanted {
        if let Some(old) = rename(registry, it, &names)? {
            renamed.insert(it.name.clone());
            changes.push(old);
        }
    }
    for it in wanted.iter().filter(|it| !registry.connectors.contains_key(&it.name)) {
        check_is_new(registry, it, &names, prune)?;
    }
    let pruned = (registry.connectors.iter())
        .filter(|(name, it)| prune && systems.contains(&it.system) && !names.contains(*name));
    for name in pruned.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        changes.push(delete(registry, &name)?);
    }
    for it in wanted {
        let applied = create_or_update(registry, it, now_ms)?;
        let change = if renamed.contains(&applied.name) { Change::Renamed } else { applied.change };
        changes.push(Applied { change, ..applied });
    }
    Ok(changes)
}

/// Gives a source the place of its `renamed_from`, unless that has happened before. Returns the end of the old name.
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
    // The old source may have been deleted, or the cluster may be new. A twin suggests a misspelled name instead.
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
    let fields = [new.broker.as_str(), "type", "action", "channel", "filter"];
    let found = registry.connectors.iter().find(|(name, old)| {
        !names.contains(*name)
            && (old.kind, new.kind, &old.system) == (Kind::Source, Kind::Source, &new.system)
            && fields.iter().all(|field| old.definition[field] == new.definition[field])
    });
    found.map(|(name, _)| name)
}

/// Refuses to replace a source of a log by its twin, which would deliver the whole log again.
fn check_is_new(
    registry: &Registry,
    new: &Wanted,
    names: &BTreeSet<String>,
    prune: bool,
) -> Result<()> {
    let would_replay = prune && new.connector.log.is_some() && new.renamed_from.is_none();
    match twin(registry, new, names).filter(|_| would_replay) {
        Some(old) => Err(invalid(format!(
            "source {:?} would replace {old} without its position; add `renamed_from: {old}`, or delete {old} first \
             to start over",
            new.name
        ))),
        None => Ok(()),
    }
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
        if is_rescheduled(&old, &updated, now_ms) {
            updated.seek = start.map(|start| Seek { serial: registry.version + 1, ..start });
        }
    }
    Ok(store(registry, &name, updated))
}

/// Keeps the numbers and positions of the logs that both definitions read. Only added logs get the start position.
fn keep_positions(name: &str, old: &Connector, new: &mut Connector) -> Result<()> {
    let wanted = new.logs();
    let mut logs = old.logs();
    logs.0.retain(|_, log| wanted.number(log).is_some());
    if logs.0.is_empty() {
        return Ok(());
    }
    new.starts.clone_from(&old.starts);
    new.starts.retain(|id, _| logs.0.contains_key(&Logs::split(*id).0));
    let added: Vec<_> = wanted.0.into_values().filter(|log| logs.number(log).is_none()).collect();
    let pending = old.seek.clone().filter(|seek| seek.serial > 0);
    if pending.is_some() && !added.is_empty() {
        return Err(invalid(format!(
            "a seek of {name} is pending; add topics after it has connected"
        )));
    }
    let free: Vec<_> = (0..).filter(|it| !logs.0.contains_key(it)).take(added.len()).collect();
    logs.0.extend(free.into_iter().zip(added));
    if pending.is_some() || logs.0.keys().all(|log| new.starts_of(*log).next().is_some()) {
        new.seek = pending;
    }
    new.seek_error.clone_from(&old.seek_error);
    new.set_logs(logs);
    Ok(())
}

/// Returns true if `start` has changed while the source is still waiting for its former start time.
fn is_rescheduled(old: &Connector, new: &Connector, now_ms: i64) -> bool {
    old.definition["start"] != new.definition["start"]
        && !new.starts.is_empty()
        && new.starts.values().all(|it| it.not_before_ms.is_some_and(|time| time > now_ms))
}
