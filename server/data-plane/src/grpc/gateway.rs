//! `callboard.gateway.v1`: the [`Gateway`] for gRPC clients that identify actors and actions by strings.

mod routes;
mod stream;

use std::{sync::atomic::Ordering, time::Duration};

use callboard_proto::gateway::v1::{
    GetStateRequest, GetStateResponse, InvokeRequest, InvokeResponse, InvokeStreamRequest,
    PublishRequest, PublishResponse, SpawnRequest, SpawnResponse, StreamActionRequest,
    StreamActionResponse, SubscribeRequest, SubscribeResponse,
    gateway_service_server::GatewayService,
};
use callboard_transport::{auth::AuthContext, status::to_status};
use callboard_types::CallError;
use futures::{Stream, TryStreamExt as _, stream::BoxStream};
use tonic::{Request, Response, Status, Streaming};

use crate::gateway::{Gateway, effective_timeout_ms};

pub use stream::Replies;

type Messages<T> = BoxStream<'static, Result<T, Status>>;

#[tonic::async_trait]
impl GatewayService for Gateway {
    type InvokeStreamStream = Replies;

    async fn invoke(
        &self,
        request: Request<InvokeRequest>,
    ) -> Result<Response<InvokeResponse>, Status> {
        let auth = AuthContext::of(&request);
        let header = grpc_timeout(request.metadata());
        let (headers, _, mut request) = request.into_parts();
        request.timeout_ms = effective_timeout_ms(request.timeout_ms, header);
        join_trace(&headers, &mut request.metadata);
        to_response(self.call(&auth, request).await)
    }

    async fn invoke_stream(
        &self,
        request: Request<Streaming<InvokeStreamRequest>>,
    ) -> Result<Response<Replies>, Status> {
        let id = self.sinks.fetch_add(1, Ordering::Relaxed);
        let auth = AuthContext::of(&request);
        Ok(Response::new(stream::open(self.clone(), id, auth, request.into_inner())))
    }

    type StreamActionStream = Messages<StreamActionResponse>;

    async fn stream_action(
        &self,
        request: Request<StreamActionRequest>,
    ) -> Result<Response<Self::StreamActionStream>, Status> {
        let auth = AuthContext::of(&request);
        let header = grpc_timeout(request.metadata());
        let (headers, _, request) = request.into_parts();
        let mut call = request.call.unwrap_or_default();
        join_trace(&headers, &mut call.metadata);
        call.timeout_ms = effective_timeout_ms(call.timeout_ms, header);
        let items = self.stream(&auth, call).await;
        to_response(
            items.map(|items| {
                messages(items.map_ok(|item| StreamActionResponse { item: Some(item) }))
            }),
        )
    }

    async fn spawn(
        &self,
        request: Request<SpawnRequest>,
    ) -> Result<Response<SpawnResponse>, Status> {
        let auth = AuthContext::of(&request);
        let actors = request.into_inner().actors;
        to_response(self.activate_all(&auth, actors).await)
    }

    type SubscribeStream = Messages<SubscribeResponse>;

    async fn publish(
        &self,
        request: Request<PublishRequest>,
    ) -> Result<Response<PublishResponse>, Status> {
        let auth = AuthContext::of(&request);
        let header = grpc_timeout(request.metadata());
        let (headers, _, mut request) = request.into_parts();
        request.timeout_ms = effective_timeout_ms(request.timeout_ms, header);
        join_trace(&headers, &mut request.metadata);
        to_response(self.channels().publish(&auth, request).await)
    }

    async fn subscribe(
        &self,
        request: Request<SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        to_response(
            self.channels().subscribe(&AuthContext::of(&request), request.get_ref()).map(messages),
        )
    }

    async fn get_state(
        &self,
        request: Request<GetStateRequest>,
    ) -> Result<Response<GetStateResponse>, Status> {
        let auth = AuthContext::of(&request);
        to_response(self.read_state(&auth, request.into_inner()).await)
    }
}

fn to_response<T>(result: Result<T, CallError>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| to_status(&error))
}

fn messages<T>(items: impl Stream<Item = Result<T, CallError>> + Send + 'static) -> Messages<T> {
    Box::pin(items.map_err(|error| to_status(&error)))
}

/// Copies the trace context that instrumented gRPC clients send as headers into the call's metadata. A context in the
/// metadata takes precedence. The headers are ignored if they would exceed the metadata limit.
fn join_trace(headers: &tonic::metadata::MetadataMap, metadata: &mut crate::call::Metadata) {
    use crate::insight::{TRACE_CONTEXT, TRACEPARENT};
    if !headers.contains_key(TRACEPARENT) || metadata.contains_key(TRACEPARENT) {
        return;
    }
    let mut joined = metadata.clone();
    for name in TRACE_CONTEXT {
        if let Some(value) = headers.get(name).and_then(|value| value.to_str().ok()) {
            joined.insert(name.to_owned(), value.to_owned());
        }
    }
    if crate::convert::check_metadata(&joined).is_ok() {
        *metadata = joined;
    }
}

/// Parses the `grpc-timeout` header, which has up to eight digits and a unit. Returns `None` if it is missing or
/// malformed.
fn grpc_timeout(metadata: &tonic::metadata::MetadataMap) -> Option<Duration> {
    let text = metadata.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 {
        return None;
    }
    let count: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(count.saturating_mul(3_600)),
        "M" => Duration::from_secs(count.saturating_mul(60)),
        "S" => Duration::from_secs(count),
        "m" => Duration::from_millis(count),
        "u" => Duration::from_micros(count),
        "n" => Duration::from_nanos(count),
        _ => return None,
    })
}
