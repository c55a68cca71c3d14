//! Reads one partition of a log on behalf of its cursor.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use callboard_connect_api::Counts;
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    IDLE_INTERVAL, log,
    position::{self, Plan},
    writer::{Writer, batch_length},
};
use crate::{
    actors::{
        cursor::{Batch, Cursor, Item, Offset, Output},
        dead_letter,
    },
    broker::{Fetched, Log, Partition, in_time},
    error::{Error, Result},
    event::Event,
    routing::Rejection,
    task::{Backoff, Task},
};

/// How often a reader that commits nothing compares its offset with the cursor.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);
/// The addition to that interval for each partition. It limits an idle source to 40 reads per second.
const VERIFY_INTERVAL_PER_PARTITION: Duration = Duration::from_millis(25);

pub(super) struct PartitionReader {
    pub(super) writer: Writer,
    pub(super) log: Arc<dyn Log>,
    pub(super) index: u32,
    /// The number of partitions of the log.
    pub(super) partitions: usize,
    /// `LOG/PARTITION`, which is the start of each event's id.
    pub(super) origin: String,
    /// The partition as the broker described it a few seconds ago.
    pub(super) extent: watch::Receiver<Partition>,
}

impl PartitionReader {
    fn task(&self) -> &Task {
        &self.writer.target.task
    }

    /// Never returns. A failure does not affect the other partitions.
    pub(super) async fn run(mut self) {
        let mut backoff = Backoff::default();
        loop {
            if let Err(error) = Box::pin(self.step()).await {
                self.task()
                    .monitor()
                    .fail_partition(self.index, &format!("{}: {error}", self.origin));
                backoff.wait().await;
            }
        }
    }

    /// Reads the cursor, and either moves it or reads events until it is out of date.
    async fn step(&mut self) -> Result<()> {
        let target = Arc::clone(&self.writer.target);
        let (task, on_reset) = (&target.task, target.settings.on_reset.unwrap_or_default());
        let from = self.stored_offset().await?;
        let start = task.connector.starts.get(&self.index);
        let mut extent = self.extent.borrow_and_update().clone();
        if !matches!(
            position::plan(from.as_ref(), start, &extent, on_reset),
            Plan::Read(_) | Plan::Seek(_)
        ) {
            // The cursor may be newer than the extent.
            let current =
                log::partitions(&*self.log).await?.into_iter().find(|it| it.index == self.index);
            extent =
                current.ok_or_else(|| Error::Broker("the partition no longer exists".into()))?;
        }
        if let Some(old) = from.clone().filter(|old| old.log_id != extent.log_id)
            && in_time("identify the log", self.log.continues(&old.log_id)).await?
        {
            return self.move_cursor(from, Offset { log_id: extent.log_id, ..old }).await;
        }
        match position::plan(from.as_ref(), start, &extent, on_reset) {
            Plan::Read(offset) => self.read(offset, &extent).await,
            Plan::Seek(to) => self.move_cursor(from, to).await,
            Plan::Expired(to, missed) => self.skip_expired(from, to, missed).await.map(drop),
            Plan::Reset(to) => {
                task.monitor().error(&format!(
                    "{}: the log was recreated, and is read from its start",
                    self.origin
                ));
                self.move_cursor(from, to).await
            }
            Plan::Stop(change) => {
                task.monitor().set_lag(self.index, None, None);
                Err(Error::Broker(format!(
                    "the log was {change}, so the stored offset {} is no longer valid; choose a new position with \
                     `callboard connectors seek {} POSITION`",
                    from.unwrap_or_default().next,
                    task.name
                )))
            }
        }
    }

    async fn stored_offset(&self) -> Result<Option<Offset>> {
        Ok(self.task().process.cluster.state::<Cursor>(self.writer.cursor.clone()).await?.offset)
    }

    async fn move_cursor(&mut self, from: Option<Offset>, to: Offset) -> Result<()> {
        self.writer.commit(&Batch { from, to: Some(to), ..Batch::default() }).await.map(drop)
    }

