//! Follows a resumable stream, with one waiting `read` after another.
//!
//! The next read begins when the caller has taken the previous page. A caller that does not read thus holds one page, and
//! nothing at the stream's actor.

use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse, stream_action_response::Item};
use callboard_types::{CallError, ErrorKind, limits, streams::READ};
use futures::{StreamExt as _, stream};
use tokio::sync::oneshot;

use super::{CallGuard, CheckedCall, Gateway, Items, respond, stopped};
use crate::{
    activation::stream::{PageEnd, ReadRequest},
    call::{Call, JsonConversion, Outcome, ReplyTo, generate_id},
    catalog::Catalog,
    convert::{actor_id_to_proto, system_or_default},
    quotas::StreamPermits,
    transcode::text_payload,
    worker::shutting_down,
};

pub(super) fn is_following(catalog: &Catalog, request: &InvokeRequest) -> bool {
    let actor = request.actor.as_ref().filter(|_| request.action == READ);
    let found = actor.and_then(|it| catalog.type_of(system_or_default(&it.system), &it.r#type));
    found.is_some_and(|it| it.definition.is_stream())
}

struct Follower {
    gateway: Gateway,
    stream: callboard_proto::types::v1::ActorId,
    json_for: Option<JsonConversion>,
    next: ReadRequest,
    has_ended: bool,
    _permits: StreamPermits,
}

/// Returns the pages of a stream for a call that the gateway has checked.
pub(super) fn follow(
    gateway: &Gateway,
    checked: CheckedCall,
    permits: StreamPermits,
) -> Result<Items<Item>, CallError> {
    let CheckedCall { routed, json_for, .. } = checked;
    let asked = ReadRequest::parse(&routed.call.argument.data)?;
    let follower = Box::new(Follower {
        gateway: gateway.clone(),
        stream: actor_id_to_proto(&routed.actor_type.view.actor_id(&routed.key)),
        json_for,
        // The first page comes at once, so that the caller learns the status.
        next: ReadRequest { wait: None, ..asked },
        has_ended: false,
        _permits: permits,
    });
    let items = stream::unfold(Some(follower), |follower| async {
        let mut follower = follower?;
        if follower.has_ended {
            return Some((Ok(Item::End(InvokeResponse::default())), None));
        }
        let page = follower.next_page().await;
        let goes_on = page.is_ok();
        Some((page.map(Item::Message), goes_on.then_some(follower)))
    });
    Ok(items.boxed())
}

impl Follower {
    async fn next_page(&mut self) -> Result<InvokeResponse, CallError> {
        let reply = loop {
            let outcome = tokio::select! {
                biased;
                () = self.gateway.closing.cancelled() => Err(shutting_down()),
                outcome = self.read() => outcome,
            };
            match outcome {
                Err(error)
                    if error.kind == ErrorKind::DeadlineExceeded && self.next.wait.is_some() => {}
                outcome => break outcome?,
            }
        };
        let end: PageEnd = serde_json::from_slice(&reply.payload.data).map_err(|error| {
            CallError::new(
                ErrorKind::Internal,
                format!("a page of the stream is malformed: {error}"),
            )
        })?;
        self.next = ReadRequest { after: Some(end.position), wait: Some(true) };
        self.has_ended = !end.more && !end.status.is_pending();
        respond(reply, String::new(), self.json_for.as_ref())
    }

    async fn read(&self) -> Outcome {
        let router = &self.gateway.router;
        let route = router.route(&router.catalog(), self.stream.clone())?;
        let (tick, wall) = self.gateway.now();
        let (to, outcome) = oneshot::channel();
        let argument = serde_json::to_string(&self.next).expect("plain data always encodes");
        let call = Call {
            argument: text_payload(argument),
            request_id: generate_id(wall),
            created_at: wall,
            deadline: tick.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS),
            reply_to: ReplyTo::Unary(to),
            ..Call::of(READ)
        };
        let guard = CallGuard { router, worker: route.worker, waiting: true };
        router.send(router.queue_of(&route), vec![route.with_call(call)]).await;
        let outcome = outcome.await;
        guard.answered();
        outcome.map_err(|_| stopped())?
    }
}
