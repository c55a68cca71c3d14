//! A client connection to a node, for unary calls and for one shared `InvokeStream`. It reconnects automatically.
//! Calls in flight fail when their connection breaks, and later calls use a new connection.

use std::{collections::HashMap, time::Duration};

use callboard_proto::{
    control::v1::{
        DeadLetter, ListDeadLettersRequest, RetryDeadLetterRequest,
        dead_letters_service_client::DeadLettersServiceClient,
    },
    gateway::v1::{
        GetStateRequest, GetStateResponse, InvokeRequest, InvokeResponse, InvokeStreamRequest,
        InvokeStreamResponse, StreamCall, gateway_service_client::GatewayServiceClient,
        stream_reply::Outcome,
    },
};
use callboard_transport::status;
use callboard_types::{CallError, ErrorKind};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{
    Status, Streaming,
    transport::{Channel, Endpoint},
};

use crate::Error;

/// The capacity of the queue of unsent calls.
const JOBS_MAX: usize = 1_024;

/// The maximum number of calls per message.
const BATCH_MAX: usize = 256;

/// The capacity of the send buffer, in messages.
const SEND_BUFFER_MESSAGES: usize = 64;

/// Pause between attempts to connect.
const RECONNECT: Duration = Duration::from_millis(20);

/// The client-side timeout of an attempt, which is longer than the deadline that the server enforces.
const REPLY_TIMEOUT: Duration = Duration::from_secs(8);

struct Job {
    call: InvokeRequest,
    reply: oneshot::Sender<Result<InvokeResponse, CallError>>,
}

/// A connection to a node. Clones share it.
#[derive(Clone)]
pub struct Connection {
    jobs: mpsc::Sender<Job>,
    unary: Channel,
}

impl Connection {
    /// Creates a connection to a node, which need not be listening yet. The background task stops when the last clone
    /// is dropped.
    pub fn new(server: &str) -> Result<Self, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{server}"))
            .map_err(|error| Error::failed(format!("{server}: {error}")))?
            .tcp_nodelay(true)
            .connect_timeout(Duration::from_secs(2))
            .http2_keep_alive_interval(Duration::from_secs(2))
            .keep_alive_timeout(Duration::from_secs(2))
            .keep_alive_while_idle(true);
        let (jobs, waiting) = mpsc::channel(JOBS_MAX);
        let unary = endpoint.connect_lazy();
        tokio::spawn(keep_streaming(endpoint, waiting));
        Ok(Self { jobs, unary })
    }

    /// Makes one attempt of a call over the shared stream.
    pub async fn stream(&self, call: InvokeRequest) -> Result<InvokeResponse, CallError> {
        let (reply, answer) = oneshot::channel();
        if self.jobs.send(Job { call, reply }).await.is_err() {
            return Err(outcome_unknown("the connection is closed"));
        }
        match tokio::time::timeout(REPLY_TIMEOUT, answer).await {
            Ok(Ok(answer)) => answer,
            Ok(Err(_)) => Err(outcome_unknown("the stream broke")),
            Err(_) => Err(outcome_unknown("timed out waiting for a reply")),
        }
    }

    /// Makes one attempt of a call as a unary RPC.
    pub async fn unary(&self, call: InvokeRequest) -> Result<InvokeResponse, CallError> {
        let mut client = GatewayServiceClient::new(self.unary.clone());
        let answer = client.invoke(call);
        unary_answer(tokio::time::timeout(REPLY_TIMEOUT, answer).await)
    }

    /// Reads the committed state of an actor.
    pub async fn get_state(&self, request: GetStateRequest) -> Result<GetStateResponse, CallError> {
        let mut client = GatewayServiceClient::new(self.unary.clone());
        let answer = client.get_state(request);
        unary_answer(tokio::time::timeout(REPLY_TIMEOUT, answer).await)
    }

    /// Returns the first page of dead letters.
    pub async fn dead_letters(&self) -> Result<Vec<DeadLetter>, CallError> {
        let mut client = DeadLettersServiceClient::new(self.unary.clone());
        let answer = client.list_dead_letters(ListDeadLettersRequest::default());
        Ok(unary_answer(tokio::time::timeout(REPLY_TIMEOUT, answer).await)?.letters)
    }

    /// Retries a dead letter.
    pub async fn retry_dead_letter(&self, id: String) -> Result<(), CallError> {
        let mut client = DeadLettersServiceClient::new(self.unary.clone());
        let answer = client.retry_dead_letter(RetryDeadLetterRequest { id });
        unary_answer(tokio::time::timeout(REPLY_TIMEOUT, answer).await).map(drop)
    }
}

