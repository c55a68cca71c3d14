//! Turns a settled call into a record of the actor's call history.

use callboard_types::{access::PRINCIPAL_ENTRY, call_history::CallHistory};

use super::{ActorState, Env, QueuedCall, Work};
use crate::{
    activation::{
        call_history::{Record, RecordedId, RecordedPayload},
        operate::AdminOperation,
    },
    call::Outcome,
};

/// The longest error message in a record, in bytes.
const MESSAGE_BYTES_MAX: usize = 1_024;

/// Returns the record of a call that is about to be committed, unless the node has made the call for its own purposes.
pub(super) fn record_of<'a>(
    env: Env<'_>,
    settings: CallHistory,
    (item, outcome): (&'a QueuedCall, &'a Outcome),
    state: &ActorState,
) -> Option<Record<'a>> {
    use AdminOperation::{Delete, Import, ImportLog, Restore};
    let call = &*item.call;
    let has_payloads = match item.work {
        Work::Admin(Delete | Restore | Import { .. } | ImportLog) => false,
        _ if call.action.starts_with('$') => return None,
        _ => settings.payloads,
    };
    // A purge by prefix or tag finds only existing actors, so the records of others must not hold users' data.
    let may_hold_data = state.exists();
    let recorded = |payload: Option<_>| match payload
        .filter(|_| has_payloads)
        .map_or(RecordedPayload::Absent, RecordedPayload::of)
    {
        RecordedPayload::Stored(..) if !may_hold_data => RecordedPayload::Omitted,
        recorded => recorded,
    };
    let message_bytes = if may_hold_data { MESSAGE_BYTES_MAX } else { 0 };
    let error = outcome.as_ref().err();
    Some(Record {
        revision: state.revision().0,
        at: env.advanced_wall(),
        action: &call.action,
        principal: call.metadata.get(PRINCIPAL_ENTRY).map_or("", String::as_str),
        caller: call.caller().map(|it| [&*it.system, &it.actor_type, &it.key]),
        request_id: RecordedId::of(&call.request_id),
        attempts: item.tried().max(1),
        micros: env.now.micros_since(item.due),
        error: error
            .map(|it| [it.reason(), &it.message[..it.message.floor_char_boundary(message_bytes)]]),
        argument: recorded(Some(&call.argument)),
        reply: recorded(outcome.as_ref().ok().map(|reply| &reply.payload)),
    })
}
