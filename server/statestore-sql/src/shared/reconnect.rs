//! A database connection that is owned by one task and reconnects on demand.
//!
//! A statement that times out closes the connection, because its response could arrive during the next statement. A
//! connection that is lost inside a transaction is never replaced, because the remaining statements would run outside
//! the transaction.

use std::{sync::Arc, time::Duration};

use callboard_statestore::{ActorCommit, Error};
use callboard_types::ShardId;
use tokio::time::{error::Elapsed, sleep, timeout};

use super::{
    dialect::{CommitError, Failure, Session, Transaction},
    fence_versions::FenceVersion,
    rows::{Parameters, Row},
    server::{Server, Stage},
    sql::{self, Statement},
};
use crate::{
    marks::{MarkRecord, name_and_value},
    plan::CommitPlan,
};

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
}

impl ReconnectingSession {
    /// Connects immediately, so that connection errors are reported at startup.
    pub(crate) async fn open(server: &Arc<Server>) -> Result<Self, Error> {
        let (session, _) = server.connect(Stage::Opening).await?;
        Ok(Self { session: Some(session), ..Self::lazy(server) })
    }

    /// Creates a session that connects when it is first used.
    pub(crate) fn lazy(server: &Arc<Server>) -> Self {
        Self { server: Arc::clone(server), session: None, stage: Stage::Running, mark_at_begin: 0 }
    }

    /// Like [`lazy`](Self::lazy), but the session stays usable after a restore of the database.
    pub(crate) fn for_monitoring(server: &Arc<Server>) -> Self {
        Self { stage: Stage::Monitoring, ..Self::lazy(server) }
    }

    /// Reads the record with the mark in the row `name`.
    pub(crate) async fn read_mark(&mut self, name: &str) -> Result<MarkRecord, Failure> {
        let rows = self.rows(sql::MARK, Parameters::default().and(name)).await?;
        Ok(MarkRecord::decode(rows.iter().map(name_and_value))?)
    }

    /// Checks that the open transaction sees this cluster's database, with all of this node's commits.
    pub(crate) async fn verify_mark(&mut self) -> Result<(), Failure> {
        if self.stage == Stage::Monitoring || !self.server.marks.is_tracking() {
            return Ok(());
        }
        let row = self.server.marks.own_row();
        let record = self.read_mark(&row).await?;
        Ok(self.server.marks.verify(self.mark_at_begin, &record)?)
    }

    /// Connects unless there is a connection to the current primary. Returns true if an existing connection is reused,
    /// in which case it may turn out to be dead.
    pub(crate) async fn ready(&mut self) -> Result<bool, Failure> {
        if self.stage != Stage::Monitoring {
            self.server.marks.check_open()?;
        }
        self.session.take_if(|session| !self.server.is_current(&**session));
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
            let answer = timeout(self.server.response_timeout(), self.session()?.begin(kind)).await;
            match self.check_result(answer) {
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
        let wait = self.server.response_timeout();
        let session = self.session().map_err(CommitError::RolledBack)?;
        let answer = timeout(wait, session.commit()).await.unwrap_or_else(commit_timed_out);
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
        let wait = self.server.response_timeout();
        let session = self.session().map_err(CommitError::RolledBack)?;
        let commit = session.commit_single_statement(fences, plan);
        let answer = timeout(wait, commit).await.unwrap_or_else(commit_timed_out);
        if let Err(CommitError::Unknown(_) | CommitError::RolledBack(Failure::Lost(_))) = answer {
            self.session = None;
        }
        answer
    }

    /// Runs a statement that writes rows, unless there are none.
    pub(crate) async fn write(
        &mut self,
        statement: Statement,
        rows: Parameters<'_>,
    ) -> Result<(), Failure> {
        if rows.has_rows() {
            self.rows(statement, rows).await?;
        }
        Ok(())
    }

    /// Runs a statement and returns all rows.
    pub(crate) async fn rows(
        &mut self,
        statement: Statement,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let wait = self.server.response_timeout();
        let answer = timeout(wait, self.session()?.run(statement, &parameters)).await;
        self.check_result(answer)
    }

    /// Runs a statement in a snapshot. The query pool limits its duration.
    pub(crate) async fn snapshot_rows(
        &mut self,
        statement: Statement,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Error> {
        let answer = self.session().map_err(Failure::into_error)?.run(statement, parameters).await;
        self.check_result(Ok(answer)).map_err(Failure::into_error)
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
        let answer =
            timeout(self.server.response_timeout(), self.session()?.write_actors(items)).await;
        self.check_result(answer)
    }

    /// Closes the connection gracefully.
    pub(crate) async fn close(self) {
        if let Some(session) = self.session {
            let _ignored = timeout(Duration::from_secs(1), session.close()).await;
        }
    }

    fn session(&mut self) -> Result<&mut Box<dyn Session>, Failure> {
        let lost = || Failure::Lost("the connection to the database was lost".into());
        self.session.as_mut().ok_or_else(lost)
    }

    /// Converts a timeout to a failure, and drops the connection if it was lost.
    fn check_result<T>(
        &mut self,
        answer: Result<Result<T, Failure>, Elapsed>,
    ) -> Result<T, Failure> {
        let late = |_| Err(Failure::Lost("the database did not respond in time".into()));
        let answer = answer.unwrap_or_else(late);
        if matches!(answer, Err(Failure::Lost(_))) {
            self.session = None;
        }
        answer
    }
}

fn commit_timed_out<T>(_: Elapsed) -> Result<T, CommitError> {
    Err(CommitError::Unknown(Failure::Lost("the database did not respond to a commit".into())))
}
