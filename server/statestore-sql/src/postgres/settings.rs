//! Checks that a PostgreSQL server meets the store's requirements, and configures sessions.

use callboard_migrations::Engine;
use callboard_types::shard::key_hash;

use super::{connection::Connection, login::connect, session::PgSession};
use crate::shared::dialect::{ConnectError, OR_STORAGE_SYNCS, ServerSettings, Target, Timeline};

/// The oldest supported release. PostgreSQL 12 is the first to have all of `tcp_user_timeout`, `data_sync_retry` and
/// `plan_cache_mode`.
const VERSION_MIN: u32 = 120_000;

const READ_COMMITTED: &str = "read committed";

const SETTINGS_QUERY: &str = "SELECT 'version', version(); SELECT name, setting FROM pg_settings WHERE name IN \
    ('server_version_num', 'server_encoding', 'transaction_read_only', 'fsync', 'full_page_writes', 'synchronous_commit', \
    'data_sync_retry', 'transaction_isolation', 'idle_in_transaction_session_timeout', 'lock_timeout', 'statement_timeout')";

/// Identifies the server process, in a format that does not depend on the session's time zone or date style.
const STARTED: &str = "SELECT 'started', extract(epoch FROM pg_postmaster_start_time())::text";

/// Detects a pooler. The driver sends `client_encoding` when it logs in, so the server reports the source `client`. A
/// pooler logs in by itself, and passes the client's settings on with SET, if at all.
const LOGIN_SOURCE: &str =
    "SELECT 'source', source FROM pg_settings WHERE name = 'client_encoding'";

const TIMELINE: &str = "SELECT 'system', system_identifier::text FROM pg_control_system(); \
    SELECT 'number', left(pg_walfile_name(pg_current_wal_insert_lsn()), 8)";

/// The session timeouts. They abort the transaction of a stalled node, and release its locks on fence rows, before half
/// of its lease has passed.
const LIMITS: [&str; 3] =
    ["idle_in_transaction_session_timeout", "lock_timeout", "statement_timeout"];

/// Planner settings. Every statement looks rows up by key, so a single generic plan is right regardless of table
/// statistics, and is computed only once.
const PLAN_ONCE: [(&str, &str); 2] = [("plan_cache_mode", "force_generic_plan"), ("jit", "off")];

/// Makes the planner use index lookups. YugabyteDB has PostgreSQL's planner, but CockroachDB has its own.
const PLAN_BY_KEY: [(&str, &str); 3] =
    [("enable_seqscan", "off"), ("enable_hashjoin", "off"), ("enable_mergejoin", "off")];

/// Further planner settings for transactions that read ranges. With outdated statistics, the planner would fetch and sort a
/// whole range to return its first rows.
const RANGE_SETTINGS: &str = "; SET LOCAL enable_sort = off; SET LOCAL enable_bitmapscan = off; \
    SET LOCAL max_parallel_workers_per_gather = 0";

/// Connects, verifies the server, and sets the session up.
pub(super) async fn open(target: &Target) -> Result<PgSession, ConnectError> {
    let mut connection = connect(target).await?;
    let facts = connection.script(SETTINGS_QUERY).await?;
    if facts.get("transaction_read_only") == "on" {
        return Err(ConnectError::Standby(
            "the server is a standby or read-only, and does not accept writes".into(),
        ));
    }
    let engine = Engine::from_postgres_version(facts.get("version"));
    connection.engine = engine;
    let pooled = target.modes.pooled;
    let isolation = isolation(engine, target.modes.serializable);
    let limit = target.statement_timeout.as_millis().to_string();
    let mut settings = Vec::from(LIMITS.map(|name| (name, limit.as_str())));
    let mut primary = 0;
    let mut timeline = None;
    let mut occupies_pooler_slot = false;
    if engine != Engine::Cockroach {
        settings.extend(PLAN_BY_KEY);
    }
    let scratch = target.modes.scratch.map(|name| name.to_string());
    if pooled && let Some(schema) = &scratch {
        settings.push(("search_path", schema));
    }
    if !engine.is_distributed() {
        check(&facts, target.modes.storage_syncs)?;
        if target.is_first && !pooled {
            let login = connection.script(LOGIN_SOURCE).await?;
            occupies_pooler_slot = login.get("source") != "client";
            check_own_session(&mut connection, target).await?;
        }
        settings.extend(PLAN_ONCE);
        settings.push(("tcp_user_timeout", &limit));
        // A higher level would hide the warning that a commit was not replicated.
        settings.push(("client_min_messages", "warning"));
        primary = key_hash(connection.script(STARTED).await?.get("started"));
        timeline = read_timeline(&mut connection).await;
    }
    let set = |scope: &str| -> String {
        settings.iter().map(|(name, value)| format!("; SET {scope} {name} = '{value}'")).collect()
    };
    let begin = if pooled {
        // The pooler may route a later transaction to a standby. READ WRITE makes that transaction fail.
        format!("BEGIN ISOLATION LEVEL {isolation}, READ WRITE{}", set("LOCAL"))
    } else {
        let script = format!("SET default_transaction_isolation = '{isolation}'{}", set("SESSION"));
        connection.script(&script).await?;
        "BEGIN".to_owned()
    };
    let facts = connection.script(&format!("{begin}; {SETTINGS_QUERY}; ROLLBACK")).await?;
    facts.check_applied("transaction_isolation", isolation)?;
    LIMITS.iter().try_for_each(|name| facts.check_applied(name, &limit))?;
    if let Some(schema) = &scratch {
        let current = format!("{begin}; SELECT 'search_path', current_schema(); ROLLBACK");
        connection.script(&current).await?.check_applied("search_path", schema)?;
    }
    Ok(PgSession {
        connection,
        primary,
        timeline,
        begin,
        range_settings: if engine == Engine::Cockroach { "" } else { RANGE_SETTINGS },
        pooled,
        occupies_pooler_slot,
        is_portable: isolation != READ_COMMITTED,
        in_transaction: false,
        shapes: Vec::new(),
    })
}

