//! Carries the messages of a streaming action to their reader.
//!
//! The sink travels with its call and returns with the call's outcome. The component that holds the call can therefore
//! check whether any message was sent, and the gateway can check whether its caller received all of them.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::peer::v1::ForwardedWindow;
use callboard_types::{CallError, ErrorKind, limits};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{
    Metadata, Payload, ReplyTo, StreamExtras, StreamOutcome, StreamSink, size_of_metadata,
};
use crate::budget::{Budget, MemoryCategory, MemoryReservation};

/// One message of a streaming action.
#[derive(Debug)]
pub struct StreamedMessage {
    /// The turn that sent it.
    pub turn_id: u64,
    /// The message.
    pub payload: Payload,
    /// The reply metadata so far. Set only on the first message.
    pub metadata: Metadata,
    /// The channel for window updates, if the turn runs on another node.
    pub via: Option<mpsc::Sender<ForwardedWindow>>,
    _reservation: MemoryReservation,
}

impl StreamedMessage {
    /// Creates a message and counts it against the memory budget. Even small messages are counted, because a turn can
    /// have thousands of unread messages and no other estimate includes them.
    #[must_use]
    pub fn new(turn_id: u64, mut payload: Payload, metadata: Metadata, memory: &Budget) -> Self {
        // Copy the data, because a slice would keep the whole frame in memory until the slowest reader is done.
        payload.data = Bytes::copy_from_slice(&payload.data);
        let _reservation = memory.reserve(MemoryCategory::Replies, size(&payload, &metadata));
        Self { turn_id, payload, metadata, via: None, _reservation }
    }

    /// Returns the number of bytes that the message consumes of the turn's window.
    #[must_use]
    pub fn cost(&self) -> u32 {
        let bytes = u32::try_from(self.payload.data.len()).unwrap_or(u32::MAX);
        bytes.saturating_add(limits::TURN_MESSAGE_OVERHEAD_BYTES)
    }

    /// Returns the approximate size in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        size(&self.payload, &self.metadata)
    }
}

fn size(payload: &Payload, metadata: &Metadata) -> usize {
    let Payload { content_type, type_url, data } = payload;
    size_of::<StreamedMessage>()
        + content_type.len()
        + type_url.len()
        + data.len()
        + size_of_metadata(metadata)
}

/// The receiving end of message sinks. Each message comes with the stream id of its call.
pub type Messages = mpsc::UnboundedReceiver<(u64, StreamedMessage)>;

/// The destination for the streamed messages of one call.
#[derive(Debug)]
pub struct MessageSink {
    stream_id: u64,
    /// The channel to the reader. It needs no bound, because each turn stops sending when its flow-control window is
    /// full. A slow reader therefore blocks only the turn that it reads from.
    messages: mpsc::UnboundedSender<(u64, StreamedMessage)>,
    cut_off: CancellationToken,
    /// The number of messages that have been sent.
    pub sent: u64,
    /// True once the turn is known to have no further messages.
    pub complete: bool,
}

impl MessageSink {
    /// Creates a sink that tags messages with the call's stream id. The reader counts as disconnected once `cut_off` is
    /// cancelled.
    #[must_use]
    pub fn new(
        stream_id: u64,
        messages: mpsc::UnboundedSender<(u64, StreamedMessage)>,
        cut_off: CancellationToken,
    ) -> Box<Self> {
        Box::new(Self { stream_id, messages, cut_off, sent: 0, complete: false })
    }

    /// Sends a message to the reader.
    ///
    /// # Errors
    /// Fails if the reader has disconnected or memory is full. The message is lost, so the stream must end.
    pub fn send(&mut self, mut message: StreamedMessage, memory: &Budget) -> Result<(), CallError> {
        if memory.is_at(100) {
            let error = interrupted("the node has reached limits.memory");
            return Err(error.with("limit", memory.limit()).retry_after(limits::MEMORY_RETRY_MS));
        }
        if self.sent > 0 {
            message.metadata.clear();
        }
        self.sent += 1;
        self.messages
            .send((self.stream_id, message))
            .map_err(|_| interrupted("the caller disconnected"))
    }

    /// Returns true if the call must not run again, because the reader would then receive some messages twice.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.sent > 0 || self.complete
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.cut_off.is_cancelled()
    }
}

impl ReplyTo {
    /// Creates the waiter for a local caller that reads streamed messages. Also returns the receivers for the messages
    /// and for the call's outcome, which is sent after them. `id` must be unique among the stream sinks of the process.
    #[must_use]
    pub fn reader(
        id: u64,
        memory: Budget,
        cut_off: CancellationToken,
    ) -> (Self, Messages, mpsc::Receiver<Vec<StreamOutcome>>) {
        let (to, messages) = mpsc::unbounded_channel();
        let (batches, end) = mpsc::channel(1);
        let sink = Arc::new(StreamSink { id, peer: false, memory, batches });
        let extras = StreamExtras {
            message_sink: Some(MessageSink::new(0, to, cut_off)),
            ..StreamExtras::default()
        };
        (Self::Stream { sink, stream_id: 0, extras: Some(Box::new(extras)) }, messages, end)
    }

    /// Returns the message sink, if the waiter reads streamed messages.
    #[must_use]
    pub fn message_sink(&self) -> Option<&MessageSink> {
        let Self::Stream { extras, .. } = self else { return None };
        extras.as_ref()?.message_sink.as_deref()
    }

    /// Returns the message sink for sending, if the waiter reads streamed messages.
    pub fn message_sink_mut(&mut self) -> Option<&mut MessageSink> {
        let Self::Stream { extras, .. } = self else { return None };
        extras.as_mut()?.message_sink.as_deref_mut()
    }
}

/// Returns the error for a stream that cannot continue.
#[must_use]
pub fn interrupted(why: &str) -> CallError {
    let text = format!(
        "the stream was interrupted: {why}. Discard the messages received so far, and retry with the same request id. \
         The retry either streams from the start, or reports that the turn has committed"
    );
    CallError::new(ErrorKind::StreamInterrupted, text)
}
