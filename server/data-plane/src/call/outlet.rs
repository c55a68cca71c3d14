//! The way of a streaming action's messages to their reader.
//!
//! An outlet travels with its call, and comes back with the call's end. So whoever holds the call knows whether
//! messages have left, and the gateway whether its caller got all of them.

use std::sync::Arc;

use bytes::Bytes;
use callboard_proto::peer::v1::ForwardedWindow;
use callboard_types::{CallError, ErrorKind, limits};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::{Metadata, Payload, ReplyTo, StreamAnswer, StreamExtras, StreamSink, size_of_metadata};
use crate::budget::{Budget, Part, Weight};

/// One message of a streaming action.
#[derive(Debug)]
pub struct Yielded {
    /// The turn that sent it.
    pub turn_id: u64,
    /// The message.
    pub payload: Payload,
    /// With the first message: the reply's metadata so far.
    pub metadata: Metadata,
    /// The way back to the turn's window if that is at another node.
    pub via: Option<mpsc::Sender<ForwardedWindow>>,
    _weight: Weight,
}

impl Yielded {
    /// A message that weighs, however small it is: thousands fit into a window, and nobody counts them by number.
    #[must_use]
    pub fn new(turn_id: u64, mut payload: Payload, metadata: Metadata, memory: &Budget) -> Self {
        // A part of what came in one piece would keep all of it for as long as the slowest reader takes.
        payload.data = Bytes::copy_from_slice(&payload.data);
        let _weight = memory.weigh(Part::Replies, size(&payload, &metadata));
        Self { turn_id, payload, metadata, via: None, _weight }
    }

    /// What it takes of the turn's window.
    #[must_use]
    pub fn cost(&self) -> u32 {
        let bytes = u32::try_from(self.payload.data.len()).unwrap_or(u32::MAX);
        bytes.saturating_add(limits::TURN_MESSAGE_OVERHEAD_BYTES)
    }

    /// About how many bytes it has.
    #[must_use]
    pub fn size(&self) -> usize {
        size(&self.payload, &self.metadata)
    }
}

fn size(payload: &Payload, metadata: &Metadata) -> usize {
    let Payload { content_type, type_url, data } = payload;
    size_of::<Yielded>()
        + content_type.len()
        + type_url.len()
        + data.len()
        + size_of_metadata(metadata)
}

/// What comes out of outlets: messages, each with the number of its call.
pub type Messages = mpsc::UnboundedReceiver<(u64, Yielded)>;

/// Where the messages of one call go.
#[derive(Debug)]
pub struct Outlet {
    stream_id: u64,
    /// The windows of the turns bound what waits in it, so that nobody ever waits for a reader but its own turn.
    messages: mpsc::UnboundedSender<(u64, Yielded)>,
    cut_off: CancellationToken,
    /// How many messages have left.
    pub passed: u64,
    /// True once those are known to be all that the turn had.
    pub complete: bool,
}

impl Outlet {
    /// An outlet that sends messages with the number of their call. Its reader counts as gone once `cut_off` is cancelled.
    #[must_use]
    pub fn new(
        stream_id: u64,
        messages: mpsc::UnboundedSender<(u64, Yielded)>,
        cut_off: CancellationToken,
    ) -> Box<Self> {
        Box::new(Self { stream_id, messages, cut_off, passed: 0, complete: false })
    }

    /// Passes a message on.
    ///
    /// # Errors
    /// The message is lost, so the stream must end: its reader is gone, or the memory is full.
    pub fn pass(&mut self, mut message: Yielded, memory: &Budget) -> Result<(), CallError> {
        if memory.is_at(100) {
            let error = interrupted("the node's memory is as full as limits.memory allows");
            return Err(error.with("limit", memory.limit()).retry_after(limits::MEMORY_RETRY_MS));
        }
        if self.passed > 0 {
            message.metadata.clear();
        }
        self.passed += 1;
        self.messages.send((self.stream_id, message)).map_err(|_| interrupted("its reader is gone"))
    }

    /// True if the call must not run again for this reader, who would get messages twice.
    #[must_use]
    pub fn is_used(&self) -> bool {
        self.passed > 0 || self.complete
    }

    pub(super) fn is_cut_off(&self) -> bool {
        self.cut_off.is_cancelled()
    }
}

impl ReplyTo {
    /// A caller at this node who reads messages; where it gets them, and where the call's end, which is sent after them.
    /// `id` is unique among the sinks of the process.
    #[must_use]
    pub fn reader(
        id: u64,
        memory: Budget,
        cut_off: CancellationToken,
    ) -> (Self, Messages, mpsc::Receiver<Vec<StreamAnswer>>) {
        let ((to, messages), (batches, end)) = (mpsc::unbounded_channel(), mpsc::channel(1));
        let sink = Arc::new(StreamSink { id, peer: false, memory, batches });
        let extras =
            StreamExtras { outlet: Some(Outlet::new(0, to, cut_off)), ..StreamExtras::default() };
        (Self::Stream { sink, stream_id: 0, extras: Some(Box::new(extras)) }, messages, end)
    }

    /// Where messages go, if the waiter reads them.
    #[must_use]
    pub fn outlet(&self) -> Option<&Outlet> {
        let Self::Stream { extras, .. } = self else { return None };
        extras.as_ref()?.outlet.as_deref()
    }

    /// The same, to pass them on.
    pub fn outlet_mut(&mut self) -> Option<&mut Outlet> {
        let Self::Stream { extras, .. } = self else { return None };
        extras.as_mut()?.outlet.as_deref_mut()
    }
}

/// The end of a stream that cannot go on.
#[must_use]
pub fn interrupted(why: &str) -> CallError {
    let text = format!(
        "the stream broke off: {why}. Discard its messages and retry with the same request id: that streams from the start, \
         or says that the turn has committed"
    );
    CallError::new(ErrorKind::StreamInterrupted, text)
}