fn unary_answer<T>(
    answer: Result<Result<tonic::Response<T>, Status>, tokio::time::error::Elapsed>,
) -> Result<T, CallError> {
    match answer {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(status::from_status(&status)),
        Err(_) => Err(outcome_unknown("timed out waiting for a reply")),
    }
}

/// Returns an error for an attempt whose outcome is unknown.
fn outcome_unknown(what: &str) -> CallError {
    CallError::new(ErrorKind::OutcomeUnknown, what)
}

/// Keeps a stream open, reconnecting as needed, until the `Connection` is dropped.
async fn keep_streaming(endpoint: Endpoint, mut waiting: mpsc::Receiver<Job>) {
    while !waiting.is_closed() || !waiting.is_empty() {
        if let Some((send_buffer, inbox)) = open(&endpoint).await {
            // Dropping the stream drops its calls in flight, which fails them for their callers.
            Stream::new(send_buffer, inbox).run(&mut waiting).await;
        }
        tokio::time::sleep(RECONNECT).await;
    }
}

async fn open(
    endpoint: &Endpoint,
) -> Option<(mpsc::Sender<InvokeStreamRequest>, Streaming<InvokeStreamResponse>)> {
    let channel = endpoint.connect().await.ok()?;
    let (send_buffer, requests) = mpsc::channel(SEND_BUFFER_MESSAGES);
    let inbox = GatewayServiceClient::new(channel)
        .invoke_stream(ReceiverStream::new(requests))
        .await
        .ok()?
        .into_inner();
    Some((send_buffer, inbox))
}

struct Stream {
    send_buffer: mpsc::Sender<InvokeStreamRequest>,
    inbox: Streaming<InvokeStreamResponse>,
    next_id: u64,
    in_flight: HashMap<u64, oneshot::Sender<Result<InvokeResponse, CallError>>>,
}

impl Stream {
    fn new(
        send_buffer: mpsc::Sender<InvokeStreamRequest>,
        inbox: Streaming<InvokeStreamResponse>,
    ) -> Self {
        Self { send_buffer, inbox, next_id: 0, in_flight: HashMap::new() }
    }

    /// Sends calls and dispatches replies until the stream breaks or the `Connection` is dropped.
    async fn run(mut self, waiting: &mut mpsc::Receiver<Job>) {
        let mut batch = Vec::with_capacity(BATCH_MAX);
        loop {
            tokio::select! {
                count = waiting.recv_many(&mut batch, BATCH_MAX) => {
                    if count == 0 || !self.send(&mut batch).await {
                        return;
                    }
                }
                message = self.inbox.message() => match message {
                    Ok(Some(message)) => self.take(message),
                    Ok(None) | Err(_) => return,
                }
            }
        }
    }

    async fn send(&mut self, batch: &mut Vec<Job>) -> bool {
        let mut message = InvokeStreamRequest::default();
        for job in batch.drain(..) {
            self.next_id += 1;
            self.in_flight.insert(self.next_id, job.reply);
            message.calls.push(StreamCall { stream_id: self.next_id, call: Some(job.call) });
        }
        self.send_buffer.send(message).await.is_ok()
    }

    fn take(&mut self, message: InvokeStreamResponse) {
        for reply in message.replies {
            let answer = match reply.outcome {
                Some(Outcome::Response(response)) => Ok(response),
                Some(Outcome::Error(error)) => Err(status::from_proto(error)),
                None => Err(outcome_unknown("the reply has no outcome")),
            };
            if let Some(caller) = self.in_flight.remove(&reply.stream_id) {
                // Ignore the error, because the caller may have stopped waiting.
                let _ = caller.send(answer);
            }
        }
    }
}
