//! Keeps a released permit until the losers of the races under it have cleaned up. A race returns before they have.

use super::{
    deferred::Deferred, held_limits::covers, history::History, host::HostLink, pacing::Pacing,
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
    for returned in state.returned_permits.iter_mut() {
        let Some(release) = &returned.release else { continue };
        let has_lost = |name: &str| {
            history.decisions.has_lost(name, 0, |race| race.entry() < release.entries)
                && covers(history, &release.limit, name)
        };
        // Sleeps, signals and shielded children do not count, because they could keep the permit forever.
        let is_working = |it: &Pending| match it.kind {
            Kind::Call | Kind::Child if it.stop.is_some() => {
                state.unanswered.running().any(|sent| sent.1 == it.name && returned.covers(sent))
            }
            Kind::Step if it.state == Phase::Queued => {
                it.peer.as_ref() != Some(&returned.permit.actor)
            }
            kind => matches!(kind, Kind::Step | Kind::Call),
        };
        if state.waiting.iter().any(|it| has_lost(&it.name) && is_working(it)) {
            continue;
        }
        let has_passed_journal =
            history.is_replayed() && history.order.first_unreleased().is_none();
        let may_continue = !host.is_idle()
            && (release.execution != state.executions && !has_passed_journal
                || history.awaited_outcomes().any(|it| has_lost(&it.name))
                || deferred.iter().any(|it| has_lost(&it.request.name))
                || pacing.follows_loser() && host.may_react(cx));
        if !may_continue {
            returned.end_clean_up(cx);
        }
    }
}
