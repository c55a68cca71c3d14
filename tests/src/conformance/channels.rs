//! The fake gateway's side of publish requests and subscriptions.

use callboard_proto::{
    gateway::v1::{
        ChannelMessage, Missed, PublishRequest, PublishResponse, SubscribeRequest,
        SubscribeResponse, Subscribed, channel_message::Body, subscribe_response::Item,
    },
    types::v1::CallError,
};
use serde_json::Value;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, timeout},
};
use tonic::Status;

use super::{
    check::{Failure, json},
    fixture::START_TIMEOUT,
    gateway,
};

/// The publication time of all channel messages in scenarios, in Unix milliseconds.
pub const PUBLISHED_AT_MS: i64 = 1_700_000_000_000;

/// One attempt of a publish request.
#[derive(Debug)]
pub struct IncomingPublication {
    /// The arrival time.
    pub at: Instant,
    /// The request.
    pub request: PublishRequest,
    pub(super) answer: oneshot::Sender<Result<PublishResponse, Status>>,
}

impl IncomingPublication {
    /// Responds with success, reporting `types` subscribed actor types.
    pub fn succeed(self, types: u32) {
        let request_id = self.request.request_id.clone();
        // Ignore the error, because the publisher may have stopped waiting.
        let _ = self.answer.send(Ok(PublishResponse { request_id, types }));
    }

    /// Responds with an error.
    pub fn error(self, error: &CallError) {
        let _ = self.answer.send(Err(gateway::status(error)));
    }

    /// Fails the request as a lost connection would.
    pub fn break_connection(self) {
        let _ = self.answer.send(Err(Status::unavailable("the connection broke")));
    }
}

/// One stream of a subscription.
#[derive(Debug)]
pub struct IncomingSubscription {
    /// The request.
    pub request: SubscribeRequest,
    pub(super) send: mpsc::Sender<Result<SubscribeResponse, Status>>,
}

impl IncomingSubscription {
    async fn item(&self, item: Item) {
        // Ignore the error, because the subscriber may have disconnected.
        let _ = self.send.send(Ok(SubscribeResponse { item: Some(item) })).await;
    }

    /// Confirms the subscription.
    pub async fn subscribed(&self, resume_token: &str) {
        let resume_token = resume_token.to_owned();
        self.item(Item::Subscribed(Subscribed { resume_token })).await;
    }

    /// Sends a JSON message whose id is also its resume token.
    pub async fn message(&self, channel: &str, id: &str, message: &Value) {
        let body = Some(Body::Payload(json(message)));
        self.item(Item::Message(channel_message(channel, id, body))).await;
    }

    /// Sends a prebuilt message.
    pub async fn send_message(&self, message: ChannelMessage) {
        self.item(Item::Message(message)).await;
    }

    /// Reports that messages were missed.
    pub async fn missed(&self, messages: u64) {
        self.item(Item::Missed(Missed { messages })).await;
    }

    /// Ends the stream with an error.
    pub async fn error(self, error: &CallError) {
        let _ = self.send.send(Err(gateway::status(error))).await;
    }

    /// Ends the stream as a lost connection would.
    pub async fn break_connection(self) {
        let _ = self.send.send(Err(Status::unavailable("the connection broke"))).await;
    }

    /// Waits until the subscriber closes the stream.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for_close(&self) -> Result<(), Failure> {
        let late = |_| Failure("the subscriber did not close its stream".to_owned());
        timeout(START_TIMEOUT, self.send.closed()).await.map_err(late)
    }
}

/// Builds a channel message whose id is also its resume token.
pub fn channel_message(channel: &str, id: &str, body: Option<Body>) -> ChannelMessage {
    ChannelMessage {
        channel: channel.to_owned(),
        id: id.to_owned(),
        body,
        published_at_ms: PUBLISHED_AT_MS,
        resume_token: id.to_owned(),
        ..ChannelMessage::default()
    }
}
