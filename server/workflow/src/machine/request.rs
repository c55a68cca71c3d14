//! Validates and describes the operations that a host requests.

use callboard_proto::{
    host::v1::{CallOperation, FlowLimit, WorkflowRequest, workflow_request::Request},
    types::v1 as pb,
};
use callboard_types::{host_settings::RetryPolicy, limits, workflows::SIGNAL_PREFIX};

use super::waits::check_overlap;
use crate::{
    context::Context,
    journal::{Entry, Event, Kind, UNDO_PREFIX, label},
    pending::{Pending, Stop},
    state::{Blocked, RunState},
    value::{Value, shortened},
};

const NONCE_BYTES_MAX: usize = 64;

/// Returns true for a step that the host has started without waiting for the node.
pub(super) fn has_started(request: &WorkflowRequest) -> bool {
    matches!(&request.request, Some(Request::Step(step)) if step.started)
}

/// Returns the kind and the target of an operation, or `None` for another request.
pub(super) fn identify(request: &WorkflowRequest) -> Option<(Kind, String)> {
    let target = |call: &CallOperation| {
        let pb::ActorId { r#type: name, key, .. } = call.target.clone().unwrap_or_default();
        let actor = if key.is_empty() { name } else { format!("{name}/{key}") };
        let text = if call.action.is_empty() { actor } else { format!("{actor} {}", call.action) };
        shortened(text, 2 * limits::KEY_BYTES_MAX)
    };
    Some(match request.request.as_ref()? {
        Request::Step(_) => (Kind::Step, String::new()),
        Request::Sleep(_) => (Kind::Sleep, String::new()),
        Request::Signal(wait) => (Kind::Signal, wait.signal.clone()),
        Request::Call(call) => (Kind::Call, target(call)),
        Request::Tell(call) => (Kind::Tell, target(call)),
        Request::Child(call) => (Kind::Child, target(call)),
        Request::Permit(limit) => (Kind::Limit, limit.key.clone()),
        Request::Patch(_) => (Kind::Patch, String::new()),
        Request::RaceBranch(branch) => (Kind::Race, branch.clone()),
        _ => return None,
    })
}

/// Returns the name and the label of a request, for a message.
pub(super) fn describe(request: &WorkflowRequest) -> (String, String) {
    let text = match (identify(request), &request.request) {
        (Some((kind, target)), _) => label(kind, &request.name, &target),
        (None, Some(Request::Restart(_))) => "a restart".to_owned(),
        (None, _) => END_LABEL.to_owned(),
    };
    (request.name.clone(), text)
}

pub(super) const END_LABEL: &str = "the end of the run";

pub(super) fn code_changed(
    recorded: (String, String),
    requested: (String, String),
) -> Box<Blocked> {
    let text = format!(
        "the journal has {}, but the code requested {}. Deploy code that matches the journal, or guard the change \
         with `patched`. If the code is unchanged, look for random values or unordered sets outside steps",
        recorded.1, requested.1
    );
    let mut blocked = Blocked::new("CODE_CHANGED", text);
    blocked.recorded = recorded.0;
    blocked.requested = requested.0;
    blocked
}

/// `first` is the kind of the operation that has the name.
pub(super) fn repeated_name(name: &str, first: Kind) -> Box<Blocked> {
    let text = format!(
        "the name {name:?} is used for more than one operation, first for a {first}. Give each operation its own name; in \
         a loop, add the item to the name, or use a scope"
    );
    Box::new(Blocked { requested: name.to_owned(), ..*Blocked::new("REPEATED_NAME", text) })
}

/// Returns the fingerprint of a step's arguments, or an empty text if it has none.
pub(super) fn arguments(request: &WorkflowRequest) -> String {
    let Some(Request::Step(step)) = &request.request else { return String::new() };
    step.arguments.clone().map(|it| format!("#{}", Value(it).fingerprint())).unwrap_or_default()
}

/// Returns the entry of an operation that must not begin. It fixes the place of the error among the other outcomes.
pub(super) fn refusal(request: &WorkflowRequest, stop: Stop) -> Entry {
    let (kind, target) = identify(request).unwrap_or_default();
    Entry {
        name: request.name.clone(),
        kind: Some(kind),
        target,
        refused: true,
        ordered: kind == Kind::Limit,
        abandoned: stop == Stop::Abandoned,
        ..Entry::new(Event::Ended).with_error(stop.error_of(&request.name))
    }
}

pub(super) fn journal_full() -> Box<Blocked> {
    let text = format!(
        "the run has reached the limit of {} operations or {} bytes in its journal. Make the workflow `restart`, or \
         split its work among children",
        limits::RUN_OPERATIONS_MAX,
        limits::JOURNAL_BYTES_MAX
    );
    Blocked::new("JOURNAL_FULL", text)
}

pub(super) fn has_capacity(state: &RunState) -> bool {
    state.waiting.0.len() < limits::RUN_PENDING_MAX
}

pub(super) fn is_journal_full(state: &RunState) -> bool {
    state.operations >= limits::RUN_OPERATIONS_MAX || state.bytes >= limits::JOURNAL_BYTES_MAX
}

/// Counts a new operation, unless it exceeds a limit of the run. `stop` applies to a step that has already started.
pub(super) fn admit(
    cx: &mut Context<'_>,
    state: &mut RunState,
    request: &WorkflowRequest,
    stop: Option<Stop>,
) -> Result<Pending, Box<Blocked>> {
    let (kind, target) = identify(request).unwrap_or_default();
    if is_journal_full(state) && !request.name.starts_with(UNDO_PREFIX) {
        return Err(journal_full());
    }
    if let Some(Request::Signal(wait)) = &request.request {
        check_overlap(cx, state, &request.name, wait)?;
    }
    state.operations += 1;
    if !kind.is_wait() {
        state.skippable.clear();
        state.compensated |= request.shielded && state.cancelled;
    }
    state.has_undo |= request.has_undo;
    Ok(Pending {
        name: request.name.clone(),
        kind,
        target,
        since: cx.now.wall,
        number: state.operations,
        undo: request.has_undo,
        shielded: request.shielded,
        stop: stop.filter(|_| kind == Kind::Step),
        group: if matches!(kind, Kind::Step | Kind::Call | Kind::Child) {
            state.entries
        } else {
            0
        },
        arguments: arguments(request),
        captured: super::captured::fingerprint(state, request),
        ..Pending::default()
    })
}

/// Checks the name and the settings of an operation. `undoing` is the compensation that the host was told to run.
pub(super) fn validate(request: &WorkflowRequest, undoing: &str) -> Result<(), Box<Blocked>> {
    problem(request, undoing).map_err(|problem| {
        let name = shortened(request.name.clone(), limits::OPERATION_NAME_BYTES_MAX);
        let text = format!("the operation {name:?} is invalid: {problem}");
        Box::new(Blocked { requested: name, ..*Blocked::new("INVALID_OPERATION", text) })
    })
}

fn problem(request: &WorkflowRequest, undoing: &str) -> Result<(), String> {
    if !request.name.starts_with(UNDO_PREFIX) {
        check_text("its name", &request.name, limits::OPERATION_NAME_BYTES_MAX)?;
    } else if request.name != undoing {
        return Err(format!("names that begin with {UNDO_PREFIX} are reserved"));
    }
    match &request.request {
        Some(Request::Step(step)) if step.nonce.len() > NONCE_BYTES_MAX => {
            Err(format!("its nonce may have at most {NONCE_BYTES_MAX} bytes"))
        }
        Some(Request::Step(step)) => step.limit.as_ref().map_or(Ok(()), check_limit),
        Some(Request::Permit(limit)) => check_limit(limit),
        Some(Request::Signal(wait)) => check_signal_name(&wait.signal),
        Some(Request::RaceBranch(branch)) if branch.contains('/') => {
            Err("the name of a branch must not contain a slash".into())
        }
        Some(Request::RaceBranch(branch)) => {
            check_text("the name of a branch", branch, limits::OPERATION_NAME_BYTES_MAX)
        }
        _ => Ok(()),
    }
}

/// Checks the name of a signal.
///
/// # Errors
/// Returns the rule that the name violates.
pub fn check_signal_name(name: &str) -> Result<(), String> {
    check_text("a signal's name", name, limits::ACTION_BYTES_MAX - SIGNAL_PREFIX.len())
}

fn check_text(subject: &str, text: &str, bytes_max: usize) -> Result<(), String> {
    if (1..=bytes_max).contains(&text.len()) && !text.chars().any(char::is_control) {
        return Ok(());
    }
    Err(format!("{subject} must have 1 to {bytes_max} bytes and no control characters"))
}

fn check_limit(limit: &FlowLimit) -> Result<(), String> {
    check_text("a limit's key", &limit.key, limits::OPERATION_NAME_BYTES_MAX)?;
    if !limit.workflow.is_empty() {
        check_text("a limit's workflow", &limit.workflow, limits::NAME_BYTES_MAX)?;
    }
    match (limit.concurrency, limit.rate) {
        (0, 0) => Err("a limit needs a concurrency or a rate of at least 1".into()),
        (concurrency, _) if concurrency > limits::LIMIT_CONCURRENCY_MAX => {
            Err(format!("a limit's concurrency may be at most {}", limits::LIMIT_CONCURRENCY_MAX))
        }
        _ => Ok(()),
    }
}

/// Fills in the defaults of the retry policy of a step or an action.
#[must_use]
pub fn retry_policy(from: Option<&pb::RetryPolicy>) -> RetryPolicy {
    let default = RetryPolicy::default();
    let Some(from) = from else { return default };
    let or_default = |given: u64, default: u64| if given == 0 { default } else { given };
    let pause_ms = or_default(from.pause_ms, default.pause_ms);
    RetryPolicy {
        attempts_max: if from.attempts_max == 0 { default.attempts_max } else { from.attempts_max },
        pause_ms,
        pause_max_ms: or_default(from.pause_max_ms, default.pause_max_ms).max(pause_ms),
    }
}
