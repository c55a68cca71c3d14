//! A database connection that is owned by one task and reconnects on demand.
//!
//! A statement that times out closes the connection, because its response could arrive during the next statement. A
//! connection that is lost inside a transaction is never replaced, because the remaining statements would run outside
//! the transaction.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use callboard_statestore::{ActorCommit, Error};
use callboard_types::ShardId;
use futures::future::BoxFuture;
use sea_orm::{DbBackend, Statement};
use tokio::time::{Instant, sleep, timeout};

use super::{
    dialect::{CommitError, Failure, Session, Transaction},
    fence_versions::FenceVersion,
    lookup::{Lookup, RangeRead},
    server::{Server, Stage},
};
use crate::{
    columns::{Row, wrong_type},
    maintenance::{Executor, read_mark},
    plan::CommitPlan,
    rows::{Cell, Rows, Write},
};

/// How long a connection without keepalive may be idle before it is replaced. Firewalls and load balancers silently drop
/// connections that are idle for a few minutes.
const IDLE_MAX: Duration = Duration::from_secs(180);
/// The maximum number of retries after conflicts. After that, the caller gets a "database is busy" error.
const CONFLICTS_MAX: u32 = 24;
/// The maximum delay before a retry, in milliseconds.
const CONFLICT_PAUSE_MS_MAX: u64 = 64;

/// Runs a transaction, and retries it after conflicts.
macro_rules! retry_on_conflict {
    ($transaction:expr) => {{
        let mut conflicts = 0;
        loop {
            match $transaction.await {
                Err(Failure::Conflict(_))
                    if $crate::shared::reconnect::back_off(conflicts).await =>
                {
                    conflicts += 1;
                }
                done => break done.map_err(Failure::into_error),
            }
        }
    }};
}
pub(super) use retry_on_conflict;

/// Sleeps for a random time after a conflict, so that the same transactions do not conflict again. Returns false if the
/// retry limit is reached.
pub(super) async fn back_off(conflicts: u32) -> bool {
    metrics::counter!(crate::metric_names::CONFLICTS_TOTAL).increment(1);
    let longest = CONFLICT_PAUSE_MS_MAX.min(1 << conflicts);
    sleep(Duration::from_millis(rand::random_range(0..longest))).await;
    conflicts < CONFLICTS_MAX
}

/// A connection that is reopened on demand.
#[derive(Debug)]
pub(crate) struct ReconnectingSession {
    pub(super) server: Arc<Server>,
    session: Option<Box<dyn Session>>,
    /// The stage for reconnecting.
    stage: Stage,
    /// The node's mark before the current transaction began. Its snapshot need not have a later one.
    mark_at_begin: u64,
    last_used: Instant,
    /// The server's count of timeouts at that time.
    timeouts: u64,
}

impl ReconnectingSession {
    /// Connects immediately, so that connection errors are reported at startup.
    pub(crate) async fn open(server: &Arc<Server>) -> Result<Self, Error> {
        let (session, _) = server.connect(Stage::Opening).await?;
        Ok(Self { session: Some(session), ..Self::lazy(server) })
    }

    /// Creates a session that connects when it is first used.
    pub(crate) fn lazy(server: &Arc<Server>) -> Self {
        Self {
            server: Arc::clone(server),
            session: None,
            stage: Stage::Running,
            mark_at_begin: 0,
            last_used: Instant::now(),
            timeouts: 0,
        }
    }

    /// Like [`lazy`](Self::lazy), but the session stays usable after a restore of the database.
    pub(crate) fn for_monitoring(server: &Arc<Server>) -> Self {
        Self { stage: Stage::Monitoring, ..Self::lazy(server) }
    }

    /// Checks that the open transaction sees this cluster's database, with all of this node's commits.
    pub(crate) async fn verify_mark(&mut self) -> Result<(), Failure> {
        if self.stage == Stage::Monitoring || !self.server.marks.is_tracking() {
            return Ok(());
        }
        let row = self.server.marks.own_row();
        let record = read_mark(self, &row).await?;
        Ok(self.server.marks.verify(self.mark_at_begin, &record)?)
    }

    /// Connects unless there is a connection to the current primary. Returns true if an existing connection is reused,
    /// in which case it may turn out to be dead.
    pub(crate) async fn ready(&mut self) -> Result<bool, Failure> {
        if self.stage != Stage::Monitoring {
            self.server.marks.check_open()?;
        }
        // After a timeout on any connection, the server may be dead. Each connection would otherwise find that out by
        // waiting for its own timeout.
        let timeouts = self.server.timeouts.load(Ordering::Relaxed);
        let may_be_dead = timeouts != self.timeouts || self.last_used.elapsed() > IDLE_MAX;
        self.timeouts = timeouts;
        self.last_used = Instant::now();
        self.session.take_if(|session| {
            !self.server.is_current(&**session) || may_be_dead && !session.has_keepalive()
        });
        if self.session.is_some() {
            return Ok(true);
        }
        self.session = Some(Box::pin(self.server.connect(self.stage)).await?.0);
        Ok(false)
    }

    /// Opens a transaction for writing.
    pub(crate) async fn begin(&mut self) -> Result<(), Failure> {
        self.begin_as(Transaction::Write).await
    }

    /// Opens a transaction, on a new connection if the old one turns out to be dead.
    pub(crate) async fn begin_as(&mut self, kind: Transaction) -> Result<(), Failure> {
        self.mark_at_begin = self.server.marks.known();
        loop {
            let used = self.ready().await?;
            match self.run(|session| session.begin(kind)).await {
                Err(Failure::Lost(_)) if used => {}
                // Report the store as unavailable instead of rejecting the request, since none of its statements has
                // run.
                Err(Failure::Server(Error::Rejected(why))) => {
                    return Err(Error::Unavailable(why).into());
                }
                begun => return begun,
            }
        }
    }

