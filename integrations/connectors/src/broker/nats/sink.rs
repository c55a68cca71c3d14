//! Publishes events to NATS subjects.

use async_nats::{RequestErrorKind, Subscriber, client::PublishErrorKind};
use async_trait::async_trait;
use bytes::Bytes;
use serde::Deserialize;
use tokio::sync::{Mutex, Semaphore};

use super::{
    connection::{Connection, Endpoint, REQUEST_TIMEOUT, failed, lost},
    message,
    stream::{Response, Stream},
};
use crate::{
    broker::Sink,
    error::{Error, Result, SendError},
    event::Outgoing,
    template::Template,
};

/// The JetStream error codes for a message and for headers that are too large.
const TOO_LARGE: [u32; 2] = [10054, 10097];
/// Each publish causes up to two notifications, and the client keeps only 128.
const UNCONFIRMED_MAX: usize = 48;

pub(super) struct StreamSink {
    pub(super) stream: Stream,
    pub(super) subject: Template,
}

#[derive(Deserialize)]
struct Acknowledgement {
    #[serde(rename = "seq")]
    _sequence: u64,
}

#[async_trait]
impl Sink for StreamSink {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let Stream { connection, name, .. } = &self.stream;
        let subject = message::subject(&self.subject, event)?;
        let mut headers = message::headers(event)?;
        headers.insert("Nats-Expected-Stream", name.as_str());
        let text = |cause: &str| {
            format!("the NATS stream {name:?} did not store the event for {subject:?}: {cause}")
        };
        let request =
            connection.client.request_with_headers(subject.clone(), headers, event.payload.clone());
        let reply = connection.publishing(&subject, request).await;
        let reply =
            reply.map_err(|error| interrupted(connection, &error))?.map_err(|error| match error
                .kind()
            {
                RequestErrorKind::MaxPayloadExceeded => {
                    SendError::Rejected(text(&error.to_string()))
                }
                RequestErrorKind::NoResponders => {
                    SendError::Retry(text("check that the stream has this subject"), None)
                }
                _ => SendError::Disconnected(text(&error.to_string())),
            })?;
        match serde_json::from_slice(&reply.payload) {
            Ok(Response::Success(Acknowledgement { .. })) => Ok(()),
            Ok(Response::Failure { error }) if TOO_LARGE.contains(&error.err_code) => {
                Err(SendError::Rejected(text(&error.description)))
            }
            Ok(Response::Failure { error }) => {
                Err(SendError::Retry(text(&error.description), None))
            }
            Err(_) => {
                Err(SendError::Retry(text("another subscriber of the subject replied"), None))
            }
        }
    }

    async fn check(&self) -> Result<()> {
        self.stream.info().await.map(drop)
    }
}

/// Publishes without JetStream, and confirms that the server has accepted each message.
///
/// The client's `flush` does not wait for the server, and a denied publish is only a notification in another task. The
/// sink therefore follows each event with a marker to a subscription of its own that is always full. The notification of
/// the dropped marker arrives after any notification about the event.
pub(super) struct CoreSink {
    connection: Connection,
    subject: Template,
    inbox: String,
    _full: Subscriber,
    markers: Mutex<u64>,
    unconfirmed: Semaphore,
}

impl CoreSink {
    pub(super) async fn open(endpoint: Endpoint, subject: Template) -> Result<Self> {
        let connection = endpoint.with_subscription_capacity(1).connect().await?;
        let inbox = connection.client.new_inbox();
        let _full = connection.client.subscribe(inbox.clone()).await.map_err(failed)?;
        connection.client.publish(inbox.clone(), Bytes::new()).await.map_err(failed)?;
        let unconfirmed = Semaphore::new(UNCONFIRMED_MAX);
        let sink = Self { connection, subject, inbox, _full, markers: Mutex::new(0), unconfirmed };
        sink.check().await?;
        Ok(sink)
    }

    async fn await_marker(&self) -> Result<()> {
        let number = {
            let mut markers = self.markers.lock().await;
            self.connection
                .client
                .publish(self.inbox.clone(), Bytes::new())
                .await
                .map_err(failed)?;
            *markers += 1;
            *markers
        };
        let mut state = self.connection.state.clone();
        state.wait_for(|state| state.dropped >= number).await.map_err(|_| lost())?;
        self.connection.check()
    }
}

#[async_trait]
impl Sink for CoreSink {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let subject = message::subject(&self.subject, event)?;
        let headers = message::headers(event)?;
        let _permit = self.unconfirmed.acquire().await;
        let publish = async {
            let client = &self.connection.client;
            let result =
                client.publish_with_headers(subject.clone(), headers, event.payload.clone()).await;
            result.map_err(|error| match error.kind() {
                PublishErrorKind::MaxPayloadExceeded => {
                    SendError::Rejected(failed(error).to_string())
                }
                _ => SendError::Disconnected(failed(error).to_string()),
            })?;
            self.check().await.map_err(|error| SendError::Disconnected(error.to_string()))
        };
        let result = self.connection.publishing(&subject, publish).await;
        result.map_err(|error| interrupted(&self.connection, &error))?
    }

    async fn check(&self) -> Result<()> {
        let marker = tokio::time::timeout(REQUEST_TIMEOUT, self.await_marker());
        self.connection
            .publishing(&self.inbox, marker)
            .await?
            .map_err(|_| failed("the server did not respond"))?
    }
}

/// A denied subject must not hold up the events for other subjects.
fn interrupted(connection: &Connection, error: &Error) -> SendError {
    match connection.check() {
        Ok(()) => SendError::Retry(error.to_string(), None),
        Err(failure) => SendError::Disconnected(failure.to_string()),
    }
}
