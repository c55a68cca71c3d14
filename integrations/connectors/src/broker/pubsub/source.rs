//! Pulls, extends and acknowledges the messages of a Pub/Sub subscription.
//!
//! It uses unary pulls, because a streaming pull cannot be paused without abandoning the messages that are on their way.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use gcloud_googleapis::{
    pubsub::v1::{
        AcknowledgeRequest, GetSubscriptionRequest, ModifyAckDeadlineRequest, PubsubMessage,
        PullRequest, subscriber_client::SubscriberClient,
    },
    rpc,
};
use prost::Message as _;
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};
use tonic::{Code, Status};

use super::{ATTEMPTS_MAX, Connection, RETRY_DELAY, Resource, Settings, access::Access, invalid};
use crate::{
    broker::{
        Context, Source,
        polling::{self, Polling, Service},
    },
    error::Result,
    event::{Event, Header},
    settings,
};

/// An acknowledgement request may have 512 kB, which leaves 1 kB for each id. An id has about 200 bytes.
const PULL_MESSAGES_MAX: i32 = 500;
/// Pub/Sub sends at most 10 MB. Emulators do not limit their responses.
const RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The first lease is the subscription's deadline, which is at least 10 seconds.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(3);
const EXTENSION_SECONDS: i32 = 20;
/// The server should end an idle pull first. A message that races with our deadline waits until its lease expires.
const WAIT_SECONDS_DEFAULT: u64 = 20;
/// Prevents a busy loop, because a pull may end at once without messages.
const EMPTY_PULL_INTERVAL: Duration = Duration::from_millis(100);

pub(in crate::broker) fn source(settings: &Value, cx: Context<'_>) -> Result<Source> {
    let settings: Settings = settings::parse(settings)?;
    if settings.topic.is_some() || settings.ordering.is_some() {
        return Err(invalid(
            "`topic` and `ordering` are settings of a sink; a source reads a `subscription`",
        ));
    }
    let subscription = Resource::parse("subscription", settings.subscription.as_deref())?;
    let wait = polling::wait_time(settings.wait_time, WAIT_SECONDS_DEFAULT)?;
    let access = Access::new(&settings, cx.policy)?;
    Ok(Source::Queue(Box::pin(async move {
        Polling::connect(Subscriber { connection: access.open(subscription)?, wait }, wait).await
    })))
}

struct Subscriber {
    connection: Connection,
    wait: Duration,
}

impl Subscriber {
    fn name(&self) -> String {
        self.connection.resource.name.clone()
    }

    fn to_event(&self, message: PubsubMessage) -> Event {
        let mut attributes = Vec::from_iter(message.attributes);
        attributes.sort();
        Event {
            id: Some(message.message_id).filter(|id| !id.is_empty()),
            key: Some(message.ordering_key).filter(|key| !key.is_empty()).map(Into::into),
            subject: self.connection.resource.name.rsplit('/').next().unwrap_or_default().into(),
            headers: attributes.into_iter().map(|(name, value)| Header::new(name, value)).collect(),
            payload: Some(message.data.into()),
            time_ms: message.publish_time.and_then(|time| {
                time.seconds.checked_mul(1000)?.checked_add((time.nanos / 1_000_000).into())
            }),
        }
    }
}

#[async_trait]
impl Service for Subscriber {
    const POLLS_MAX: usize = 8;

    async fn poll(&self) -> Result<Vec<(String, Event)>> {
        let started = Instant::now();
        let message = PullRequest {
            subscription: self.name(),
            max_messages: PULL_MESSAGES_MAX,
            ..PullRequest::default()
        };
        let pulled = self.connection.call(message, |channel, mut request| async move {
            request.set_timeout(self.wait);
            let client = SubscriberClient::new(channel);
            client.max_decoding_message_size(RESPONSE_BYTES_MAX).pull(request).await
        });
        let received = match pulled.await {
            Ok(response) => response.received_messages,
            // An idle pull ends at its deadline. The health check detects a server that has stopped responding.
            Err(it) if matches!(it.code(), Code::DeadlineExceeded | Code::Cancelled) => Vec::new(),
            Err(status) => return Err(self.connection.failure("pull from", &status)),
        };
        if received.is_empty() {
            sleep_until(started + EMPTY_PULL_INTERVAL).await;
        }
        let received = received.into_iter();
        Ok(received.map(|it| (it.ack_id, self.to_event(it.message.unwrap_or_default()))).collect())
    }

    fn extension_interval(&self) -> Duration {
        EXTENSION_INTERVAL
    }

    async fn extend(&self, receipts: &[String]) -> Result<()> {
        let message = ModifyAckDeadlineRequest {
            subscription: self.name(),
            ack_ids: receipts.to_vec(),
            ack_deadline_seconds: EXTENSION_SECONDS,
        };
        let extended = self.connection.call(message, |channel, request| async {
            SubscriberClient::new(channel).modify_ack_deadline(request).await
        });
        match extended.await {
            Err(status) if failed_ids(&status).is_none() => {
                Err(self.connection.failure("extend deadlines of", &status))
            }
            // The next extension repeats the ids that failed, before their lease ends.
            _ => Ok(()),
        }
    }

    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        let mut message =
            AcknowledgeRequest { subscription: self.name(), ack_ids: receipts.into() };
        let mut attempt = 1;
        loop {
            let acknowledged = self.connection.call(message.clone(), |channel, request| async {
                SubscriberClient::new(channel).acknowledge(request).await
            });
            let Err(status) = acknowledged.await else { return Ok(()) };
            let failure = || self.connection.failure("acknowledge messages of", &status);
            let failed = failed_ids(&status).ok_or_else(failure)?;
            let is_transient = |cause: &String| cause.starts_with("TRANSIENT_");
            message.ack_ids.retain(|id| failed.get(id).is_some_and(is_transient));
            if message.ack_ids.is_empty() {
                return Ok(());
            }
            if attempt == ATTEMPTS_MAX {
                return Err(failure());
            }
            sleep(RETRY_DELAY * attempt).await;
            attempt += 1;
        }
    }

    /// Pub/Sub reports its backlog only to Cloud Monitoring.
    async fn backlog(&self) -> Result<Option<u64>> {
        let message = GetSubscriptionRequest { subscription: self.name() };
        let lookup = self.connection.call(message, |channel, request| async {
            SubscriberClient::new(channel).get_subscription(request).await
        });
        self.connection.check("pubsub.subscriptions.consume", lookup).await.map(|()| None)
    }
}

/// The field of `google.rpc.ErrorInfo` that describes failed acknowledgements.
#[derive(prost::Message)]
struct ErrorInfo {
    #[prost(map = "string, string", tag = "3")]
    metadata: HashMap<String, String>,
}

/// Returns the cause for each id that an exactly-once subscription has refused. The other ids have succeeded.
fn failed_ids(status: &Status) -> Option<HashMap<String, String>> {
    let details = rpc::Status::decode(status.details()).ok()?.details;
    let detail = details.iter().find(|it| it.type_url.ends_with("/google.rpc.ErrorInfo"))?;
    let info = ErrorInfo::decode(&*detail.value).ok()?;
    // Other errors, such as a denied permission, have this detail too.
    let is_cause = |it: &String| it.starts_with("TRANSIENT_") || it.starts_with("PERMANENT_");
    info.metadata.values().any(is_cause).then_some(info.metadata)
}
