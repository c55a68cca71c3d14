//! Decides about a function that waits for something other than its operations.

use callboard_proto::host::v1::{StepUpdate, WorkflowNotice};
use callboard_types::limits;

use super::{
    ending::End,
    execution_number,
    host::HostLink,
    lifecycle::{self, NOTICE_BYTES_MAX},
};
use crate::{
    context::Context,
    state::{Blocked, RunState},
    value::shortened,
};

pub(super) const FOREIGN_WAIT: &str = "FOREIGN_WAIT";
/// How long a function may wait for anything but an operation, in milliseconds.
const FOREIGN_WAIT_MAX_MS: u64 = limits::TURN_TIMEOUT_DEFAULT_MS;
/// The number of repeated idle checks which shows that the host was slow, and not the node itself.
const REPEATED_CHECKS_MIN: u32 = 10;

fn advice(subject: &str) -> String {
    format!(
        "the function waits for {}, which a replay cannot repeat. Use the workflow's `sleep`, `race` or timeouts, or move \
         the wait into a step",
        shortened(subject.to_owned(), NOTICE_BYTES_MAX / 2)
    )
}

/// Applies a host's notice. Returns it as an error if it blocks the run.
pub(super) fn on_notice(
    cx: &mut Context<'_>,
    state: &mut RunState,
    notice: WorkflowNotice,
) -> Result<(), Box<Blocked>> {
    let reason = shortened(notice.reason, limits::NAME_BYTES_MAX);
    let message = shortened(notice.message, NOTICE_BYTES_MAX);
    // The warning stays if a later try gets past the problem.
    lifecycle::warn(cx, state, &reason, message.clone());
    if notice.blocks { Err(Blocked::new(&reason, message)) } else { Ok(()) }
}

/// Returns true if the function waits only for its operations, and an end if it has taken too long to get there.
pub(super) fn confirm(
    cx: &mut Context<'_>,
    state: &mut RunState,
    host: &mut HostLink,
    is_waiting: bool,
) -> Result<bool, End> {
    host.check_if_due(cx, is_waiting);
    let is_overdue = host.silent_ms(cx.now.tick) >= FOREIGN_WAIT_MAX_MS;
    match &host.foreign_wait {
        None if host.is_idle() && is_waiting => Ok(true),
        None if !is_overdue => Ok(false),
        None if host.is_idle() => Err(stalled()),
        None => {
            if host.repeated_checks() >= REPEATED_CHECKS_MIN {
                lifecycle::warn(cx, state, FOREIGN_WAIT, advice("slow code outside a step"));
            }
            Err(End::unresponsive())
        }
        Some(wait) => {
            let text = advice(&wait.description);
            if is_overdue || !wait.uncertain {
                lifecycle::warn(cx, state, FOREIGN_WAIT, text.clone());
            }
            match is_overdue && !(wait.uncertain && is_waiting) {
                true => Err(End::Blocked(Blocked::new(FOREIGN_WAIT, text))),
                false => Ok(is_overdue),
            }
        }
    }
}

/// Returns the end of an execution that nothing would wake.
pub(super) fn stalled() -> End {
    let subject =
        "something that is not an operation, such as a timer, a lock or a future of the language";
    End::Blocked(Blocked::new(FOREIGN_WAIT, advice(subject)))
}

/// Handles an operation that a thread has requested after the suspension of its execution.
pub(super) fn on_missed(cx: &mut Context<'_>, state: &mut RunState, update: &StepUpdate) {
    let text =
        advice(&format!("a timer or a busy thread pool before the operation {:?}", update.name));
    let has_waited = std::mem::replace(&mut state.has_slow_threads, true);
    lifecycle::warn(cx, state, FOREIGN_WAIT, text.clone());
    if has_waited && !state.active && update.execution == execution_number::latest(cx, state) {
        return lifecycle::block(cx, state, Blocked::new(FOREIGN_WAIT, text));
    }
    lifecycle::wake(cx, state);
}
