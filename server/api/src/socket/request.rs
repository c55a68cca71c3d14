//! Runs one request of a socket through the gateway.

use std::{collections::HashMap, mem::take, sync::Arc};

use callboard_proto::{
    gateway::v1::{
        InvokeMode, InvokeRequest, PublishRequest, SubscribeRequest, invoke_request::Argument,
        publish_request, stream_action_response, subscribe_response,
    },
    types::v1::ActorId,
};
use callboard_transport::auth::AuthContext;
use callboard_types::{CallError, ErrorKind};
use futures::{FutureExt as _, TryStreamExt as _};
use tokio_util::sync::CancellationToken;

use super::{
    frames::{ClientFrame, NodeFrame, Op, value},
    writer::Output,
};
use crate::{
    api::Api,
    error::invalid,
    rest::{actors::content, channels},
};

/// The parts of a session that its requests use.
pub(super) struct Context {
    pub(super) api: Arc<Api>,
    pub(super) system: String,
    pub(super) output: Output,
    /// Cancelled when the node stops.
    pub(super) closing: CancellationToken,
}

pub(super) struct Request {
    pub(super) context: Arc<Context>,
    pub(super) auth: AuthContext,
    pub(super) id: u64,
}

pub(super) fn shutting_down() -> CallError {
    CallError::new(ErrorKind::ShuttingDown, "the node is shutting down; reconnect and retry")
}

impl Request {
    /// Sends all frames of the request, and returns its id. An error closes the whole socket.
    pub(super) async fn run(self, frame: ClientFrame) -> Result<u64, CallError> {
        let Context { api, system, output, closing } = &*self.context;
        let actor_type = frame.r#type.clone();
        let is_endless = self.is_endless(&frame);
        let running = match frame.op {
            _ if let Some(error) = self.unknown_query(&frame) => {
                std::future::ready(Err(error)).boxed()
            }
            Some(Op::Call) => self.call(frame, InvokeMode::Sync).boxed(),
            Some(Op::Tell) => self.call(frame, InvokeMode::Async).boxed(),
            Some(Op::Stream) => self.stream(frame).boxed(),
            Some(Op::Publish) => self.publish(frame).boxed(),
            Some(Op::Subscribe) => self.subscribe(frame).boxed(),
            Some(Op::Cancel | Op::Ping) | None => return Err(invalid("the frame has no `op`")),
        };
        let result = tokio::select! {
            result = running => result,
            () = closing.cancelled(), if is_endless => Err(shutting_down()),
        };
        let last = match result {
            Ok(last) => last,
            Err(error) if error.from_actor.as_ref().is_some_and(|it| !it.details.is_empty()) => {
                let services = api.services.of(system).await;
                let protos = services.types.get(&*actor_type).map(|it| it.descriptor.parent_pool());
                NodeFrame::error(Some(self.id), &error, protos)
            }
            Err(error) => {
                // Expired credentials are an error of the socket, so that the client repeats the request with new ones.
                api.authenticator.next_request(&self.auth)?;
                NodeFrame::error(Some(self.id), &error, None)
            }
        };
        output.send(last).await;
        Ok(self.id)
    }

