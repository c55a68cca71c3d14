//! Converts calls and their outcomes to and from the peer protocol.

use std::sync::Arc;

use callboard_proto::{
    peer::v1::{
        self as pb_peer, ForwardedCall, ForwardedReply, Redirect, forwarded_reply::Outcome as Ended,
    },
    types::v1 as pb,
};
use callboard_transport::status;
use callboard_types::{ActorId, CallError, ErrorKind, Millis, Tick, limits};

use super::PendingForward;
use crate::{
    activation::{changes::generation_of_id, operate::AdminOperation},
    call::{Call, Hop, Lineage, Link, Outcome, Reply, ReplyExtras, size_of_metadata},
    convert,
};

/// The maximum number of redirects that a forwarded call may report.
pub(crate) const REDIRECTS_MAX: u32 = 2;
/// The maximum length of a request id between nodes, in bytes. It exceeds the limit for clients, because each nested
/// call between actors appends a suffix to its parent's id.
const REQUEST_ID_BYTES_MAX: usize = limits::REQUEST_ID_BYTES_MAX + 32 * limits::CHAIN_MAX;

/// Converts a call for sending to its owner. Payloads are shared, not copied.
pub(super) fn call(
    pending: &PendingForward,
    forward_id: u64,
    now: Tick,
    version: u64,
) -> ForwardedCall {
    let routed = &pending.routed;
    let call = &routed.call;
    let view = &routed.actor_type.view;
    let timeout_ms = call.deadline.millis_after(now).clamp(1, limits::CALL_TIMEOUT_MAX_MS);
    let lineage = call.lineage.as_ref();
    ForwardedCall {
        forward_id,
        actor: Some(pb::ActorId {
            system: view.system.to_string(),
            r#type: view.name.to_string(),
            key: routed.key.clone(),
        }),
        action: call.action.clone(),
        payload: convert::payload_to_proto(call.argument.clone()),
        request_id: call.request_id.clone(),
        created_at_ms: call.created_at.0,
        timeout_ms: u32::try_from(timeout_ms).unwrap_or(u32::MAX),
        metadata: call.metadata.clone(),
        caller: lineage.and_then(|l| l.caller.as_ref()).map(convert::actor_id_to_proto),
        chain: lineage
            .map(|l| l.chain.iter().map(convert::actor_id_to_proto).collect())
            .unwrap_or_default(),
        r#async: call.asynchronous,
        view_version: version,
        epoch: view.shards.get(routed.shard as usize).map_or(0, |owner| owner.epoch.0),
        descriptor_hash: if call.from_json {
            view.descriptor_hash.to_string()
        } else {
            String::new()
        },
        redirects: pending.returns.min(REDIRECTS_MAX),
        activates_only: call.activates_only,
        delivery: call.delivery,
        tries: call.tries,
        after: call.after,
        sequence: call.sequence,
        reads_messages: call.reply_to.message_sink().is_some(),
        hops: call.hops.iter().flat_map(|hops| hops.iter()).map(hop_to_proto).collect(),
    }
}

fn hop_to_proto(hop: &Hop) -> pb_peer::Hop {
    pb_peer::Hop { actor: Some(convert::actor_id_to_proto(&hop.actor)), action: hop.action.clone() }
}

/// Estimates the encoded size of a call in bytes. The real size is at most slightly larger.
pub(super) fn size(call: &ForwardedCall) -> usize {
    let metadata = size_of_metadata(&call.metadata);
    let chain: usize = call.chain.iter().map(|id| id.key.len() + 300).sum();
    let payload = call.payload.as_ref().map_or(0, |payload| payload.data.len());
    let hops: usize = call.hops.iter().map(|hop| hop.action.len() + 800).sum();
    500 + call.request_id.len() + metadata + chain + hops + payload
}

