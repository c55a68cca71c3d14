//! Statements and transactions on one connection to PostgreSQL.

use async_trait::async_trait;
use callboard_migrations::entities::actors;
use callboard_statestore::{ActorCommit, Error};
use callboard_types::{Revision, ShardId, limits::QUERY_TIME_MAX_MS};
use sea_orm::Statement;

use super::{
    NO_TIME_LIMITS_IN_SESSION, NO_TIME_LIMITS_IN_TRANSACTION, classify,
    connection::{Connection, Parameter, array, scalar},
    single_statement::{Commit, Shape},
    sql::{self, Sql},
};
use crate::{
    columns::Row,
    plan::CommitPlan,
    rows::{Action, Cell, Rows, Write, cells},
    shared::{
        dialect::{CommitError, Failure, SCHEMA_LOCK_TABLE, Session, Timeline, Transaction},
        fence_versions::FenceVersion,
        lookup::{Lookup, RangeRead},
    },
    writes,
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

/// Reads a stored row. YugabyteDB takes its snapshot only when a transaction first reads a table.
const FIRST_READ: &str = "SELECT 1 FROM store_meta WHERE name = 'schema_version'";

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
    pub(super) connection: Connection,
    pub(super) primary: u64,
    pub(super) timeline: Option<Timeline>,
    /// The SQL that starts a transaction. Behind a pooler, it also applies all settings.
    pub(super) begin: String,
    /// The SQL that follows `begin` in a transaction that reads ranges.
    pub(super) range_settings: &'static str,
    pub(super) pooled: bool,
    pub(super) occupies_pooler_slot: bool,
    /// True if write transactions keep one snapshot. The session then uses only statements that distributed databases have
    /// too: no `ctid`, `xmin`, advisory locks or TRUNCATE.
    pub(super) is_portable: bool,
    pub(super) in_transaction: bool,
    /// The prepared single-statement commits.
    pub(super) shapes: Vec<(Shape, tokio_postgres::Statement)>,
}

