//! Keeps a released permit until the losers of the races under it have cleaned up. A race returns before they have.

use callboard_types::limits;

use super::{
    deferred::Deferred, held_limits::covers, history::History, host::HostLink, lifecycle::warn,
    pacing::Pacing,
};
use crate::{
    context::Context,
    journal::Kind,
    pending::{Pending, Phase},
    state::RunState,
};

/// Ends the waits for the clean-ups that are over.
pub(super) fn check(
    cx: &mut Context<'_>,
    state: &mut RunState,
    (history, deferred): (&History, &Deferred),
    (host, pacing): (&mut HostLink, &Pacing),
) {
    let mut unprotected = None;
    for returned in state.returned_permits.iter_mut() {
        let Some(release) = &returned.release else { continue };
        let has_lost = |name: &str| {
            history.decisions.has_lost(name, 0, |race| race.entry() < release.entries)
                && covers(history, &release.limit, name)
        };
        // Long sleeps, signals and shielded children do not count, because they could keep the permit forever.
        let deadline =
            returned.returned_at().saturating_add_unsigned(limits::CLEAN_UP_PERMIT_WAIT_MAX_MS);
        let is_working = |it: &Pending| match it.kind {
            Kind::Call | Kind::Child if it.stop.is_some() => {
                state.unanswered.running().any(|sent| sent.1 == it.name && returned.covers(sent))
            }
            Kind::Step if it.state == Phase::Queued => {
                it.peer.as_ref() != Some(&returned.permit.actor)
            }
            Kind::Sleep => it.due_at.is_none_or(|at| at <= deadline),
            kind => matches!(kind, Kind::Step | Kind::Call),
        };
        if state.waiting.iter().any(|it| has_lost(&it.name) && is_working(it)) {
            continue;
        }
        let may_continue = !host.is_idle()
            && (release.execution != state.executions && !history.is_consumed()
                || history.awaited_outcomes().any(|it| has_lost(&it.name))
                || deferred.iter().any(|it| has_lost(&it.request.name))
                || pacing.follows_loser() && host.may_react(cx));
        if !may_continue {
            let is_clean_up = |it: &&Pending| {
                it.stop.is_none() && it.state != Phase::Queued && has_lost(&it.name)
            };
            unprotected =
                state.waiting.iter().find(is_clean_up).map(|it| it.name.clone()).or(unprotected);
            returned.end_clean_up(cx);
        }
    }
    if let Some(name) = unprotected {
        let text = format!(
            "the function has released a limit while {name:?}, the clean-up of a race's loser, was waiting. The rest of that \
             clean-up may overlap the next holder. Move it behind the race"
        );
        warn(cx, state, "PERMIT_MISSING", text);
    }
}
