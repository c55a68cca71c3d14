//! Describes a completed turn for the list of failures and for traces.

use bytes::Bytes;
use callboard_proto::{
    control::v1::{EndedTurn, TracedValue},
    types::v1 as pb,
};
use callboard_statestore::StateBlob;
use callboard_types::{CallError, limits};

use crate::{
    activation::machine::{CallView, TurnCompletion},
    call::Payload,
    catalog::TypeRuntime,
    convert,
    insight::{self, truncate},
    session::SessionLink,
    worker::{context::Context, table::Entry},
};

/// A turn whose result the activation has not applied yet.
pub(super) struct TurnRecord<'a> {
    pub(super) cx: &'a Context,
    pub(super) actor_type: &'a TypeRuntime,
    pub(super) entry: &'a Entry,
    pub(super) turn: CallView<'a>,
    pub(super) host: Option<&'a SessionLink>,
    pub(super) error: Option<&'a pb::CallError>,
    pub(super) end: &'a TurnCompletion,
}

impl TurnRecord<'_> {
    pub(super) fn to_proto(&self) -> EndedTurn {
        let Self { cx, actor_type, entry, turn, host, error, end } = *self;
        let caller = turn.call.lineage.as_ref().and_then(|lineage| lineage.caller.as_ref());
        EndedTurn {
            actor: Some(convert::actor_id_to_proto(&actor_type.view.actor_id(&entry.key))),
            action: turn.call.action.clone(),
            request_id: turn.call.request_id.clone(),
            arrived_at_micros: cx.round.micros_at(turn.arrived),
            wait_micros: turn.since.micros_since(turn.arrived),
            host_micros: cx.round.now.micros_since(turn.since),
            attempt: turn.attempts,
            node_id: cx.shards.node.0,
            host: host.map(insight::host_ref),
            caller: caller.map(convert::actor_id_to_proto),
            trace_id: insight::trace_id_of(turn.call),
            error: error.cloned(),
            stack_trace: truncate(&end.stack_trace, limits::STACK_TRACE_BYTES_MAX).to_owned(),
            ..EndedTurn::default()
        }
    }

    /// Adds the argument, the reply and the states to `traced`. A value above `bytes_max` is omitted and marked as cut.
    pub(super) fn add_values(&self, traced: &mut EndedTurn, bytes_max: usize) {
        let value = |content_type: &str, type_url: &str, data: &Bytes| {
            let cut = data.len() > bytes_max;
            let payload = pb::Payload {
                content_type: content_type.to_owned(),
                type_url: type_url.to_owned(),
                // Copy the data, because a slice would keep its whole frame in memory for as long as the trace's reader
                // lags.
                data: if cut { Bytes::new() } else { Bytes::copy_from_slice(data) },
            };
            let bytes = data.len() as u64;
            TracedValue { payload: Some(payload), bytes, cut, json: String::new() }
        };
        let payload = |it: &Payload| {
            (!it.content_type.is_empty()).then(|| value(&it.content_type, &it.type_url, &it.data))
        };
        let state = |it: &StateBlob| value(&it.content_type, &it.type_url, &it.data);
        let Self { entry, turn, error, end, .. } = self;
        let deletes = matches!(&end.workflow, Some(Ok(flow)) if flow.delete);
        traced.argument = payload(&turn.call.argument);
        traced.state_before = entry.activation.run_state().0.map(state);
        traced.state_after.clone_from(&traced.state_before);
        if let (None, Some(Ok(reply))) = (error, &end.outcome) {
            traced.reply = payload(reply);
            if deletes || end.state.is_some() {
                traced.state_after = end.state.as_ref().filter(|_| !deletes).map(state);
            }
        }
    }
}

/// Truncates an error for operators. An error can be as large as a reply, and the summary is kept much longer.
pub(super) fn error_summary(error: &CallError) -> pb::CallError {
    pb::CallError {
        code: error.code(),
        reason: truncate(error.reason(), limits::ERROR_SHOWN_BYTES_MAX).to_owned(),
        message: truncate(&error.message, limits::ERROR_SHOWN_BYTES_MAX).to_owned(),
        from_actor: error.from_actor.is_some(),
        crashed: error.is_crash(),
        ..pb::CallError::default()
    }
}
