//! Decides what happens to the request for an operation, from the journal alone.

use callboard_proto::host::v1::{WorkflowRequest, workflow_response::Response};

use super::{
    history::History,
    permits,
    request::{self, has_capacity, is_journal_full, journal_full, repeated_name},
    unclaimed::Unclaimed,
};
use crate::{
    journal::Kind,
    pending::Stop,
    state::{Blocked, RunState},
};

pub(super) enum Route {
    /// The operation has begun in an earlier execution.
    Replay {
        /// True if a lost race or the run's end has refused it. The function may also have abandoned it before it began.
        was_refused: bool,
    },
    /// The outcome is known, and needs no entry.
    Answer(Response),
    Refuse(Stop),
    /// The request is routed again when the execution has advanced.
    Defer,
    /// The operation is new. It has a stop if a host has started a step that the node would have refused.
    Begin(Option<Stop>),
    Block(Box<Blocked>),
}

/// `may_start` is true if the execution may begin operations that have an effect.
pub(super) fn route(
    state: &RunState,
    (history, unclaimed): (&History, &Unclaimed),
    request: &WorkflowRequest,
    kind: Kind,
    may_start: bool,
) -> Route {
    let name = &request.name;
    let known = history.get(name);
    let refusal = history.refusal(name, request.shielded);
    let has_started = request::has_started(request);
    let is_running = has_started || kind == Kind::Step && unclaimed.contains(name);
    match (kind, known) {
        (_, Some(known)) if !known.is_requested => {
            Route::Replay { was_refused: known.is_refused && refusal.is_some() }
        }
        (Kind::Race, None) if is_journal_full(state) => Route::Block(journal_full()),
        (Kind::Race, _) if known.is_none_or(|known| known.kind == kind) => {
            let winner = history
                .decisions
                .winner(name, &history.order)
                .map(|it| Response::Winner(it.to_owned()));
            winner.map_or(Route::Defer, Route::Answer)
        }
        (Kind::Patch, _) if let Some(is_new) = history.patches.answer(name) => {
            Route::Answer(Response::Patched(is_new))
        }
        _ if let Some(stop) = refusal.filter(|_| !is_running && kind != Kind::Patch) => {
            Route::Refuse(stop)
        }
        (_, Some(known)) => Route::Block(repeated_name(name, known.kind)),
        (Kind::Limit, None) if history.decisions.will_refuse(name, request.shielded) => {
            Route::Defer
        }
        (Kind::Limit, None) if !permits::has_room(state) => Route::Defer,
        // New code may add these in front of stored operations. A patch that began after a later operation would look like
        // such code to the next replay.
        (Kind::Limit | Kind::Patch, None) => Route::Begin(refusal),
        _ if has_capacity(state) && (has_started || may_start) => Route::Begin(refusal),
        _ => Route::Defer,
    }
}