    /// Moves the cursor past deleted events. A dead letter in the same commit keeps a record of the loss.
    /// Returns false if another process has moved the cursor.
    async fn skip_expired(
        &mut self,
        from: Option<Offset>,
        to: Offset,
        missed: u64,
    ) -> Result<bool> {
        let (first, last) = (to.next - missed, to.next - 1);
        let event = Event { id: Some(format!("{}/{first}", self.origin)), ..Event::default() };
        let cause =
            format!("the offsets {first} to {last} expired or were deleted before they were read");
        let rejection = Rejection { reason: "EVENTS_EXPIRED", cause };
        let call = dead_letter::notice(&self.writer.cursor, &self.task().name, &event, &rejection);
        let items = vec![Item { id: Vec::new(), output: Some(Output::Call(call)) }];
        let accepted = self
            .writer
            .commit(&Batch { items, from, to: Some(to), ..Batch::default() })
            .await?
            .accepted;
        if accepted {
            self.task().monitor().error(&dead_letter::describe(
                &self.task().name,
                &event,
                &rejection,
            ));
            self.task().monitor().count(Counts { missed, ..Counts::default() });
        }
        Ok(accepted)
    }

    /// Returns when the cursor must be compared with the partition again.
    async fn read(&mut self, mut offset: Offset, extent: &Partition) -> Result<()> {
        let mut reader = None;
        // The routed events that wait for capacity, and the offset after them.
        let (mut routed, mut fetched_to) = (VecDeque::new(), offset.next);
        let partitions = u32::try_from(self.partitions).unwrap_or(u32::MAX);
        let verify_interval = VERIFY_INTERVAL + VERIFY_INTERVAL_PER_PARTITION * partitions;
        let mut verified_at = Instant::now();
        while self.is_readable(&offset, fetched_to) {
            // A restore moves the cursor back. Without new events, no rejected commit would reveal that.
            if verified_at.elapsed() > verify_interval {
                if self.stored_offset().await?.as_ref() != Some(&offset) {
                    return Ok(());
                }
                verified_at = Instant::now();
            }
            let free = self.writer.admit(true).await;
            if free == 0 {
                self.writer.report();
                sleep(IDLE_INTERVAL).await;
                continue;
            }
            if routed.is_empty() {
                let reader = match &mut reader {
                    Some(reader) => reader,
                    None => reader.insert(
                        in_time("start reading", self.log.read(extent, offset.next)).await?,
                    ),
                };
                let fetched = in_time("fetch events", reader.fetch()).await?;
                if fetched.expired > 0 {
                    let from = Some(offset.clone());
                    offset.next += fetched.expired;
                    if !self.skip_expired(from, offset.clone(), fetched.expired).await? {
                        return Ok(());
                    }
                }
                fetched_to = self.route(fetched, offset.next, &mut routed)?;
                if !routed.is_empty() && self.writer.target.obstacle().is_some() {
                    continue;
                }
            }
            let length = batch_length(routed.iter().take(free).map(|(_, item)| item));
            let items = routed.drain(..length).map(|(_, item)| item).collect();
            let to = Offset {
                next: routed.front().map_or(fetched_to, |(next, _)| *next),
                ..offset.clone()
            };
            if to != offset {
                let batch =
                    Batch { items, from: Some(offset), to: Some(to.clone()), ..Batch::default() };
                if !self.writer.commit(&batch).await?.accepted {
                    // Another process is reading this partition, and will probably hand it over soon.
                    sleep(IDLE_INTERVAL).await;
                    return Ok(());
                }
                self.task().monitor().progress(self.index);
                verified_at = Instant::now();
            }
            self.writer.report();
            offset = to;
        }
        Ok(())
    }

    /// Reports the lag. Returns false if a new extent shows that the next fetch cannot succeed.
    fn is_readable(&mut self, offset: &Offset, fetched_to: u64) -> bool {
        let extent = self.extent.borrow_and_update();
        let lag = extent.end.max(fetched_to) - offset.next;
        let is_lost =
            extent.has_changed() && (extent.log_id != offset.log_id || extent.start > fetched_to);
        drop(extent);
        self.task().monitor().set_lag(self.index, Some(offset.next), Some(lag));
        !is_lost
    }

    /// Routes fetched events from the offset `next`, and returns the offset after them.
    fn route(
        &self,
        fetched: Fetched,
        mut next: u64,
        routed: &mut VecDeque<(u64, Item)>,
    ) -> Result<u64> {
        let router = self.writer.target.router()?;
        for (offset, event) in fetched.events {
            // A client may repeat events after it has reconnected.
            if offset >= next {
                next = offset + 1;
                let event = Event { id: Some(format!("{}/{offset}", self.origin)), ..event };
                routed.extend(
                    self.writer.route(&router, event).into_iter().map(|item| (offset, item)),
                );
            }
        }
        Ok(next.max(fetched.next))
    }
}
