//! Publishes events to a Pub/Sub topic.

use std::collections::HashMap;

use async_trait::async_trait;
use gcloud_googleapis::pubsub::v1::{
    GetTopicRequest, PublishRequest, PubsubMessage, publisher_client::PublisherClient,
};
use prost::Message as _;
use serde_json::Value;
use tonic::Code;

use super::{Connection, Resource, Settings, access::Access, invalid};
use crate::{
    broker::{
        Connect, Context, Sink,
        polling::{SINK_CHECK_INTERVAL, Throttle},
    },
    error::{Result, SendError},
    event::{self, Outgoing},
    settings,
};

const REQUEST_BYTES_MAX: usize = 10_000_000;
const ATTRIBUTES_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 256;
/// The limit of an attribute's value, and of an ordering key.
const VALUE_BYTES_MAX: usize = 1024;

pub(in crate::broker) fn sink(settings: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let settings: Settings = settings::parse(settings)?;
    if settings.subscription.is_some() || settings.wait_time.is_some() {
        return Err(invalid("`subscription` and `wait_time` are settings of a source"));
    }
    let topic = Resource::parse("topic", settings.topic.as_deref())?;
    let access = Access::new(&settings, cx.policy)?;
    Ok(Box::pin(async move {
        let publisher = Publisher {
            connection: access.open(topic)?,
            ordering: settings.ordering.unwrap_or(true),
            checks: Throttle::new(SINK_CHECK_INTERVAL),
        };
        publisher.check_topic().await?;
        Ok(Box::new(publisher) as _)
    }))
}

struct Publisher {
    connection: Connection,
    ordering: bool,
    checks: Throttle,
}

impl Publisher {
    async fn check_topic(&self) -> Result<()> {
        let message = GetTopicRequest { topic: self.connection.resource.name.clone() };
        let lookup = self.connection.call(message, |channel, request| async {
            PublisherClient::new(channel).get_topic(request).await
        });
        self.connection.check("pubsub.topics.publish", lookup).await
    }

    /// Returns the request for an event, or the limit of Pub/Sub that the event exceeds.
    fn request(&self, event: &Outgoing) -> Result<PublishRequest, String> {
        if event.key.len() > VALUE_BYTES_MAX {
            return Err(format!("Pub/Sub allows keys of at most {VALUE_BYTES_MAX} bytes"));
        }
        let (ordering_key, key) = if self.ordering { (&*event.key, "") } else { ("", &*event.key) };
        let sink_attributes =
            [(event::ID, &*event.id), (event::KEY, key), ("content-type", &event.content_type)];
        let sink_attributes = sink_attributes.into_iter().filter(|(_, value)| !value.is_empty());
        let mut attributes = HashMap::from_iter(event.headers.clone());
        // Google adds these to received messages, and an action may pass its metadata on.
        attributes.retain(|name, _| !name.starts_with("googclient_"));
        attributes.extend(sink_attributes.map(|(name, value)| (name.to_owned(), value.to_owned())));
        check_attributes(&attributes)?;
        let messages = vec![PubsubMessage {
            data: event.payload.to_vec(),
            attributes,
            ordering_key: ordering_key.to_owned(),
            ..PubsubMessage::default()
        }];
        let request = PublishRequest { topic: self.connection.resource.name.clone(), messages };
        match request.encoded_len() {
            ..=REQUEST_BYTES_MAX => Ok(request),
            size => Err(format!("the event has {size} bytes; Pub/Sub allows {REQUEST_BYTES_MAX}")),
        }
    }
}

fn check_attributes(attributes: &HashMap<String, String>) -> Result<(), String> {
    for (name, value) in attributes {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.to_lowercase().starts_with("goog") {
            return Err(format!("Pub/Sub does not allow the attribute name {name:?}"));
        }
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!(
                "the metadata {name:?} is longer than the {VALUE_BYTES_MAX} bytes that Pub/Sub allows"
            ));
        }
    }
    match attributes.len() {
        ..=ATTRIBUTES_MAX => Ok(()),
        count => Err(format!("the event has {count} attributes; Pub/Sub allows {ATTRIBUTES_MAX}")),
    }
}

#[async_trait]
impl Sink for Publisher {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let message = self.request(event).map_err(SendError::Rejected)?;
        let published = self.connection.call(message, |channel, request| async {
            PublisherClient::new(channel).publish(request).await
        });
        let Err(status) = published.await else { return Ok(()) };
        let text = self.connection.failure("publish to", &status).to_string();
        Err(match status.code() {
            // For example, the payload does not match the topic's schema.
            Code::InvalidArgument => SendError::Rejected(text),
            Code::ResourceExhausted | Code::Aborted => SendError::Retry(text, None),
            _ => SendError::Disconnected(text),
        })
    }

    async fn check(&self) -> Result<()> {
        if self.checks.admit() { self.check_topic().await } else { Ok(()) }
    }
}
