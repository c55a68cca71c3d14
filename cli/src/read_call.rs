//! Queries and log reads. Both are read-only calls with JSON in each direction, so they can always be retried.

use std::{collections::HashMap, time::Duration};

use callboard_proto::{
    gateway::v1::{
        InvokeRequest, InvokeResponse, StreamActionRequest, StreamActionResponse,
        invoke_request::Argument, invoke_response::Reply, stream_action_response::Item,
    },
    types::v1::ActorId,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::Instant;
use tonic::Streaming;
use uuid::Uuid;

use crate::{
    args::Global,
    connection::{Connection, RETRY_PAUSE},
    failure::{Exit, Failure},
};

/// The longest delay between two attempts to reopen a stream.
const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(5);

/// The target of a read-only call.
pub(crate) struct ReadCall<'a> {
    pub(crate) global: &'a Global,
    pub(crate) connection: &'a Connection,
    pub(crate) actor: ActorId,
    pub(crate) action: &'a str,
    pub(crate) metadata: HashMap<String, String>,
}

/// A stream of replies that is reopened whenever it breaks.
pub(crate) struct Subscription<'a> {
    call: &'a ReadCall<'a>,
    stream: Option<Streaming<StreamActionResponse>>,
    has_received: bool,
}

impl<'a> ReadCall<'a> {
    /// Creates a call without metadata.
    pub(crate) fn new(
        global: &'a Global,
        connection: &'a Connection,
        actor: ActorId,
        action: &'a str,
    ) -> Self {
        Self { global, connection, actor, action, metadata: HashMap::new() }
    }

    /// Makes the call and parses its reply.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        argument: &impl Serialize,
    ) -> Result<T, Failure> {
        Ok(self.get_with_metadata(argument).await?.0)
    }

    /// Also returns the reply's metadata.
    pub(crate) async fn get_with_metadata<T: DeserializeOwned>(
        &self,
        argument: &impl Serialize,
    ) -> Result<(T, HashMap<String, String>), Failure> {
        // A caller that may not list a type's queries can name an action by mistake. A retry must not run it again.
        let request =
            InvokeRequest { request_id: Uuid::now_v7().to_string(), ..self.request(argument) };
        let invoke = async || self.connection.gateway().invoke(request.clone()).await;
        let mut response = self.connection.call_with_retry(invoke).await?;
        let metadata = std::mem::take(&mut response.metadata);
        Ok((parse_reply(response)?, metadata))
    }

    pub(crate) fn subscribe(&self) -> Subscription<'_> {
        Subscription { call: self, stream: None, has_received: false }
    }

    fn request(&self, argument: &impl Serialize) -> InvokeRequest {
        let text = serde_json::to_string(argument).expect("plain data always encodes");
        InvokeRequest {
            actor: Some(self.actor.clone()),
            action: self.action.to_owned(),
            argument: Some(Argument::JsonText(text)),
            metadata: self.metadata.clone(),
            timeout_ms: u32::try_from(self.global.timeout.as_millis()).unwrap_or(u32::MAX).max(1),
            ..InvokeRequest::default()
        }
    }
}

impl Subscription<'_> {
    /// Waits for the next message. `argument` is sent if the stream has to be opened. Retries end after `--timeout`
    /// unless the subscription has worked before.
    pub(crate) async fn next<T: DeserializeOwned>(
        &mut self,
        argument: &impl Serialize,
    ) -> Result<T, Failure> {
        let global = self.call.global;
        let started_at = Instant::now();
        let mut pause = RETRY_PAUSE;
        loop {
            let failure = match self.receive(argument).await {
                Ok(message) => {
                    self.has_received = true;
                    if pause > RETRY_PAUSE {
                        global.reporter().note("reconnected");
                    }
                    return parse_reply(message);
                }
                Err(failure) => failure,
            };
            // A proxy that resets the stream causes an error without a reason.
            let is_reset = failure.exit() == Exit::Other && failure.reason().is_empty();
            let is_temporary =
                is_reset || matches!(failure.exit(), Exit::Unavailable | Exit::Deadline);
            if !is_temporary || (!self.has_received && started_at.elapsed() >= global.timeout) {
                return Err(failure);
            }
            if pause == RETRY_PAUSE {
                global.reporter().warn(&format!("{failure}; reconnecting"));
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RECONNECT_PAUSE_MAX);
        }
    }

    async fn receive(&mut self, argument: &impl Serialize) -> Result<InvokeResponse, Failure> {
        let connection = self.call.connection;
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let request = StreamActionRequest { call: Some(self.call.request(argument)) };
                connection.call(connection.gateway().stream_action(request)).await?
            }
        };
        match stream.message().await?.and_then(|next| next.item) {
            Some(Item::Message(message)) => {
                self.stream = Some(stream);
                Ok(message)
            }
            Some(Item::End(_)) => Err(invalid_reply("the call is not a live query")),
            None => {
                Err(Failure::new(Exit::Unavailable, "STREAM_ENDED", "the node closed the stream"))
            }
        }
    }
}

pub(crate) fn parse_reply<T: DeserializeOwned>(response: InvokeResponse) -> Result<T, Failure> {
    let mut json = match response.reply {
        Some(Reply::JsonText(text)) => text.into_bytes(),
        Some(Reply::Payload(reply)) => reply.data.into(),
        Some(Reply::Json(_)) | None => return Err(invalid_reply("it has no JSON text")),
    };
    // Values are printed verbatim, one per line, but a host may have indented them. Strings have these bytes escaped.
    json.retain(|byte| !matches!(byte, b'\n' | b'\r' | b'\t'));
    serde_json::from_slice(&json).map_err(invalid_reply)
}

pub(crate) fn invalid_reply(reason: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::Other, "INVALID_REPLY", format!("cannot read the node's reply: {reason}"))
}
