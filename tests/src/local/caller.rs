//! A test caller that gives full control over every field of a call.

use std::collections::HashMap;

pub use callboard_host::json;
use callboard_proto::{
    gateway::v1::{
        GetStateRequest, GetStateResponse, InvokeMode, InvokeRequest, InvokeResponse,
        InvokeStreamRequest, StreamActionRequest, StreamActionResponse, StreamCall, StreamReply,
        gateway_service_client::GatewayServiceClient, invoke_request::Argument, invoke_response,
        stream_action_response::Item, stream_reply,
    },
    types::v1::ActorId,
};
use callboard_transport::status;
use callboard_types::CallError;
use tokio::{sync::mpsc, task::JoinHandle};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Streaming, transport::Channel};

/// Calls actors over one connection.
#[derive(Clone, Debug)]
pub struct Caller {
    client: GatewayServiceClient<Channel>,
    token: Option<String>,
}

/// Builds a call to `default/TYPE/KEY`. The argument is sent as JSON without validation. The creation time equals the
/// timestamp in the request id, because the node uses that timestamp.
#[must_use]
pub fn call(actor_type: &str, key: &str, action: &str, argument: &str) -> InvokeRequest {
    let created_at_ms = now_ms();
    InvokeRequest {
        age_ms: None,
        actor: Some(actor(actor_type, key)),
        action: action.to_owned(),
        argument: Some(Argument::Payload(json(argument))),
        request_id: callboard_data_plane::call::generate_id(callboard_types::Millis(created_at_ms)),
        created_at_ms,
        timeout_ms: 10_000,
        metadata: HashMap::new(),
        mode: InvokeMode::Sync.into(),
        delay_ms: 0,
        due_at_ms: 0,
        after_request_id: String::new(),
    }
}

/// Returns the id of an actor in the system `default`.
#[must_use]
pub fn actor(actor_type: &str, key: &str) -> ActorId {
    ActorId { system: String::new(), r#type: actor_type.to_owned(), key: key.to_owned() }
}

/// Returns the wall clock time in Unix milliseconds.
#[must_use]
pub fn now_ms() -> i64 {
    callboard_types::Millis::now().0
}

/// Returns a response's reply as text.
#[must_use]
pub fn text(response: &InvokeResponse) -> String {
    match &response.reply {
        Some(invoke_response::Reply::Payload(payload)) => {
            String::from_utf8_lossy(&payload.data).into_owned()
        }
        Some(invoke_response::Reply::Json(value)) => format!("{value:?}"),
        Some(invoke_response::Reply::JsonText(text)) => text.clone(),
        None => String::new(),
    }
}

impl Caller {
    /// Creates a caller that uses `channel`.
    #[must_use]
    pub fn new(channel: Channel) -> Self {
        let most = 64 * 1024 * 1024;
        let client = GatewayServiceClient::new(channel)
            .max_decoding_message_size(most)
            .max_encoding_message_size(most);
        Self { client, token: None }
    }

    /// Makes the caller authenticate with an API key or a token.
    #[must_use]
    pub fn with_token(self, token: &str) -> Self {
        Self { token: Some(token.to_owned()), ..self }
    }

    fn request<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        if let Some(token) = &self.token {
            let value =
                format!("Bearer {token}").parse().expect("the token is a valid header value");
            request.metadata_mut().insert("authorization", value);
        }
        request
    }

    /// Makes a unary call.
    ///
    /// # Errors
    /// Returns the call's error.
    pub async fn invoke(&self, call: InvokeRequest) -> Result<InvokeResponse, CallError> {
        let answer = self.client.clone().invoke(self.request(call)).await;
        answer.map(tonic::Response::into_inner).map_err(|status| status::from_status(&status))
    }

    /// Starts a unary call in a task, so that the test can act as the host meanwhile.
    #[must_use]
    pub fn start(&self, call: InvokeRequest) -> JoinHandle<Result<InvokeResponse, CallError>> {
        let caller = self.clone();
        tokio::spawn(async move { caller.invoke(call).await })
    }

    /// Calls a streaming action.
    ///
    /// # Errors
    /// Fails if the gateway rejects the call.
    pub async fn read(&self, call: InvokeRequest) -> Result<ActionStream, CallError> {
        let answer = self
            .client
            .clone()
            .stream_action(self.request(StreamActionRequest { call: Some(call) }))
            .await;
        answer
            .map(|items| ActionStream(items.into_inner()))
            .map_err(|status| status::from_status(&status))
    }

    /// Reads an actor's committed state.
    ///
    /// # Errors
    /// Returns the node's error.
    pub async fn state(&self, actor: ActorId) -> Result<GetStateResponse, CallError> {
        let request = GetStateRequest { actor: Some(actor), as_json: true, as_json_text: false };
        let answer = self.client.clone().get_state(self.request(request)).await;
        answer.map(tonic::Response::into_inner).map_err(|status| status::from_status(&status))
    }

    /// Opens a stream of calls.
    pub async fn stream(&self) -> CallStream {
        let (calls, outgoing) = mpsc::channel(64);
        let answer =
            self.client.clone().invoke_stream(self.request(ReceiverStream::new(outgoing))).await;
        CallStream {
            calls,
            replies: answer.expect("the stream opens").into_inner(),
            waiting: vec![],
        }
    }
}

