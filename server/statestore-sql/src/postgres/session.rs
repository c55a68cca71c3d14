//! Statements and transactions on one connection to PostgreSQL.

use std::{borrow::Cow, sync::Arc};

use async_trait::async_trait;
use callboard_statestore::{ActorCommit, Error};
use callboard_types::{Revision, ShardId, limits::QUERY_TIME_MAX_MS};
use futures::TryStreamExt as _;
use sqlx::{
    AssertSqlSafe, Connection, PgConnection, Postgres, SqlSafeStr, postgres::PgArguments,
    query::Query,
};

use super::{
    NO_TIME_LIMITS_IN_TRANSACTION, classify,
    single_statement::{self, Shape},
    sql,
    warnings::Warnings,
};
use crate::{
    columns::Columns,
    counter::signed,
    plan::CommitPlan,
    shared::{
        dialect::{CommitError, Failure, SCHEMA_LOCK_TABLE, Session, Timeline, Transaction},
        fence_versions::FenceVersion,
        rows::{self, Parameters, Row, Value},
        sql::Statement,
    },
};

/// Commits with the statement timeout off. The timeout would cancel the wait for synchronous standbys, and COMMIT would
/// still report success.
const COMMIT: &str = "SET LOCAL statement_timeout = 0; COMMIT";

/// Takes a row lock, to confirm that earlier commits have been replicated.
///
/// The row lock is written to the WAL. Its COMMIT therefore waits until the synchronous standby has received that
/// record and all earlier ones.
///
/// On a primary that has been replaced, the wait never ends, and the server does not notice when the client
/// disconnects. The lock is exclusive so that at most one session can get stuck in this way.
const REPLICATION_PROBE: &str = "SELECT 1 FROM store_meta WHERE name = 'schema_version' FOR UPDATE";

/// Returns SQL that starts the transaction for the schema lock. Its timeouts are relaxed, because it waits for the lock
/// while another node migrates, and is idle while this node migrates.
fn begin_for_migration() -> String {
    format!("BEGIN; {NO_TIME_LIMITS_IN_TRANSACTION}; SET LOCAL lock_timeout = '120s'")
}

/// The lock id is arbitrary, but must be the same in every release.
const ADVISORY_LOCK: &str = "SELECT pg_advisory_xact_lock(4848104927104811)";

/// The maximum number of single-statement commits that a connection keeps prepared. Their plans are much larger than those
/// of other statements, and each spill table needs its own.
const SHAPES_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct PgSession {
    pub(super) connection: PgConnection,
    pub(super) primary: u64,
    pub(super) timeline: Option<Timeline>,
    /// The SQL that starts a transaction. Behind a pooler, it also applies all settings.
    pub(super) begin: String,
    /// The SQL that follows `begin` in a transaction that reads ranges.
    pub(super) range_settings: &'static str,
    pub(super) pooled: bool,
    pub(super) occupies_pooler_slot: bool,
    pub(super) serializable: bool,
    pub(super) in_transaction: bool,
    /// The texts of the prepared single-statement commits.
    pub(super) shapes: Vec<(Shape, Arc<str>)>,
    pub(super) warnings: Warnings,
}

/// Runs trusted SQL without parameters and without preparing it.
pub(super) async fn script(connection: &mut PgConnection, text: &str) -> Result<Vec<Row>, Failure> {
    let rows = sqlx::raw_sql(AssertSqlSafe(text)).fetch_all(connection).await;
    Ok(rows
        .map_err(|error| classify::statement_error(&error))?
        .into_iter()
        .map(Row::Postgres)
        .collect())
}

