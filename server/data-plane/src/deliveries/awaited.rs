//! Returns the outcome of a workflow's call to the run that waits for it.
//!
//! A durable target adds the reply to its own outbox, in the commit that applies the call. The reply thus survives any
//! outage, unlike a stored outcome. If the target commits nothing, the sender of the call delivers the reply, and only then
//! deletes the call's row.

use callboard_types::{ActorId, Millis, Retry};
use callboard_workflow::{Address, MESSAGE_ACTION, Message, Outgoing, Value, Waiter};

use super::{CallItem, Item, Output};
use crate::{
    call::{AWAITED_ID_SUFFIX, Call, Metadata, Outcome, Payload, generate_id, id_timestamp},
    convert,
};

/// The metadata entry that names the waiting run. It counts only in a call whose request id has [`AWAITED_ID_SUFFIX`].
pub(crate) const WAITER_ENTRY: &str = "callboard-waiter";

/// Converts a call of the run or limiter `sender` to an output.
pub(crate) fn output(sender: [&str; 3], mut call: Outgoing, now: Millis) -> Output {
    let mut request_id = generate_id(now);
    if let Some(ticket) = call.ticket.take() {
        let [system, r#type, key] = sender.map(String::from);
        let waiter = Waiter { actor: Address { system, r#type, key }, ticket };
        call.metadata.insert(WAITER_ENTRY.into(), serde_json::json!(waiter).to_string());
        request_id.push_str(AWAITED_ID_SUFFIX);
    }
    Output { due_at: Millis(0), item: item(call, request_id) }
}

pub(crate) fn item(call: Outgoing, request_id: String) -> Item {
    let Address { system, r#type, key } = call.target;
    Item::Call(Box::new(CallItem {
        target: ActorId { system: system.into(), actor_type: r#type.into(), key: key.into() },
        action: call.action,
        argument: payload_of(call.argument),
        created_at: id_timestamp(&request_id),
        request_id,
        metadata: call.metadata.into_iter().collect(),
        hops: Vec::new(),
        chain: Vec::new(),
    }))
}

/// Returns the reply that a target commits together with an awaited call.
pub(crate) fn reply_of_target(call: &Call, outcome: &Outcome) -> Option<Output> {
    if outcome.as_ref().is_err_and(|it| it.from_actor.is_none() && it.retry() != Retry::Never) {
        return None;
    }
    let item = reply(&call.action, &call.request_id, &call.metadata, outcome)?;
    Some(Output { due_at: Millis(0), item })
}

/// Returns the reply that a sender must deliver after the final outcome of an item.
pub(super) fn reply_of_sender(item: &Item, outcome: &Outcome) -> Option<Item> {
    let Item::Call(call) = item else { return None };
    if !item.is_awaited() || outcome.as_ref().is_ok_and(|reply| reply.durable) {
        return None;
    }
    reply(&call.action, &call.request_id, &call.metadata, outcome)
}

fn reply(action: &str, request_id: &str, metadata: &Metadata, outcome: &Outcome) -> Option<Item> {
    let outcome = match outcome {
        // The child, the limiter or the next actor of the chain replies later.
        Ok(reply) if action == MESSAGE_ACTION || reply.next.is_some() => return None,
        Ok(reply) => Ok(value_of(reply.payload.clone())),
        Err(error) => Err(convert::error_to_proto(error).into()),
    };
    let waiter: Waiter = serde_json::from_str(metadata.get(WAITER_ENTRY)?).ok()?;
    let message = Message::Reply(waiter.ticket, outcome).to(waiter.actor);
    Some(item(message, format!("{request_id}/reply")))
}

pub(crate) fn value_of(payload: Payload) -> Value {
    Value(convert::payload_to_proto(payload).unwrap_or_default())
}

pub(crate) fn payload_of(value: Value) -> Payload {
    convert::payload_from_proto(Some(value.0))
}
