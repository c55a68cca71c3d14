//! The names of the actions that the node defines for every workflow.

/// The action of a turn that executes the workflow function. Having this action makes a type a workflow, because the
/// encoding of a definition is frozen.
pub const EXECUTE: &str = "$execute";
/// Starts a run.
pub const START: &str = "start";
/// Starts a run with a generated id.
pub const START_NEW: &str = "startNew";
/// Starts a run and waits for its result.
pub const RUN: &str = "run";
/// Waits for a run's result.
pub const RESULT: &str = "result";
/// Reads a run's status.
pub const STATUS: &str = "status";
/// Cancels a run.
pub const CANCEL: &str = "cancel";
/// Ends a run without compensation.
pub const TERMINATE: &str = "terminate";
/// Continues a failed or blocked run.
pub const RETRY: &str = "retry";
/// Creates a run from the journal of another.
pub const FORK: &str = "fork";
/// Starts a run unless it exists, and sends it a signal.
pub const SIGNAL_WITH_START: &str = "signalWithStart";
/// Reads the status that a run's function has set.
pub const CUSTOM_STATUS: &str = "customStatus";
/// The actions that every workflow has, but that its definition does not list. A node of release 0.2.0 would take them
/// for signals.
pub const UNLISTED_ACTIONS: [&str; 2] = [SIGNAL_WITH_START, CUSTOM_STATUS];
/// The prefix of the actions that send signals.
pub const SIGNAL_PREFIX: &str = "signal.";
/// The query that lists runs by status.
pub const RUNS_QUERY: &str = "runs";
/// The actions for which a client needs the permission to operate.
pub const OPERATOR_ACTIONS: [&str; 3] = [TERMINATE, RETRY, FORK];

/// Returns the action for a method of a workflow's protobuf service. `has_reply` is true if its reply has fields.
#[must_use]
pub fn action_of_method(method: &str, has_reply: bool) -> String {
    match method {
        "Run" | "Start" | "Result" | "Cancel" => method.to_ascii_lowercase(),
        "Status" if has_reply => CUSTOM_STATUS.to_owned(),
        signal => format!("{SIGNAL_PREFIX}{signal}"),
    }
}

/// Returns true if a type with these actions accepts `action` as a signal that it has not declared.
pub fn is_undeclared_signal<'a>(
    mut actions: impl Iterator<Item = &'a str> + Clone,
    action: &str,
) -> bool {
    action.starts_with(SIGNAL_PREFIX)
        && actions.clone().any(|name| name == EXECUTE)
        && !actions.any(|name| name.starts_with(SIGNAL_PREFIX))
}

/// Returns an id like those that [`START_NEW`] derives from a key. The caller needs permission for such ids too.
#[must_use]
pub fn example_new_id(key: &str) -> String {
    format!("{key}-SUFFIX")
}
