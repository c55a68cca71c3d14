//! A writer runs requests sequentially on one connection, and finishes each one even if
//! its caller has stopped waiting.

use std::sync::Arc;

use callboard_migrations::SPILL_TABLES;
use callboard_statestore::Error;
use callboard_types::Tick;

use super::{
    dialect::{CommitError, Failure, Transaction},
    index_maintenance,
    reconnect::{ReconnectingSession, retry_on_conflict},
    server::Server,
};
use crate::{
    dump::UNFINISHED,
    health::Health,
    maintenance::{self, Task},
    marks::{MarkRecord, MarkStep},
    requests::{Reply, WriteRequest, wrong_cluster},
    ring::Ring,
};

/// The connection and cached state of one writer.
#[derive(Debug)]
pub(crate) struct Writer {
    pub(super) link: ReconnectingSession,
    pub(super) ring: Arc<Ring>,
    /// The upper bounds of the spill tables, as this writer last read them from `spill_slot`.
    pub(super) slots: [i64; SPILL_TABLES],
    pub(super) health: Arc<Health>,
}

impl Writer {
    /// Connects to the database.
    pub(crate) async fn open(
        server: &Arc<Server>,
        ring: &Arc<Ring>,
        health: &Arc<Health>,
    ) -> Result<Self, Error> {
        Ok(Self {
            link: ReconnectingSession::open(server).await?,
            ring: Arc::clone(ring),
            slots: [0; SPILL_TABLES],
            health: Arc::clone(health),
        })
    }

    /// Creates the writer for the requests of `marks.rs`. It connects when it is first used, and its errors never fail
    /// the store.
    pub(crate) fn for_monitoring(server: &Arc<Server>, ring: &Arc<Ring>) -> Self {
        Self {
            link: ReconnectingSession::for_monitoring(server),
            ring: Arc::clone(ring),
            slots: [0; SPILL_TABLES],
            health: Arc::default(),
        }
    }

    /// Runs one request.
    pub(crate) async fn run(&mut self, job: WriteRequest) {
        match job {
            WriteRequest::Claim(claims, reply) => {
                let result = retry_on_conflict!(self.claim(&claims));
                self.respond(reply, result);
            }
            WriteRequest::Commit(batch, reply) => {
                let started = Tick::now();
                let items = batch.len();
                let result = retry_on_conflict!(self.commit(&batch));
                metrics::histogram!(crate::metric_names::COMMIT_SECONDS)
                    .record(Tick::now().micros_since(started) as f64 / 1e6);
                metrics::counter!(crate::metric_names::COMMIT_ITEMS_TOTAL).increment(items as u64);
                self.respond(reply, result);
            }
            WriteRequest::RaiseLowWater(claims, to, reply) => {
                self.ring.adapt_width(to);
                let result = retry_on_conflict!(self.raise_low_water(&claims, to));
                self.respond(reply, result);
            }
            WriteRequest::Expire(reply) => {
                let result = retry_on_conflict!(self.expire());
                self.respond(reply, result);
            }
            WriteRequest::BindCluster(cluster, reply) => {
                let result = retry_on_conflict!(self.bind_cluster(&cluster));
                self.respond(reply, result);
            }
            WriteRequest::Mark(step, reply) => {
                let result = retry_on_conflict!(async {
                    let work = self.mark(&step).await;
                    self.finish(work).await
                });
                self.respond(reply, result);
            }
            WriteRequest::Maintain(task, reply) => {
                let result = retry_on_conflict!(async {
                    let work = self.maintain(&task).await;
                    self.finish(work).await
                });
                self.respond(reply, result);
            }
            WriteRequest::BackfillIndex(actors, reply) => {
                let result = Box::pin(index_maintenance::backfill(self, &actors)).await;
                self.respond(reply, result);
            }
            WriteRequest::DropIndex(index, reply) => {
                let result = retry_on_conflict!(index_maintenance::drop_part(self, index));
                self.respond(reply, result);
            }
            WriteRequest::CapturePages(request) => {
                (request.done)(Err(Error::Rejected("only SQLite has pages to capture".into())));
            }
            WriteRequest::Close => {}
        }
    }

    /// Closes the connection.
    pub(crate) async fn close(self) {
        self.link.close().await;
    }

    /// Sends a request's result. If the caller has stopped waiting, the result is dropped, but the work is not undone.
    fn respond<T>(&self, reply: Reply<T>, done: Result<T, Error>) {
        if let Err(error) = &done {
            self.health.record_error(error);
            self.link.server.marks.doubt();
        }
        let _gone = reply.send(done);
    }

    /// Commits if `work` succeeded, and rolls back otherwise. Use this only for idempotent work, because the caller
    /// retries if the response to COMMIT is lost.
    ///
    /// Nothing is committed to a database that was restored, or that a recovery has given to another cluster.
    pub(super) async fn finish<T>(&mut self, work: Result<T, Failure>) -> Result<T, Failure> {
        let work = match work {
            Ok(done) => self.link.verify_mark().await.map(|()| done),
            failed => failed,
        };
        match work {
            Ok(done) => match self.link.commit().await {
                Ok(()) => Ok(done),
                Err(CommitError::RolledBack(failure)) => Err(failure),
                Err(CommitError::Unknown(why)) => Err(why.into_retryable()),
            },
            Err(failure) => {
                self.link.roll_back().await;
                Err(failure)
            }
        }
    }

    async fn maintain(&mut self, task: &Task) -> Result<bool, Failure> {
        self.link.begin_as(Transaction::Maintenance).await?;
        task.run(&mut self.link).await
    }

    async fn mark(&mut self, step: &MarkStep) -> Result<MarkRecord, Failure> {
        let marks = Arc::clone(&self.link.server.marks);
        let known_mark = marks.known();
        self.link.begin().await?;
        maintenance::mark(&mut self.link, &marks, step, known_mark).await
    }

    async fn bind_cluster(&mut self, cluster: &str) -> Result<(), Failure> {
        let recorded = self.record_cluster(cluster).await;
        let stored = self.finish(recorded).await?;
        if stored == cluster {
            if stored != UNFINISHED {
                self.link.server.cluster.get_or_init(|| stored);
            }
            return Ok(());
        }
        Err(wrong_cluster(&self.link.server.address.to_string(), &stored, cluster).into())
    }

    async fn record_cluster(&mut self, cluster: &str) -> Result<String, Failure> {
        self.link.begin().await?;
        maintenance::record_cluster(&mut self.link, cluster).await
    }
}
