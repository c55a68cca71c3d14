//! Warns of a child that waits for a limit of which its parent holds a permit. If parents hold all permits, none of them ends.

use std::collections::BTreeSet;

use super::lifecycle::{warn, warn_parents};
use crate::{
    context::Context,
    pending::{Pending, Phase},
    state::RunState,
    value::{Address, Metadata, digest},
};

/// The metadata entry with the value for a child's [`RunState::inherited_limits`], separated by commas.
const LIMITS_ENTRY: &str = "callboard-run-limits";
const LIMITS_MAX: usize = 32;
const FINGERPRINT_BYTES: usize = 8;
pub(super) const REASON: &str = "PERMIT_HELD_BY_PARENT";

fn fingerprint(limiter: &Address) -> String {
    digest(&[&limiter.system, &limiter.r#type, &limiter.key])[..FINGERPRINT_BYTES].to_owned()
}

/// Adds the limits that this run and its ancestors hold to the metadata of a child's start.
pub(super) fn pass_on(cx: &Context<'_>, state: &RunState, metadata: &mut Metadata) {
    let own = state.permits.iter().map(|it| fingerprint(&it.actor));
    let held = BTreeSet::from_iter(own.chain(state.inherited_limits.iter().cloned()));
    if !held.is_empty() && !cx.has_old_nodes {
        let listed = Vec::from_iter(held.into_iter().take(LIMITS_MAX));
        metadata.insert(LIMITS_ENTRY.into(), listed.join(","));
    }
}

/// Removes those limits from the metadata of a start.
pub(super) fn take(metadata: &mut Metadata) -> Vec<String> {
    let listed = metadata.remove(LIMITS_ENTRY).unwrap_or_default();
    let fingerprints = listed.split(',').filter(|it| it.len() == FINGERPRINT_BYTES);
    fingerprints.take(LIMITS_MAX).map(String::from).collect()
}

/// Checks a run that is being suspended, and has therefore found no free permit.
pub(super) fn check(cx: &mut Context<'_>, state: &mut RunState) {
    let is_inherited = |it: &&Pending| {
        it.state == Phase::Queued
            && it.limit.is_some_and(|(concurrency, ..)| concurrency > 0)
            && it.peer.as_ref().is_some_and(|it| state.inherited_limits.contains(&fingerprint(it)))
    };
    let Some(Pending { name, .. }) = state.waiting.iter().find(is_inherited) else { return };
    let [_, workflow, id] = cx.actor;
    let text = format!(
        "{name:?} of the child {workflow}/{id} waits for a limit of which a parent held a permit when it started its child. \
         If parents hold all permits, they wait forever. Use `release` before `child`, or another key"
    );
    report(cx, state, text);
}

/// Gives the warning to the run, and to the ancestors that may hold the permit.
pub(super) fn report(cx: &mut Context<'_>, state: &mut RunState, text: String) {
    let count = state.warnings.len();
    warn(cx, state, REASON, text.clone());
    if state.warnings.len() > count && !state.inherited_limits.is_empty() {
        warn_parents(cx, state, REASON, text);
    }
}
