//! A [`Queue`] for services that lease messages through long polls: Amazon SQS and Google Pub/Sub.
//!
//! A poll outlives the `receive` that started it, and suspending waits for it. The service may not notice that a poll was
//! cancelled, and would then count a delivery that nobody received.
//!
//! Parallel polls keep the order, because both services withhold a key's messages while earlier ones are leased.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::future::try_join_all;
use parking_lot::Mutex;
use tokio::{
    task::{JoinError, JoinSet},
    time::{Instant, sleep, timeout},
};

use super::Queue;
use crate::{
    error::{Error, Result},
    event::Event,
    settings::Span,
};

/// How long `receive` waits for a poll.
const RECEIVE_WAIT: Duration = Duration::from_secs(1);
/// A response with this many messages indicates a backlog.
const BACKLOG_MESSAGES: usize = 10;
/// The longest poll, in seconds. It is the limit of SQS, and lets `suspend` end within the operation timeout.
const WAIT_SECONDS_MAX: u64 = 20;
/// The pause after a throttled request.
const THROTTLED_PAUSE: Duration = Duration::from_millis(500);
/// How often a throttled acknowledgement is sent. The attempts end within the operation timeout.
const THROTTLED_ATTEMPTS_MAX: u32 = 20;
/// How long the number of polls stays reduced after a throttled request.
const THROTTLED_FOR: Duration = Duration::from_secs(5);

/// The time between the health checks of a sink.
pub(super) const SINK_CHECK_INTERVAL: Duration = Duration::from_secs(30);

/// Validates the setting `wait_time`.
pub(super) fn wait_time(setting: Option<Span>, default_seconds: u64) -> Result<Duration> {
    match setting.map_or(default_seconds, |Span(wait)| wait.as_secs()) {
        seconds @ 1..=WAIT_SECONDS_MAX => Ok(Duration::from_secs(seconds)),
        _ => Err(Error::Definition(format!("wait_time must be from 1s to {WAIT_SECONDS_MAX}s"))),
    }
}

/// The requests of one queue or subscription. Each list of receipts comes from one poll.
///
/// After [`Error::Throttled`], fewer requests are sent. Reconnecting would abandon the leased messages.
#[async_trait]
pub(super) trait Service: Send + Sync + 'static {
    /// The limit of parallel polls, and so of the prefetched responses.
    const POLLS_MAX: usize;

    /// Waits for messages, and returns each with its receipt.
    async fn poll(&self) -> Result<Vec<(String, Event)>>;

    /// Returns the time between two extensions of a lease.
    fn extension_interval(&self) -> Duration;

    /// Extends leases. An expired receipt is no error.
    async fn extend(&self, receipts: &[String]) -> Result<()>;

    /// Removes messages. An expired receipt is no error, because the redelivery is recognized by its id.
    async fn acknowledge(&self, receipts: &[String]) -> Result<()>;

    /// See [`Queue::backlog`].
    async fn backlog(&self) -> Result<Option<u64>>;
}

/// Limits the rate of health checks, which cost money or quota.
pub(super) struct Throttle {
    interval: Duration,
    last: Mutex<Instant>,
}

impl Throttle {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, last: Mutex::new(Instant::now()) }
    }

    /// Returns true once per interval.
    pub(super) fn admit(&self) -> bool {
        let mut last = self.last.lock();
        let is_due = last.elapsed() >= self.interval;
        if is_due {
            *last = Instant::now();
        }
        is_due
    }
}

/// The messages of one poll. Their leases are extended until the batch is dropped.
struct Batch {
    events: Vec<Event>,
    receipts: Arc<[String]>,
    _extender: JoinSet<()>,
}

/// The first error of a background request. It is reported once the fetched messages have been acknowledged.
type Failure = Arc<Mutex<Option<Error>>>;

pub(super) struct Polling<S> {
    service: Arc<S>,
    polls: JoinSet<Result<Batch>>,
    polls_wanted: usize,
    /// When a request was last throttled.
    throttled_at: Option<Instant>,
    /// Why the last poll was refused, if it was throttled.
    obstacle: Option<String>,
    /// The batches that have arrived, and have not been returned yet.
    fetched: Vec<Batch>,
    unacknowledged: Vec<Batch>,
    failure: Failure,
    backlog: Option<u64>,
    checks: Throttle,
}

impl<S: Service> Polling<S> {
    /// Checks the queue and the credentials, without fetching a message.
    pub(super) async fn connect(service: S, check_interval: Duration) -> Result<Box<dyn Queue>> {
        let backlog = service.backlog().await?;
        Ok(Box::new(Self {
            service: Arc::new(service),
            polls: JoinSet::new(),
            polls_wanted: 1,
            throttled_at: None,
            obstacle: None,
            fetched: Vec::new(),
            unacknowledged: Vec::new(),
            failure: Failure::default(),
            backlog,
            checks: Throttle::new(check_interval),
        }))
    }

