//! Opens the database: sets and verifies pragmas, migrates the schema and increments the writer epoch.

use std::{path::Path, time::Duration};

use async_recursion::async_recursion as boxed;
use callboard_migrations::{MigrateError, SCHEMA_VERSION, migrate};
use callboard_statestore::Error;
use sea_orm::{ConnectOptions, Database, DatabaseConnection};
use sqlx::{
    ConnectOptions as _,
    sqlite::{SqliteAutoVacuum, SqliteConnectOptions},
};

use crate::{
    SqliteOptions,
    columns::Columns,
    counter::unsigned,
    sqlite::{
        classify,
        connection::{Parameters, StoreConnection},
        data_dir::DataDir,
    },
};

/// How long a connection waits for a lock held by another connection of this process. Only commits and the end of a
/// checkpoint hold locks, and only briefly.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of each connection's prepared statement cache. Each spill table has its own statements, so the set in use
/// changes over time. The cache holds all statements that `sql.rs` builds during one table's period (see `ring.rs`).
const STATEMENTS: usize = 512;
/// The pool size, which covers the writer, the readers and the checkpointer.
const CONNECTIONS_MAX: u32 = 8;

/// Opens the connection pool and migrates the schema. The caller must hold the data directory's lock.
pub(crate) async fn open(
    data_dir: &DataDir,
    options: &SqliteOptions,
) -> Result<DatabaseConnection, Error> {
    let database = data_dir.database();
    refuse_foreign_file(&database)?;
    let settings = pragmas(SqliteConnectOptions::new().filename(&database), options);
    // `auto_vacuum` takes effect only before the first table is created, and setting it causes a commit. So set it only
    // on a new database.
    let is_new = !database.metadata().is_ok_and(|file| file.len() > 0);
    let first = settings.clone();
    let pool =
        pool(if is_new { first.auto_vacuum(SqliteAutoVacuum::Incremental) } else { first }).await?;
    pool.get_sqlite_connection_pool().set_connect_options(settings);
    match migrate(&pool).await {
        Ok(()) => Ok(pool),
        Err(MigrateError::Database(error)) => Err(classify::db(error)),
        Err(MigrateError::Newer { schema, minimum }) => Err(Error::Refused(format!(
            "the data directory {} was written by a newer release. It has schema version {schema} and needs a release \
             that supports at least version {minimum}, but this release supports {SCHEMA_VERSION}. Start the newer \
             release, or restore a backup made before the upgrade",
            data_dir.path().display()
        ))),
    }
}

pub(crate) async fn pool(settings: SqliteConnectOptions) -> Result<DatabaseConnection, Error> {
    // The URL is a placeholder. The real path is passed in `settings`, because it may contain characters that are
    // special in a URL.
    let mut connect = ConnectOptions::new("sqlite:store.db");
    connect
        .max_connections(CONNECTIONS_MAX)
        .sqlx_logging(false)
        .test_before_acquire(false)
        .idle_timeout(None)
        .max_lifetime(None)
        .map_sqlx_sqlite_opts(move |_| settings.clone().disable_statement_logging());
    Database::connect(connect).await.map_err(classify::db)
}

/// Returns the connection settings for backups and restores. The row buffer and statement cache are small, because the
/// rows and statements are large. Automatic checkpoints are on, because the checkpointer task is not notified of these
/// writes.
pub(crate) fn for_dumps(data_dir: &DataDir, options: &SqliteOptions) -> SqliteConnectOptions {
    pragmas(SqliteConnectOptions::new().filename(data_dir.database()), options)
        .row_buffer_size(16)
        .statement_cache_capacity(2)
        .pragma("cache_size", format!("-{}", options.cache_kib))
        .pragma("wal_autocheckpoint", "10000")
}

