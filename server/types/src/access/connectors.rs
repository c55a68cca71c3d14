//! Protects the actors in which `callboard-connect` keeps its definitions and cursors.
//!
//! A definition makes a process send secrets to a host, and a cursor calls internal actions. A rule such as "may call
//! everything" must therefore not include these actors.

use super::{Part, Permission, Role, Rule, Target};

/// The system of the connectors' definitions and status.
pub(super) const SYSTEM: &str = "callboard.connect";
/// The start of the names of the types that connector processes register in users' systems.
const TYPE_PREFIX: &str = "callboard.connect.";

/// Returns true for the types of the sources' cursors.
#[must_use]
pub fn is_connector_type(name: &str) -> bool {
    name.starts_with(TYPE_PREFIX)
}

/// Returns true if a matching allow rule does not count, because it reaches [`SYSTEM`] only through a wildcard.
pub(super) fn is_too_broad(rule: &Rule, permission: Permission, target: &Target<'_>) -> bool {
    target.system == Part::One(SYSTEM)
        && rule.role != Role::Admin
        && permission != Permission::View
        && rule.system.as_str() != SYSTEM
}

/// Returns true if the request also needs the permission to host [`SYSTEM`].
pub(super) fn is_for_connector_processes(permission: Permission, target: &Target<'_>) -> bool {
    matches!(target.actor_type, Part::One(name) if is_connector_type(name))
        && matches!(permission, Permission::Call | Permission::Schedule | Permission::Host)
}
