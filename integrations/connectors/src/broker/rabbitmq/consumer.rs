//! Consumes a classic or quorum queue, as its only consumer.

use std::{collections::BTreeSet, num::NonZeroU16, sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _};
use lapin::{
    Channel,
    message::Delivery,
    options::BasicAckOptions,
    types::{AMQPValue, ShortString},
};
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use super::{
    connection::{Connection, REPLY_SUCCESS, argument, inspect},
    endpoint::Endpoint,
    lock::{Holder, Lock, OtherConsumers},
    properties,
};
use crate::{
    broker::Queue,
    error::{Error, Result},
    event::Event,
};

const DEFAULT_PREFETCH: u16 = 256;
const RECEIVE_WAIT: Duration = Duration::from_secs(1);
const SUSPEND_WAIT_MAX: Duration = Duration::from_secs(3);
const CANCELLED: &str = "was deleted or is unavailable";
/// The time for the broker to remove the consumer of a connection that has ended.
const CLEANUP_MAX: Duration = Duration::from_secs(5);
const IN_USE: &str =
    "has another consumer; stop it, or set `exclusive: false` if order does not matter";
const WAITING: &str = "is held by another consumer, or by a broker node that is down";
const CLEANUP_POLL: Duration = Duration::from_millis(100);

/// The sources whose queue has a message on which the client disconnects. They fetch one message at a time, so that the
/// following attempts do not use up the delivery limit of other messages.
static UNREADABLE: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// What must end before this process may consume.
enum Obstacle {
    Lock(Lock),
    Consumers(OtherConsumers),
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SourceSettings {
    pub(super) queue: ShortString,
    prefetch: Option<NonZeroU16>,
    exclusive: Option<bool>,
}

pub(super) struct Consumer {
    name: String,
    connection: Connection,
    channel: Channel,
    queue: ShortString,
    prefetch: u16,
    /// The number of messages that are still to be fetched one at a time.
    fetch_singly: Option<usize>,
    /// False if the broker does not let this user read the queue's counts.
    can_count: bool,
    obstacle: Option<Obstacle>,
    deliveries: Option<lapin::Consumer>,
    /// The delivery tag of the last returned message, until it is acknowledged.
    unacknowledged: Option<u64>,
}

impl Consumer {
    pub(super) async fn open(endpoint: Arc<Endpoint>, settings: SourceSettings) -> Result<Self> {
        let name = endpoint.client_name.clone();
        let connection = endpoint.connect().await?;
        let channel = connection.run(connection.client.create_channel()).await?;
        let prefetch = settings.prefetch.map_or(DEFAULT_PREFETCH, Into::into);
        let fetch_singly = UNREADABLE.lock().contains(&name).then_some(prefetch.into());
        let is_exclusive = settings.exclusive.unwrap_or(true);
        let lock = is_exclusive.then(|| Lock::new(endpoint, settings.queue.as_str()));
        let can_count =
            connection.may_declare(|channel| inspect(channel, settings.queue.clone())).await?;
        let mut consumer = Self {
            name,
            connection,
            channel,
            queue: settings.queue,
            prefetch,
            fetch_singly,
            can_count,
            obstacle: lock.map(Obstacle::Lock),
            deliveries: None,
            unacknowledged: None,
        };
        consumer.may_consume().await?;
        Ok(consumer)
    }

    async fn counts(&self) -> Result<Option<lapin::Queue>> {
        if !self.can_count {
            // A request without an effect still checks the connection.
            return self
                .connection
                .run(self.channel.basic_qos(self.window(), Default::default()))
                .await
                .map(|()| None);
        }
        self.connection.run(inspect(self.channel.clone(), self.queue.clone())).await.map(Some)
    }

    async fn may_consume(&mut self) -> Result<bool> {
        if let Some(Obstacle::Lock(lock)) = &self.obstacle
            && lock.try_acquire(&self.connection).await?
        {
            self.obstacle = Some(Obstacle::Consumers(OtherConsumers::default()));
        }
        let holder = match &mut self.obstacle {
            None => return Ok(true),
            Some(Obstacle::Lock(lock)) => Some(lock.holder()?),
            Some(Obstacle::Consumers(_)) => self.await_no_consumer().await?,
        };
        match holder {
            Some(Holder::Unknown) => return Ok(false),
            Some(Holder::Working) => return Err(self.problem(IN_USE)),
            Some(Holder::Down) | None => self.obstacle = None,
        }
        Ok(true)
    }

    /// The broker may release the lock before it has put back the messages of the previous consumer. Returns `None` once
    /// the queue has no consumer.
    async fn await_no_consumer(&mut self) -> Result<Option<Holder>> {
        let start = Instant::now();
        while let Some(counts) = self.counts().await?.filter(|it| it.consumer_count() > 0)
            && let Some(Obstacle::Consumers(others)) = &mut self.obstacle
        {
            others.observe(counts.message_count());
            if start.elapsed() > CLEANUP_MAX {
                return Ok(Some(others.holder()));
            }
            sleep(CLEANUP_POLL).await;
        }
        Ok(None)
    }

