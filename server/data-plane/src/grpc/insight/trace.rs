//! Live traces. Each node traces its own actors, and the node that received the request merges their turns.

use std::{sync::Arc, time::Duration};

use callboard_proto::{
    control::v1::{EndedTurn, TraceTurnsRequest, TraceTurnsResponse},
    peer::v1::TraceRequest,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, NodeId, Tick, limits};
use futures::{
    StreamExt as _,
    future::{join_all, ready},
    stream::{self, BoxStream},
};
use prost::Message as _;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    convert,
    forward::Client,
    grpc::stats_query::{RESPONSE_TIMEOUT, StatsCollector},
    insight::LiveTrace,
    transcode,
    workers::Message,
};

/// The size in bytes after which no more turns are added to a message.
const MESSAGE_SOFT_BYTES: usize = 128 * 1_024;
/// The maximum delay before dropped turns are reported if no other turn arrives.
const DROPPED_EVERY: Duration = Duration::from_secs(1);

type Turns = BoxStream<'static, TraceTurnsResponse>;

impl StatsCollector {
    /// Starts a trace of this node's actors. The trace covers every call that is made after this method returns.
    pub(in crate::grpc) async fn trace_here(
        &self,
        asked: TraceTurnsRequest,
    ) -> Result<Turns, CallError> {
        let permit = Arc::clone(&self.traces).try_acquire_owned().map_err(|_| {
            let text = "the node has reached its limit of concurrent traces; stop a running trace, or wait for one to \
                finish";
            let error = CallError::new(ErrorKind::MailboxFull, text).retry_after(1_000);
            error.with("limit", limits::TRACES_MAX)
        })?;
        let ends = Instant::now() + Duration::from_millis(asked.lasts_ms);
        let (watch, watched) = LiveTrace::begin(asked, Tick::now());
        self.router.workers().send_all(|| Message::LiveTrace(Arc::clone(&watch))).await;
        // Release the permit when the trace expires, even if a reader that never reads keeps its stream open.
        let reader_gone = CancellationToken::new();
        let reader = reader_gone.clone().drop_guard();
        tokio::spawn(async move {
            reader_gone.run_until_cancelled(sleep_until(ends)).await;
            drop(permit);
        });
        let turns = stream::unfold((watched, reader), |(mut watched, reader)| async move {
            let mut message = TraceTurnsResponse::default();
            let mut bytes = 0;
            while message.turns.is_empty() && message.dropped == 0 {
                let first = timeout(DROPPED_EVERY, watched.turns.recv()).await;
                message.dropped = watched.take_dropped();
                match first {
                    Ok(None) if message.dropped == 0 => return None,
                    first => message.turns.extend(first.ok().flatten()),
                }
            }
            while bytes < MESSAGE_SOFT_BYTES
                && message.turns.first().is_some_and(|it| it.encoded_len() < MESSAGE_SOFT_BYTES)
                && let Ok(turn) = watched.turns.try_recv()
            {
                bytes += turn.encoded_len();
                message.turns.push(turn);
            }
            Some((message, (watched, reader)))
        });
        Ok(turns.take_until(self.router.readers_cut_off().cancelled_owned()).boxed())
    }

    /// Starts a trace on all nodes and returns the turns that the caller may see. The first message contains no turns.
    pub(super) async fn trace_everywhere(
        &self,
        auth: AuthContext,
        asked: TraceTurnsRequest,
    ) -> Result<Turns, CallError> {
        let mut streams = vec![self.trace_here(asked.clone()).await?];
        let others = self.others().into_iter().map(|(node, client)| trace_at(node, client, &asked));
        let mut first = TraceTurnsResponse::default();
        for begun in join_all(others).await {
            match begun {
                Ok(turns) => streams.push(turns),
                Err(node) => first.silent_nodes.push(node.0),
            }
        }
        let json_max = 2 * asked.value_bytes.max(limits::TRACE_VALUE_BYTES_DEFAULT) as usize;
        let state = (stream::select_all(streams), asked.count as usize, self.clone(), auth);
        let turns = stream::unfold(state, move |(mut streams, left, stats, auth)| async move {
            if left == 0 {
                return None;
            }
            let mut message = streams.next().await?;
            message.turns.retain(|turn| stats.shows(&auth, turn));
            message.turns.truncate(left);
            message.turns.iter_mut().for_each(|turn| stats.add_json(turn, json_max));
            let left = left - message.turns.len();
            Some((message, (streams, left, stats, auth)))
        });
        // A frozen node never ends its stream, so apply a timeout.
        let expiry = tokio::time::sleep(Duration::from_millis(asked.lasts_ms) + RESPONSE_TIMEOUT);
        let stops = self.router.readers_cut_off().cancelled_owned();
        Ok(stream::once(ready(first)).chain(turns).take_until(expiry).take_until(stops).boxed())
    }

    fn add_json(&self, turn: &mut EndedTurn, bytes_max: usize) {
        let catalog = self.router.catalog();
        let actor_type = turn.actor.as_ref().and_then(|id| catalog.type_of(&id.system, &id.r#type));
        let Some(actor_type) = actor_type else { return };
        let values =
            [&mut turn.argument, &mut turn.reply, &mut turn.state_before, &mut turn.state_after];
        for value in values.into_iter().flatten().filter(|value| !value.cut) {
            let payload = convert::payload_from_proto(value.payload.clone());
            let text = transcode::text(actor_type, &payload).ok().flatten();
            value.json = text.filter(|text| text.len() <= bytes_max).unwrap_or_default();
        }
    }
}

/// Starts a trace on another node. The node's id is reported if it cannot be reached or its stream breaks.
async fn trace_at(
    node: NodeId,
    client: Option<Client>,
    asked: &TraceTurnsRequest,
) -> Result<Turns, NodeId> {
    let request = TraceRequest { trace: Some(asked.clone()) };
    let result = timeout(RESPONSE_TIMEOUT, client.ok_or(node)?.trace(request)).await;
    let turns = result.ok().and_then(Result::ok).ok_or(node)?.into_inner();
    let silent = move |_| TraceTurnsResponse { silent_nodes: vec![node.0], ..Default::default() };
    Ok(turns
        .map(move |response| response.map_or_else(silent, |it| it.turns.unwrap_or_default()))
        .boxed())
}
