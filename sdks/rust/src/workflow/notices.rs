//! The reports about code that a replay may not repeat.

use std::panic::Location;

use callboard_proto::host::v1::WorkflowNotice;

const ERROR_NOT_RESTORED: &str = "ERROR_NOT_RESTORED";
pub(super) const FIELD_IGNORED: &str = "FIELD_IGNORED";
const FIELD_NOT_RESTORED: &str = "FIELD_NOT_RESTORED";
const FOREIGN_WAIT: &str = "FOREIGN_WAIT";
const NATIVE_CONCURRENCY: &str = "NATIVE_CONCURRENCY";
const SIGNAL_NOT_AWAITED: &str = "SIGNAL_NOT_AWAITED";
const STEP_DROPPED: &str = "STEP_DROPPED";
const STEP_NOT_AWAITED: &str = "STEP_NOT_AWAITED";
const STEP_NOT_POLLED: &str = "STEP_NOT_POLLED";
const UNREAD_EXCEPTION: &str = "UNREAD_EXCEPTION";
const UNSTABLE_DEFAULT: &str = "UNSTABLE_DEFAULT";
const VALUE_NOT_RESTORED: &str = "VALUE_NOT_RESTORED";

pub(super) fn describe_foreign(function: &str) -> String {
    format!(
        "a future outside a step (such as tokio::time::timeout, tokio::time::sleep, tokio::spawn or a channel) in {function}"
    )
}

/// Blocks the run if the event has overtaken an operation.
pub(super) fn foreign_event(function: &str, overtaken: Option<&str>) -> WorkflowNotice {
    let event = overtaken.map_or_else(
        || "woke the function".to_owned(),
        |name| format!("overtook the operation {name:?}"),
    );
    let message = format!(
        "{} {event}, which a replay cannot repeat; use `sleep`, `race` or the operation's timeout, or move the wait into a step",
        describe_foreign(function)
    );
    WorkflowNotice { blocks: overtaken.is_some(), ..warning(FOREIGN_WAIT, message) }
}

pub(super) fn hidden_wait(function: &str) -> WorkflowNotice {
    let message = format!(
        "a branch inside FuturesUnordered or a similar combinator in {function} may wait for something other than an \
         operation. A lock between branches is harmless, but tokio::time and I/O cannot wake a suspended run; use \
         `sleep`, `race` or a step for those"
    );
    warning(FOREIGN_WAIT, message)
}

pub(super) fn changing_order(function: &str) -> WorkflowNotice {
    let message = format!(
        "{function} polls its branches in a changing order, as futures::stream::select does, and tokio::join!, \
         try_join! and select! without `biased;`. A replay may run them in another order; use `biased;`, futures::join! or \
         `race`"
    );
    warning(NATIVE_CONCURRENCY, message)
}

pub(super) fn open_choice(read: &str, other: &str) -> WorkflowNotice {
    let message = format!(
        "{read:?} and {other:?} had both ended when the function polled them. FuturesUnordered, or tokio::select! without \
         `biased;`, may then choose the other one in a replay; keep polling them, or use `race`"
    );
    warning(NATIVE_CONCURRENCY, message)
}

pub(super) fn polled_signal(name: &str) -> WorkflowNotice {
    let message = format!(
        "the function has polled the wait {name:?} without waiting for it, as `now_or_never` does, which never receives a \
         signal; use `signal_within` with a zero timeout, or `race`"
    );
    warning(SIGNAL_NOT_AWAITED, message)
}

pub(super) fn dropped_step(name: &str) -> WorkflowNotice {
    let message = format!(
        "the body of the step {name:?} may have been dropped before its end. That does not stop spawn_blocking, a spawned \
         task or a request that is already sent, which can therefore end after the undo; use `uninterruptible_step` for \
         such work"
    );
    warning(STEP_DROPPED, message)
}

pub(super) fn unpolled_step(name: &str) -> WorkflowNotice {
    let message = format!(
        "the function keeps the step {name:?} but does not poll it, so its body is paused, and a timeout or a node's restart \
         fails its attempt; poll it together with the other work, drop it, or use `uninterruptible_step`"
    );
    warning(STEP_NOT_POLLED, message)
}

/// Omits the error's message, because callers can read warnings.
pub(super) fn unread_error(
    race: &str,
    branch: &str,
    reason: Option<&str>,
    place: &Location<'_>,
) -> WorkflowNotice {
    let error = reason.unwrap_or("an unexpected error");
    let message = format!(
        "the branch {branch:?} lost the race {race:?}, and returned {error} at {place}; the host's log has the error"
    );
    warning(UNREAD_EXCEPTION, message)
}

pub(super) fn unread_outcome(name: &str, reason: &str) -> WorkflowNotice {
    let message = format!(
        "the operation {name:?} has failed with {reason}, and the function dropped its future without reading the error; \
         await the future"
    );
    warning(UNREAD_EXCEPTION, message)
}

pub(super) fn dropped_clean_up(name: &str) -> WorkflowNotice {
    let message = format!(
        "the shielded operation {name:?} had not ended when its branch lost a race and was dropped; clean up after the \
         race, or use `undo`"
    );
    warning(STEP_NOT_AWAITED, message)
}

pub(super) fn renamed_field(name: &str, field: &str) -> WorkflowNotice {
    let message = format!(
        "the stored result of {name:?} has the field {field:?}, which its type no longer reads, and lacks another \
         field; if you have renamed the field, read the old name too, with #[serde(alias)]"
    );
    warning(FIELD_NOT_RESTORED, message)
}

pub(super) fn ignored_field(subject: &str, field: &str) -> WorkflowNotice {
    let message = format!(
        "the {subject} has the field {field:?}, whose value its type no longer reads; if you have renamed the field or a \
         variant, read the old name too, with #[serde(alias)]"
    );
    warning(FIELD_IGNORED, message)
}

/// The step has written the value itself, so the first execution has ignored no field.
pub(super) fn lost_field(subject: &str, step: &str, field: &str) -> WorkflowNotice {
    let ignored = ignored_field(&format!("{subject} of {step:?}"), field);
    warning(FIELD_NOT_RESTORED, ignored.message)
}

pub(super) fn unfit_value(name: &str, blocks: bool) -> WorkflowNotice {
    let advice = match blocks {
        true => "deploy code that can read it",
        false => "if a deploy has changed that type, the run may have taken another path",
    };
    let message = format!(
        "the stored value of {name:?} does not fit its type, and the host's log has the cause; {advice}"
    );
    WorkflowNotice { blocks, ..warning(VALUE_NOT_RESTORED, message) }
}

pub(super) fn missed_error_data(stored_type: &str) -> WorkflowNotice {
    let message = format!(
        "an error from another build has data of the type {stored_type}, which the function has not recognised; if you \
         have renamed or changed that type, read the old one too"
    );
    warning(ERROR_NOT_RESTORED, message)
}

pub(super) fn unstable_default(subject: &str, field: &str) -> WorkflowNotice {
    let message = format!(
        "the field {field:?} of the {subject} gets a new default in every replay; let the sender set it, or generate it in \
         a step"
    );
    warning(UNSTABLE_DEFAULT, message)
}

fn warning(reason: &str, message: String) -> WorkflowNotice {
    WorkflowNotice { reason: reason.to_owned(), message, blocks: false }
}