    /// Rolls back the transaction. If that fails, drops the connection, which also ends the transaction.
    pub(crate) async fn roll_back(&mut self) {
        if let Some(session) = &mut self.session
            && !matches!(
                timeout(self.server.response_timeout(), session.roll_back()).await,
                Ok(Ok(()))
            )
        {
            self.session = None;
        }
    }

    /// Commits the open transaction. Drops the connection if the transaction may still be open.
    pub(crate) async fn commit(&mut self) -> Result<(), CommitError> {
        let session = self.session.as_mut().ok_or_else(|| CommitError::RolledBack(lost()))?;
        let answer = in_time(&self.server, session.commit()).await.unwrap_or_else(commit_timed_out);
        match &answer {
            Ok(()) => {}
            Err(CommitError::RolledBack(_) | CommitError::Unknown(Failure::Conflict(_))) => {
                self.roll_back().await;
            }
            Err(CommitError::Unknown(_)) => self.session = None,
        }
        answer
    }

    /// See [`Session::has_single_statement_commit`].
    pub(crate) fn has_single_statement_commit(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.has_single_statement_commit())
    }

    /// See [`Session::commit_single_statement`]. Drops the connection if the statement may still be running.
    pub(crate) async fn commit_single_statement(
        &mut self,
        fences: &[(ShardId, FenceVersion)],
        plan: &CommitPlan<'_>,
    ) -> Result<bool, CommitError> {
        let session = self.session.as_mut().ok_or_else(|| CommitError::RolledBack(lost()))?;
        let commit = session.commit_single_statement(fences, plan);
        let answer = in_time(&self.server, commit).await.unwrap_or_else(commit_timed_out);
        if let Err(CommitError::Unknown(_) | CommitError::RolledBack(Failure::Lost(_))) = answer {
            self.session = None;
        }
        answer
    }

    /// Runs a lookup. Returns each result row with the position of its key.
    pub(crate) async fn look_up(
        &mut self,
        lookup: Lookup,
        keys: &Rows<'_>,
    ) -> Result<Vec<(usize, Row)>, Failure> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let mut rows = Vec::new();
        for row in self.run(|session| session.look_up(lookup, keys)).await? {
            match row.position(0)?.checked_sub(1).filter(|at| *at < keys.len()) {
                Some(at) => rows.push((at, row)),
                None => return Err(wrong_type(0, "the number of a row").into()),
            }
        }
        Ok(rows)
    }

    /// See [`Session::empty_spill_table`].
    pub(crate) async fn empty_spill_table(
        &mut self,
        slot: usize,
        before: i64,
        limit: i64,
    ) -> Result<bool, Failure> {
        self.run(|session| session.empty_spill_table(slot, before, limit)).await
    }

    /// Runs a read in a snapshot. The query pool limits its duration.
    pub(crate) async fn in_snapshot(&mut self, read: SnapshotRead<'_>) -> Result<Vec<Row>, Error> {
        let answer = match (&mut self.session, read) {
            (None, _) => Err(lost()),
            (Some(session), SnapshotRead::Select(statement)) => session.query(statement).await,
            (Some(session), SnapshotRead::Range(read, cells)) => {
                session.read_range(read, cells).await
            }
        };
        self.session.take_if(|_| matches!(answer, Err(Failure::Lost(_))));
        answer.map_err(Failure::into_error)
    }

    /// See [`Session::is_multi_primary`].
    pub(crate) fn is_multi_primary(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.is_multi_primary())
    }

    /// See [`Session::write_actors`].
    pub(crate) async fn write_actors(
        &mut self,
        items: &[&ActorCommit],
    ) -> Result<Vec<bool>, Failure> {
        self.run(|session| session.write_actors(items)).await
    }

    /// Closes the connection gracefully.
    pub(crate) async fn close(self) {
        if let Some(session) = self.session {
            let _ignored = timeout(Duration::from_secs(1), session.close()).await;
        }
    }

    /// Runs a request with the response timeout, and drops the connection if it was lost.
    async fn run<'a, T>(
        &mut self,
        request: impl for<'s> FnOnce(&'s mut (dyn Session + 'a)) -> BoxFuture<'s, Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let session = self.session.as_mut().ok_or_else(lost)?;
        let late = || Err(Failure::Lost("the database did not respond in time".into()));
        let answer = in_time(&self.server, request(&mut **session)).await.unwrap_or_else(late);
        self.session.take_if(|_| matches!(answer, Err(Failure::Lost(_))));
        answer
    }
}

impl Executor for ReconnectingSession {
    type Error = Failure;

    fn backend(&self) -> DbBackend {
        self.server.dialect.backend()
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Failure> {
        self.run(|session| session.query(statement)).await
    }

    async fn write(&mut self, write: &Write<'_>) -> Result<(), Failure> {
        if write.rows.is_empty() {
            return Ok(());
        }
        self.run(|session| session.write(write)).await
    }
}

/// A statement of a snapshot.
pub(crate) enum SnapshotRead<'a> {
    Select(&'a Statement),
    Range(RangeRead, &'a [Cell<'a>]),
}

/// Waits for a response. Returns `None` after the response timeout.
async fn in_time<T>(server: &Server, response: impl Future<Output = T>) -> Option<T> {
    let answer = timeout(server.response_timeout(), response).await.ok();
    server.timeouts.fetch_add(answer.is_none().into(), Ordering::Relaxed);
    answer
}

fn lost() -> Failure {
    Failure::Lost("the connection to the database was lost".into())
}

fn commit_timed_out<T>() -> Result<T, CommitError> {
    Err(CommitError::Unknown(Failure::Lost("the database did not respond to a commit".into())))
}