    fn collect(&mut self, poll: Result<Result<Batch>, JoinError>) {
        match poll.unwrap_or_else(|error| Err(Error::Broker(format!("a poll failed: {error}")))) {
            Ok(batch) => {
                self.obstacle = None;
                self.polls_wanted = match batch.events.len() {
                    BACKLOG_MESSAGES..
                        if self.throttled_at.is_some_and(|it| it.elapsed() < THROTTLED_FOR) =>
                    {
                        self.polls_wanted
                    }
                    BACKLOG_MESSAGES.. => S::POLLS_MAX.min(self.polls_wanted + 1),
                    _ => (self.polls_wanted - 1).max(1),
                };
                if !batch.events.is_empty() {
                    self.fetched.push(batch);
                }
            }
            Err(Error::Throttled(cause)) => {
                self.obstacle = Some(cause);
                self.slow_down();
            }
            Err(error) => _ = self.failure.lock().get_or_insert(error),
        }
    }

    fn slow_down(&mut self) {
        self.polls_wanted = self.polls_wanted.div_ceil(2);
        self.throttled_at = Some(Instant::now());
    }

    fn take_events(&mut self) -> Result<Vec<Event>> {
        self.check()?;
        let events = self.fetched.iter_mut().flat_map(|batch| batch.events.drain(..)).collect();
        self.unacknowledged.append(&mut self.fetched);
        Ok(events)
    }

    fn check(&self) -> Result<()> {
        let holds_nothing = self.fetched.is_empty() && self.unacknowledged.is_empty();
        self.failure.lock().clone().filter(|_| holds_nothing).map_or(Ok(()), Err)
    }
}

async fn fetch(service: Arc<impl Service>, failure: Failure) -> Result<Batch> {
    let polled = service.poll().await;
    if matches!(polled, Err(Error::Throttled(_))) {
        sleep(THROTTLED_PAUSE).await;
    }
    let (receipts, events): (Vec<_>, _) = polled?.into_iter().unzip();
    let receipts = Arc::<[String]>::from(receipts);
    let mut extender = JoinSet::new();
    let leased = receipts.clone();
    if !leased.is_empty() {
        extender.spawn(async move {
            loop {
                sleep(service.extension_interval()).await;
                match service.extend(&leased).await {
                    // The next extension comes before the lease ends.
                    Ok(()) | Err(Error::Throttled(_)) => {}
                    Err(error) => _ = failure.lock().get_or_insert(error),
                }
            }
        });
    }
    Ok(Batch { events, receipts, _extender: extender })
}

/// Returns true if the request was throttled at first.
async fn acknowledge(service: &impl Service, receipts: &[String]) -> Result<bool> {
    let mut attempt = 1;
    loop {
        match service.acknowledge(receipts).await {
            Err(Error::Throttled(_)) if attempt < THROTTLED_ATTEMPTS_MAX => {
                sleep(THROTTLED_PAUSE).await;
            }
            result => return result.map(|()| attempt > 1),
        }
        attempt += 1;
    }
}

#[async_trait]
impl<S: Service> Queue for Polling<S> {
    async fn receive(&mut self) -> Result<Vec<Event>> {
        while self.polls.len() < self.polls_wanted && self.failure.lock().is_none() {
            self.polls.spawn(fetch(self.service.clone(), self.failure.clone()));
        }
        let mut next = timeout(RECEIVE_WAIT, self.polls.join_next()).await.ok().flatten();
        while let Some(poll) = next {
            self.collect(poll);
            next = self.polls.try_join_next();
        }
        self.take_events()
    }

    async fn acknowledge(&mut self) -> Result<()> {
        let batches = self.unacknowledged.iter();
        if try_join_all(batches.map(|batch| acknowledge(&*self.service, &batch.receipts)))
            .await?
            .contains(&true)
        {
            self.slow_down();
        }
        self.unacknowledged.clear();
        Ok(())
    }

    async fn suspend(&mut self) -> Result<Vec<Event>> {
        while let Some(poll) = self.polls.join_next().await {
            self.collect(poll);
        }
        self.take_events()
    }

    async fn backlog(&mut self) -> Result<Option<u64>> {
        self.check()?;
        if self.checks.admit() {
            match self.service.backlog().await {
                Err(Error::Throttled(_)) => {}
                backlog => self.backlog = backlog?,
            }
        }
        Ok(self.backlog)
    }

    fn obstacle(&self) -> Option<String> {
        self.obstacle.clone()
    }
}
