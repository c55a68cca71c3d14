//! The interface through which a committed broadcast is passed to the fan-out.

use std::sync::Arc;

use callboard_types::{ActorId, Millis};

use crate::call::{DeliveryWaiter, Metadata, Payload, Reply};

/// A message that a committed turn published to a channel.
#[derive(Debug)]
pub struct BroadcastJob {
    /// The message's id. Every attempt uses the same id, so that a shard records the message once.
    pub id: String,
    /// The system of the channel.
    pub system: Arc<str>,
    /// The channel.
    pub channel: String,
    /// The message.
    pub payload: Payload,
    /// The message's metadata.
    pub metadata: Metadata,
    /// The publishing actor.
    pub source: ActorId,
    /// When the message was published.
    pub created_at: Millis,
    /// Receives a success once every subscribed shard has recorded the message, or an error if one could not. Errors
    /// are classified like those of calls: see [`result`](super::result).
    pub done: DeliveryWaiter,
}

/// A queue of messages for subscribed shards. It never blocks: if it is full, the job fails with `MailboxFull` and is
/// retried.
pub trait BroadcastQueue: std::fmt::Debug + Send + Sync {
    /// Queues a message.
    fn send(&self, job: BroadcastJob);
}

/// A queue for data planes without channels. There are no subscribers, so every message succeeds immediately.
#[derive(Clone, Copy, Debug)]
pub struct NoSubscribers;

impl BroadcastQueue for NoSubscribers {
    fn send(&self, job: BroadcastJob) {
        job.done.answer(Ok(Reply::default()));
    }
}