/// Rewrites a stopped node's database without its free space, and enables incremental vacuum. Returns the size in bytes
/// before and after.
///
/// # Errors
/// Fails if the directory has no database or is in use, or if the disk is full. The database is then unchanged.
#[boxed]
pub async fn vacuum(path: &Path) -> Result<(u64, u64), Error> {
    let database = path.join(super::data_dir::DATABASE);
    let size = || match database.metadata() {
        Ok(file) => Ok(file.len()),
        Err(error) => {
            Err(Error::Refused(format!("{} cannot be read: {error}", database.display())))
        }
    };
    let before = size()?;
    let (data_dir, options) = (DataDir::lock(path)?, SqliteOptions::new(path));
    let pool = open(&data_dir, &options).await?;
    let mut connection = connection(&pool, options.cache_kib).await?;
    pool.close().await.map_err(classify::db)?;
    // Uses a temporary file, because the copy may not fit in memory.
    connection.run_static("PRAGMA temp_store = FILE; PRAGMA auto_vacuum = INCREMENTAL; VACUUM; PRAGMA wal_checkpoint(TRUNCATE)").await?;
    connection.close().await?;
    Ok((before, size()?))
}

fn pragmas(base: SqliteConnectOptions, options: &SqliteOptions) -> SqliteConnectOptions {
    let mut connect = base
        .create_if_missing(true)
        .busy_timeout(BUSY_TIMEOUT)
        .statement_cache_capacity(STATEMENTS)
        .row_buffer_size(512)
        .thread_name(|number| format!("store-sql-{number}"))
        .page_size(options.page_size)
        .pragma("journal_mode", options.journal_mode.clone())
        .pragma("synchronous", options.synchronous.clone())
        // On systems where fsync leaves data in the drive's cache, these pragmas force a full flush. Elsewhere they
        // have no effect.
        .pragma("fullfsync", "1")
        .pragma("checkpoint_fullfsync", "1")
        // Turn off automatic checkpoints, which would add ten milliseconds to a commit. A separate connection runs
        // them.
        .pragma("wal_autocheckpoint", "0")
        .pragma("journal_size_limit", options.wal_limit.to_string())
        .pragma("temp_store", "MEMORY");
    if options.max_pages > 0 {
        connect = connect.pragma("max_page_count", options.max_pages.to_string());
    }
    connect
}

/// Detaches a connection from the pool, sets its page cache size, and verifies that its commits survive a power
/// failure.
pub(crate) async fn connection(
    pool: &DatabaseConnection,
    cache_kib: u32,
) -> Result<StoreConnection, Error> {
    let connection = pool.get_sqlite_connection_pool().acquire().await;
    let connection = connection.map_err(|error| classify::driver(&error))?;
    let mut connection = StoreConnection::new(connection.detach());
    let cache = format!("PRAGMA cache_size = -{cache_kib}");
    connection.rows(cache.into(), Parameters::default()).await?;
    let mode = connection.run_static("PRAGMA journal_mode").await?;
    let mode = mode.first().map_or(Ok(""), |row| row.text(0))?;
    let level = connection.run_static("PRAGMA synchronous").await?;
    let level = level.first().map_or(Ok(0), |row| row.number(0))?;
    if !mode.eq_ignore_ascii_case("wal") || level < 2 {
        return Err(Error::Refused(format!(
            "the database runs with journal_mode={mode}, synchronous={level}; commits are only safe with \
             journal_mode=wal and synchronous=2 (full). Put the data directory on a local disk: WAL mode needs \
             shared memory, which does not work on some network file systems"
        )));
    }
    Ok(connection)
}

/// Increments the writer epoch. Commits from a process that opened the store earlier then fail, even if the file lock
/// did not exclude it.
pub(crate) async fn raise_epoch(connection: &mut StoreConnection) -> Result<u64, Error> {
    let rows = connection
        .run_static(
            "UPDATE \"writer_epoch\" SET \"epoch\" = \"epoch\" + 1 WHERE \"id\" = 1 RETURNING \"epoch\"",
        )
        .await?;
    let row = rows.first().ok_or_else(|| {
        Error::Fatal(
            "the writer_epoch row is missing; restore the data directory from a backup".into(),
        )
    })?;
    row.number(0).map(unsigned)
}

/// Rejects an existing file that is not a SQLite database, without modifying it.
fn refuse_foreign_file(database: &Path) -> Result<(), Error> {
    use std::io::Read;
    let Ok(mut file) = std::fs::File::open(database) else {
        return Ok(());
    };
    let mut head = [0_u8; 16];
    let mut read = 0;
    while read < head.len() {
        match file.read(&mut head[read..]) {
            Ok(0) | Err(_) => break,
            Ok(count) => read += count,
        }
    }
    if read == 0 || head == *b"SQLite format 3\0" {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "{} is not a Callboard database. Give the node another data directory, or restore a backup",
        database.display()
    )))
}
