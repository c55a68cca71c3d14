//! Confirmations, which tell the target of a delivery that the delivery will not be retried.
//!
//! The target stores a *delivery marker* for each delivery, so that it can detect a retry. Once the sender has deleted
//! the outbox row, it sends a confirmation, and the target can remove the marker.

use bytes::Bytes;
use callboard_types::Tick;
use serde::{Deserialize, Serialize};

use crate::call::{Call, Payload};

/// The internal action that removes delivery markers.
pub const CONFIRM_ACTION: &str = "$confirm";
/// The timeout of a confirmation call, in milliseconds.
const CONFIRM_TIMEOUT_MS: u64 = 30_000;

/// The confirmation of one delivery whose outbox row was deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Confirmation {
    /// The delivery's request id.
    pub request_id: String,
    /// True if the attempts of this delivery may have been sent with different creation times. Only the marker can then
    /// identify a delayed attempt as a duplicate, so the target keeps it for as long as such an attempt may arrive.
    pub restamped: bool,
}

#[derive(Serialize, Deserialize)]
enum ConfirmRecord {
    V1(Vec<Confirmation>),
}

/// Builds the one-way call that confirms deliveries to their target.
#[must_use]
pub fn call(confirmed: Vec<Confirmation>, now: Tick) -> Call {
    let data = postcard::to_vec(&ConfirmRecord::V1(confirmed)).expect("plain data always encodes");
    let argument = Payload {
        content_type: "application/octet-stream".to_owned(),
        data: data.into(),
        ..Payload::default()
    };
    let deadline = now.plus_millis(CONFIRM_TIMEOUT_MS);
    Call { argument, deadline, ..Call::of(CONFIRM_ACTION) }
}

/// Decodes the argument of a confirmation call. A malformed argument confirms nothing.
#[must_use]
pub fn read(argument: &Bytes) -> Vec<Confirmation> {
    match postcard::from_bytes(argument) {
        Ok(ConfirmRecord::V1(confirmed)) => confirmed,
        Err(_) => Vec::new(),
    }
}