    fn problem(&self, text: &str) -> Error {
        Error::Broker(format!("the RabbitMQ queue {:?} {text}", self.queue.as_str()))
    }

    async fn consume(&mut self) -> Result<lapin::Consumer> {
        // The client discards a delivery that arrives after a cancellation. On the same channel, the next acknowledgement
        // would cover that message too. Closing the channel returns it to the queue.
        self.connection.run(self.channel.close(REPLY_SUCCESS, "".into())).await?;
        self.channel = self.connection.run(self.connection.client.create_channel()).await?;
        self.unacknowledged = None;

        self.connection.run(self.channel.basic_qos(self.window(), Default::default())).await?;
        // A stream would silently start at its end. Only streams reject this argument, which has its default value.
        let priority = argument("x-priority", AMQPValue::LongInt(0));
        let request =
            self.channel.basic_consume(self.queue.clone(), "".into(), Default::default(), priority);
        match self.connection.run(request).await {
            Err(Error::Broker(text)) if text.contains("rabbit_stream_queue") => {
                Err(self
                    .problem("is a stream, which is not supported; use a quorum or classic queue"))
            }
            result => result,
        }
    }

    fn window(&self) -> u16 {
        if self.fetch_singly.is_some() { 1 } else { self.prefetch }
    }

    /// Receives until the broker has nothing more to send. A quorum queue takes back the messages that are under way at a
    /// cancellation, and counts that as a delivery.
    async fn await_deliveries(&self, deliveries: &mut lapin::Consumer) -> Result<Vec<Delivery>> {
        let mut buffered = Vec::new();
        let start = Instant::now();
        while buffered.len() < self.window().into() && start.elapsed() < SUSPEND_WAIT_MAX {
            let was_empty = self.counts().await?.is_none_or(|it| it.message_count() == 0);
            let batch = self.connection.run(next_batch(deliveries)).await?;
            match batch.ok_or_else(|| self.problem(CANCELLED))? {
                batch if batch.is_empty() && was_empty => break,
                batch => buffered.extend(batch),
            }
        }
        Ok(buffered)
    }

    fn events(&mut self, deliveries: Vec<Delivery>) -> Vec<Event> {
        self.unacknowledged = deliveries.last().map(|it| it.delivery_tag).or(self.unacknowledged);
        self.fetch_singly = self.fetch_singly.map(|count| count.saturating_sub(deliveries.len()));
        deliveries.into_iter().map(properties::to_event).collect()
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        if self.connection.failed_on_unreadable_message() {
            UNREADABLE.lock().insert(self.name.clone());
        }
    }
}

/// Waits briefly for deliveries. Returns `None` if the broker has cancelled the consumer.
async fn next_batch(deliveries: &mut lapin::Consumer) -> lapin::Result<Option<Vec<Delivery>>> {
    let mut batch = Vec::new();
    let mut ready = timeout(RECEIVE_WAIT, deliveries.next()).await.ok();
    while let Some(next) = ready {
        let Some(delivery) = next else { return Ok(None) };
        batch.push(delivery?);
        ready = deliveries.next().now_or_never();
    }
    Ok(Some(batch))
}

#[async_trait]
impl Queue for Consumer {
    async fn receive(&mut self) -> Result<Vec<Event>> {
        if self.fetch_singly == Some(0) {
            UNREADABLE.lock().remove(&self.name);
            let events = self.suspend().await?;
            self.fetch_singly = None;
            return Ok(events);
        }
        if self.deliveries.is_none() && self.may_consume().await? {
            self.deliveries = Some(self.consume().await?);
        }
        let Some(deliveries) = &mut self.deliveries else {
            sleep(RECEIVE_WAIT).await;
            return Ok(Vec::new());
        };
        let batch = self.connection.run(next_batch(deliveries)).await?;
        let batch = batch.ok_or_else(|| self.problem(CANCELLED))?;
        Ok(self.events(batch))
    }

    async fn acknowledge(&mut self) -> Result<()> {
        let Some(tag) = self.unacknowledged.take() else { return Ok(()) };
        self.connection.run(self.channel.basic_ack(tag, BasicAckOptions { multiple: true })).await
    }

    async fn suspend(&mut self) -> Result<Vec<Event>> {
        let Some(mut deliveries) = self.deliveries.take() else { return Ok(Vec::new()) };
        let mut buffered = self.await_deliveries(&mut deliveries).await?;
        self.connection
            .run(self.channel.basic_cancel(deliveries.tag(), Default::default()))
            .await?;
        buffered.append(&mut self.connection.run(deliveries.try_collect()).await?);
        Ok(self.events(buffered))
    }

    async fn backlog(&mut self) -> Result<Option<u64>> {
        Ok(self.counts().await?.map(|it| it.message_count().into()))
    }

    fn obstacle(&self) -> Option<String> {
        self.obstacle.as_ref().map(|_| self.problem(WAITING).to_string())
    }

    async fn close(&mut self) -> Result<()> {
        // The broker closes a channel only after it has processed the channel's acknowledgements.
        self.connection.run(self.channel.close(REPLY_SUCCESS, "".into())).await?;
        let _ = self.connection.client.close(REPLY_SUCCESS, "".into()).await;
        Ok(())
    }
}
