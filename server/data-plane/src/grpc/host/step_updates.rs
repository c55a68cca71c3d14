//! Passes a host's updates of its attempts to the owners of their runs, as calls. They belong to no turn.

use std::{collections::HashSet, pin::Pin};

use callboard_proto::{
    host::v1::{NodeFrame, StepUpdate, StepUpdateResult, node_frame::Frame},
    types::v1 as pb,
};
use callboard_types::{CallError, ErrorKind, Tick, limits, streams};
use callboard_workflow::STEP_UPDATE_ACTION;
use futures::{FutureExt as _, StreamExt as _, stream::FuturesUnordered};
use prost::Message as _;
use tokio::sync::oneshot;

use super::protocol_error;
use crate::{
    budget::MemoryCategory,
    call::{Call, Lineage, Outcome, Payload, ReplyTo, generate_id},
    convert,
    router::{Route, Router},
    transcode::PROTOBUF,
};

/// How long an update waits for the run's owner, in milliseconds. The host sends a newer one by then.
const TIMEOUT_MS: u64 = 4_000;

/// The unanswered updates of one session.
#[derive(Default)]
pub(super) struct StepUpdates(
    FuturesUnordered<Pin<Box<dyn Future<Output = NodeFrame> + Send + Sync>>>,
);

impl StepUpdates {
    /// Sends an update on. `offered` has the session's types. An error ends the session.
    pub(super) async fn add(
        &mut self,
        router: &Router,
        offered: &HashSet<(String, String)>,
        update: StepUpdate,
    ) -> Result<(), CallError> {
        if self.0.len() >= limits::SESSION_STEP_UPDATES_MAX {
            let error = protocol_error("the host has too many unanswered updates of steps");
            return Err(error.with("limit", limits::SESSION_STEP_UPDATES_MAX));
        }
        let id = update.id;
        let is_write = update.write.is_some();
        let (to, outcome) = oneshot::channel();
        match build(router, offered, update) {
            Ok((route, call)) => {
                let queue = router.queue_of(&route);
                router
                    .send(
                        queue,
                        vec![route.with_call(Call { reply_to: ReplyTo::Unary(to), ..call })],
                    )
                    .await;
            }
            Err(error) => drop(to.send(Err(error))),
        }
        let stopped = |_| Err(CallError::new(ErrorKind::ShuttingDown, "the node is stopping"));
        self.0
            .push(Box::pin(outcome.map(move |it| frame(id, is_write, it.unwrap_or_else(stopped)))));
        Ok(())
    }

    /// Waits for results. Returns `None` at once if there are no updates.
    pub(super) async fn next_results(&mut self) -> Option<Vec<NodeFrame>> {
        let first = self.0.next().await?;
        let others = std::iter::from_fn(|| self.0.next().now_or_never().flatten());
        Some(std::iter::once(first).chain(others).collect())
    }
}

fn build(
    router: &Router,
    offered: &HashSet<(String, String)>,
    mut update: StepUpdate,
) -> Result<(Route, Call), CallError> {
    let run = update.run.take().unwrap_or_default();
    let system = convert::system_or_default(&run.system).to_owned();
    if !offered.contains(&(system.clone(), run.r#type.clone())) {
        let text = format!("this session has not registered the workflow {}", run.r#type);
        return Err(CallError::new(ErrorKind::PermissionDenied, text));
    }
    let catalog = router.catalog();
    let mut route = router.route(&catalog, run)?;
    let mut call = Call::of(STEP_UPDATE_ACTION);
    if let Some(write) = update.write {
        let caller = Some(route.actor_id());
        route =
            router.route(&catalog, pb::ActorId { system, ..write.target.unwrap_or_default() })?;
        route.actor_type.check_stream_write(&route.actor_id(), streams::WRITE)?;
        call.action = streams::WRITE.into();
        call.argument = convert::payload_from_proto(write.payload);
        call.lineage = Some(Box::new(Lineage { caller, chain: Vec::new() }));
        convert::check_size(call.argument.data.len())?;
    } else if update.encoded_len() > 2 * limits::PAYLOAD_BYTES_MAX {
        return Err(CallError::new(
            ErrorKind::PayloadTooLarge,
            "the update of the step is too large",
        ));
    } else {
        let data = update.encode_to_vec().into();
        call.argument = Payload { content_type: PROTOBUF.into(), data, ..Payload::default() };
    }
    call.argument.data = router.budget().hold(MemoryCategory::Calls, call.argument.data);
    call.created_at = router.clock().now();
    call.request_id = generate_id(call.created_at);
    call.deadline = Tick::now().plus_millis(TIMEOUT_MS);
    Ok((route, call))
}

fn frame(id: u64, is_write: bool, outcome: Outcome) -> NodeFrame {
    let mut result = StepUpdateResult::default();
    match outcome {
        Ok(reply) if is_write => result.reply = convert::payload_to_proto(reply.payload),
        Ok(reply) => result = StepUpdateResult::decode(reply.payload.data).unwrap_or_default(),
        Err(error) => result.error = Some(convert::error_to_proto(&error)),
    }
    NodeFrame { frame: Some(Frame::StepUpdateResult(Box::new(StepUpdateResult { id, ..result }))) }
}
