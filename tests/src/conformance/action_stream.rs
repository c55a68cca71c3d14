//! The fake gateway's side of `StreamAction` calls.

use std::collections::HashMap;

use callboard_proto::gateway::v1::{
    InvokeRequest, InvokeResponse, StreamActionResponse, invoke_response::Reply,
    stream_action_response::Item,
};
use serde_json::Value;
use tokio::{sync::mpsc, time::timeout};
use tonic::Status;

use super::{
    check::{Check, Failure, json},
    fixture::START_TIMEOUT,
};

/// Converts pairs into a metadata map.
pub fn entries(pairs: &[(&str, &str)]) -> HashMap<String, String> {
    pairs.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// One attempt of a call. Dropping it closes the stream without an error.
#[derive(Debug)]
pub struct IncomingStream {
    /// The request.
    pub request: InvokeRequest,
    pub(super) send: mpsc::Sender<Result<StreamActionResponse, Status>>,
}

impl IncomingStream {
    async fn item(&self, item: Result<Item, Status>) {
        // Ignore the error, because the client may have cancelled the stream.
        let _ = self.send.send(item.map(|item| StreamActionResponse { item: Some(item) })).await;
    }

    /// Sends a JSON message.
    pub async fn message(&self, value: &Value, metadata: &[(&str, &str)]) {
        let reply = Some(Reply::Payload(json(value)));
        let message = InvokeResponse { reply, metadata: entries(metadata), ..Default::default() };
        self.item(Ok(Item::Message(message))).await;
    }

    /// Ends the stream with the item that reports a committed turn.
    pub async fn end(self, metadata: &[(&str, &str)]) {
        let end = InvokeResponse { metadata: entries(metadata), ..Default::default() };
        self.item(Ok(Item::End(end))).await;
    }

    /// Ends the stream with an error.
    pub async fn fail(self, status: Status) {
        self.item(Err(status)).await;
    }

    /// Waits until the client cancels the stream.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for_cancel(&self) -> Check {
        let late = |_| Failure("the reader did not cancel its stream".to_owned());
        timeout(START_TIMEOUT, self.send.closed()).await.map_err(late)
    }
}
