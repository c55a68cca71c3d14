//! Relays the messages of streaming actions that run on a peer.

use callboard_proto::peer::v1::{ForwardedMessage, ForwardedWindow};
use callboard_types::{CallError, ErrorKind};
use tokio::sync::mpsc;

use super::{Peer, PendingForward};
use crate::{call::StreamedMessage, convert};

impl Peer {
    /// Passes a message to its reader without waiting. The reader reports its progress through `read`.
    pub(super) fn on_yielded(
        &mut self,
        message: ForwardedMessage,
        read: &mpsc::Sender<ForwardedWindow>,
    ) {
        let ForwardedMessage { forward_id, turn_id, payload, reply_metadata } = message;
        let Some(flight) = self.flights.get_mut(&forward_id) else { return };
        let Some((pending, _)) = flight else { return };
        let Some(sink) = pending.routed.call.reply_to.message_sink_mut() else { return };
        let payload = convert::payload_from_proto(payload);
        let mut message = StreamedMessage::new(turn_id, payload, reply_metadata, &self.memory);
        message.via = Some(read.clone());
        if let Err(error) = sink.send(message, &self.memory)
            && let Some((pending, _)) = flight.take()
        {
            self.answers.refuse(pending.routed.call.reply_to, error);
            self.cancels.push(forward_id);
        }
    }
}

/// Returns the error for a streaming call whose owner runs a release without streaming support. The call must not be
/// sent there, because that node would run the action without flow control and drop its messages.
pub(super) fn too_old(_: &PendingForward) -> CallError {
    CallError::new(
        ErrorKind::ProtocolVersion,
        "the actor's node runs an older release that does not support streaming actions; the call was not sent. \
         Upgrade every node",
    )
}
