//! Handles publish and subscribe requests from clients, and broadcasts from other nodes.

use std::sync::Arc;

use callboard_proto::{
    gateway::v1::{
        Missed, PublishRequest, PublishResponse, SubscribeRequest, SubscribeResponse, Subscribed,
        publish_request, subscribe_response,
    },
    peer::v1::{BroadcastRequest, BroadcastResponse},
};
use callboard_transport::auth::AuthContext;
use callboard_types::{
    CallError, ErrorKind, Millis, Permission, Target, Tick, limits, settings::check_channel,
};
use futures::{StreamExt as _, stream};
use tokio::sync::oneshot;

use super::{Items, identity::identity};
use crate::{
    budget::MemoryCategory,
    call::{Payload, set_principal},
    catalog::Catalog,
    channels::Publication,
    convert,
    fanout::{
        FanOutQueue, LocalDelivery, PublishJob, PublishWaiter, Subscriber, SubscriptionItem,
        from_proto, to_proto,
    },
    quotas::StreamPermits,
    router::Router,
    transcode,
};

/// The channels of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Channels {
    router: Router,
    queue: FanOutQueue,
    local: LocalDelivery,
}

impl Channels {
    /// Creates the channels from a node's fan-out queue and its local delivery.
    #[must_use]
    pub fn new(router: Router, queue: FanOutQueue, local: LocalDelivery) -> Self {
        Self { router, queue, local }
    }

    /// Rejects new subscriptions and ends the existing ones, whose clients must reconnect to another node.
    pub fn end(&self) {
        self.local.subscribers().end();
    }

    // === from clients ===

    /// Publishes a message, and returns once every shard with guaranteed delivery has recorded it.
    ///
    /// # Errors
    /// Fails if the message is invalid or not permitted, or if it did not reach all of those shards in time.
    pub async fn publish(
        &self,
        auth: &AuthContext,
        request: PublishRequest,
    ) -> Result<PublishResponse, CallError> {
        self.admit(&auth.needing(Permission::Publish), &request.system, &request.channel)?;
        let now = Tick::now();
        let wall = self.router.clock().at(now);
        if wall == Millis(0) {
            return Err(crate::router::not_synced());
        }
        let system = convert::system_or_default(&request.system);
        let _permit = self.router.catalog().systems().admit(system, now)?;
        let timeout_ms = request.timeout_ms;
        let message = Arc::new(self.checked(auth, request, wall)?);
        self.check_id_reuse(&message)?;
        let (done, end) = oneshot::channel();
        let until = now.plus_millis(super::timeout_ms(timeout_ms));
        let job = PublishJob {
            message: Arc::clone(&message),
            until,
            done: PublishWaiter::Publisher(done),
        };
        self.queue.submit(job).map_err(|(_, error)| error)?;
        let end = end.await.map_err(|_| {
            let text = "the node stopped before it replied; some actors may receive the message. Retry it with the same \
                 request id";
            CallError::new(ErrorKind::OutcomeUnknown, text)
        });
        Ok(PublishResponse { request_id: message.id.clone(), types: end?? })
    }

    /// Checks access to a channel, which access rules treat as the type `#CHANNEL`.
    fn admit(&self, auth: &AuthContext, system: &str, channel: &str) -> Result<(), CallError> {
        let system = convert::system_or_default(system);
        self.router.admit(auth, &Target::of_type(system, &format!("#{channel}")))
    }

    fn checked(
        &self,
        auth: &AuthContext,
        mut request: PublishRequest,
        wall: Millis,
    ) -> Result<Publication, CallError> {
        let system = convert::system_or_default(&request.system);
        check_channel(&request.channel)?;
        self.router.budget().admit()?;
        let catalog = self.router.catalog();
        self.router.require_system(&catalog, system)?;
        let mut payload = match request.message {
            None => Payload::default(),
            Some(publish_request::Message::Payload(payload)) => {
                convert::payload_from_proto(Some(payload))
            }
            Some(publish_request::Message::Json(json)) => transcode::json_text(json)?,
            Some(publish_request::Message::JsonText(text)) => transcode::checked_text(text)?,
        };
        payload.data = self.router.budget().hold(MemoryCategory::Messages, payload.data);
        let (id, created_at) =
            identity(request.request_id, (request.created_at_ms, request.age_ms), wall)?;
        check_age(created_at, wall)?;
        set_principal(&mut request.metadata, auth.caller.name());
        let message = Publication {
            id,
            system: system.into(),
            channel: request.channel.into(),
            payload,
            metadata: request.metadata,
            source: None,
            published_at: if created_at.0 == 0 { wall } else { created_at },
        };
        message.check()?;
        check_subscribers_can_read(&catalog, &message)?;
        Ok(message)
    }

    /// Rejects a message whose id was used for a different payload. Only messages that this node still buffers are
    /// compared.
    fn check_id_reuse(&self, message: &Publication) -> Result<(), CallError> {
        let known = self.local.subscribers().find(&message.system, &message.channel, &message.id);
        if known.is_none_or(|known| known.payload.is_equal_to(&message.payload)) {
            return Ok(());
        }
        let text = "the request id was used for another message of this channel; nothing was published. Use a new id \
             for a new message";
        Err(CallError::new(ErrorKind::RequestIdReused, text))
    }

