//! Warns of signals that have no effect, although their senders got an acknowledgement.

use super::{history::History, lifecycle::warn};
use crate::{
    context::Context,
    journal::{Kind, label, races_of},
    pending::{Pending, Phase},
    state::RunState,
};

/// Limits the work for one stop.
const CHECKED_MAX: usize = 16;
const SIGNAL_OVERTAKEN: &str = "SIGNAL_OVERTAKEN";

/// Checks the operations that the function is about to stop. A signal that their branch has received is not unread, so
/// nothing else shows that its work is incomplete.
pub(super) fn check_stopped(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    is_stopped: impl Fn(&Pending) -> bool,
) {
    let unfinished = state.waiting.iter().filter(|it| is_work(it.kind) && it.stop.is_none());
    let dropped = unfinished
        .filter(|it| is_stopped(it))
        .take(CHECKED_MAX)
        .find_map(|it| Some((preceding_signal(history, it)?, it)));
    let Some((signal, pending)) = dropped else { return };
    let operation = label(pending.kind, &pending.name, &pending.target);
    let text = match pending.state {
        Phase::Queued => format!(
            "the function has received the signal {signal:?}, and has then stopped {operation} before its permit came. \
             Acquire the permit before the wait for the signal, or let the branch finish its work"
        ),
        _ => format!(
            "the function has received the signal {signal:?}, and has then stopped {operation}, with or without its effect. \
             Let the branch finish its work, or shield it"
        ),
    };
    warn(cx, state, "STEP_NOT_AWAITED", text);
}

/// Returns the warning for the operations that a race stops or refuses. Any signal in the scope of their branch counts.
pub(super) fn of_losers<'a>(
    history: &History,
    operations: impl Iterator<Item = (Kind, &'a str)>,
    has_lost: impl Fn(&str) -> bool,
) -> Option<String> {
    let work = operations.filter(|(kind, name)| is_work(*kind) && has_lost(name));
    work.take(CHECKED_MAX).find_map(|(kind, name)| {
        let mut branches = races_of(name).map(|(race, branch)| format!("{race}/{branch}"));
        let loser = branches.find(|it| has_lost(it))? + "/";
        let received = history.in_scope(&loser).filter(|(_, it)| it.arrived_at.is_some());
        let (signal, _) = received.max_by_key(|(_, it)| it.ended)?;
        Some(format!(
            "a branch has received the signal {signal:?}, and has lost its race before it finished the {kind} {name:?}. If \
             the signal's work must finish, shield it, or do it after the race"
        ))
    })
}

pub(super) fn report(cx: &mut Context<'_>, state: &mut RunState, warning: Option<String>) {
    if let Some(text) = warning {
        warn(cx, state, "STEP_NOT_AWAITED", text);
    }
}

/// Checks that the deployed code still declares each unread signal.
pub(super) fn check_unread(cx: &mut Context<'_>, state: &mut RunState) {
    let is_removed = |name: &&String| !cx.signals.is_empty() && !cx.signals.contains(name);
    let Some(name) = state.unread.keys().find(is_removed) else { return };
    let text = format!(
        "the run has an unread signal {name:?}, which the deployed code does not declare. If you have renamed the signal, \
         wait for the old name too, or send it again with the new name"
    );
    warn(cx, state, "SIGNAL_REMOVED", text);
}

/// Checks a function that has returned.
pub(super) fn check_overtaken(cx: &mut Context<'_>, state: &mut RunState, history: &History) {
    let Some((unread, later)) = history.signals.find_overtaken() else { return };
    let text = format!(
        "the function has returned without a signal {unread:?} that arrived before the signal {later:?}, which it has \
         received. To handle signals in their order, race them in one loop, and do each one's work after the race"
    );
    warn(cx, state, SIGNAL_OVERTAKEN, text);
}

/// Checks a run that completes.
pub(super) fn check_completed(cx: &mut Context<'_>, state: &mut RunState) {
    let is_reported = state.warnings.iter().any(|it| it.reason == SIGNAL_OVERTAKEN);
    let Some(name) = state.unread.keys().next().filter(|_| !is_reported) else { return };
    let text = format!(
        "the function has returned without receiving a signal {name:?}. If every signal must be handled, return directly \
         after a wait that finds none, or use `restart`"
    );
    warn(cx, state, "SIGNAL_UNREAD", text);
}

fn is_work(kind: Kind) -> bool {
    kind.has_effect() || kind == Kind::Limit
}

/// The node does not know the branches of the language, so it takes the latest outcome in the operation's own scope. An
/// outer scope would also have the signal that precedes a race between the operation and its timeout.
fn preceding_signal<'a>(history: &'a History, pending: &Pending) -> Option<&'a str> {
    let scope = pending.name.rfind('/').map_or("", |at| &pending.name[..=at]);
    let ended = history.in_scope(scope).filter(|(_, it)| it.ended.is_some());
    // If a sleep or a step of the same scope has ended since, the function has probably stopped a slow operation on purpose.
    let is_rival = |kind| kind != Kind::Signal && pending.state != Phase::Queued;
    let earlier = ended.filter(|(_, it)| it.ended_at <= pending.since || is_rival(it.kind));
    let (name, latest) = earlier.max_by_key(|(_, it)| it.ended)?;
    latest.arrived_at.map(|_| name)
}
