//! Opens the database: sets and verifies pragmas, migrates the schema and increments the writer epoch.

use std::path::Path;

use async_recursion::async_recursion as boxed;
use callboard_migrations::{MigrateError, SCHEMA_VERSION, entities::writer_epoch, migrate};
use callboard_statestore::Error;
use sea_orm::{
    ConnectOptions, Database, DatabaseConnection, DbBackend,
    sea_query::{Expr, ExprTrait as _, Query},
};
use sqlx::{
    ConnectOptions as _,
    sqlite::{SqliteAutoVacuum, SqliteConnectOptions},
};

use crate::{
    SqliteOptions,
    columns::Columns,
    sqlite::{
        classify,
        connection::{BUSY_TIMEOUT, StoreConnection},
        data_dir::DataDir,
        executor,
    },
};

/// The size of the pools for migrations and dumps.
const CONNECTIONS_MAX: u32 = 8;

/// Opens the connection pool and migrates the schema. The caller must hold the data directory's lock.
pub(crate) async fn open(
    data_dir: &DataDir,
    options: &SqliteOptions,
) -> Result<DatabaseConnection, Error> {
    let database = data_dir.database();
    refuse_foreign_file(&database)?;
    let settings = pool_settings(data_dir, options);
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
/// rows and statements are large. Automatic checkpoints are on, because the checkpointer is not notified of these
/// writes.
pub(crate) fn for_dumps(data_dir: &DataDir, options: &SqliteOptions) -> SqliteConnectOptions {
    pool_settings(data_dir, options)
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
    let data_dir = DataDir::lock(path)?;
    let options = SqliteOptions::new(path);
    let pool = open(&data_dir, &options).await?;
    let connection = connection(&data_dir, &options, options.cache_kib)?;
    pool.close().await.map_err(classify::db)?;
    let rewrite = tokio::task::spawn_blocking(move || {
        // The directory stays locked until the work ends, even if the caller stops waiting.
        let _locked = data_dir;
        // Uses a temporary file, because the copy may not fit in memory.
        let steps = [
            "PRAGMA temp_store = FILE",
            "PRAGMA auto_vacuum = INCREMENTAL",
            "VACUUM",
            "PRAGMA wal_checkpoint(TRUNCATE)",
        ];
        let result = steps.into_iter().try_for_each(|step| connection.run_once(step));
        result.and(connection.close())
    });
    rewrite
        .await
        .map_err(|error| Error::Fatal(format!("the vacuum did not finish: {error}")))??;
    Ok((before, size()?))
}

fn pool_settings(data_dir: &DataDir, options: &SqliteOptions) -> SqliteConnectOptions {
    let base = SqliteConnectOptions::new()
        .filename(data_dir.database())
        .create_if_missing(true)
        .busy_timeout(BUSY_TIMEOUT)
        .thread_name(|number| format!("store-sql-{number}"))
        .page_size(options.page_size);
    pragmas(options).into_iter().fold(base, |settings, (name, value)| settings.pragma(name, value))
}

/// Returns the pragmas of every connection, for both drivers.
fn pragmas(options: &SqliteOptions) -> Vec<(&'static str, String)> {
    let mut pragmas = vec![
        ("journal_mode", options.journal_mode.clone()),
        ("synchronous", options.synchronous.clone()),
        // On systems where fsync leaves data in the drive's cache, these pragmas force a full flush. Elsewhere they
        // have no effect.
        ("fullfsync", "1".into()),
        ("checkpoint_fullfsync", "1".into()),
        // Turn off automatic checkpoints, which would add ten milliseconds to a commit. A separate connection runs
        // them.
        ("wal_autocheckpoint", "0".into()),
        ("journal_size_limit", options.wal_limit.to_string()),
        ("temp_store", "MEMORY".into()),
    ];
    if options.max_pages > 0 {
        pragmas.push(("max_page_count", options.max_pages.to_string()));
    }
    pragmas
}

/// Connects to a database that [`open`] has prepared, and verifies that the connection's commits survive a power failure.
pub(crate) fn connection(
    data_dir: &DataDir,
    options: &SqliteOptions,
    cache_kib: u32,
) -> Result<StoreConnection, Error> {
    let connection = StoreConnection::open(&data_dir.database())?;
    for (name, value) in pragmas(options) {
        connection.run_once(&format!("PRAGMA {name} = {value}"))?;
    }
    connection.run_once(&format!("PRAGMA cache_size = -{cache_kib}"))?;
    let mode = connection
        .prepare("PRAGMA journal_mode")?
        .row((), |row| row.text(0).map(ToOwned::to_owned))?
        .unwrap_or_default();
    let level = connection.counter("PRAGMA synchronous", ())?;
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
pub(crate) fn raise_epoch(connection: &StoreConnection) -> Result<u64, Error> {
    use writer_epoch::Column::Epoch;
    let mut raise = Query::update().table(writer_epoch::Entity).take();
    raise.value(Epoch, Expr::col(Epoch).add(1)).returning_col(Epoch);
    let raised = executor::query(connection, &DbBackend::Sqlite.build(&raise))?;
    let row = raised.first().ok_or_else(|| {
        Error::Fatal(
            "the writer_epoch row is missing; restore the data directory from a backup".into(),
        )
    })?;
    row.counter(0)
}

/// Rejects an existing file that is not a SQLite database, without modifying it.
fn refuse_foreign_file(database: &Path) -> Result<(), Error> {
    use std::io::Read;
    let Ok(mut file) = std::fs::File::open(database) else {
        return Ok(());
    };
    let mut head = [0_u8; 16];
    let mut filled = 0;
    while filled < head.len() {
        match file.read(&mut head[filled..]) {
            Ok(0) | Err(_) => break,
            Ok(count) => filled += count,
        }
    }
    if filled == 0 || head == *b"SQLite format 3\0" {
        return Ok(());
    }
    Err(Error::Refused(format!(
        "{} is not a Callboard database. Give the node another data directory, or restore a backup",
        database.display()
    )))
}