/// Converts a call from a peer, except for its target actor.
///
/// # Errors
/// Fails if the call exceeds a limit or contains an invalid name.
pub(crate) fn from_wire(call: ForwardedCall, now: Tick) -> Result<Call, CallError> {
    let argument = convert::payload_from_proto(call.payload);
    // The argument of a restore, an import or a change holds states, and was checked against another limit.
    let holds_states = generation_of_id(&call.request_id).is_some()
        || matches!(
            AdminOperation::from_action(&call.action),
            Some(
                AdminOperation::Restore | AdminOperation::Import { .. } | AdminOperation::ImportLog
            )
        );
    // A workflow's message or a step's update wraps a value of the full size.
    if !holds_states
        && ![callboard_workflow::MESSAGE_ACTION, callboard_workflow::STEP_UPDATE_ACTION]
            .contains(&&*call.action)
    {
        convert::check_size(argument.data.len())?;
    }
    convert::check_metadata(&call.metadata)?;
    let invalid = |what: &str| CallError::new(ErrorKind::InvalidArgument, what);
    if call.request_id.len() > REQUEST_ID_BYTES_MAX {
        return Err(invalid(
            "the request id of the forwarded call is too long; the call was not run",
        ));
    }
    if call.chain.len() > limits::CHAIN_MAX {
        let text = "the chain of calls is too long: too many actors are waiting for nested calls. Make one of the \
                    calls asynchronous";
        let error = CallError::new(ErrorKind::CallCycle, text);
        return Err(error.with("limit", limits::CHAIN_MAX));
    }
    if call.hops.len() > limits::HOPS_MAX {
        let text = "the chain of pipes and forwards is too long; check it for a loop";
        let error = CallError::new(ErrorKind::ChainTooLong, text);
        return Err(error.with("limit", limits::HOPS_MAX));
    }
    let name = |id: pb::ActorId| ActorId::parse(&id.system, &id.r#type, &id.key);
    let caller = call.caller.map(name).transpose()?;
    let chain = call.chain.into_iter().map(name).collect::<Result<Vec<_>, _>>()?;
    let hop = |hop: pb_peer::Hop| {
        Ok(Hop { actor: name(hop.actor.unwrap_or_default())?, action: hop.action })
    };
    let hops = call.hops.into_iter().map(hop).collect::<Result<Vec<_>, CallError>>()?;
    let has_lineage = caller.is_some() || !chain.is_empty();
    let timeout_ms = u64::from(call.timeout_ms).min(limits::CALL_TIMEOUT_MAX_MS);
    Ok(Call {
        argument,
        request_id: call.request_id,
        created_at: Millis(call.created_at_ms),
        deadline: if call.delivery { Tick::NEVER } else { now.plus_millis(timeout_ms) },
        metadata: call.metadata,
        lineage: has_lineage.then(|| Box::new(Lineage { caller, chain })),
        asynchronous: call.r#async,
        activates_only: call.activates_only,
        from_json: !call.descriptor_hash.is_empty(),
        tries: call.tries,
        after: call.after,
        sequence: call.sequence,
        delivery: call.delivery,
        hops: (!hops.is_empty()).then(|| Box::new(hops)),
        ..Call::of(call.action)
    })
}

/// Converts a call's outcome for the peer that forwarded it. `redirect` provides the shard's owner if that is another
/// node. `messages` is the number of streamed messages, if all of them were sent.
pub(crate) fn reply(
    forward_id: u64,
    outcome: Outcome,
    messages: Option<u64>,
    redirect: impl FnOnce() -> Option<Redirect>,
) -> ForwardedReply {
    let (outcome, revision, durable, next, extras) = match outcome {
        Ok(Reply { payload, revision, durable, next, extras }) => {
            let payload = convert::payload_to_proto(payload).unwrap_or_default();
            (Ended::Reply(payload), revision.0, durable, next.map(link_to_proto), extras)
        }
        Err(error) => {
            let redirect = (error.kind == ErrorKind::NotOwner).then(redirect).flatten();
            let error = || Ended::Error(convert::error_to_proto(&error));
            (redirect.map_or_else(error, Ended::Redirect), 0, false, None, None)
        }
    };
    let ReplyExtras { metadata: reply_metadata, streamed } =
        extras.map(|extras| *extras).unwrap_or_default();
    ForwardedReply {
        forward_id,
        outcome: Some(outcome),
        revision,
        durable,
        next,
        reply_metadata,
        streamed,
        messages,
    }
}

#[expect(clippy::boxed_local, reason = "the caller already has it in a box")]
fn link_to_proto(link: Box<Link>) -> pb_peer::Link {
    let actor = Some(convert::actor_id_to_proto(&link.actor));
    pb_peer::Link { actor, request_id: link.request_id }
}

fn link_from_proto(link: pb_peer::Link) -> Result<Box<Link>, CallError> {
    let id = link.actor.unwrap_or_default();
    let actor = ActorId::parse(&id.system, &id.r#type, &id.key)?;
    Ok(Box::new(Link { actor, request_id: link.request_id }))
}

/// Converts a peer's reply into an outcome. Returns `None` if the peer does not own the shard.
pub(super) fn outcome(reply: ForwardedReply) -> Option<Outcome> {
    match reply.outcome {
        Some(Ended::Reply(payload)) => {
            Some(reply.next.map(link_from_proto).transpose().map(|next| Reply {
                payload: convert::payload_from_proto(Some(payload)),
                revision: callboard_types::Revision(reply.revision),
                durable: reply.durable,
                next,
                extras: ReplyExtras::of(reply.reply_metadata, reply.streamed),
            }))
        }
        Some(Ended::Error(error)) => Some(Err(status::from_proto(error))),
        Some(Ended::Redirect(_)) => None,
        None => Some(Err(CallError::new(
            ErrorKind::OutcomeUnknown,
            "the actor's node replied without an outcome; the call may have been applied. Retry it with the \
                 same request id",
        ))),
    }
}

/// Builds a redirect to the shard's owner according to this node's newest catalog.
pub(crate) fn redirect(
    catalog: &crate::catalog::Catalog,
    actor_type: &Arc<crate::catalog::TypeRuntime>,
    shard: u32,
) -> Redirect {
    let view = catalog.type_of(&actor_type.view.system, &actor_type.view.name);
    let owner = view.unwrap_or(actor_type).view.shards.get(shard as usize).copied();
    let owner = owner.unwrap_or_default();
    let node = if owner.is_moving() { 0 } else { owner.node.0 };
    Redirect { node_id: node, epoch: owner.epoch.0, view_version: catalog.view.version }
}
