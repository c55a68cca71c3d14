//! Connects a channel and a NATS subject in both directions.
//!
//! A message crosses a bridge at most once in each direction. The bridge marks what it publishes to NATS, and ignores its
//! own mark when the message comes back. It also marks what it publishes to the channel, and never sends a marked message
//! out again.

use std::sync::Arc;

use callboard::raw::BoxStream;
use callboard_connect_api::Counts;
use callboard_proto::gateway::v1::{
    ChannelMessage, SubscribeRequest, channel_message::Body, subscribe_response::Item,
};
use futures::StreamExt as _;

use crate::{
    broker::{Context, Sink, Source, in_time},
    definition::Definition,
    error::{Error, Result, SendError},
    event::{BRIDGE, JSON},
    sink,
    source::{self, queue, target::Target},
    task::Task,
};

#[derive(Default)]
pub(crate) struct Bridge {
    /// The position after the last forwarded message. It lets the bridge catch up after it has reconnected.
    resume_token: String,
}

impl Bridge {
    pub(crate) async fn run(&mut self, task: &Arc<Task>, definition: &Definition) -> Result<()> {
        let Some(target) = task.unless_stopped(Target::watch(task, &definition.settings)).await?
        else {
            return Ok(());
        };
        if !task.should_connect() {
            self.resume_token.clear();
            return source::stand_by(task).await;
        }
        // The name selects the NATS queue group, which must differ between bridged clusters.
        let name = format!("{}-{}", task.name, task.connector.uid);
        let cx = Context { name: &name, ..task.context() };
        let Source::Queue(queue) = definition.source(cx)? else {
            return Err(Error::Definition("a bridge needs a `nats` section".into()));
        };
        let inbound = Box::pin(queue::run(target, queue));
        if task.connector.paused {
            return inbound.await;
        }
        let sink = in_time("connect", definition.sink(cx)?).await?;
        let request = SubscribeRequest {
            system: definition.system.clone(),
            channels: definition.settings.channel.iter().cloned().collect(),
            resume_token: self.resume_token.clone(),
            as_json_text: true,
        };
        let messages = Box::pin(task.process.cluster.client.subscribe(request)).await?;
        tokio::select! {
            result = inbound => result,
            result = self.forward(task, messages, &*sink) => result,
            result = sink::keep_checking(&*sink) => result,
        }
    }

    async fn forward(
        &mut self,
        task: &Task,
        mut messages: BoxStream<'_, callboard::Result<Item>>,
        sink: &dyn Sink,
    ) -> Result<()> {
        while let Some(item) = messages.next().await {
            match item? {
                Item::Subscribed(start) if self.resume_token.is_empty() => {
                    self.resume_token = start.resume_token;
                }
                Item::Subscribed(_) => {}
                Item::Missed(gap) => {
                    task.monitor().count(Counts { missed: gap.messages, ..Counts::default() });
                    task.monitor().error("the bridge may have missed channel messages: it fell behind, or a node restarted");
                }
                Item::Message(mut message) => {
                    let token = std::mem::take(&mut message.resume_token);
                    if task.is_owner() && !message.metadata.contains_key(BRIDGE) {
                        publish(task, message, sink).await?;
                    }
                    self.resume_token = token;
                }
            }
        }
        Err(Error::Node("the subscription to the channel has ended".into()))
    }
}

async fn publish(task: &Task, mut message: ChannelMessage, sink: &dyn Sink) -> Result<()> {
    let payload = match message.body {
        Some(Body::Payload(payload)) => payload,
        Some(Body::JsonText(text)) => callboard::Payload {
            content_type: JSON.into(),
            data: text.into(),
            ..Default::default()
        },
        Some(Body::Json(_)) => {
            return Err(Error::Node("the node is too old for bridges; upgrade it".into()));
        }
        None => callboard::Payload::default(),
    };
    message.metadata.insert(BRIDGE.into(), task.connector.uid.clone());
    match sink::send(sink, &sink::outgoing(message.id, message.source, payload, message.metadata))
        .await
    {
        Ok(()) => task.monitor().count(Counts { accepted: 1, ..Counts::default() }),
        Err(SendError::Rejected(cause)) => {
            task.monitor().count(Counts { missed: 1, ..Counts::default() });
            task.monitor().error(&format!("a channel message was not forwarded: {cause}"));
        }
        Err(error) => return Err(Error::Broker(error.to_string())),
    }
    Ok(())
}
