//! One `InvokeStream` and the calls in flight on it.

use std::{collections::HashMap, mem, sync::Arc};

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeResponse, InvokeStreamRequest, InvokeStreamResponse, NodeIdentity, Routes,
    StreamCall, StreamReply, stream_reply::Outcome,
};
use futures::StreamExt;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::oneshot;
use tonic::Streaming;

use super::gateway;
use crate::{
    Code, Error, Result,
    error::CONNECTION_LOST,
    raw::{Channel, send_buffer::SendBuffer},
};

/// No call has this id. An outgoing entry with it asks for the node's identity.
const IDENTITY_REQUEST: u64 = 0;

/// Receives the routes of a primary stream, with the identity of the node that sent them.
pub(super) type RouteListener = Box<dyn Fn(&NodeIdentity, Routes) + Send + Sync>;

/// Each call holds a reference, so a stream that the client has replaced stays open until its calls have completed.
pub(super) struct CallStream {
    /// An entry without a call cancels the call with its id.
    outgoing: Arc<SendBuffer<StreamCall>>,
    pending: Arc<Mutex<Pending>>,
}

#[derive(Default)]
struct Pending {
    last_id: u64,
    callers: HashMap<u64, oneshot::Sender<Outcome>>,
    closed: Option<Error>,
}

impl CallStream {
    /// Opens a primary stream. It asks for routes if there is a listener.
    pub(super) fn open(channel: Channel, listener: Option<RouteListener>) -> Arc<Self> {
        let (stream, reader) = Self::unconnected();
        tokio::spawn(reader.run(channel, listener));
        stream
    }

    /// Creates a stream that the caller connects and reads.
    pub(super) fn unconnected() -> (Arc<Self>, Reader) {
        let outgoing = SendBuffer::new();
        let pending = Arc::<Mutex<Pending>>::default();
        let reader = Reader { outgoing: outgoing.clone(), pending: pending.clone() };
        (Arc::new(Self { outgoing, pending }), reader)
    }

    pub(super) fn is_open(&self) -> bool {
        self.pending.lock().closed.is_none()
    }

    /// Adds the call to the next batch. Dropping the future cancels the call.
    pub(super) fn call(
        self: Arc<Self>,
        request: InvokeRequest,
    ) -> impl Future<Output = Result<InvokeResponse>> {
        let (caller, reply) = oneshot::channel();
        let mut pending = self.pending.lock();
        pending.last_id += 1;
        let stream_id = pending.last_id;
        if pending.closed.is_none() {
            pending.callers.insert(stream_id, caller);
        }
        drop(pending);
        self.push(StreamCall { stream_id, call: Some(request) });
        let call = CancelOnDrop { stream: self, stream_id };
        async move {
            match reply.await {
                Ok(Outcome::Response(response)) => Ok(response),
                Ok(Outcome::Error(error)) => Err(error.into()),
                Err(_) => Err(call.stream.pending.lock().closed.clone().unwrap_or_else(closed)),
            }
        }
    }

    fn push(&self, entry: StreamCall) {
        let bytes = entry.encoded_len();
        self.outgoing.push(entry, bytes);
    }
}

impl Drop for CallStream {
    fn drop(&mut self) {
        self.outgoing.close();
    }
}

struct CancelOnDrop {
    stream: Arc<CallStream>,
    stream_id: u64,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if self.stream.pending.lock().callers.remove(&self.stream_id).is_some() {
            self.stream.push(StreamCall { stream_id: self.stream_id, call: None });
        }
    }
}

/// Delivers the replies. Dropping it fails the remaining calls, also when its runtime shuts down.
pub(super) struct Reader {
    outgoing: Arc<SendBuffer<StreamCall>>,
    pending: Arc<Mutex<Pending>>,
}

impl Reader {
    async fn run(self, channel: Channel, listener: Option<RouteListener>) {
        let Err(error) = self.read(channel, listener).await else { return };
        let denied = matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied);
        // Any other status describes the stream, and does not say whether an individual call has run.
        self.fail(match denied || error.reason() == CONNECTION_LOST {
            true => error,
            false => Error::connection_lost(format!("the stream to the node failed: {error}")),
        });
    }

    async fn read(&self, channel: Channel, listener: Option<RouteListener>) -> Result<()> {
        let mut responses = self.connect(channel, listener.is_some()).await?;
        while let Some(InvokeStreamResponse { replies, routes, identity }) =
            responses.message().await?
        {
            if let (Some(listener), Some(identity), Some(routes)) = (&listener, identity, routes) {
                listener(&identity, routes);
            }
            self.deliver(replies);
        }
        Ok(())
    }

    pub(super) async fn connect(
        &self,
        channel: Channel,
        mut want_routes: bool,
    ) -> Result<Streaming<InvokeStreamResponse>> {
        let requests = self.outgoing.clone().messages(batch).map(move |request| {
            InvokeStreamRequest { want_routes: mem::take(&mut want_routes), ..request }
        });
        Ok(gateway(channel).invoke_stream(requests).await?.into_inner())
    }

    pub(super) fn deliver(&self, replies: Vec<StreamReply>) {
        let mut pending = self.pending.lock();
        for reply in replies {
            let caller = pending.callers.remove(&reply.stream_id);
            if let Some((caller, outcome)) = caller.zip(reply.outcome) {
                let _ = caller.send(outcome);
            }
        }
    }

    pub(super) fn has_calls(&self) -> bool {
        !self.pending.lock().callers.is_empty()
    }

    pub(super) fn request_identity(&self) {
        self.outgoing.push(StreamCall { stream_id: IDENTITY_REQUEST, call: None }, 0);
    }

    /// Fails the remaining calls with `error`.
    pub(super) fn fail(self, error: Error) {
        self.pending.lock().closed = Some(error);
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.outgoing.close();
        let mut pending = self.pending.lock();
        pending.closed.get_or_insert_with(closed);
        pending.callers.clear();
    }
}

fn batch(calls: Vec<StreamCall>) -> InvokeStreamRequest {
    let mut request = InvokeStreamRequest { calls, ..Default::default() };
    for entry in request.calls.extract_if(.., |entry| entry.call.is_none()) {
        match entry.stream_id {
            IDENTITY_REQUEST => request.want_identity = true,
            cancelled => request.cancels.push(cancelled),
        }
    }
    request
}

pub(super) fn closed() -> Error {
    Error::connection_lost("the node closed the stream; the call may have run")
}