fn bind(text: impl SqlSafeStr, values: &[Value<'_>]) -> Query<'static, Postgres, PgArguments> {
    let mut query = sqlx::query(text);
    for value in values {
        query = match value {
            Value::Number(one) => query.bind(one),
            Value::Text(one) => query.bind(one),
            Value::Blob(one) => query.bind(one),
            Value::Numbers(column) => query.bind(column),
            Value::Texts(column) => query.bind(column),
            Value::Blobs(column) => query.bind(column),
            Value::NullableBlobs(column) => query.bind(column),
        };
    }
    query
}

impl PgSession {
    /// Returns the text of a single-statement commit.
    async fn text_of(&mut self, shape: Shape) -> Result<Arc<str>, Failure> {
        if let Some((_, text)) = self.shapes.iter().find(|(known, _)| *known == shape) {
            return Ok(Arc::clone(text));
        }
        if self.shapes.len() >= SHAPES_MAX {
            // The driver cannot close individual statements.
            let cleared = self.connection.clear_cached_statements().await;
            cleared.map_err(|error| classify::statement_error(&error))?;
            self.shapes.clear();
        }
        let text: Arc<str> = shape.text().into();
        self.shapes.push((shape, Arc::clone(&text)));
        Ok(text)
    }

    async fn query(
        &mut self,
        text: Cow<'static, str>,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        // Only spill table numbers are formatted into the text. All values are bound as parameters.
        let query = bind(AssertSqlSafe(text), &parameters.0);
        let rows = query.fetch_all(&mut self.connection).await;
        Ok(rows
            .map_err(|error| classify::statement_error(&error))?
            .into_iter()
            .map(Row::Postgres)
            .collect())
    }
}

#[async_trait]
impl Session for PgSession {
    fn primary(&self) -> u64 {
        self.primary
    }

    fn timeline(&self) -> Option<Timeline> {
        self.timeline
    }

    fn occupies_pooler_slot(&self) -> bool {
        self.occupies_pooler_slot
    }

    async fn confirm(&mut self) -> Result<(), Failure> {
        let text = format!("{}; {REPLICATION_PROBE}; {COMMIT};", self.begin);
        match script(&mut self.connection, &text).await {
            Err(Failure::Server(Error::Unavailable(why))) => Err(Failure::transient(
                "a commit was not confirmed; check that the synchronous standby is connected",
                &why,
            )),
            answer => answer.map(drop),
        }
    }

    async fn lock_schema(&mut self) -> Result<(), Failure> {
        let mut lock = ADVISORY_LOCK;
        if self.serializable {
            // If several nodes create the table at once, all but one fail. That is harmless, because the table then
            // exists.
            let made = sqlx::raw_sql(SCHEMA_LOCK_TABLE).execute(&mut self.connection).await;
            if let Err(refused @ Error::Refused(_)) =
                made.map_err(|error| classify::migration_error(&error))
            {
                return Err(refused.into());
            }
            lock = "INSERT INTO schema_lock VALUES (1)";
        }
        script(&mut self.connection, &format!("{}; {lock}", begin_for_migration())).await.map(drop)
    }

    async fn begin(&mut self, kind: Transaction) -> Result<(), Failure> {
        self.in_transaction = true;
        let Self { begin, range_settings, .. } = &*self;
        let text = match kind {
            Transaction::Write => return script(&mut self.connection, &self.begin).await.map(drop),
            Transaction::Maintenance => format!("{begin}{range_settings}"),
            // The first SELECT takes the snapshot.
            Transaction::Snapshot => format!(
                "{begin}; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ{range_settings}; SET LOCAL statement_timeout = \
                 {QUERY_TIME_MAX_MS}; SET LOCAL idle_in_transaction_session_timeout = {QUERY_TIME_MAX_MS}; SELECT 1"
            ),
        };
        script(&mut self.connection, &text).await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), CommitError> {
        self.in_transaction = false;
        let answer = self.warnings.capture(script(&mut self.connection, COMMIT)).await;
        answer.map_err(|failure| match failure {
            // The server responded with an error, which it never does for a commit that was applied.
            Failure::Conflict(_) | Failure::Server(Error::Unavailable(_)) => {
                CommitError::RolledBack(failure)
            }
            Failure::Server(_) | Failure::Lost(_) => CommitError::Unknown(failure),
        })?;
        self.warnings.check_commit()
    }

    /// Behind a pooler in transaction mode, settings and prepared statements last only for an explicit transaction. The
    /// databases that need SERIALIZABLE have no `xmin`.
    fn has_single_statement_commit(&self) -> bool {
        !self.pooled && !self.serializable
    }

    async fn commit_single_statement(
        &mut self,
        fences: &[(ShardId, FenceVersion)],
        plan: &CommitPlan<'_>,
    ) -> Result<bool, CommitError> {
        if !self.has_single_statement_commit() {
            return Ok(false);
        }
        let (shape, values) = single_statement::build(fences, plan);
        let text = self.text_of(shape).await.map_err(CommitError::RolledBack)?;
        let mut rows = bind(AssertSqlSafe(text), &values).fetch(&mut self.connection);
        let result = rows.try_next().await.and_then(|row| row.ok_or(sqlx::Error::RowNotFound));
        let result = Row::Postgres(result.map_err(|error| classify::error_before_result(&error))?);
        // The server commits after the result row, when the statement timeout no longer applies. Only the end of the
        // response confirms the commit.
        let end = self.warnings.capture(rows.try_collect::<Vec<_>>()).await;
        end.map_err(|error| CommitError::Unknown(classify::statement_error(&error)))?;
        self.warnings.check_commit()?;
        Ok(result.number(0).map_err(|error| CommitError::Unknown(error.into()))? == 1)
    }

    async fn roll_back(&mut self) -> Result<(), Failure> {
        self.in_transaction = false;
        script(&mut self.connection, "ROLLBACK").await.map(drop)
    }

    async fn run(
        &mut self,
        statement: Statement,
        parameters: &Parameters<'_>,
    ) -> Result<Vec<Row>, Failure> {
        if let (Statement::EmptySpillTable(slot), false) = (statement, self.serializable) {
            return script(&mut self.connection, &sql::truncate(slot)).await;
        }
        let text = sql::text(statement, self.serializable);
        if self.in_transaction || !self.pooled {
            return self.query(text, parameters).await;
        }
        // Wrap the statement in a transaction, because behind a pooler the session's settings last only that long.
        let alone = async {
            script(&mut self.connection, &self.begin).await?;
            let rows = self.query(text, parameters).await?;
            script(&mut self.connection, COMMIT).await.map(|_| rows)
        };
        let answer = alone.await;
        if answer.is_err() {
            self.roll_back().await?;
        }
        answer
    }

    async fn write_actors(&mut self, items: &[&ActorCommit]) -> Result<Vec<bool>, Failure> {
        let (new, known): (Vec<usize>, Vec<usize>) =
            (0..items.len()).partition(|at| items[*at].previous == Revision::ZERO);
        let rows = |places: &[usize]| {
            rows::actors(&places.iter().map(|at| items[*at]).collect::<Vec<_>>())
        };
        let mut places = Vec::with_capacity(items.len());
        if !known.is_empty() {
            let parameters = rows(&known)
                .and(known.iter().map(|at| signed(items[*at].previous.0)).collect::<Vec<_>>())
                .and(known.iter().map(|at| signed(*at as u64)).collect::<Vec<_>>());
            for row in self.query(sql::UPDATE.into(), &parameters).await? {
                places.push(row.position(0)?);
            }
        }
        if !new.is_empty() {
            for row in self.query(sql::INSERT.into(), &rows(&new)).await? {
                let key = (row.text(0)?, row.text(1)?, row.text(2)?);
                places.extend(items.binary_search_by_key(&key, |ActorCommit { id, .. }| {
                    (&*id.system, &*id.actor_type, &*id.key)
                }));
            }
        }
        places.sort_unstable();
        Ok((0..items.len()).map(|at| places.binary_search(&at).is_ok()).collect())
    }

    async fn close(self: Box<Self>) {
        let _ignored = self.connection.close().await;
    }
}