    /// Subscribes to channels.
    ///
    /// # Errors
    /// Fails if the request is invalid or not permitted, or if this node cannot take the subscription now.
    pub fn subscribe(
        &self,
        auth: &AuthContext,
        request: &SubscribeRequest,
    ) -> Result<Items<SubscribeResponse>, CallError> {
        let system = convert::system_or_default(&request.system);
        let count = request.channels.len();
        if count == 0 || count > limits::SUBSCRIBE_CHANNELS_MAX {
            let text = "a subscription must have 1 to 64 channels. To subscribe to more channels, open additional \
                streams";
            let error = CallError::new(ErrorKind::InvalidArgument, text);
            return Err(error.with("limit", limits::SUBSCRIBE_CHANNELS_MAX));
        }
        let subscriber = auth.needing(Permission::Subscribe);
        request.channels.iter().try_for_each(|channel| {
            subscriber.check_and_watch(&Target::of_type(system, &format!("#{channel}")))?;
            check_channel(channel)
        })?;
        self.router.require_system(&self.router.catalog(), system)?;
        let resume = Some(request.resume_token.as_str()).filter(|token| !token.is_empty());
        let resume = resume.map(str::parse).transpose()?;
        let mut permits = StreamPermits::default();
        if let Some(usage) = self.router.catalog().systems().of(system) {
            permits.enter(usage)?;
        }
        let subscriber_stream =
            self.local.subscribers().subscribe(system, &request.channels, resume)?;
        let subscribed = Subscribed { resume_token: subscriber_stream.token().to_string() };
        let first = subscribe_response::Item::Subscribed(subscribed);
        let first = stream::iter([Ok(SubscribeResponse { item: Some(first) })]);
        let as_text = request.as_json_text;
        let items = stream::unfold(Some((subscriber_stream, permits)), move |subscription| {
            next_item(subscription, as_text)
        });
        Ok(Box::pin(first.chain(items)))
    }

    // === from other nodes ===

    /// Delivers another node's message to shards of this node. This node must already have the sender's cluster view.
    ///
    /// # Errors
    /// Fails if the message is invalid.
    pub(crate) async fn receive_broadcast(
        &self,
        mut request: BroadcastRequest,
    ) -> Result<BroadcastResponse, CallError> {
        let shards = from_proto(std::mem::take(&mut request.shards));
        let mut message = Publication::from_request(&mut request)?;
        message.payload.data =
            self.router.budget().hold(MemoryCategory::Messages, message.payload.data);
        let message = Arc::new(message);
        let receipt = self.local.deliver(&message, &shards).await;
        Ok(BroadcastResponse { recorded: to_proto(receipt.recorded), full: to_proto(receipt.full) })
    }
}

/// Returns the next item of a subscription. The stream ends after an error.
async fn next_item(
    subscription: Option<(Subscriber, StreamPermits)>,
    as_text: bool,
) -> Option<(Result<SubscribeResponse, CallError>, Option<(Subscriber, StreamPermits)>)> {
    let (mut subscriber_stream, permits) = subscription?;
    let item = match subscriber_stream.next().await {
        Ok(SubscriptionItem::Missed(messages)) => {
            subscribe_response::Item::Missed(Missed { messages })
        }
        Ok(SubscriptionItem::Message(message, token)) => {
            subscribe_response::Item::Message(message.to_client_message(token.to_string(), as_text))
        }
        Err(error) => return Some((Err(error), None)),
    };
    Some((Ok(SubscribeResponse { item: Some(item) }), Some((subscriber_stream, permits))))
}

/// Rejects a message whose creation time is in the future or too far in the past. Shards remember message ids only for
/// a limited time, so the retry of an old message could be published twice.
fn check_age(created_at: Millis, wall: Millis) -> Result<(), CallError> {
    let has_time = created_at.0 != 0;
    if has_time && created_at < wall.plus(-limits::OUTCOME_WINDOW_MS) {
        let text = "the message is older than the retention window for message ids, so it is unknown whether an earlier \
             attempt published it. This attempt published nothing";
        let error = CallError::new(ErrorKind::RequestExpired, text);
        return Err(error.with("window_ms", limits::OUTCOME_WINDOW_MS));
    }
    if has_time && created_at > wall.plus(limits::CREATED_AHEAD_MS) {
        let text = "the message's created_at is in the future; the message was not published. Correct the publisher's \
            clock";
        let error = CallError::new(ErrorKind::RequestExpired, text);
        return Err(error.with("ahead_max_ms", limits::CREATED_AHEAD_MS));
    }
    Ok(())
}

/// Checks that every subscribed action can decode the message, so that the publisher gets an error for an invalid one.
fn check_subscribers_can_read(catalog: &Catalog, message: &Publication) -> Result<(), CallError> {
    for found in catalog.types().iter().filter(|found| found.view.system == message.system) {
        let subscriptions = found.definition.settings.subscriptions.iter();
        for subscription in
            subscriptions.filter(|subscription| *subscription.channel == *message.channel)
        {
            transcode::to_argument(found, &subscription.action, &message.payload).map_err(|error| {
                let text = format!(
                    "action {} of type {} subscribes to the channel and cannot read the message, so nothing \
                         was published: {}",
                    subscription.action, found.view.name, error.message
                );
                CallError::new(error.kind, text)
            })?;
        }
    }
    Ok(())
}
