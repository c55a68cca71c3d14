//! Publishes persistent messages, and waits until a queue has stored each of them.
//!
//! A channel carries one message at a time. The client attaches a returned message to the next confirmation, so an
//! unroutable message on a shared channel could count as delivered. A refused message also closes its channel.

use async_trait::async_trait;
use lapin::{
    BasicProperties, Channel, Confirmation, ErrorKind, ExchangeKind,
    options::{BasicPublishOptions, ExchangeDeclareOptions},
    types::{FieldTable, ShortString},
};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::sync::Semaphore;

use super::{
    connection::{Connection, PRECONDITION_FAILED, explain, reply_code},
    endpoint::Endpoint,
    properties,
};
use crate::{
    broker::Sink,
    error::{Result, SendError},
    event::Outgoing,
    template::Template,
};

const CHANNELS_MAX: u16 = 64;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SinkSettings {
    #[serde(default)]
    pub(super) exchange: ShortString,
    pub(super) routing_key: Option<Template>,
}

pub(super) struct Publisher {
    connection: Connection,
    exchange: ShortString,
    routing_key: Template,
    /// The channel for health checks.
    control: Channel,
    /// False if the exchange cannot be declared, as the default exchange never can.
    can_declare: bool,
    idle: Mutex<Vec<Channel>>,
    permits: Semaphore,
}

impl Publisher {
    pub(super) async fn open(endpoint: &Endpoint, settings: SinkSettings) -> Result<Self> {
        let connection = endpoint.connect().await?;
        // Half of the broker's limit stays free for channels that are closing.
        let channels = (connection.client.configuration().channel_max() / 2).clamp(1, CHANNELS_MAX);
        let can_declare = !settings.exchange.is_empty()
            && connection
                .may_declare(|channel| declare(channel, settings.exchange.clone()))
                .await?;
        let publisher = Self {
            can_declare,
            control: connection.run(connection.client.create_channel()).await?,
            connection,
            exchange: settings.exchange,
            routing_key: settings.routing_key.unwrap_or_default(),
            idle: Mutex::default(),
            permits: Semaphore::new(channels.into()),
        };
        publisher.check().await?;
        Ok(publisher)
    }

    async fn channel(&self) -> lapin::Result<Channel> {
        if let Some(channel) = self.idle.lock().pop() {
            return Ok(channel);
        }
        let channel = self.connection.client.create_channel().await?;
        channel.confirm_select(Default::default()).await?;
        Ok(channel)
    }

    /// If this future is dropped or fails, its channel is closed instead of reused.
    async fn publish(
        &self,
        key: ShortString,
        payload: &[u8],
        properties: BasicProperties,
    ) -> lapin::Result<Confirmation> {
        let _permit = self.permits.acquire().await;
        let channel = self.channel().await?;
        let options = BasicPublishOptions { mandatory: true, immediate: false };
        let confirmation = channel
            .basic_publish(self.exchange.clone(), key, options, payload, properties)
            .await?
            .await?;
        self.idle.lock().push(channel);
        Ok(confirmation)
    }
}

/// Fails if the exchange is missing.
async fn declare(channel: Channel, exchange: ShortString) -> lapin::Result<()> {
    let passive = ExchangeDeclareOptions { passive: true, ..Default::default() };
    channel.exchange_declare(exchange, ExchangeKind::Direct, passive, FieldTable::default()).await
}

#[async_trait]
impl Sink for Publisher {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let key = properties::short("routing key", &self.routing_key.render(event)?)?;
        let properties = properties::of_event(event)?;
        let retry = |cause: &str| {
            let route =
                format!("exchange {:?} and routing key {:?}", self.exchange.as_str(), key.as_str());
            SendError::Retry(format!("RabbitMQ did not store the event for {route}: {cause}"), None)
        };
        let publish = self.connection.run(async {
            let refusal = match self.publish(key.clone(), &event.payload, properties).await {
                Ok(Confirmation::Ack(None)) => return Ok(Ok(())),
                Ok(Confirmation::Ack(Some(_))) => retry("it is unroutable; create or bind a queue"),
                Ok(_) => retry("a queue is full or unavailable"),
                Err(error) if matches!(error.kind(), ErrorKind::SerialisationError(_)) => {
                    SendError::Rejected(format!(
                        "the headers or the routing key do not fit an AMQP frame: {error}"
                    ))
                }
                Err(error) if reply_code(&error) == Some(PRECONDITION_FAILED) => {
                    SendError::Rejected(explain(&error).to_string())
                }
                Err(error) if error.is_amqp_soft_error() => {
                    SendError::Retry(explain(&error).to_string(), None)
                }
                Err(error) => return Err(error),
            };
            Ok(Err(refusal))
        });
        tokio::select! {
            biased;
            // A new connection would be blocked too, so this one stays open.
            reason = self.connection.blocked() => Err(retry(&format!("publishers are blocked ({reason})"))),
            result = publish => result.map_err(|error| SendError::Disconnected(error.to_string()))?,
        }
    }

    async fn check(&self) -> Result<()> {
        let request = async {
            // A request without an effect replaces the declaration.
            if !self.can_declare {
                return self.control.basic_qos(0, Default::default()).await;
            }
            declare(self.control.clone(), self.exchange.clone()).await
        };
        let unless_blocked = async {
            tokio::select! {
                biased;
                _ = self.connection.blocked() => Ok(()),
                result = request => result,
            }
        };
        self.connection.run(unless_blocked).await
    }
}
