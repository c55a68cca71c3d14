//! One `InvokeStream` and the calls in flight on it.

use std::{collections::HashMap, sync::Arc};

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeResponse, InvokeStreamRequest, StreamCall, stream_reply::Outcome,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::{sync::oneshot, task::JoinHandle};

use super::gateway;
use crate::{
    Code, Error, Result,
    error::CONNECTION_LOST,
    raw::{Channel, send_buffer::SendBuffer},
};

/// Each call holds a reference, so a stream that the client has replaced stays open until its calls have completed.
pub(super) struct CallStream {
    /// An entry without a call cancels the call with its id.
    outgoing: Arc<SendBuffer<StreamCall>>,
    pending: Arc<Mutex<Pending>>,
    reader: JoinHandle<()>,
}

#[derive(Default)]
struct Pending {
    last_id: u64,
    callers: HashMap<u64, oneshot::Sender<Outcome>>,
    closed: Option<Error>,
}

impl CallStream {
    pub(super) fn open(channel: Channel) -> Arc<Self> {
        let (outgoing, pending) = (SendBuffer::new(), Arc::<Mutex<Pending>>::default());
        let reader = Reader { outgoing: outgoing.clone(), pending: pending.clone() };
        Arc::new(Self { outgoing, pending, reader: tokio::spawn(reader.run(channel)) })
    }

    pub(super) fn is_open(&self) -> bool {
        !self.reader.is_finished()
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
struct Reader {
    outgoing: Arc<SendBuffer<StreamCall>>,
    pending: Arc<Mutex<Pending>>,
}

impl Reader {
    async fn run(self, channel: Channel) {
        let Err(error) = self.read(channel).await else { return };
        let denied = matches!(error.code(), Code::Unauthenticated | Code::PermissionDenied);
        // Any other status describes the stream, and does not say whether an individual call has run.
        self.pending.lock().closed = Some(match denied || error.reason() == CONNECTION_LOST {
            true => error,
            false => Error::connection_lost(format!("the stream to the node failed: {error}")),
        });
    }

    async fn read(&self, channel: Channel) -> Result<()> {
        let requests = self.outgoing.clone().messages(|mut calls| {
            let cancels = calls.extract_if(.., |entry| entry.call.is_none());
            InvokeStreamRequest {
                cancels: cancels.map(|entry| entry.stream_id).collect(),
                calls,
                ..Default::default()
            }
        });
        let mut responses = gateway(channel).invoke_stream(requests).await?.into_inner();
        while let Some(response) = responses.message().await? {
            let mut pending = self.pending.lock();
            for reply in response.replies {
                let caller = pending.callers.remove(&reply.stream_id);
                if let Some((caller, outcome)) = caller.zip(reply.outcome) {
                    let _ = caller.send(outcome);
                }
            }
        }
        Ok(())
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

fn closed() -> Error {
    Error::connection_lost("the node closed the stream; the call may have run")
}
