//! A synchronous SQLite connection that is owned by one thread, and its cache of prepared statements.

use std::{cell::Cell, io, path::Path, ptr, time::Duration};

use callboard_statestore::Error;
use rusqlite::{CachedStatement, Connection, OpenFlags, Params, Row, config::DbConfig, ffi};

use crate::{budget::Budget, columns::Columns, sqlite::classify};

/// How long a connection waits for a lock held by another connection of this process. Only commits and the end of a
/// checkpoint hold locks, and only briefly.
pub(crate) const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
/// The size of the prepared statement cache. It holds all statements that a connection uses, including one per spill table.
const STATEMENTS_MAX: usize = 256;

thread_local! {
    /// The log's length after this thread's latest commit. rusqlite's hook is a plain function, so it cannot capture state.
    static LOG_FRAMES: Cell<Option<u64>> = const { Cell::new(None) };
}

/// A connection. Its statements block the owning thread, so a request cannot cancel them.
#[derive(Debug)]
pub(crate) struct StoreConnection {
    connection: Connection,
}

impl StoreConnection {
    /// Opens an existing database.
    pub(crate) fn open(database: &Path) -> Result<Self, Error> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(database, flags).map_err(classify::native)?;
        connection.busy_timeout(BUSY_TIMEOUT).map_err(classify::native)?;
        connection.set_prepared_statement_cache_capacity(STATEMENTS_MAX);
        // Without stable query plans, SQLite compiles a statement again whenever a parameter such as its LIMIT is bound.
        let stable_plans = DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG;
        connection.set_db_config(stable_plans, true).map_err(classify::native)?;
        Ok(Self { connection })
    }

    /// Returns a prepared statement from the cache.
    pub(crate) fn prepare(&self, sql: &str) -> Result<Statement<'_>, Error> {
        self.connection.prepare_cached(sql).map(Statement).map_err(classify::native)
    }

    /// Runs a statement that returns no rows. Returns how many rows it changed.
    pub(crate) fn execute(&self, sql: &str, values: impl Params) -> Result<usize, Error> {
        self.prepare(sql)?.execute(values)
    }

    /// Runs a query for a single number. Returns 0 if there is no row.
    pub(crate) fn counter(&self, sql: &str, values: impl Params) -> Result<u64, Error> {
        Ok(self.prepare(sql)?.row(values, |row| row.counter(0))?.unwrap_or(0))
    }

    /// Runs a statement to its end without caching it, and ignores its rows.
    pub(crate) fn run_once(&self, text: &str) -> Result<(), Error> {
        let mut statement = self.connection.prepare(text).map_err(classify::native)?;
        let mut rows = statement.raw_query();
        while rows.next().map_err(classify::native)?.is_some() {}
        Ok(())
    }

    /// Runs `work` in a transaction that the statement `begin` opens. After an error, no part of the transaction remains.
    pub(crate) fn transaction<T>(
        &self,
        begin: &'static str,
        work: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let done = self.execute(begin, ()).and_then(|_| work());
        let result = done.and_then(|value| self.execute("COMMIT", ()).map(|_| value));
        // SQLite rolls back by itself after some errors. If the rollback fails, the next BEGIN returns a fatal error.
        if !self.connection.is_autocommit()
            && let Err(error) = self.execute("ROLLBACK", ())
        {
            tracing::warn!(%error, "failed to roll back a transaction");
        }
        result
    }

    /// Makes this connection's commits visible to [`take_log_frames`].
    pub(crate) fn report_log_frames(&self) {
        self.connection.wal_hook(Some(|_, frames| {
            LOG_FRAMES.set(u64::try_from(frames).ok());
            Ok(())
        }));
    }

    /// Returns SQLite's own handle of the database file, and its methods. A second file descriptor would be dangerous,
    /// because closing it releases all POSIX locks that the process holds on the file.
    #[expect(unsafe_code, reason = "rusqlite has no API for the file of a connection")]
    fn file(&self) -> Option<(*mut ffi::sqlite3_file, &ffi::sqlite3_io_methods)> {
        let mut file: *mut ffi::sqlite3_file = ptr::null_mut();
        // SAFETY: The connection is open and is not `Sync`, so no other thread uses it or its file. FILE_POINTER stores a
        // pointer that stays valid until the connection closes. Both pointers are checked for null before they are used.
        unsafe {
            ffi::sqlite3_file_control(
                self.connection.handle(),
                c"main".as_ptr(),
                ffi::SQLITE_FCNTL_FILE_POINTER,
                (&raw mut file).cast(),
            );
            Some((file, file.as_ref()?.pMethods.as_ref()?))
        }
    }

    /// Reads from the database file. Bytes beyond its end are zero.
    #[expect(unsafe_code, reason = "rusqlite has no API for the file of a connection")]
    pub(crate) fn read_database(&self, buffer: &mut [u8], offset: i64) -> io::Result<()> {
        let length = i32::try_from(buffer.len()).map_err(io::Error::other)?;
        // SAFETY: The file is valid while `self` is borrowed, and the buffer has `length` bytes.
        let code = self.file().and_then(|(file, methods)| {
            Some(unsafe { methods.xRead?(file, buffer.as_mut_ptr().cast(), length, offset) })
        });
        match code.unwrap_or(ffi::SQLITE_MISUSE) {
            ffi::SQLITE_OK | ffi::SQLITE_IOERR_SHORT_READ => Ok(()),
            code => Err(io::Error::other(ffi::Error::new(code))),
        }
    }

    /// Syncs the database file.
    #[expect(unsafe_code, reason = "rusqlite has no API for the file of a connection")]
    pub(crate) fn sync_database(&self) -> Result<(), Error> {
        // SAFETY: The file is valid while `self` is borrowed.
        let code = self.file().and_then(|(file, methods)| {
            Some(unsafe { methods.xSync?(file, ffi::SQLITE_SYNC_NORMAL) })
        });
        let code = code.unwrap_or(ffi::SQLITE_MISUSE);
        match code {
            ffi::SQLITE_OK => Ok(()),
            _ => Err(classify::native(rusqlite::Error::SqliteFailure(ffi::Error::new(code), None))),
        }
    }

    /// Closes the connection. Closing the last connection also checkpoints and removes the write-ahead log.
    pub(crate) fn close(self) -> Result<(), Error> {
        self.connection.close().map_err(|(_, error)| classify::native(error))
    }
}

