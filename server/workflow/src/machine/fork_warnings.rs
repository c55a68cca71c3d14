//! Finds what a fork's copy of the journal may not tell about the outside world.

use std::collections::BTreeMap;

use super::errors::has_effect;
use crate::{
    journal::{Entry, Event},
    state::Status,
};

/// Returns the reason and the message of each warning. `copied` and `rest` are the parts of the source's journal.
pub(super) fn find(
    source: &str,
    status: Status,
    (copied, rest): (&[Entry], &[Entry]),
) -> Vec<(&'static str, String)> {
    let mut warnings = Vec::new();
    if let Some(name) = omitted_signal(copied, rest) {
        let text = format!(
            "the fork lacks the signals that the run {source:?} had not received at that point, such as {name:?}. That \
             run's timeline has their values, so send those again that the fork needs"
        );
        warnings.push(("SIGNAL_NOT_COPIED", text));
    }
    if let Some(name) = handler(copied, rest) {
        let text = format!(
            "the run {source:?} has run {name:?} after an error. If that has reversed a copied operation, terminate this \
             fork, and fork before that operation"
        );
        warnings.push(("SOURCE_MAY_COMPENSATE", text));
    } else if let Some(entry) = copied.iter().find(|it| it.undo && !status.is_finished()) {
        let text = format!(
            "the run {source:?} was unfinished when it was forked, and compensates the copied operation {:?} if it fails. \
             Terminate that run to prevent this",
            entry.name
        );
        warnings.push(("SOURCE_MAY_COMPENSATE", text));
    }
    if let Some(entry) = copied.iter().find(|it| it.undo && status == Status::Completed) {
        let text = format!(
            "if this fork fails or is cancelled, it compensates the copied operation {:?}, on which the completed run \
             {source:?} relies. To end the fork without that, terminate it",
            entry.name
        );
        warnings.push(("FORK_MAY_COMPENSATE", text));
    }
    warnings
}

/// Returns the name of a signal that no copied operation has received.
fn omitted_signal<'a>(copied: &'a [Entry], rest: &'a [Entry]) -> Option<&'a str> {
    let mut unread = BTreeMap::<&str, i64>::new();
    for signal in copied.iter().chain(rest).filter(|it| it.event == Event::Signal) {
        *unread.entry(&signal.name).or_default() += 1;
    }
    for wait in copied.iter().filter(|it| it.has_received_signal()) {
        *unread.entry(&wait.target).or_default() -= 1;
    }
    unread.into_iter().find(|(_, count)| *count > 0).map(|(name, _)| name)
}

/// Returns an operation that may be a compensation which the function has run itself.
fn handler<'a>(copied: &[Entry], rest: &'a [Entry]) -> Option<&'a str> {
    copied.iter().find(|it| has_effect(it))?;
    let is_cancelled = rest.iter().any(|it| it.event == Event::Cancelled);
    let follows_error =
        |it: &Entry| it.after_error >= copied.len() as u64 || it.shielded && is_cancelled;
    let mut effects = rest.iter().filter(|it| has_effect(it) && !it.repeatable);
    effects.find(|it| follows_error(it)).map(|it| it.name.as_str())
}
