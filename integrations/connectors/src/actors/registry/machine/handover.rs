//! Finds changes that hand a log to another source without its position. It uses no clock and no I/O.

use callboard::Result;
use callboard_connect_api::{Connector, Kind, Position, Registry};

use super::invalid;

/// Returns true if two sources take events from the same kind of broker to the same type or channel.
fn have_same_target(a: &Connector, b: &Connector) -> bool {
    [a.kind, b.kind] == [Kind::Source; 2]
        && (&a.system, &a.broker) == (&b.system, &b.broker)
        && ["type", "channel"].iter().all(|field| a.definition[field] == b.definition[field])
}

/// Returns true if two sources with the same target read the same queue, or at least one log with the same name.
pub(super) fn overlap(a: &Connector, b: &Connector) -> bool {
    have_same_target(a, b)
        && (a.definition[&a.broker] == b.definition[&b.broker]
            || a.logs().0.values().any(|log| b.logs().number(log).is_some()))
}

/// Returns true if the source with this id reads the log. The id survives updates and renames.
fn reads(registry: &Registry, uid: &str, log: &str) -> bool {
    registry.connectors.values().any(|it| it.uid == uid && it.logs().number(log).is_some())
}

/// Fails if a log moves from one source to another with the same target. The new source would begin at its own
/// `start`, and so repeat or skip events.
pub(super) fn check(before: &Registry, after: &Registry, prune: bool) -> Result<()> {
    for (name, new) in &after.connectors {
        let gained = new.logs().0.into_values().filter(|log| !reads(before, &new.uid, log));
        for log in gained {
            let former = before.connectors.iter().find(|(_, old)| {
                have_same_target(old, new)
                    && old.logs().number(&log).is_some()
                    && !reads(after, &old.uid, &log)
            });
            let Some((old_name, old)) = former else { continue };
            // Released versions let a source change its only topic, whatever the other sources do.
            let is_plain_update = !prune && old.logs().0.len() == 1 && new.logs().0.len() == 1;
            let start = new.seek.as_ref().map(|it| &it.to);
            let takes_offsets = old.paused && matches!(start, Some(Position::Group(_)));
            if is_plain_update || takes_offsets {
                continue;
            }
            let can_rename = !before.connectors.values().any(|it| it.uid == new.uid)
                && !after.connectors.values().any(|it| it.uid == old.uid);
            let advice = if can_rename {
                format!("add `renamed_from: {old_name}`")
            } else {
                format!("pause {old_name}, and set `start: {{group: NAME}}` to its lag_group")
            };
            return Err(invalid(format!(
                "source {name:?} would take over {log} from {old_name} without its position; {advice}, or to start \
                 over, remove {log} or all of {old_name} first"
            )));
        }
    }
    Ok(())
}
