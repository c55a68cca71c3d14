//! The only thread that writes. It takes requests from a bounded channel, and finishes each one even if its caller has
//! stopped waiting. Between requests, it shrinks the database and drives checkpoints. An idle writer has no timer.

use std::{
    sync::{Arc, atomic::AtomicU64},
    task::{Context, Poll, Wake, Waker},
    thread::{self, Thread},
};

use callboard_statestore::{CommitBatch, CommitResult, Error};
use callboard_types::{Tick, backup::PageCapture};
use tokio::sync::mpsc;

use crate::{
    health::Health,
    maintenance,
    marks::Marks,
    metric_names,
    requests::{Reply, WriteRequest},
    sqlite::{
        checkpoint::{Checkpoints, save_log},
        connection::{StoreConnection, take_log_frames},
        data_dir::OpenFiles,
        executor::now,
        pages::PageTracker,
    },
};

mod commit;
mod database;
mod shrink;

pub(crate) use database::Database;
use shrink::Shrinker;

/// Wakes the writer's thread. The thread waits for a request, a checkpoint and a deadline at once, which `blocking_recv`
/// cannot do.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The state of the writer's thread.
pub(crate) struct Writer {
    database: Database,
    checkpoints: Checkpoints,
    shrinker: Shrinker,
    health: Arc<Health>,
    marks: Arc<Marks>,
    files: OpenFiles,
    /// Set from the first capture of a continuous backup.
    pages: Option<PageTracker>,
}

impl Writer {
    pub(crate) fn new(
        database: Database,
        checkpoints: Checkpoints,
        health: Arc<Health>,
        marks: Arc<Marks>,
        files: OpenFiles,
    ) -> Self {
        Self {
            database,
            checkpoints,
            shrinker: Shrinker::new(Tick::now()),
            health,
            marks,
            files,
            pages: None,
        }
    }

    /// Runs requests until the store is closed or all senders are dropped, and returns the connection.
    pub(crate) fn run(mut self, mut requests: mpsc::Receiver<WriteRequest>) -> StoreConnection {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        self.database.connection.report_log_frames();
        loop {
            let due = self.maintain(&waker);
            match requests.poll_recv(&mut Context::from_waker(&waker)) {
                Poll::Ready(None | Some(WriteRequest::Close)) => return self.database.connection,
                Poll::Ready(Some(request)) => self.serve(request),
                Poll::Pending if due == Tick::NEVER => thread::park(),
                Poll::Pending => thread::park_timeout(due.duration_after(Tick::now())),
            }
        }
    }

    /// Does the maintenance that is due. Returns when more is due.
    fn maintain(&mut self, waker: &Waker) -> Tick {
        let now = Tick::now();
        if self.shrinker.due() <= now
            && self.health.check().is_ok()
            && let Err(error) = self.shrinker.run(&self.database, &mut self.checkpoints)
        {
            tracing::warn!(%error, "failed to release the store's free space; retrying later");
            self.health.record_error(&error);
        }
        if self.health.check().is_err() {
            return Tick::NEVER;
        }
        self.record_commit(true);
        if let Err(error) = self.checkpoints.advance(&self.database.connection, waker, now) {
            tracing::warn!(%error, "failed to finish a checkpoint");
            self.health.record_error(&error);
        }
        self.shrinker.due().min(self.checkpoints.due())
    }

    /// Call this after each transaction, because the next one may restart the log. An idle node does housekeeping too, so
    /// that alone causes no upload.
    fn record_commit(&mut self, is_housekeeping: bool) {
        let Some(frames) = take_log_frames() else { return };
        let now = Tick::now();
        self.checkpoints.on_commit(frames, now);
        self.shrinker.on_commit(now);
        if let Some(pages) = &mut self.pages {
            pages.on_commit(frames, is_housekeeping);
        }
    }

    fn capture_pages(&mut self, commits: Arc<AtomicU64>) -> Result<PageCapture, Error> {
        self.health.check()?;
        self.files.check_in_place().map_err(Error::Rejected)?;
        let connection = &self.database.connection;
        let pages = match &mut self.pages {
            Some(pages) => pages,
            empty => empty.insert(PageTracker::new(connection, &self.files, commits)?),
        };
        pages.capture(connection, &self.files)
    }

    /// Serves a request, with at most one transaction.
    fn serve(&mut self, request: WriteRequest) {
        let is_housekeeping = matches!(
            request,
            WriteRequest::RaiseLowWater(..) | WriteRequest::Expire(_) | WriteRequest::Mark(..)
        );
        match request {
            WriteRequest::Claim(claims, reply) => self.respond(reply, |db| db.claim(&claims)),
            // The batch is only borrowed, so that the caller does not wait while it is freed.
            WriteRequest::Commit(batch, reply) => {
                self.respond(reply, |db| timed_commit(db, &batch));
            }
            WriteRequest::RaiseLowWater(claims, to, reply) => {
                self.respond(reply, |db| db.raise_low_water(&claims, to));
            }
            WriteRequest::Expire(reply) => self.respond(reply, Database::expire),
            WriteRequest::BindCluster(cluster, reply) => {
                self.respond(reply, |db| db.bind_cluster(&cluster));
            }
            WriteRequest::Mark(step, reply) => {
                let marks = Arc::clone(&self.marks);
                let in_place = self.check_files();
                self.respond(reply, |db| in_place.and_then(|()| db.mark(&marks, &step)));
            }
            WriteRequest::Maintain(task, reply) => self.respond(reply, |db| db.maintain(&task)),
            WriteRequest::BackfillIndex(actors, reply) => {
                self.respond(reply, |db| db.write(|sql| commit::backfill(sql, &actors)));
            }
            WriteRequest::DropIndex(id, reply) => self.respond(reply, |db| {
                Ok(db
                    .write(|mut sql| now(maintenance::drop_index_part(&mut sql, id, None)))?
                    .is_some())
            }),
            WriteRequest::CapturePages(request) => {
                (request.done)(self.capture_pages(request.commits));
            }
            WriteRequest::Close => {}
        }
        self.record_commit(is_housekeeping);
    }

    /// Fails permanently if a file is gone. The node then exits without a checkpoint, so the log is saved first.
    fn check_files(&self) -> Result<(), Error> {
        self.health.check()?;
        let Err(why) = self.files.check_in_place() else { return Ok(()) };
        Err(Error::Fatal(match save_log(&self.database.connection) {
            Ok(()) => why,
            Err(error) => format!("{why}. The latest commits may be lost: {error}"),
        }))
    }

    /// Does a request's work and sends the result. If the caller has stopped waiting, the result is dropped, but the work is
    /// not undone.
    fn respond<T>(
        &mut self,
        reply: Reply<T>,
        work: impl FnOnce(&mut Database) -> Result<T, Error>,
    ) {
        // The store may have failed while the request was queued.
        let result = self.health.check().and_then(|()| work(&mut self.database));
        if let Err(error) = &result {
            self.health.record_error(error);
            if matches!(error, Error::Unavailable(_)) {
                // The log may be filling the disk.
                self.checkpoints.request();
            }
        }
        let _gone = reply.send(result);
    }
}

fn timed_commit(database: &mut Database, batch: &CommitBatch) -> Result<Vec<CommitResult>, Error> {
    let started = Tick::now();
    let result = database.commit(batch);
    metrics::histogram!(metric_names::COMMIT_SECONDS)
        .record(Tick::now().micros_since(started) as f64 / 1e6);
    metrics::counter!(metric_names::COMMIT_ITEMS_TOTAL).increment(batch.len() as u64);
    result
}
