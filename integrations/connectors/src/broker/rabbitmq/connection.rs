//! An open RabbitMQ connection, and the causes of its failures.

use std::{net::Shutdown, time::Duration};

use futures::StreamExt as _;
use lapin::{
    Channel, ErrorKind, Event,
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable, ShortString},
};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::error::{Error, Result};

pub(super) const REPLY_SUCCESS: u16 = 200;
pub(super) const ACCESS_REFUSED: u16 = 403;
pub(super) const NOT_FOUND: u16 = 404;
pub(super) const RESOURCE_LOCKED: u16 = 405;
pub(super) const PRECONDITION_FAILED: u16 = 406;
const FRAME_ERROR: u16 = 501;
/// The time for the client to report why a connection has ended.
const CAUSE_WAIT: Duration = Duration::from_secs(1);

/// Ends the connection when it is dropped. The client would keep it, and its thread, while the broker does not read.
pub(super) struct Socket(pub(super) std::net::TcpStream);

impl Drop for Socket {
    fn drop(&mut self) {
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

pub(super) struct Connection {
    pub(super) client: lapin::Connection,
    failure: watch::Sender<Option<lapin::Error>>,
    /// The resource alarm because of which the broker has stopped reading.
    blocked: watch::Sender<Option<String>>,
    _listener: AbortOnDropHandle<()>,
    _socket: Socket,
}

impl Connection {
    pub(super) fn new(client: lapin::Connection, socket: Socket) -> Self {
        let failure = watch::Sender::new(None);
        let blocked = watch::Sender::new(None);
        let failed = failure.clone();
        let alarm = blocked.clone();
        let listener = tokio::spawn(client.events_listener().for_each(move |event| {
            match event {
                Event::ConnectionBlocked(reason) => drop(alarm.send_replace(Some(reason))),
                Event::ConnectionUnblocked => drop(alarm.send_replace(None)),
                // A soft error closes only one channel.
                Event::Error(error) if !error.is_amqp_soft_error() && failed.borrow().is_none() => {
                    failed.send_replace(Some(error));
                }
                _ => {}
            }
            std::future::ready(())
        }));
        Self {
            client,
            failure,
            blocked,
            _listener: AbortOnDropHandle::new(listener),
            _socket: socket,
        }
    }

    /// Runs requests. If the connection fails, returns the first cause instead of the client's "invalid state".
    pub(super) async fn run<T>(
        &self,
        requests: impl Future<Output = lapin::Result<T>>,
    ) -> Result<T> {
        let requests = async {
            let result = requests.await;
            if result.as_ref().is_err_and(|error| !error.is_amqp_soft_error()) {
                tokio::time::sleep(CAUSE_WAIT).await;
            }
            result
        };
        tokio::select! {
            biased;
            error = when_set(&self.failure) => Err(explain(&error)),
            result = requests => result.map_err(|error| explain(&error)),
        }
    }

    /// Tries a passive declaration on a channel of its own, which a refusal closes. RabbitMQ 4.2.6 and 4.3.0 allow it
    /// only with the permission `configure`, which a connector does not otherwise need.
    pub(super) async fn may_declare<T, F: Future<Output = lapin::Result<T>>>(
        &self,
        declare: impl FnOnce(Channel) -> F,
    ) -> Result<bool> {
        self.run(async {
            match declare(self.client.create_channel().await?).await {
                Err(error) if reply_code(&error) == Some(ACCESS_REFUSED) => Ok(false),
                result => result.map(|_| true),
            }
        })
        .await
    }

    /// Waits until the broker blocks this connection, and returns the reason.
    pub(super) async fn blocked(&self) -> String {
        when_set(&self.blocked).await
    }

    pub(super) fn failed_on_unreadable_message(&self) -> bool {
        self.failure.borrow().as_ref().is_some_and(is_unreadable)
    }
}

async fn when_set<T: Clone>(value: &watch::Sender<Option<T>>) -> T {
    let current = value.subscribe().wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
    current.expect("the sender is borrowed, so the wait ends only with a value")
}

/// Returns the counts of a queue, and fails if it is missing.
pub(super) async fn inspect(channel: Channel, queue: ShortString) -> lapin::Result<lapin::Queue> {
    let passive = QueueDeclareOptions { passive: true, ..Default::default() };
    channel.queue_declare(queue, passive, FieldTable::default()).await
}

pub(super) fn argument(name: &str, value: AMQPValue) -> FieldTable {
    let mut table = FieldTable::default();
    table.insert(name.into(), value);
    table
}

pub(super) fn reply_code(error: &lapin::Error) -> Option<u16> {
    if let ErrorKind::ProtocolError(error) = error.kind() { Some(error.get_id()) } else { None }
}

fn is_unreadable(error: &lapin::Error) -> bool {
    matches!(error.kind(), ErrorKind::ParsingError(_)) || reply_code(error) == Some(FRAME_ERROR)
}

pub(super) fn explain(error: &lapin::Error) -> Error {
    let advice = match reply_code(error) {
        Some(ACCESS_REFUSED) => "; check the permissions of these credentials",
        Some(NOT_FOUND) => "; connectors do not create queues or exchanges",
        _ => "",
    };
    Error::Broker(match error.kind() {
        _ if is_unreadable(error) => "RabbitMQ delivered an unreadable message: its routing key, a property or a \
            header name is not UTF-8, or its headers are too large or too deeply nested; remove it from the queue".into(),
        ErrorKind::ProtocolError(error) => format!("RabbitMQ reported {}{advice}", error.get_message()),
        _ => format!("the connection to RabbitMQ was lost: {error}"),
    })
}
