//! Writes the lines of an export. Each page is encoded and written while the node reads the next one.

use std::io::{self, Write};

use callboard_proto::control::v1::{ActorData, LogEntry};
use futures::{StreamExt as _, future::try_join_all, stream};
use tokio::{sync::mpsc, task::JoinHandle};

use crate::{
    actor_ref::name_of,
    commands::data::{
        line::{self, Record},
        log::{CONCURRENT_LOGS, StoredLog},
        selection::Scan,
    },
    connection::Connection,
    failure::{Exit, Failure},
    output::Reporter,
    progress::Progress,
};

/// The `log_position` that a node reports if it cannot read the real one from a damaged row.
const UNKNOWN_POSITION: u64 = 1 << 52;

/// A running export.
pub(in crate::commands::data) struct Writer<'a> {
    connection: &'a Connection,
    reporter: Reporter,
    progress: Progress,
    with_logs: bool,
    with_times: bool,
    pages: mpsc::Sender<Vec<Record>>,
    thread: JoinHandle<io::Result<()>>,
    actors: usize,
}

impl<'a> Writer<'a> {
    pub(in crate::commands::data) fn new(
        connection: &'a Connection,
        reporter: Reporter,
        mut out: Box<dyn Write + Send>,
        with_logs: bool,
    ) -> Self {
        let (pages, mut queued) = mpsc::channel::<Vec<Record>>(1);
        let thread = tokio::task::spawn_blocking(move || {
            while let Some(page) = queued.blocking_recv() {
                let mut lines = Vec::new();
                for record in page {
                    match record {
                        Record::Actor(actor) => line::write(actor, &mut lines),
                        Record::Entry(actor, entry) => line::write_entry(actor, entry, &mut lines),
                    }
                }
                out.write_all(&lines).and_then(|()| out.flush())?;
            }
            Ok(())
        });
        Self {
            connection,
            reporter,
            progress: Progress::new(reporter),
            with_logs,
            with_times: false,
            pages,
            thread,
            actors: 0,
        }
    }

    /// Writes the actors of a scan, and returns their number.
    pub(in crate::commands::data) async fn copy(mut self, scan: Scan) -> Result<usize, Failure> {
        let copied = self.copy_pages(scan).await;
        drop(self.pages);
        self.thread.await.map_err(io::Error::other)??;
        copied.map(|()| self.actors)
    }

    pub(in crate::commands::data) fn with_times(self, with_times: bool) -> Self {
        Self { with_times, ..self }
    }

    async fn copy_pages(&mut self, mut scan: Scan) -> Result<(), Failure> {
        let connection = self.connection;
        while let Some(mut page) = scan.next_page(connection).await? {
            for data in page.iter_mut().filter(|_| !self.with_times) {
                data.created_at_ms = 0;
                data.updated_at_ms = 0;
            }
            self.actors += page.len();
            if !self.with_logs || page.iter().all(|data| data.log_position == 0) {
                let records = page
                    .into_iter()
                    .map(|data| Record::Actor(ActorData { log_position: 0, ..data }));
                self.write(records.collect()).await?;
                continue;
            }
            let reads = page.into_iter().map(|data| async move {
                let log = StoredLog { connection, actor: data.actor.clone().unwrap_or_default() };
                let first = if data.log_position > 0 { log.page(0).await? } else { Vec::new() };
                Ok::<_, Failure>((data, log, first))
            });
            // A group's reads finish before any is written. They would otherwise time out behind a long log.
            let mut groups = stream::iter(reads).chunks(CONCURRENT_LOGS);
            while let Some(group) = groups.next().await {
                for (data, log, first) in try_join_all(group).await? {
                    self.copy_actor(data, &log, first).await?;
                }
            }
        }
        Ok(())
    }

    /// Writes an actor and the entries that were committed up to its state. `page` is the first page of its log.
    async fn copy_actor(
        &mut self,
        mut data: ActorData,
        log: &StoredLog<'_>,
        mut page: Vec<LogEntry>,
    ) -> Result<(), Failure> {
        // Find the end of the log by reading through it.
        if data.log_position == UNKNOWN_POSITION {
            data.log_position = 0;
            while let Some(last) = log.page(data.log_position).await?.pop() {
                data.log_position = last.position;
            }
        }
        let name = name_of(&log.actor);
        let mut copied_through =
            page.first().map_or(data.log_position, |it| it.position.saturating_sub(1));
        if copied_through >= data.log_position {
            if !page.is_empty() {
                self.reporter.warn(&format!(
                    "{name} is exported without a log: newer entries replaced all of it meanwhile"
                ));
            }
            data.log_position = 0;
        }
        let last = data.log_position;
        let mut records = vec![Record::Actor(data)];
        loop {
            let before_page = copied_through;
            for entry in page {
                if copied_through < last && entry.position == copied_through + 1 {
                    copied_through += 1;
                    records.push(Record::Entry(log.actor.clone(), entry));
                }
            }
            self.write(std::mem::take(&mut records)).await?;
            if copied_through >= last {
                return Ok(());
            }
            if copied_through == before_page {
                let text = format!(
                    "entry {} of the log of {name} was removed during the export",
                    copied_through + 1
                );
                return Err(Failure::new(Exit::Conflict, "LOG_CHANGED", text)
                    .advice("run the command again"));
            }
            page = log.page(copied_through).await?;
        }
    }

    async fn write(&mut self, records: Vec<Record>) -> io::Result<()> {
        self.progress.report(&format!("{} actors so far", self.actors));
        // Sending fails only after the thread has failed, and `copy` reports the thread's error.
        self.pages.send(records).await.map_err(|_| io::Error::other("the output is closed"))
    }
}
