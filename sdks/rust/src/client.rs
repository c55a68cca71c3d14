//! The typed client: calls, streaming calls, queries, logs and channels.

use std::{
    future::ready,
    pin::Pin,
    sync::Arc,
    task::{self, Poll},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use callboard_proto::gateway::v1::{
    ChannelMessage, GetStateRequest, InvokeMode, PublishRequest, PublishResponse, SubscribeRequest,
    channel_message::Body, invoke_response, publish_request, stream_action_response,
    subscribe_response,
};
use futures::{Stream, StreamExt, TryStreamExt, stream};

use crate::{
    ActorId, Call, ClientOptions, Error, Json, LogEntry, LogPage, LogRead, Message, Metadata, Page,
    Payload, Query, Result,
    codec::{Decoder, Encoder, codec_error},
    raw::{self, BoxStream},
    streams::{StreamPage, StreamType},
    telemetry,
};

/// Calls actors from outside a turn. It connects on first use, and its clones share their connections.
///
/// The client retries each call under one request id, so a durable actor applies it once. Calls to one actor run in the
/// order in which their futures were first polled. Dropping a future cancels its call, unless the call has already run.
#[derive(Clone, Debug)]
pub struct Client {
    raw: raw::Client,
    system: Arc<str>,
}

impl Client {
    /// Creates a client from the `CALLBOARD_*` variables.
    pub fn from_env() -> Result<Self> {
        Self::new(ClientOptions::default())
    }

    /// Creates a client from [`ClientOptions`] or a [`Connection`](crate::Connection). Fails if the settings are invalid.
    pub fn new(options: impl Into<ClientOptions>) -> Result<Self> {
        Ok(Self { raw: raw::Client::new(options)?, system: "default".into() })
    }

    /// Returns a client for another system, which shares this client's connections.
    #[must_use]
    pub fn in_system(&self, system: &str) -> Self {
        Self { raw: self.raw.clone(), system: raw::system_name(system).into() }
    }

    /// The untyped client, whose [`rpc`](raw::Client::rpc) calls the management APIs.
    pub fn raw(&self) -> &raw::Client {
        &self.raw
    }

    /// Makes a call and returns its reply.
    pub async fn call<R>(&self, call: Call<R>) -> Result<R> {
        Ok(self.call_with_details(call).await?.value)
    }

    /// Like [`call`](Self::call), but also returns the reply metadata and the revision.
    pub async fn call_with_details<R>(&self, call: Call<R>) -> Result<Reply<R>> {
        let decoder = call.reply;
        let response = self.raw.invoke(call.into_request(&self.system, InvokeMode::Sync)?).await?;
        let value = decode_reply(decoder, response.reply)
            .map_err(|error| Error { request_id: Some(response.request_id.into()), ..error })?;
        Ok(Reply { value, metadata: response.metadata, revision: response.revision })
    }

    /// Makes a one-way call, now or later. Returns once the node has accepted the call.
    pub async fn send<R>(&self, call: Call<R>) -> Result<Accepted> {
        let response = self.raw.invoke(call.into_request(&self.system, InvokeMode::Async)?).await?;
        let schedule = Some(response.schedule).filter(|name| !name.is_empty());
        Ok(Accepted { request_id: response.request_id, durable: response.durable, schedule })
    }

    /// Calls a streaming action. The timeout applies to the whole stream, and dropping the stream cancels the call.
    pub async fn stream<R>(&self, call: Call<R>) -> Result<Replies<R>> {
        let decoder = call.reply;
        let items = self.raw.stream(call.into_request(&self.system, InvokeMode::Sync)?).await?;
        Ok(Replies { items, decoder, metadata: Metadata::new() })
    }

    /// Reads an actor's committed state without activating the actor or migrating the state.
    pub async fn state(&self, actor_type: &str, key: &str) -> Result<Option<Payload>> {
        let [system, r#type, key] = [&self.system, actor_type, key].map(str::to_owned);
        let request =
            GetStateRequest { actor: Some(ActorId { system, r#type, key }), ..<_>::default() };
        let get = |channel, request| async { raw::gateway(channel).get_state(request).await };
        Ok(self.raw.rpc(request, get).await?.state)
    }

    /// Runs a query and returns one page. The page reflects every call that was acknowledged before.
    pub async fn query<R>(&self, query: Query<R>) -> Result<R> {
        self.read(query.0).await
    }

    /// Returns the rows of all pages. An actor that changes between two pages may appear twice or not at all.
    pub fn query_all<T: Send + 'static>(
        &self,
        query: Query<Page<T>>,
    ) -> BoxStream<'static, Result<T>> {
        let pages = stream::try_unfold(Some((self.clone(), query)), |next| async {
            let Some((client, query)) = next else { return Ok::<_, Error>(None) };
            let page = client.query(query.clone()).await?;
            let next = page.next_cursor.map(|cursor| (client, query.cursor(&cursor)));
            Ok(Some((stream::iter(page.rows).map(Ok), next)))
        });
        pages.try_flatten().boxed()
    }

    /// Runs a live query. The stream has the current page, and then the whole page again after it has changed.
    ///
    /// It reconnects after a lost connection, which can repeat a page. Dropping the stream ends the subscription.
    pub async fn watch<R: 'static>(
        &self,
        query: Query<R>,
    ) -> Result<BoxStream<'static, Result<R>>> {
        let decoder = query.0.reply;
        let pages = self.raw.watch(query.0.into_request(&self.system, InvokeMode::Sync)?).await?;
        Ok(pages.map(move |page| decoder.decode("reply", &page?)).boxed())
    }

    /// Reads one page of an actor's log without activating the actor.
    pub async fn read_log(&self, actor_type: &str, key: &str, read: LogRead) -> Result<LogPage> {
        self.read(read.into_call(actor_type, key)).await
    }

    /// Follows an actor's log, starting after a position. 0 starts with the oldest entry.
    ///
    /// The stream resumes after a lost connection, without repeating or skipping an entry.
    pub async fn follow_log(
        &self,
        actor_type: &str,
        key: &str,
        after: u64,
    ) -> Result<BoxStream<'static, Result<LogEntry>>> {
        let [system, r#type, key] = [&self.system, actor_type, key].map(str::to_owned);
        self.raw.follow_log(ActorId { system, r#type, key }, after).await
    }

    /// Like [`follow_log`](Self::follow_log), but yields whole pages, which may be empty. With
    /// [`LogRead::with_deletions`], a page also arrives when entries or the actor are deleted.
    pub async fn follow_log_pages(
        &self,
        actor_type: &str,
        key: &str,
        read: LogRead,
    ) -> Result<BoxStream<'static, Result<LogPage>>> {
        let [system, r#type, key] = [&self.system, actor_type, key].map(str::to_owned);
        self.raw.follow_log_pages(ActorId { system, r#type, key }, read).await
    }

    /// Follows a resumable stream, starting after a position, until it has ended. It resumes after lost connections.
    pub async fn follow_stream(
        &self,
        streams: StreamType,
        key: &str,
        after: u64,
    ) -> Result<BoxStream<'static, Result<StreamPage>>> {
        self.raw.follow_stream(streams.actor(&self.system, key), after).await
    }

    pub(crate) async fn read<R>(&self, call: Call<R>) -> Result<R> {
        let decoder = call.reply;
        let response = self.raw.query(call.into_request(&self.system, InvokeMode::Sync)?).await?;
        decode_reply(decoder, response.reply)
    }

    /// Publishes a message. Returns once its delivery to all exactly-once subscribers is guaranteed.
    pub async fn publish(&self, message: Message) -> Result<PublishResponse> {
        let system = self.system.to_string();
        let mut request = message.request;
        telemetry::propagate(&mut request.metadata);
        let message = Some(publish_request::Message::Payload(message.payload?));
        self.raw.publish(PublishRequest { system, message, ..request }).await
    }

    /// Subscribes to channels. The stream has all messages that are published after this function returns.
    ///
    /// It resumes after a lost connection, which can repeat a message with the same id.
    pub async fn subscribe(&self, channels: &[&str]) -> Result<BoxStream<'static, Result<Event>>> {
        self.resume(channels, "").await
    }

    /// Like [`subscribe`](Self::subscribe), but starts after the message with this [`Received::resume_token`].
    pub async fn resume(
        &self,
        channels: &[&str],
        token: &str,
    ) -> Result<BoxStream<'static, Result<Event>>> {
        let request = SubscribeRequest {
            system: self.system.to_string(),
            channels: channels.iter().map(ToString::to_string).collect(),
            resume_token: token.to_owned(),
            as_json_text: true,
        };
        let events = self.raw.subscribe(request).await?.try_filter_map(|item| {
            ready(match item {
                subscribe_response::Item::Subscribed(_) => Ok(None),
                subscribe_response::Item::Missed(missed) => {
                    Ok(Some(Event::Missed(missed.messages)))
                }
                subscribe_response::Item::Message(message) => received(message).map(Some),
            })
        });
        Ok(events.boxed())
    }
}

/// A reply with its details.
#[derive(Clone, Debug)]
pub struct Reply<R> {
    /// The value that the action returned.
    pub value: R,
    /// The reply metadata that the action set.
    pub metadata: Metadata,
    /// The revision of the state that the action read or produced.
    pub revision: u64,
}

/// Confirms a one-way call.
#[derive(Clone, Debug)]
pub struct Accepted {
    /// The call's request id.
    pub request_id: String,
    /// True if the call is stored, and false if it is only in memory.
    pub durable: bool,
    /// For a delayed call, the name of the schedule that will make it.
    pub schedule: Option<String>,
}

/// The messages of a streaming action. The turn has committed once the stream ends without an error.
pub struct Replies<R> {
    /// The reply metadata that has arrived so far, with the first message and at the end.
    pub metadata: Metadata,
    items: BoxStream<'static, Result<stream_action_response::Item>>,
    decoder: Decoder<R>,
}

impl<R> Stream for Replies<R> {
    type Item = Result<R>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Option<Result<R>>> {
        use stream_action_response::Item::{End, Message};
        let Some(item) = task::ready!(self.items.poll_next_unpin(cx)?) else {
            return Poll::Ready(None);
        };
        let is_message = matches!(item, Message(_));
        let (Message(response) | End(response)) = item;
        self.metadata.extend(response.metadata);
        Poll::Ready(is_message.then(|| decode_reply(self.decoder, response.reply)))
    }
}

/// An item of a subscription.
#[derive(Clone, Debug)]
pub enum Event {
    /// A message.
    Message(Box<Received>),
    /// This many messages were lost, because the subscriber read too slowly or resumed too late. 0 means unknown.
    Missed(u64),
}

/// A message from a channel.
#[derive(Clone, Debug)]
pub struct Received {
    /// The channel.
    pub channel: String,
    /// The id, which stays the same if the message is delivered again.
    pub id: String,
    /// The content. Decode it with [`PayloadExt`](crate::PayloadExt).
    pub payload: Payload,
    /// The publisher's metadata.
    pub metadata: Metadata,
    /// The publishing actor, or `None` for a client.
    pub source: Option<ActorId>,
    /// When the message was published.
    pub published_at: SystemTime,
    /// The token for [`Client::resume`].
    pub resume_token: String,
}

fn received(message: ChannelMessage) -> Result<Event> {
    let ChannelMessage { channel, id, metadata, source, resume_token, .. } = message;
    let published_at = UNIX_EPOCH + Duration::from_millis(message.published_at_ms.unsigned_abs());
    let payload = message.body.map_or(Ok(Payload::default()), payload)?;
    let received = Received { channel, id, payload, metadata, source, published_at, resume_token };
    Ok(Event::Message(Box::new(received)))
}

fn decode_reply<R>(decoder: Decoder<R>, reply: Option<invoke_response::Reply>) -> Result<R> {
    decoder.decode("reply", &reply_payload(reply)?)
}

pub(crate) fn reply_payload(reply: Option<invoke_response::Reply>) -> Result<Payload> {
    Ok(match reply {
        None => Payload::default(),
        Some(invoke_response::Reply::Payload(payload)) => payload,
        Some(invoke_response::Reply::Json(value)) => payload(Body::Json(value))?,
        Some(invoke_response::Reply::JsonText(text)) => payload(Body::JsonText(text))?,
    })
}

fn payload(body: Body) -> Result<Payload> {
    let text = match body {
        Body::Payload(payload) => return Ok(payload),
        Body::JsonText(text) => text,
        Body::Json(value) => Json::from_value(value).map_err(codec_error)?.to_string(),
    };
    Ok(Encoder::<Json>::JSON.payload(text.into()))
}
