//! Deletes listed side effects at the workers that hold them, on all nodes.

use std::sync::Arc;

use callboard_proto::{
    control::v1::UndeliveredCall,
    peer::v1::{DiscardCallsRequest, OutboxRowId, UnstoredCallId},
    types::v1 as pb,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind, Millis};
use futures::{
    StreamExt as _, TryStreamExt as _,
    future::{join, join_all},
    stream,
};
use tokio::{sync::oneshot, time::timeout};
use tonic::Code;

use super::pending::Position;
use crate::{
    convert,
    deliveries::{Item, pending},
    grpc::{
        control::Actors,
        stats_query::{RESPONSE_TIMEOUT, StatsCollector},
    },
    store::read_error,
    workers::Message,
};

/// The number of outbox rows that are checked concurrently.
const READS_AT_ONCE: usize = 8;

impl Actors {
    pub(super) async fn drop_pending(
        &self,
        auth: &AuthContext,
        calls: Vec<UndeliveredCall>,
    ) -> Result<(), CallError> {
        let calls = super::try_each(calls, Ok)?.into_iter().filter(|call| !call.accepted);
        let (unstored, stored): (Vec<_>, Vec<_>) = calls.partition(|call| call.row.is_empty());
        let mut request = DiscardCallsRequest::default();
        for call in unstored {
            let actor = Some(self.operated(auth, &call)?);
            request.unstored.push(UnstoredCallId { request_id: call.request_id, actor });
        }
        let checks: Vec<_> = stored.iter().map(|call| self.checked_row(auth, call)).collect();
        let rows: Vec<_> = stream::iter(checks).buffered(READS_AT_ONCE).try_collect().await?;
        request.rows.extend(rows.into_iter().flatten());
        if request == DiscardCallsRequest::default() {
            return Ok(());
        }
        self.stats.discard_everywhere(request).await
    }

    /// Returns the call's target or source, whichever the caller may operate on.
    fn operated(
        &self,
        auth: &AuthContext,
        call: &UndeliveredCall,
    ) -> Result<pb::ActorId, CallError> {
        let actors = || call.target.iter().chain(&call.source);
        let allowed = actors().find(|id| auth.sees(&convert::target_of(id))).or(actors().next());
        let actor = allowed.cloned().unwrap_or_default();
        self.router.admit(auth, &convert::target_of(&actor))?;
        Ok(actor)
    }

    /// Reads a listed row again, because only the row itself proves whose call it is. Returns `None` if it is gone.
    async fn checked_row(
        &self,
        auth: &AuthContext,
        listed: &UndeliveredCall,
    ) -> Result<Option<OutboxRowId>, CallError> {
        let Position { type_id, shard, due_at, sequence, .. } = listed.row.parse()?;
        let catalog = self.router.catalog_reader().load_full();
        let actor_type = catalog.types().iter().find(|it| it.view.id == type_id);
        let Some(actor_type) = actor_type.filter(|it| (shard as usize) < it.view.shards.len())
        else {
            return Ok(None);
        };
        let before = (Millis(due_at), sequence.saturating_sub(1));
        let rows =
            self.store.outbox(&actor_type.view.shard_id(shard), before, Millis(due_at), 1).await;
        let row = rows.map_err(|error| read_error(&error))?.pop();
        let call = row.filter(|row| row.sequence == sequence).and_then(|row| {
            pending::of_item(
                &actor_type.view.actor_id(&row.key),
                row.due_at,
                &Item::decode(&row.item).ok()?,
            )
        });
        let Some(call) = call.filter(|call| call.request_id == listed.request_id) else {
            return Ok(None);
        };
        self.operated(auth, &call)?;
        Ok(Some(OutboxRowId { type_id, shard, sequence }))
    }
}

impl StatsCollector {
    /// Discards calls at this node's workers, and waits for the deletions that they have submitted.
    pub(in crate::grpc) async fn discard_here(
        &self,
        request: DiscardCallsRequest,
    ) -> Result<(), CallError> {
        let workers = self.router.workers();
        let request = Arc::new(request);
        let discard = async |worker| {
            let (flushed, done) = oneshot::channel();
            workers.send(worker, Message::Discard { calls: Arc::clone(&request), flushed }).await;
            done.await.is_ok()
        };
        let results = timeout(RESPONSE_TIMEOUT, join_all((0..workers.count()).map(discard))).await;
        if results.is_ok_and(|done| !done.contains(&false)) {
            return Ok(());
        }
        let text = "the store has not confirmed the deletion of the pending calls yet; retry";
        Err(CallError::new(ErrorKind::StoreUnavailable, text))
    }

    async fn discard_everywhere(&self, request: DiscardCallsRequest) -> Result<(), CallError> {
        let others = self.others().into_iter().map(|(node, client)| {
            let request = request.clone();
            async move {
                let response = async { Some(client?.discard_calls(request).await) };
                match timeout(RESPONSE_TIMEOUT, response).await {
                    Ok(Some(Ok(_))) => Ok(()),
                    Ok(Some(Err(status))) if status.code() == Code::Unimplemented => {
                        let text = format!(
                            "node {node} runs an older release, which cannot delete pending calls; upgrade all nodes first"
                        );
                        Err(CallError::new(ErrorKind::ProtocolVersion, text))
                    }
                    _ => {
                        let text = format!("node {node} did not confirm the deletion of the pending calls; retry");
                        Err(CallError::new(ErrorKind::NotOwner, text))
                    }
                }
            }
        });
        let others = join_all(others);
        let (here, others) = join(self.discard_here(request), others).await;
        others.into_iter().chain([here]).collect()
    }
}
