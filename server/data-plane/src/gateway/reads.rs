//! Converts between calls and the queries and log reads that they carry.

use async_recursion::async_recursion as boxed;
use callboard_proto::gateway::v1::{InvokeRequest, InvokeResponse, stream_action_response::Item};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, Tick};
use futures::{FutureExt as _, StreamExt as _, future::BoxFuture};

use super::{Gateway, Items, respond, timeout_ms};
use crate::{
    call::{Reply, StreamExtras, StreamOutcome},
    catalog::Catalog,
    convert::system_or_default,
};

pub(crate) fn is_read(catalog: &Catalog, request: &InvokeRequest) -> bool {
    let actor = request.actor.as_ref();
    actor.is_some_and(|it| {
        catalog.is_read([system_or_default(&it.system), &it.r#type, &it.key], &request.action)
    })
}

fn deadline(request: &InvokeRequest) -> Tick {
    Tick::now().plus_millis(timeout_ms(request.timeout_ms))
}

#[boxed]
pub(super) async fn call(
    gateway: &Gateway,
    auth: &AuthContext,
    request: InvokeRequest,
) -> Result<InvokeResponse, CallError> {
    let deadline = deadline(&request);
    let request_id = request.request_id.clone();
    let read = gateway.reads.admit(auth, request)?;
    respond(gateway.reads.run(&read, deadline).await?, request_id, read.json_for.as_ref())
}

/// Serves a read that arrived on an `InvokeStream`.
pub(crate) fn on_stream(
    gateway: &Gateway,
    auth: &AuthContext,
    request: InvokeRequest,
    stream_id: u64,
) -> BoxFuture<'static, StreamOutcome> {
    let reads = gateway.reads.clone();
    let deadline = deadline(&request);
    let admitted = reads.admit(auth, request);
    let reply = async move {
        let (outcome, json_for) = match admitted {
            Ok(read) => (reads.run(&read, deadline).await, read.json_for),
            Err(error) => (Err(error), None),
        };
        StreamOutcome {
            stream_id,
            outcome,
            extras: Some(Box::new(StreamExtras { json_for, ..StreamExtras::default() })),
        }
    };
    reply.boxed()
}

#[boxed]
pub(super) async fn watch(
    gateway: &Gateway,
    auth: &AuthContext,
    request: InvokeRequest,
) -> Result<Items<Item>, CallError> {
    let deadline = deadline(&request);
    let mut request_id = request.request_id.clone();
    let read = gateway.reads.admit(auth, request)?;
    let messages = gateway.reads.watch(auth, &read, deadline).await?;
    let json_for = read.json_for;
    let items = messages.map(move |payload| {
        let reply = Reply { payload: payload?, ..Reply::default() };
        respond(reply, std::mem::take(&mut request_id), json_for.as_ref()).map(Item::Message)
    });
    Ok(items.boxed())
}
