//! The response stream to a peer: the streamed messages and outcomes of its calls.

use std::{
    pin::Pin,
    sync::atomic::Ordering,
    task::{Context, Poll, ready},
};

use callboard_proto::{
    peer::v1::{ForwardResponse, ForwardedMessage},
    types::v1 as pb,
};
use callboard_types::limits;
use futures::Stream;
use tonic::Status;

use super::ForwardResponses;
use crate::{
    call::{Payload, StreamOutcome, StreamedMessage},
    forward::wire,
    workers::Message,
};

/// The size in bytes after which no more items are added to a response.
const MESSAGE_SOFT_BYTES: usize = 256 * 1024;
/// The maximum number of batches per response.
const MESSAGE_BATCHES: usize = 64;

impl Drop for ForwardResponses {
    /// Cancels the calls of a peer that has disconnected. The peer resends them, to this node or another.
    fn drop(&mut self) {
        self.answers.close();
        for worker in 0..self.router.workers().count() {
            // A worker whose inbox is full notices the closed sink at its next check.
            let _ = self.router.workers().try_send(worker, Message::CallersGone);
        }
    }
}

impl ForwardResponses {
    /// Builds the next response from the finished calls. Those that do not fit stay in `rest`.
    fn message(&mut self) -> ForwardResponse {
        let mut replies = Vec::with_capacity(self.taken.iter().map(Vec::len).sum());
        let mut bytes = 0;
        let rest = std::mem::take(&mut self.rest);
        let mut waiting = rest.into_iter().chain(self.taken.drain(..).flatten());
        for StreamOutcome { stream_id, outcome, extras } in waiting.by_ref() {
            bytes += 64
                + match &outcome {
                    Ok(reply) => reply.size(),
                    Err(error) => error.size(),
                };
            let router = &self.router;
            let sink = extras.as_ref().and_then(|extras| extras.message_sink.as_ref());
            let messages = sink.filter(|sink| sink.complete).map(|sink| sink.sent);
            replies.push(wire::reply(stream_id, outcome, messages, || {
                let (actor_type, shard) = extras?.forwarded?;
                Some(wire::redirect(&router.catalog(), &actor_type, shard))
            }));
            if bytes >= MESSAGE_SOFT_BYTES {
                break;
            }
        }
        self.rest = waiting.collect();
        self.in_flight.fetch_sub(replies.len(), Ordering::AcqRel);
        ForwardResponse { replies, ..ForwardResponse::default() }
    }

    fn yielded(&mut self) -> ForwardResponse {
        let mut messages = Vec::new();
        let mut bytes = 0;
        while bytes < MESSAGE_SOFT_BYTES
            && let Some((forward_id, message)) = self.ahead.pop_front()
        {
            bytes += message.size();
            let StreamedMessage { turn_id, payload, metadata: reply_metadata, .. } = message;
            // Send the payload even if it has no content type. The reader frees flow-control window space by the size
            // that it receives, so both nodes must see the same size.
            let Payload { content_type, type_url, data } = payload;
            let payload = Some(pb::Payload { content_type, type_url, data });
            messages.push(ForwardedMessage { forward_id, turn_id, payload, reply_metadata });
        }
        ForwardResponse { messages, ..ForwardResponse::default() }
    }

    /// Takes outcomes and then all waiting messages, so that an outcome never overtakes its call's messages. Returns
    /// false when the stream has ended.
    fn poll_take(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        match self.answers.poll_recv_many(cx, &mut self.taken, MESSAGE_BATCHES) {
            Poll::Ready(0) => return Poll::Ready(false),
            Poll::Ready(_) => {}
            Poll::Pending => match ready!(self.messages.poll_recv(cx)) {
                Some(message) => self.ahead.push_back(message),
                None => return Poll::Pending,
            },
        }
        self.ahead.extend(std::iter::from_fn(|| self.messages.try_recv().ok()));
        Poll::Ready(true)
    }
}

impl Stream for ForwardResponses {
    type Item = Result<ForwardResponse, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = &mut *self;
        if !this.welcomed {
            this.welcomed = true;
            let credits = u32::try_from(limits::FORWARDS_IN_FLIGHT_MAX).expect("it fits");
            let welcome = ForwardResponse { credits, streams: true, ..ForwardResponse::default() };
            return Poll::Ready(Some(Ok(welcome)));
        }
        if let Some(violation) = &mut this.violation
            && let Poll::Ready(broken) = Pin::new(violation).poll(cx)
        {
            this.violation = None;
            if let Ok(status) = broken {
                this.answers.close();
                this.rest.clear();
                return Poll::Ready(Some(Err(status)));
            }
        }
        let is_idle = this.ahead.is_empty() && this.rest.is_empty() && this.taken.is_empty();
        if is_idle && !ready!(this.poll_take(cx)) {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(if this.ahead.is_empty() { this.message() } else { this.yielded() })))
    }
}
