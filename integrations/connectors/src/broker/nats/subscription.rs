//! Receives core NATS messages in a queue group. The server does not keep or redeliver them.

use std::{collections::VecDeque, mem, sync::Arc, time::Duration};

use async_nats::{Message, Request, Subject, Subscriber};
use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt as _;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::AbortOnDropHandle;

use super::{
    connection::{Connection, failed},
    message::{self, MESSAGE_ID},
};
use crate::{
    broker::Queue,
    error::Result,
    event::{self, Event},
};

const BUFFER_BYTES_MAX: usize = 32 << 20;
const BUFFER_MESSAGES_MAX: usize = 65_536;
const BATCH_MESSAGES_MAX: usize = 1000;
const RECEIVE_WAIT: Duration = Duration::from_secs(1);

/// The messages that wait for the connector. The client's own buffer has no limit in bytes.
#[derive(Default)]
struct Buffer {
    messages: VecDeque<Message>,
    bytes: usize,
    missed: u64,
}

pub(super) struct Subscription {
    connection: Connection,
    subject: String,
    group: String,
    sends_replies: bool,
    buffer: Arc<Mutex<Buffer>>,
    arrived: Arc<Notify>,
    task: Option<AbortOnDropHandle<()>>,
    unanswered: Vec<Subject>,
    /// The number of messages that the client had dropped at the last report.
    reported: u64,
}

impl Subscription {
    /// Subscribes at once, because a message that is published before the first `receive` would otherwise be lost.
    pub(super) async fn open(
        connection: Connection,
        subject: String,
        group: String,
        sends_replies: bool,
    ) -> Result<Self> {
        let mut subscription = Self {
            connection,
            subject,
            group,
            sends_replies,
            buffer: Arc::default(),
            arrived: Arc::default(),
            task: None,
            unanswered: Vec::new(),
            reported: 0,
        };
        subscription.subscribe().await?;
        Ok(subscription)
    }

    async fn subscribe(&mut self) -> Result<()> {
        let subscriber =
            self.connection.client.queue_subscribe(self.subject.clone(), self.group.clone());
        let task =
            fill(subscriber.await.map_err(failed)?, self.buffer.clone(), self.arrived.clone());
        self.task = Some(AbortOnDropHandle::new(tokio::spawn(task)));
        self.round_trip().await
    }

    /// Waits until the server has processed all earlier commands. A denied publish proves that too.
    async fn round_trip(&self) -> Result<()> {
        let inbox = self.connection.client.new_inbox();
        let echo =
            self.connection.client.send_request(inbox.clone(), Request::new().inbox(inbox.clone()));
        match self.connection.publishing(&inbox, echo).await {
            Ok(Err(error)) => Err(failed(error)),
            _ => self.connection.check(),
        }
    }

    fn take(&mut self, limit: usize) -> Vec<Event> {
        let mut buffer = self.buffer.lock();
        let mut events = Vec::new();
        while events.len() < limit
            && let Some(mut message) = buffer.messages.pop_front()
        {
            buffer.bytes -= message.length;
            // The publisher chooses this subject. On a system subject, an empty message can overwrite a stored value.
            let reply = message
                .reply
                .take()
                .filter(|subject| self.sends_replies && !subject.starts_with('$'));
            self.unanswered.extend(reply);
            let event = message::to_event(message);
            let id = [MESSAGE_ID, event::ID]
                .into_iter()
                .find_map(|name| event.header(name).filter(|id| !id.is_empty()));
            events.push(Event { id: id.map(|id| String::from_utf8_lossy(id).into()), ..event });
        }
        events
    }
}

async fn fill(mut subscriber: Subscriber, buffer: Arc<Mutex<Buffer>>, arrived: Arc<Notify>) {
    while let Some(message) = subscriber.next().await {
        // A wildcard also matches the connectors' own replies and markers.
        if message.payload.is_empty() && message.subject.starts_with("_INBOX") {
            continue;
        }
        let mut buffer = buffer.lock();
        if buffer.bytes >= BUFFER_BYTES_MAX || buffer.messages.len() >= BUFFER_MESSAGES_MAX {
            buffer.missed += 1;
        } else {
            buffer.bytes += message.length;
            buffer.messages.push_back(message);
            arrived.notify_one();
        }
    }
}

#[async_trait]
impl Queue for Subscription {
    async fn receive(&mut self) -> Result<Vec<Event>> {
        if self.task.is_none() {
            self.subscribe().await?;
        }
        while self.buffer.lock().messages.is_empty() {
            tokio::select! {
                biased;
                () = self.arrived.notified() => {}
                error = self.connection.failure() => return Err(error),
                () = tokio::time::sleep(RECEIVE_WAIT) => break,
            }
        }
        if self.connection.check().is_err() {
            self.task.iter().for_each(AbortOnDropHandle::abort);
        }
        Ok(self.take(BATCH_MESSAGES_MAX))
    }

    async fn acknowledge(&mut self) -> Result<()> {
        for subject in mem::take(&mut self.unanswered) {
            // A requester without a reply retries. `receive` reports a failed connection once the buffer is empty.
            let _ = self.connection.client.publish(subject, Bytes::new()).await;
        }
        Ok(())
    }

    async fn suspend(&mut self) -> Result<Vec<Event>> {
        self.task = None;
        Ok(self.take(BUFFER_MESSAGES_MAX))
    }

    async fn backlog(&mut self) -> Result<Option<u64>> {
        // An error would discard the buffered messages, which exist nowhere else.
        if self.buffer.lock().messages.is_empty() {
            self.connection.check()?;
        }
        Ok(None)
    }

    async fn close(&mut self) -> Result<()> {
        self.round_trip().await
    }

    fn keeps_messages(&self) -> bool {
        false
    }

    fn take_missed(&mut self) -> u64 {
        let dropped = self.connection.state.borrow().dropped;
        mem::take(&mut self.buffer.lock().missed) + dropped
            - mem::replace(&mut self.reported, dropped)
    }
}
