//! Reads one partition of a log on behalf of its cursor.

use std::{sync::Arc, time::Duration};

use callboard_connect_api::{Counts, Logs, Position, State};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    open_log::{self, OpenLog},
    position::{self, Plan},
    progress::{Move, Progress},
    target::Target,
    timing::{IDLE_INTERVAL, now_ms},
    writer::Writer,
};
use crate::{
    actors::{
        cursor::{Batch, Cursor, Item, Offset},
        dead_letter,
    },
    broker::{Entry, Partition, in_time},
    error::{Error, Result},
    event::Event,
    routing::{Output, Rejection, Schemas},
    task::{Backoff, Task},
};

/// How often a reader that commits nothing compares its offset with the cursor.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);
/// The addition to that interval for each partition. It limits an idle source to 40 reads per second.
const VERIFY_INTERVAL_PER_PARTITION: Duration = Duration::from_millis(25);
/// The minimum interval between dead letters about missed events. A steady loss would otherwise use them all up.
const NOTICE_INTERVAL: Duration = Duration::from_mins(1);

pub(super) struct PartitionReader {
    writer: Writer,
    open: Arc<OpenLog>,
    /// The partition's id in the status.
    id: u32,
    verify_interval: Duration,
    /// See [`OpenLog::origin`].
    origin: String,
    /// The partition as the broker described it a few seconds ago.
    extent: watch::Receiver<Partition>,
    /// When missed events were last recorded in a dead letter.
    noticed_at: Option<Instant>,
}

impl PartitionReader {
    /// `partitions` is the number for the whole source.
    pub(super) fn new(
        target: &Arc<Target>,
        open: &Arc<OpenLog>,
        extent: watch::Receiver<Partition>,
        partitions: usize,
    ) -> Self {
        let index = extent.borrow().index;
        let id = Logs::id(open.number, index);
        let origin = open.origin(index);
        let key = open.cursor_key(&target.task, index);
        let count = u32::try_from(partitions).unwrap_or(u32::MAX);
        Self {
            writer: Writer::new(Arc::clone(target), key, id, partitions),
            open: Arc::clone(open),
            id,
            verify_interval: VERIFY_INTERVAL + VERIFY_INTERVAL_PER_PARTITION * count,
            origin,
            extent,
            noticed_at: None,
        }
    }

    fn task(&self) -> &Task {
        &self.writer.target.task
    }

    /// Never returns. A failure does not affect the other partitions.
    pub(super) async fn run(mut self) {
        let mut backoff = Backoff::default();
        loop {
            if let Err(error) = Box::pin(self.step()).await {
                self.task().monitor().fail_partition(self.id, &format!("{}: {error}", self.origin));
                backoff.wait().await;
            }
        }
    }

    /// Reads the cursor, and either moves it or reads events until it is out of date.
    async fn step(&mut self) -> Result<()> {
        let target = Arc::clone(&self.writer.target);
        let number = self.open.number;
        let from = self.stored_offset().await?;
        let plan = |extent: &Partition| {
            let start = position::start_of(&target.task.connector, number, extent);
            position::plan(
                from.as_ref(),
                &start,
                extent,
                target.settings.on_reset.unwrap_or_default(),
            )
        };
        let mut extent = self.extent.borrow_and_update().clone();
        if !matches!(plan(&extent), Plan::Read(_) | Plan::Seek(_)) {
            // The cached extent may be older than the cursor, so refresh it before acting on a mismatch.
            let current = open_log::partitions(&*self.open.log)
                .await?
                .into_iter()
                .find(|it| it.index == extent.index);
            extent =
                current.ok_or_else(|| Error::Broker("the partition no longer exists".into()))?;
        }
        if let Some(old) = from.clone().filter(|old| old.log_id != extent.log_id)
            && in_time("identify the log", self.open.log.continues(&old.log_id)).await?
        {
            return self.move_cursor(from, Offset { log_id: extent.log_id, ..old }).await;
        }
        match plan(&extent) {
            Plan::Read(offset) => self.read(offset, &extent).await,
            Plan::Seek(to) => self.move_cursor(from, to).await,
            Plan::Expired(offset) => {
                let mut progress = Progress::new(&offset);
                let lost = extent.start - offset.next;
                progress.push(&Entry { next: extent.start, lost, ..Entry::default() }, Vec::new());
                self.commit(&offset, progress.take(&offset, 1)).await.map(drop)
            }
            Plan::Reset(to) => {
                let text =
                    format!("{}: the log was recreated, and is read from its start", self.origin);
                target.task.monitor().error(&text);
                self.move_cursor(from, to).await
            }
            Plan::Truncated(offset) => {
                self.stop(offset, format!("it ended at offset {}", extent.end)).await
            }
            Plan::Stop(change) => {
                target.task.monitor().set_lag(self.id, None, None);
                Err(self.explain_stop(&change, from.unwrap_or_default().next))
            }
        }
    }

    fn explain_stop(&self, change: &str, next: u64) -> Error {
        let task = self.task();
        let topic = task.connector.logs().topic(self.id).map(|it| format!(" --topic {it}"));
        // A seek of all partitions would repeat or skip the events of the intact ones.
        let index = Logs::split(self.id).1;
        let partition = match change {
            _ if self.open.partitions.len() == 1 => "`".into(),
            "recreated" => {
                format!("`, and add `--partition {index}` if the other partitions are running")
            }
            _ => format!(" --partition {index}`"),
        };
        Error::Broker(format!(
            "the log was {change}, so the stored offset {next} is no longer valid; choose a new position with \
             `callboard connectors seek {} POSITION{}{partition}",
            task.name,
            topic.unwrap_or_default(),
        ))
    }

