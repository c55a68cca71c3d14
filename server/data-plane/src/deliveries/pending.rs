//! Describes and selects the undelivered calls that a purge must find, wherever they wait.

use callboard_proto::{
    control::v1::{ListPendingCallsRequest, UndeliveredCall},
    types::v1 as pb,
};
use callboard_types::{ActorId, Millis};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::Item;
use crate::{call::Call, convert::actor_id_to_proto};

/// The number of calls at which a page of pending calls ends.
pub const PENDING_PAGE_MAX: usize = 1_000;

/// Describes a side effect. Returns `None` for a change, because the projection would be wrong without it.
#[must_use]
pub fn of_item(source: &ActorId, due_at: Millis, item: &Item) -> Option<UndeliveredCall> {
    if item.is_change() {
        return None;
    }
    let mut undelivered = UndeliveredCall {
        source: Some(actor_id_to_proto(source)),
        request_id: item.id().to_owned(),
        due_at_ms: due_at.0,
        ..UndeliveredCall::default()
    };
    match item {
        Item::Broadcast(message) => undelivered.channel.clone_from(&message.channel),
        Item::Call(call) => {
            undelivered.target = Some(actor_id_to_proto(&call.target));
            undelivered.action.clone_from(&call.action);
        }
    }
    Some(undelivered)
}

/// Describes a call that its target has accepted.
#[must_use]
pub fn of_accepted(target: &ActorId, call: &Call) -> UndeliveredCall {
    UndeliveredCall {
        target: Some(actor_id_to_proto(target)),
        action: call.action.clone(),
        request_id: call.request_id.clone(),
        accepted: true,
        ..UndeliveredCall::default()
    }
}

/// Returns true if the request selects the actors of this type.
#[must_use]
pub fn selects_type(request: &ListPendingCallsRequest, system: &str, name: &str) -> bool {
    request.system == system
        && (request.types.is_empty() || request.types.iter().any(|it| it == name))
}

/// Iterates over the actors for which the request selects the call: its target, its source, both or neither.
pub fn selected_actors<'a>(
    request: &'a ListPendingCallsRequest,
    call: &'a UndeliveredCall,
) -> impl Iterator<Item = &'a pb::ActorId> {
    let source = call.source.iter().filter(|_| request.sent);
    call.target.iter().chain(source).filter(|id| {
        selects_type(request, &id.system, &id.r#type) && id.key.starts_with(&request.key_prefix)
    })
}

/// Returns the position of a call that is only in memory, for paging. It is a hash, so a page token names no actor.
#[must_use]
pub fn position(call: &UndeliveredCall) -> u64 {
    let key = call.target.as_ref().map_or("", |id| &id.key);
    xxh3_64_with_seed(call.request_id.as_bytes(), xxh3_64(key.as_bytes()))
}

/// Keeps the first page of calls that are only in memory.
pub fn keep_page(calls: &mut Vec<UndeliveredCall>) {
    calls.sort_by_cached_key(position);
    calls.truncate(PENDING_PAGE_MAX);
}