impl PgSession {
    async fn run(&mut self, text: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>, Failure> {
        if self.in_transaction || !self.pooled {
            return self.connection.query(text, parameters).await;
        }
        // Wrap the statement in a transaction, because behind a pooler the session's settings last only that long.
        let transaction = async {
            self.connection.script(&self.begin).await?;
            let rows = self.connection.query(text, parameters).await?;
            self.connection.script(COMMIT).await.map(|_| rows)
        };
        let answer = transaction.await;
        if answer.is_err() {
            self.roll_back().await?;
        }
        answer
    }

    async fn run_rows(&mut self, text: &str, rows: &Rows<'_>) -> Result<Vec<Row>, Failure> {
        self.run(text, &Vec::from_iter(rows.columns.iter().map(array))).await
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

    fn has_keepalive(&self) -> bool {
        true
    }

    fn occupies_pooler_slot(&self) -> bool {
        self.occupies_pooler_slot
    }

    async fn confirm(&mut self) -> Result<(), Failure> {
        if self.connection.engine.is_distributed() {
            // Only replicated commits are visible, so a read is enough. The lock would make connections abort each other.
            return self.run(FIRST_READ, &[]).await.map(drop);
        }
        let text = format!("{}; {REPLICATION_PROBE}; {COMMIT};", self.begin);
        match self.connection.script(&text).await {
            Err(Failure::Server(Error::Unavailable(why))) => Err(Failure::transient(
                "a commit was not confirmed; check that the synchronous standby is connected",
                &why,
            )),
            answer => answer.map(drop),
        }
    }

    async fn lock_schema(&mut self) -> Result<(), Failure> {
        let mut lock = ADVISORY_LOCK;
        if self.is_portable {
            if !self.pooled {
                // A distributed database can take longer than the statement timeout to create a table.
                self.connection.script(NO_TIME_LIMITS_IN_SESSION).await?;
            }
            // If several nodes create the table at once, all but one fail. That is harmless, because the table then
            // exists.
            let result = self.connection.try_script(SCHEMA_LOCK_TABLE).await;
            if let Some(answer) = result.as_ref().err().and_then(|error| error.as_db_error())
                && let Some(refused) =
                    classify::may_not_migrate(answer.code().code(), answer.message())
            {
                return Err(refused.into());
            }
            lock = "INSERT INTO schema_lock VALUES (1)";
        }
        self.connection.script(&format!("{}; {lock}", begin_for_migration())).await.map(drop)
    }

    async fn begin(&mut self, kind: Transaction) -> Result<(), Failure> {
        self.in_transaction = true;
        let Self { begin, range_settings, .. } = &*self;
        let first_read =
            if self.connection.engine.is_distributed() { FIRST_READ } else { "SELECT 1" };
        let text = match kind {
            Transaction::Write => return self.connection.script(&self.begin).await.map(drop),
            Transaction::Maintenance => format!("{begin}{range_settings}"),
            // The first SELECT takes the snapshot.
            Transaction::Snapshot => format!(
                "{begin}; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ{range_settings}; SET LOCAL statement_timeout = \
                 {QUERY_TIME_MAX_MS}; SET LOCAL idle_in_transaction_session_timeout = {QUERY_TIME_MAX_MS}; {first_read}"
            ),
        };
        self.connection.script(&text).await.map(drop)
    }

    async fn commit(&mut self) -> Result<(), CommitError> {
        self.in_transaction = false;
        self.connection.commit(COMMIT).await
    }

    /// Behind a pooler in transaction mode, settings and prepared statements last only for an explicit transaction. The
    /// distributed databases have no `xmin`.
    fn has_single_statement_commit(&self) -> bool {
        !self.pooled && !self.is_portable
    }

    async fn commit_single_statement(
        &mut self,
        fences: &[(ShardId, FenceVersion)],
        plan: &CommitPlan<'_>,
    ) -> Result<bool, CommitError> {
        if !self.has_single_statement_commit() {
            return Ok(false);
        }
        let commit = Commit::new(fences, plan);
        let parameters = Vec::from_iter(commit.parameters().into_iter().map(array));
        let shape = commit.shape();
        let statement = match self.shapes.iter().find(|(known, _)| *known == shape) {
            Some((_, statement)) => statement.clone(),
            None => {
                let prepared = self.connection.prepare(&commit.text(), &parameters).await;
                let statement = prepared.map_err(CommitError::RolledBack)?;
                if self.shapes.len() >= SHAPES_MAX {
                    self.shapes.remove(0);
                }
                self.shapes.push((shape, statement.clone()));
                statement
            }
        };
        Ok(self.connection.run_and_commit(&statement, &parameters).await? == 1)
    }

    async fn roll_back(&mut self) -> Result<(), Failure> {
        self.in_transaction = false;
        self.connection.script("ROLLBACK").await.map(drop)
    }

    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Failure> {
        let cells = Vec::from_iter(cells(statement));
        self.run(&statement.sql, &Vec::from_iter(cells.iter().map(scalar))).await
    }

    async fn write(&mut self, Write { action, rows }: &Write<'_>) -> Result<(), Failure> {
        self.run_rows(&Sql::new(rows, !self.is_portable).write(*action), rows).await.map(drop)
    }

    async fn look_up(&mut self, lookup: Lookup, keys: &Rows<'_>) -> Result<Vec<Row>, Failure> {
        self.run_rows(
            &Sql::new(keys, !self.is_portable).look_up(lookup, self.connection.engine),
            keys,
        )
        .await
    }

    async fn read_range(
        &mut self,
        read: RangeRead,
        cells: &[Cell<'_>],
    ) -> Result<Vec<Row>, Failure> {
        let (scalars, keys) = read.split(cells);
        let mut parameters = Vec::from_iter(scalars.iter().map(scalar));
        if !keys.is_empty() {
            parameters.push((&keys, tokio_postgres::types::Type::TEXT_ARRAY));
        }
        self.run(&sql::range_read(read, self.connection.engine), &parameters).await
    }

    async fn empty_spill_table(
        &mut self,
        slot: usize,
        before: i64,
        limit: i64,
    ) -> Result<bool, Failure> {
        if !self.is_portable {
            return self.connection.script(&sql::truncate(slot)).await.map(|_| true);
        }
        let deleted = self.connection.script(&sql::delete_packs(slot, before, limit)).await?;
        Ok(deleted.get("count").parse().is_ok_and(|count: i64| count < limit))
    }

    async fn write_actors(&mut self, items: &[&ActorCommit]) -> Result<Vec<bool>, Failure> {
        let (new, known): (Vec<&ActorCommit>, Vec<&ActorCommit>) =
            items.iter().partition(|item| item.previous == Revision::ZERO);
        let updated = writes::known_actors(&known).value(actors::Column::Shard, |item| item.shard);
        let statements =
            [updated.write(Action::Update), writes::new_actors(&new).write(Action::CreateActors)];
        let mut written = vec![false; items.len()];
        for Write { action, rows } in statements.iter().filter(|write| !write.rows.is_empty()) {
            // The rows are not locked yet, so a backfill may give them a new `ctid`.
            let text = Sql::new(rows, false).write(*action) + " RETURNING system, type, key";
            for row in self.run_rows(&text, rows).await? {
                let id = row.actor_id(0)?;
                if let Ok(at) = items.binary_search_by(|item| item.id.cmp(&id)) {
                    written[at] = true;
                }
            }
        }
        Ok(written)
    }

    async fn close(self: Box<Self>) {
        self.connection.close().await;
    }
}