    /// Returns an error if the frame asks for a query that its type does not declare. The gateway refuses a caller that may
    /// not know this.
    fn unknown_query(&self, frame: &ClientFrame) -> Option<CallError> {
        let Context { api, system, .. } = &*self.context;
        let ClientFrame { r#type: name, key, action, .. } = frame;
        let router = api.gateway.router();
        let is_unknown = frame.query
            && api.may_describe(&self.auth, system)
            && !router.catalog().is_read([system, name, key], action);
        is_unknown.then(|| {
            let text = format!("type {name:.128} declares no query \"{action:.128}\"");
            let unknown_type = router.catalog().require(system, name).err();
            router.unless_stale(
                unknown_type.unwrap_or_else(|| CallError::new(ErrorKind::UnknownAction, text)),
            )
        })
    }

    /// Returns true for subscriptions, live queries, followed logs and resumable streams. A stopping node does not
    /// wait for them.
    fn is_endless(&self, frame: &ClientFrame) -> bool {
        match frame.op {
            Some(Op::Subscribe) => true,
            Some(Op::Stream) => {
                let catalog = self.context.api.gateway.router().catalog();
                let actor_type = catalog.type_of(&self.context.system, &frame.r#type);
                frame.action.starts_with('$')
                    || actor_type.is_some_and(|it| it.definition.is_stream())
                    || actor_type.is_some_and(|it| it.queries.queries.contains_key(&frame.action))
            }
            _ => false,
        }
    }

    fn to_call(&self, mut frame: ClientFrame, mode: InvokeMode) -> InvokeRequest {
        let system = self.context.system.clone();
        InvokeRequest {
            argument: Some(Argument::JsonText(frame.take_value())),
            actor: Some(ActorId { system, r#type: frame.r#type, key: frame.key }),
            action: frame.action,
            request_id: frame.request_id,
            after_request_id: frame.after,
            age_ms: Some(frame.age_ms),
            timeout_ms: frame.timeout_ms,
            metadata: frame.metadata,
            mode: mode.into(),
            ..InvokeRequest::default()
        }
    }

    async fn call(&self, frame: ClientFrame, mode: InvokeMode) -> Result<NodeFrame, CallError> {
        let mut reply =
            self.context.api.gateway.call(&self.auth, self.to_call(frame, mode)).await?;
        let metadata = take(&mut reply.metadata);
        Ok(NodeFrame::Result { id: self.id, value: Some(value(content(None, reply)?)?), metadata })
    }

    async fn stream(&self, frame: ClientFrame) -> Result<NodeFrame, CallError> {
        use stream_action_response::Item;
        let Context { api, output, .. } = &*self.context;
        let id = self.id;
        let items = api.gateway.stream(&self.auth, self.to_call(frame, InvokeMode::Sync)).await?;
        let mut items = api.while_authorized(self.auth.clone(), items);
        loop {
            let mut message = match items.try_next().await?.ok_or_else(shutting_down)? {
                Item::Message(message) => message,
                Item::End(end) => {
                    return Ok(NodeFrame::Result { id, value: None, metadata: end.metadata });
                }
            };
            let metadata = take(&mut message.metadata);
            let value = value(content(None, message)?)?;
            output.send(NodeFrame::Message { id, value, metadata }).await;
        }
    }

    async fn publish(&self, mut frame: ClientFrame) -> Result<NodeFrame, CallError> {
        let request = PublishRequest {
            message: Some(publish_request::Message::JsonText(frame.take_value())),
            system: self.context.system.clone(),
            channel: frame.channel,
            request_id: frame.request_id,
            age_ms: Some(frame.age_ms),
            timeout_ms: frame.timeout_ms,
            metadata: frame.metadata,
            ..PublishRequest::default()
        };
        self.context.api.gateway.channels().publish(&self.auth, request).await?;
        Ok(NodeFrame::Result { id: self.id, value: None, metadata: HashMap::new() })
    }

    async fn subscribe(&self, frame: ClientFrame) -> Result<NodeFrame, CallError> {
        use subscribe_response::Item;
        let Context { api, system, output, .. } = &*self.context;
        let id = self.id;
        let request = SubscribeRequest {
            system: system.clone(),
            channels: vec![frame.channel],
            resume_token: frame.resume,
            as_json_text: true,
        };
        let items = api.gateway.channels().subscribe(&self.auth, &request)?;
        let mut items = api.while_authorized(self.auth.clone(), items);
        loop {
            let frame = match items.try_next().await?.ok_or_else(shutting_down)?.item {
                Some(Item::Subscribed(from)) => {
                    NodeFrame::Subscribed { id, resume: from.resume_token }
                }
                Some(Item::Missed(lost)) => NodeFrame::Missed { id, messages: lost.messages },
                Some(Item::Message(message)) => {
                    let message_id = message.id;
                    let resume = message.resume_token;
                    match value(channels::content(api, system, message.body).await) {
                        Ok(value) => NodeFrame::ChannelMessage { id, value, message_id, resume },
                        // One malformed message must not end everyone's subscription.
                        Err(_) => NodeFrame::Missed { id, messages: 1 },
                    }
                }
                None => continue,
            };
            output.send(frame).await;
        }
    }
}