    async fn stored_offset(&self) -> Result<Option<Offset>> {
        Ok(self.task().process.cluster.state::<Cursor>(self.writer.cursor.clone()).await?.offset)
    }

    async fn move_cursor(&mut self, from: Option<Offset>, to: Offset) -> Result<()> {
        self.writer.commit(&Batch { from, to: Some(to), ..Batch::default() }).await.map(drop)
    }

    async fn stop(&mut self, offset: Offset, cause: String) -> Result<()> {
        self.move_cursor(Some(offset.clone()), Offset { stop: Some(cause), ..offset }).await
    }

    /// Moves the cursor. A dead letter in the same commit keeps a record of missed events.
    /// Returns false if another process has moved the cursor.
    async fn commit(
        &mut self,
        from: &Offset,
        Move { mut items, to, missed }: Move,
    ) -> Result<bool> {
        let loss = (missed > 0).then(|| {
            let event =
                Event { id: Some(format!("{}/{}", self.origin, from.next)), ..Event::default() };
            let cause = format!(
                "{missed} of the offsets {} to {} expired or were deleted before they were read",
                from.next,
                to.next - 1
            );
            (event, Rejection { reason: "EVENTS_EXPIRED", cause })
        });
        let notice = loss
            .as_ref()
            .filter(|_| self.noticed_at.is_none_or(|it| it.elapsed() > NOTICE_INTERVAL));
        if let Some((event, rejection)) = notice {
            let call =
                dead_letter::notice(&self.writer.cursor, &self.task().name, event, rejection);
            items.push(Item { id: Vec::new(), output: Some(Output::Call(call)) });
        }
        let batch = Batch { items, from: Some(from.clone()), to: Some(to), ..Batch::default() };
        if !self.writer.commit(&batch).await?.accepted {
            return Ok(false);
        }
        self.noticed_at = notice.map(|_| Instant::now()).or(self.noticed_at);
        let monitor = self.task().monitor();
        if let Some((event, rejection)) = &loss {
            monitor.error(&dead_letter::describe(&self.task().name, event, rejection));
            monitor.count(Counts { missed, ..Counts::default() });
        }
        monitor.progress(self.id);
        Ok(true)
    }

    /// Fetches and commits events from `offset`, until the cursor must be compared with the partition again.
    async fn read(&mut self, mut offset: Offset, extent: &Partition) -> Result<()> {
        let mut reader = None;
        let mut progress = Progress::new(&offset);
        let mut verified_at = Instant::now();
        while self.is_readable(&offset, progress.fetched_to) {
            // A restore moves the cursor back. Without new events, no rejected commit would reveal that.
            if verified_at.elapsed() > self.verify_interval {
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
            if progress.is_empty() {
                let fetch = async {
                    let reader = match &mut reader {
                        Some(reader) => reader,
                        None => reader
                            .insert(self.open.log.read(extent, offset.next, offset.mark).await?),
                    };
                    reader.fetch().await
                };
                let fetched = match in_time("fetch events", fetch).await {
                    // Everything that was fetched is committed, so the truncation concerns the cursor.
                    Err(Error::Truncated(cause)) => return self.stop(offset, cause).await,
                    fetched => fetched?,
                };
                self.task().monitor().set_withheld(self.id, fetched.withheld);
                self.route(fetched.entries, &mut progress).await?;
                if progress.has_items() && self.writer.target.obstacle().is_some() {
                    continue;
                }
            }
            let next = progress.take(&offset, free);
            if next.to != offset {
                let to = next.to.clone();
                if !self.commit(&offset, next).await? {
                    // Another process is reading this partition, and will probably hand it over soon.
                    sleep(IDLE_INTERVAL).await;
                    return Ok(());
                }
                offset = to;
                verified_at = Instant::now();
            }
            let start = offset.not_before_ms.filter(|time| *time > now_ms());
            let note =
                start.map(|time| format!("events before {} are skipped", Position::Time(time)));
            self.writer.report_or(State::Running, note.as_deref());
        }
        Ok(())
    }

    /// Reports the lag. Returns false if a new extent suggests that the next fetch cannot succeed.
    fn is_readable(&mut self, offset: &Offset, fetched_to: u64) -> bool {
        let extent = self.extent.borrow_and_update();
        let lag = extent.end.max(fetched_to) - offset.next;
        // While events flow, the extent is usually older than the cursor. The reader itself then checks the log.
        let is_short = extent.end < offset.next && self.writer.is_blocked();
        let is_lost = extent.has_changed()
            && (extent.log_id != offset.log_id || extent.start > fetched_to || is_short);
        drop(extent);
        self.task().monitor().set_lag(self.id, Some(offset.next), Some(lag));
        !is_lost
    }

    /// Routes fetched entries. Fails before the first one if the schema of any is not available.
    async fn route(&self, entries: Vec<Entry>, progress: &mut Progress) -> Result<()> {
        let target = &self.writer.target;
        let router = target.router()?;
        let mut schemas = Vec::new();
        if let Some(registry) = &target.schemas {
            for event in entries.iter().filter_map(|it| it.event.as_ref()) {
                schemas.push(registry.schemas(&router, event).await?);
            }
        }
        let mut schemas = schemas.into_iter();
        let now = now_ms();
        for mut entry in entries {
            let Some(event) = entry.event.take() else {
                progress.push(&entry, Vec::new());
                continue;
            };
            let schemas: Schemas = schemas.next().unwrap_or_default();
            let items = if progress.has_started(event.time_ms, now) {
                let id = Some(format!("{}/{}", self.origin, entry.next - 1));
                self.writer.route(&router, Event { id, ..event }, &schemas)
            } else {
                target.task.monitor().count(Counts { filtered: 1, ..Counts::default() });
                Vec::new()
            };
            progress.push(&entry, items);
        }
        Ok(())
    }
}