/// Returns the isolation level of write transactions.
fn isolation(engine: Engine, wants_serializable: bool) -> &'static str {
    match engine {
        // At SERIALIZABLE, YugabyteDB has no SKIP LOCKED, and a range read locks a whole key prefix or tablet. Snapshot
        // isolation is enough, because transactions that must exclude each other write the same fence row or actor row.
        Engine::Yugabyte => "repeatable read",
        _ if wants_serializable || engine == Engine::Cockroach => "serializable",
        _ => READ_COMMITTED,
    }
}

/// Reads the server's timeline. Returns `None` on any error, because some managed databases do not expose it. A lost
/// connection is reported by the next statement.
async fn read_timeline(connection: &mut Connection) -> Option<Timeline> {
    let facts = connection.script(TIMELINE).await.ok()?;
    let number = u32::from_str_radix(facts.get("number"), 16).ok()?;
    Some(Timeline { system: key_hash(facts.get("system")), number })
}

/// Rejects a server that could lose an acknowledged commit, or that does not meet the store's other requirements.
fn check(facts: &ServerSettings, storage_syncs: bool) -> Result<(), ConnectError> {
    if facts.get("server_version_num").parse().unwrap_or(0) < VERSION_MIN {
        let name = facts.get("version");
        return Err(ConnectError::Refused(format!(
            "the server is too old ({name}). Use PostgreSQL 12 or newer"
        )));
    }
    let encoding = facts.get("server_encoding");
    if encoding != "UTF8" {
        return Err(ConnectError::Refused(format!(
            "the database's encoding is {encoding}, which cannot represent every actor key. Create the database \
             with ENCODING 'UTF8'"
        )));
    }
    if !storage_syncs {
        for (name, value) in
            [("fsync", "on"), ("full_page_writes", "on"), ("data_sync_retry", "off")]
        {
            facts.check_durable(name, &[value], OR_STORAGE_SYNCS)?;
        }
    }
    let everywhere = " for the server, and do not override it for the role or the database";
    facts.check_durable("synchronous_commit", &["on", "remote_apply"], everywhere)
}

/// Rejects a pooler in transaction mode that the URL does not declare.
///
/// Reading the settings back does not reveal such a pooler: when it is idle, it reuses one server session, so the
/// settings appear to persist. This check opens a second connection instead, and fails if both get the same session.
async fn check_own_session(first: &mut Connection, target: &Target) -> Result<(), ConnectError> {
    async fn process(connection: &mut Connection) -> Result<String, ConnectError> {
        let facts = connection.script("SELECT 'process', pg_backend_pid()::text").await?;
        Ok(facts.get("process").to_owned())
    }
    let mut second = connect(target).await?;
    let first_pid = process(first).await?;
    let is_own = process(&mut second).await? != first_pid && process(first).await? == first_pid;
    second.close().await;
    if is_own {
        return Ok(());
    }
    Err(ConnectError::Refused(
        "the connection goes through a pooler in transaction mode, which would drop the session time limits that the \
         node relies on. Add pool_mode=transaction to store.url, or switch the pooler to session mode"
            .into(),
    ))
}