/// Returns the number of frames (pages) in the write-ahead log, if this thread has committed since the previous call.
pub(crate) fn take_log_frames() -> Option<u64> {
    LOG_FRAMES.take()
}

/// A prepared statement, which returns to its connection's cache when it is dropped.
pub(crate) struct Statement<'a>(CachedStatement<'a>);

impl Statement<'_> {
    /// Runs a statement that returns no rows. Returns how many rows it changed.
    pub(crate) fn execute(&mut self, values: impl Params) -> Result<usize, Error> {
        self.0.execute(values).map_err(classify::native)
    }

    /// Runs a query and decodes all of its rows.
    pub(crate) fn rows<T>(
        &mut self,
        values: impl Params,
        mut decode: impl FnMut(&Row<'_>) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut rows = self.0.query(values).map_err(classify::native)?;
        let mut decoded = vec![];
        while let Some(row) = rows.next().map_err(classify::native)? {
            decoded.push(decode(row)?);
        }
        Ok(decoded)
    }

    /// Runs a query whose first column is each row's size, and decodes the rows that fit into a budget.
    pub(crate) fn rows_within<T>(
        &mut self,
        budget: &mut Budget,
        values: impl Params,
        decode: impl Fn(&Row<'_>) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let mut rows = self.0.query(values).map_err(classify::native)?;
        let mut decoded = vec![];
        while let Some(row) = rows.next().map_err(classify::native)?
            && budget.admit(row.number(0)?)
        {
            decoded.push(decode(row)?);
        }
        Ok(decoded)
    }

    /// Runs a query that has at most one row. It runs to its end, so that an error after the row is reported too.
    pub(crate) fn row<T>(
        &mut self,
        values: impl Params,
        decode: impl FnMut(&Row<'_>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        Ok(self.rows(values, decode)?.pop())
    }
}
