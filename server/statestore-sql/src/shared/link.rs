//! One connection in the hands of one task.
//!
//! A statement that gets no answer in time costs the connection: its answer could come in the middle of the next one.
//! Inside a transaction a lost connection is never replaced, because the rest would run outside of it.

use std::{sync::Arc, time::Duration};

use callboard_statestore::{ActorCommit, Error};
use tokio::time::{error::Elapsed, sleep, timeout};

use super::{
    dialect::{Failure, Session, Uncommitted},
    rows::{Parameters, Row},
    server::{Server, Stage},
    sql::Statement,
};

/// Times that a transaction is run again after a conflict, before the caller is told that the database is busy.
const CONFLICTS_MAX: u32 = 24;
/// Longest pause before that, in milliseconds.
const CONFLICT_PAUSE_MS_MAX: u64 = 64;

/// Runs a transaction, and again while it loses against others.
macro_rules! despite_conflicts {
    ($transaction:expr) => {{
        let mut conflicts = 0;
        loop {
            match $transaction.await {
                Err(Failure::Conflict(_)) if $crate::shared::link::back_off(conflicts).await => {
                    conflicts += 1;
                }
                done => break done.map_err(Failure::into_error),
            }
        }
    }};
}
pub(super) use despite_conflicts;

/// Pauses after a conflict, by chance, so that two who met do not meet again. False if there have been too many.
pub(super) async fn back_off(conflicts: u32) -> bool {
    metrics::counter!(crate::measures::CONFLICTS_TOTAL).increment(1);
    let longest = CONFLICT_PAUSE_MS_MAX.min(1 << conflicts);
    sleep(Duration::from_millis(rand::random_range(0..longest))).await;
    conflicts < CONFLICTS_MAX
}

/// A connection that is made when it is needed.
#[derive(Debug)]
pub(crate) struct Link {
    pub(super) server: Arc<Server>,
    session: Option<Box<dyn Session>>,
}

impl Link {
    /// A connection that exists, so that what keeps it from existing is known at once.
    pub(crate) async fn open(server: &Arc<Server>) -> Result<Self, Error> {
        let (session, _) = server.connect(Stage::Opening).await?;
        Ok(Self { server: Arc::clone(server), session: Some(session) })
    }

    /// Connects if there is no connection to the primary. True if there was one already, which may be dead without anybody
    /// knowing.
    pub(crate) async fn ready(&mut self) -> Result<bool, Failure> {
        self.session.take_if(|session| !self.server.is_current(&**session));
        if self.session.is_some() {
            return Ok(true);
        }
        self.session = Some(Box::pin(self.server.connect(Stage::Running)).await?.0);
        Ok(false)
    }

    /// Opens a transaction, on a new connection if the old one turns out to be dead.
    pub(crate) async fn begin(&mut self) -> Result<(), Failure> {
        loop {
            let used = self.ready().await?;
            let answer = timeout(self.server.answer_wait(), self.session()?.begin()).await;
            match self.settle(answer) {
                Err(Failure::Lost(_)) if used => {}
                // Nothing of the work has been looked at yet, so it is not what is wrong.
                Err(Failure::Answered(Error::Rejected(why))) => {
                    return Err(Error::Unavailable(why).into());
                }
                begun => return begun,
            }
        }
    }

    /// Ends a transaction without writing anything. If that fails the connection goes, and the transaction with it.
    pub(crate) async fn roll_back(&mut self) {
        if let Some(session) = &mut self.session
            && !matches!(timeout(self.server.answer_wait(), session.roll_back()).await, Ok(Ok(())))
        {
            self.session = None;
        }
    }

    /// Commits the open transaction. The connection goes if it may still be in it.
    pub(crate) async fn commit(&mut self) -> Result<(), Uncommitted> {
        let wait = self.server.answer_wait();
        let session = self.session().map_err(Uncommitted::RolledBack)?;
        let silent = |_| {
            Err(Uncommitted::Unknown(Failure::Lost("the database did not answer to COMMIT".into())))
        };
        let answer = timeout(wait, session.commit()).await.unwrap_or_else(silent);
        match &answer {
            Ok(()) => {}
            Err(Uncommitted::RolledBack(_) | Uncommitted::Unknown(Failure::Conflict(_))) => {
                self.roll_back().await;
            }
            Err(Uncommitted::Unknown(_)) => self.session = None,
        }
        answer
    }

    /// Runs a statement and returns all rows.
    pub(crate) async fn rows(
        &mut self,
        statement: Statement,
        parameters: Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        let wait = self.server.answer_wait();
        let answer = timeout(wait, self.session()?.run(statement, &parameters)).await;
        self.settle(answer)
    }

    /// See [`Session::write_actors`].
    pub(crate) async fn write_actors(
        &mut self,
        items: &[&ActorCommit],
    ) -> Result<Vec<bool>, Failure> {
        let answer = timeout(self.server.answer_wait(), self.session()?.write_actors(items)).await;
        self.settle(answer)
    }

    /// Says goodbye to the server.
    pub(crate) async fn close(self) {
        if let Some(session) = self.session {
            let _unheard = timeout(Duration::from_secs(1), session.close()).await;
        }
    }

    fn session(&mut self) -> Result<&mut Box<dyn Session>, Failure> {
        let lost = || Failure::Lost("the connection to the database was lost".into());
        self.session.as_mut().ok_or_else(lost)
    }

    /// Keeps the connection unless the answer says that it is of no use any more.
    fn settle<T>(&mut self, answer: Result<Result<T, Failure>, Elapsed>) -> Result<T, Failure> {
        let late = |_| Err(Failure::Lost("the database did not answer in time".into()));
        let answer = answer.unwrap_or_else(late);
        if matches!(answer, Err(Failure::Lost(_))) {
            self.session = None;
        }
        answer
    }
}