/// The response stream of a streaming action. Dropping it cancels the call.
#[derive(Debug)]
pub struct ActionStream(Streaming<StreamActionResponse>);

impl ActionStream {
    async fn item(&mut self) -> Result<Item, CallError> {
        let next = self.0.message().await.map_err(|status| status::from_status(&status))?;
        Ok(next.and_then(|next| next.item).expect("a stream finishes with an end item or an error"))
    }

    /// Returns the next item, which must be a message.
    pub async fn message(&mut self) -> InvokeResponse {
        match self.item().await {
            Ok(Item::Message(message)) => message,
            other => panic!("expected a message, got {other:?}"),
        }
    }

    /// Reads the remaining messages as text, and returns them with the final result.
    pub async fn rest(mut self) -> (Vec<String>, Result<InvokeResponse, CallError>) {
        let mut messages = Vec::new();
        loop {
            match self.item().await {
                Ok(Item::Message(message)) => messages.push(text(&message)),
                Ok(Item::End(end)) => return (messages, Ok(end)),
                Err(error) => return (messages, Err(error)),
            }
        }
    }
}

/// An `InvokeStream` under the test's control.
#[derive(Debug)]
pub struct CallStream {
    calls: mpsc::Sender<InvokeStreamRequest>,
    replies: Streaming<callboard_proto::gateway::v1::InvokeStreamResponse>,
    waiting: Vec<StreamReply>,
}

impl CallStream {
    /// Sends calls in one message, each with the given stream id.
    pub async fn send(&self, calls: Vec<(u64, InvokeRequest)>) {
        let calls =
            calls.into_iter().map(|(stream_id, call)| StreamCall { stream_id, call: Some(call) });
        let message = InvokeStreamRequest { calls: calls.collect(), ..Default::default() };
        self.calls.send(message).await.expect("the stream is open");
    }

    /// Cancels the calls with these stream ids.
    pub async fn cancel(&self, cancels: Vec<u64>) {
        let message = InvokeStreamRequest { cancels, ..Default::default() };
        self.calls.send(message).await.expect("the stream is open");
    }

    /// Waits for the next reply, and returns it with its stream id.
    pub async fn reply(&mut self) -> (u64, Result<InvokeResponse, CallError>) {
        while self.waiting.is_empty() {
            let message = self.replies.message().await.expect("the stream does not fail");
            self.waiting = message.expect("the stream is open").replies;
            self.waiting.reverse();
        }
        let reply = self.waiting.pop().expect("a reply is queued");
        let outcome = match reply.outcome.expect("every reply has an outcome") {
            stream_reply::Outcome::Response(response) => Ok(response),
            stream_reply::Outcome::Error(error) => Err(status::from_proto(error)),
        };
        (reply.stream_id, outcome)
    }

    /// Waits for the stream to end, and asserts that no reply remains.
    pub async fn ended(&mut self) {
        assert!(self.waiting.is_empty(), "all replies were taken");
        let end = self.replies.message().await.expect("the stream ends without an error");
        assert_eq!(end, None);
    }
}
