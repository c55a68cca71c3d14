//! Delivers the side effects of committed turns, from writing the outbox row until the row can be deleted.
//!
//! [`machine::Deliveries`] is a pure state machine. Each worker has one and executes its effects. An [`Item`] is a call
//! or a channel message. Deliveries are ordered per source and target, as `server/ARCHITECTURE.md` describes.

pub(crate) mod awaited;
pub mod broadcast;
pub mod confirm;
pub mod dead_letter;
pub mod item;
pub mod machine;
pub mod pending;
pub mod result;

pub use broadcast::{BroadcastJob, BroadcastQueue};
pub use item::{BroadcastItem, CallItem, Item, Output};

use callboard_types::{Tick, limits};

use crate::call::{Call, ReplyTo};

/// The age in milliseconds up to which a side effect is sent with its sequence number.
pub const SEQUENCED_AGE_MAX_MS: i64 = limits::DELIVERY_AGE_MAX_MS * 2 / 3;
/// The internal action that waits for the outcome of the call with the same request id.
pub const OUTCOME_ACTION: &str = "$outcome";

/// Builds the `$outcome` call that fetches the result of a pipe or forward from the next actor. It has `begun` set,
/// because the original call has already run and no error may say otherwise.
pub(crate) fn outcome_call(reply_to: ReplyTo, deadline: Tick, request_id: String) -> Call {
    Call { request_id, deadline, begun: true, reply_to, ..Call::of(OUTCOME_ACTION) }
}
