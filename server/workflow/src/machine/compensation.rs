//! Tells the host which operation to compensate next, after the function has failed or the run was cancelled.

use callboard_proto::host::v1::{UndoOperation, workflow_response::Response};

use super::{history::History, host::HostLink, lifecycle::warn, undo_stack::Undo};
use crate::{
    context::Context,
    journal::{Entry, Event, Kind},
    pending::{Pending, Stop},
    state::{Blocked, RunState},
    value::{Failure, digest},
};

/// The number of refused operations after which the node assumes that the code ignores their errors.
const REFUSALS_MAX: usize = 100;

#[derive(Debug, Default)]
pub(super) struct Compensation {
    /// The request that receives the next instruction, and whether it reports the end of the function.
    waiter: Option<(u32, bool)>,
    /// The name of the compensation that the host was last told to run.
    undoing: String,
    refusals_left: usize,
    /// True once the host may end its turn.
    pub(super) is_done: bool,
}

impl Compensation {
    pub(super) fn undoing(&self) -> &str {
        &self.undoing
    }

    pub(super) fn has_waiter(&self) -> bool {
        self.waiter.is_some()
    }

    /// Allows for the refusals of parallel branches, after a race was decided or the run was cancelled.
    pub(super) fn expect_refusals(&mut self, branches: usize) {
        if !matches!(self.waiter, Some((_, false))) {
            self.refusals_left = REFUSALS_MAX + 2 * branches;
        }
    }

    /// Counts a refused operation. Returns true if the code ignores these errors.
    pub(super) fn count_refusal(&mut self) -> bool {
        self.refusals_left = self.refusals_left.saturating_sub(1);
        self.refusals_left == 0
    }

    pub(super) fn wait(&mut self, index: u32, has_function_ended: bool) {
        self.waiter = Some((index, has_function_ended));
    }

    /// Sends the next instruction once all other operations have ended. Returns true if nothing is left to compensate, but
    /// the function has not ended.
    pub(super) fn advance(
        &mut self,
        cx: &mut Context<'_>,
        state: &mut RunState,
        history: &History,
        host: &mut HostLink,
    ) -> bool {
        let Some((index, has_function_ended)) = self.waiter else { return false };
        if !have_operations_ended(state, history) {
            return false;
        }
        let response = match history.undo.next() {
            None if has_function_ended && may_branches_react(cx, history, host) => return false,
            None if has_function_ended => None,
            None => return true,
            // The host learns of a compensation only when its function requests the operation.
            Some(undo) if undo.name == self.undoing || !history.is_requested(&undo.of) => {
                return false;
            }
            Some(undo) => {
                self.undoing.clone_from(&undo.name);
                cx.changes.must_save |= !std::mem::replace(&mut state.compensated, true);
                Some(Response::Undo(UndoOperation {
                    of: undo.of.clone(),
                    name: undo.name.clone(),
                    value: undo.value.clone().map(|value| value.0),
                    idempotency_key: step_key(cx, state, history, undo),
                }))
            }
        };
        self.waiter = None;
        self.is_done = response.is_none();
        host.respond(cx, index, response);
        false
    }

    /// Returns the problem of an idle host that cannot run the next compensation.
    pub(super) fn problem(&self, state: &RunState, history: &History) -> Option<Box<Blocked>> {
        let undo = history.undo.next()?;
        let is_due = self.has_waiter() && have_operations_ended(state, history);
        (is_due && !history.is_requested(&undo.name)).then(|| missing(&undo.of))
    }
}

/// Returns the idempotency key of the step to compensate, or an empty text if it is unknown.
fn step_key(cx: &mut Context<'_>, state: &mut RunState, history: &History, undo: &Undo) -> String {
    if !undo.key.is_empty() {
        return undo.key.clone();
    }
    let is_step = history.get(&undo.of).is_some_and(|it| it.kind == Kind::Step);
    let Some(source) = history.source_of(&undo.of).filter(|_| is_step) else {
        return digest(&[&state.token, &undo.of]);
    };
    let text = format!(
        "the undo of {:?} has not received its step's idempotency key, because that step ran in {source:?} before release 0.3.0",
        undo.of
    );
    warn(cx, state, "UNKNOWN_STEP_KEY", text);
    String::new()
}

fn have_operations_ended(state: &RunState, history: &History) -> bool {
    let awaits_straggler =
        state.stragglers.delays_undo(state.has_permits()) && history.undo.next().is_some();
    state.waiting.iter().all(Pending::is_compensation) && !awaits_straggler
}

/// Returns true while a branch that the failure has stopped may request a clean-up, of which the run must warn.
fn may_branches_react(cx: &mut Context<'_>, history: &History, host: &mut HostLink) -> bool {
    history.waiters_peak() > 1 && (host.may_react(cx) || history.peek().is_some())
}

pub(super) fn missing(operation: &str) -> Box<Blocked> {
    let text = format!(
        "the operation {operation:?} must be compensated, but the code did not run its `undo`; deploy code that has it"
    );
    Box::new(Blocked { recorded: operation.to_owned(), ..*Blocked::new("CODE_CHANGED", text) })
}

/// An SDK raises an exception for a missing `undo` too, so the node cannot tell that from a bug in it.
pub(super) fn raised(
    history: &History,
    operation: &str,
    exception: Option<Failure>,
) -> Box<Blocked> {
    let mut message = format!(
        "the operation {operation:?} must be compensated, but its `undo` is missing or has raised an exception; deploy \
         corrected code"
    );
    if history.get(operation).is_none_or(|it| it.kind != Kind::Step) {
        message
            .push_str(". The `undo` of a call or a child must return a call, and not perform it");
    }
    Box::new(Blocked { message, exception, ..*missing(operation) })
}

/// Records that the function has ended without a result, and stops its operations. The first error of a run counts.
pub(super) fn begin(
    cx: &mut Context<'_>,
    state: &mut RunState,
    history: &History,
    failure: Option<Failure>,
) {
    if state.failed_from.is_some() {
        return;
    }
    // Clients and nodes would retry a call whose error seems to come from the platform.
    let failure = Failure { from_actor: true, ..failure.unwrap_or_default() };
    let error = Failure::clone(state.error.get_or_insert(Box::new(failure)));
    let (from, repair) = history.errors.plan_retry(error.metadata.get("operation"), state.entries);
    state.failed_from = Some(from);
    state.repair = Some(Box::new(repair));
    state.unblock();
    if let Some(name) = &history.undo.added {
        let text = format!(
            "the `undo` of {name:?} has not run, because that operation began before a deploy added it. Compensate it by hand"
        );
        warn(cx, state, "UNDO_SKIPPED", text);
    }
    cx.record(Entry::new(Event::Failing).with_error(error));
    state.waiting.stop(cx, Stop::Abandoned, |_| true);
}
