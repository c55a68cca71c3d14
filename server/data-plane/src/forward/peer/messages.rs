//! Relays the messages of streaming actions that run on a peer.

use callboard_proto::peer::v1::{ForwardedMessage, ForwardedWindow};
use callboard_types::{CallError, ErrorKind};
use tokio::sync::mpsc;

use super::{Parcel, Peer};
use crate::{call::Yielded, convert};

impl Peer {
    /// Passes a message to its reader without waiting. The reader reports its progress through `read`.
    pub(super) fn on_yielded(
        &mut self,
        message: ForwardedMessage,
        read: &mpsc::Sender<ForwardedWindow>,
    ) {
        let ForwardedMessage { forward_id, turn_id, payload, reply_metadata } = message;
        let Some(flight) = self.flights.get_mut(&forward_id) else { return };
        let Some((parcel, _)) = flight else { return };
        let Some(outlet) = parcel.routed.call.reply_to.outlet_mut() else { return };
        let payload = convert::payload_from_proto(payload);
        let mut message = Yielded::new(turn_id, payload, reply_metadata, &self.memory);
        message.via = Some(read.clone());
        if let Err(error) = outlet.pass(message, &self.memory)
            && let Some((parcel, _)) = flight.take()
        {
            self.answers.refuse(parcel.routed.call.reply_to, error);
            self.cancels.push(forward_id);
        }
    }
}

/// Returns the error for a peer without streaming support. It would run the action without a window and reply as if
/// there were no messages.
pub(super) fn too_old(_: &Parcel) -> CallError {
    CallError::new(
        ErrorKind::ProtocolVersion,
        "the actor's node runs a release without streaming actions, and the call was not sent there. Upgrade every node",
    )
}
