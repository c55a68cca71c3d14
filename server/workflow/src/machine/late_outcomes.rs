//! Stops operations that have ended, but whose outcomes the function had not received when it stopped them.
//!
//! A timer can fire after the event that makes the function stop it, for example while no host runs. The function must see
//! what a prompt stop would have caused.

use super::history::History;
use crate::{
    context::Context,
    journal::{Entry, Event},
};

/// Records a stop for each such outcome that `is_stopped`.
pub(super) fn stop(cx: &mut Context<'_>, history: &History, is_stopped: impl Fn(&Entry) -> bool) {
    if cx.has_old_nodes {
        return;
    }
    for outcome in history.unfixed_outcomes().filter(|it| it.is_replaceable() && is_stopped(it)) {
        let name = outcome.name.clone();
        cx.record(Entry { name, before: history.position(), ..Entry::new(Event::Stopped) });
    }
}
