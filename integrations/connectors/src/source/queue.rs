//! Reads a queue: receives messages, stores them under their ids, and only then acknowledges them.

use std::sync::Arc;

use callboard_connect_api::{Counts, State};
use futures::FutureExt as _;
use tokio::time::{Instant, sleep};

use super::{
    deduplicator::Deduplicator,
    target::Target,
    timing::{IDLE_INTERVAL, LAG_INTERVAL},
};
use crate::{
    broker::{Connect, Queue, in_time},
    error::{Error, Result},
    event::Event,
    task::{Backoff, DRAIN_TIMEOUT, Task},
};

/// Reads the queue for as long as this process owns it.
pub(crate) async fn run(target: Arc<Target>, connect: Connect<dyn Queue>) -> Result<()> {
    let task = &*Arc::clone(&target.task);
    let start = async {
        let queue = in_time("connect", connect).await?;
        // A broker that keeps no messages delivers them from the moment of the subscription.
        let is_fetching = !queue.keeps_messages();
        Ok(Consumer { task, queue, store: Deduplicator::load(target).await?, is_fetching })
    };
    let Some(mut consumer) = task.unless_stopped(Box::pin(start)).await? else { return Ok(()) };
    task.monitor().assign([0]);
    tokio::select! {
        result = consumer.run() => result,
        () = lost_ownership(task) => Err(Error::DrainTimeout),
    }
}

/// Returns when the process has not owned the queue for a while. Its messages would block the new owner.
async fn lost_ownership(task: &Task) {
    loop {
        task.wait_for_ownership(false).then(|()| sleep(DRAIN_TIMEOUT)).await;
        if !task.is_owner() {
            return;
        }
    }
}

struct Consumer<'a> {
    task: &'a Task,
    queue: Box<dyn Queue>,
    store: Deduplicator,
    is_fetching: bool,
}

impl Consumer<'_> {
    async fn run(&mut self) -> Result<()> {
        let mut next_check = Instant::now();
        while self.task.is_owner() {
            if Instant::now() >= next_check {
                self.check().await?;
                next_check = Instant::now() + LAG_INTERVAL;
            }
            if self.store.writer.admit(self.queue.keeps_messages()).await == 0 {
                // Without a subscription, messages that the broker does not keep would be lost without being counted.
                if self.queue.keeps_messages() || self.task.connector.paused {
                    self.suspend().await?;
                }
                self.store.writer.report();
                sleep(IDLE_INTERVAL).await;
                continue;
            }
            self.is_fetching = true;
            let events = in_time("receive messages", self.queue.receive()).await?;
            // Only now is it certain that the broker lets this source consume.
            match self.queue.obstacle() {
                Some(cause) => self.store.writer.report_or(State::Waiting, Some(&cause)),
                None => self.store.writer.report(),
            }
            self.store_and_acknowledge(events).await?;
        }
        self.suspend().await?;
        in_time("disconnect", self.queue.close()).await
    }

    async fn check(&mut self) -> Result<()> {
        let monitor = self.task.monitor();
        let missed = self.queue.take_missed();
        if missed > 0 {
            monitor.count(Counts { missed, ..Counts::default() });
            monitor.error(&format!(
                "{missed} messages were dropped, because they arrived faster than they were stored"
            ));
        }
        monitor.set_lag(0, None, in_time("read the backlog", self.queue.backlog()).await?);
        Ok(())
    }

    async fn suspend(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.is_fetching) {
            return Ok(());
        }
        let prefetched = in_time("stop fetching", self.queue.suspend()).await?;
        self.store_and_acknowledge(prefetched).await
    }

    async fn store_and_acknowledge(&mut self, events: Vec<Event>) -> Result<()> {
        if events.is_empty() {
            return Ok(());
        }
        let mut items = self.store.route(events)?;
        let mut backoff = Backoff::default();
        // Keep the messages while Callboard is unavailable. Each return to the broker would use up a delivery.
        while let Err(error) = self.store.store(&mut items).await {
            self.task.monitor().fail_partition(0, &error.to_string());
            backoff.wait().await;
        }
        in_time("acknowledge messages", self.queue.acknowledge()).await
    }
}
