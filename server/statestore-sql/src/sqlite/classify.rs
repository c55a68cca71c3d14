//! Converts SQLite and driver errors ([`DbErr`]) to store errors ([`Error`]).
//!
//! Errors are classified by their effect: whether anything was changed, and whether the database file is still in a
//! known state. The node stops only if the file's state is unknown. Bad data in a request can never stop it.

use callboard_statestore::Error;
use sea_orm::{DbErr, RuntimeErr};

use crate::health::is_conversion_error;

/// SQLite's primary result codes. An extended code has its primary code in the lowest byte.
mod code {
    pub(super) const ERROR: i32 = 1;
    pub(super) const BUSY: i32 = 5;
    pub(super) const LOCKED: i32 = 6;
    pub(super) const NOMEM: i32 = 7;
    pub(super) const READONLY: i32 = 8;
    pub(super) const INTERRUPT: i32 = 9;
    pub(super) const IOERR: i32 = 10;
    pub(super) const CORRUPT: i32 = 11;
    pub(super) const FULL: i32 = 13;
    pub(super) const CANTOPEN: i32 = 14;
    pub(super) const PROTOCOL: i32 = 15;
    pub(super) const SCHEMA: i32 = 17;
    pub(super) const NOTADB: i32 = 26;
    /// The database file was moved or deleted.
    pub(super) const READONLY_DBMOVED: i32 = 1_032;
    pub(super) const CONSTRAINT_PRIMARYKEY: i32 = 1_555;
    pub(super) const CONSTRAINT_UNIQUE: i32 = 2_067;
}

/// Classifies an error from sea-orm.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
pub(crate) fn db(error: DbErr) -> Error {
    match &error {
        DbErr::ConnectionAcquire(_) => Error::Unavailable(error.to_string()),
        DbErr::Conn(RuntimeErr::SqlxError(inner))
        | DbErr::Exec(RuntimeErr::SqlxError(inner))
        | DbErr::Query(RuntimeErr::SqlxError(inner)) => driver(inner),
        _ => Error::Fatal(error.to_string()),
    }
}

/// Classifies an error from rusqlite.
///
/// If a statement or COMMIT fails before the log is synced, the transaction is always rolled back, by SQLite or by the
/// store. [`Error::Unavailable`] is therefore safe for every error that does not concern the file itself.
#[expect(clippy::needless_pass_by_value, reason = "it is passed to map_err")]
pub(crate) fn native(error: rusqlite::Error) -> Error {
    match error.sqlite_error().map(|inner| inner.extended_code) {
        Some(code) => sqlite(code, format!("(code: {code}) {error}")),
        // A value could not be converted, or the statement is invalid.
        None => Error::Rejected(error.to_string()),
    }
}

/// Classifies an error from sqlx.
fn driver(error: &sqlx::Error) -> Error {
    match error {
        sqlx::Error::Database(inner) => {
            let text = inner.to_string();
            match inner.code().and_then(|code| code.parse().ok()) {
                Some(code) => sqlite(code, text),
                None => Error::Rejected(text),
            }
        }
        sqlx::Error::PoolTimedOut | sqlx::Error::PoolClosed => {
            Error::Unavailable(error.to_string())
        }
        _ if is_conversion_error(error) => Error::Rejected(error.to_string()),
        // The connection's thread has stopped, so the result of its work is unknown.
        _ => Error::Fatal(error.to_string()),
    }
}

fn sqlite(extended: i32, text: String) -> Error {
    match extended {
        code::READONLY_DBMOVED => {
            return Error::Fatal(format!("the database file was moved or deleted: {text}"));
        }
        code::CONSTRAINT_PRIMARYKEY | code::CONSTRAINT_UNIQUE => {
            // Only a shard's owner assigns its sequence numbers, so a duplicate key means that there is a second
            // writer.
            return Error::Fatal(format!("another process is writing this node's rows: {text}"));
        }
        _ => {}
    }
    match extended & 0xff {
        code::BUSY | code::LOCKED | code::PROTOCOL => {
            Error::Unavailable(format!("the database is locked: {text}"))
        }
        code::FULL => Error::Unavailable(format!("the disk or the database is full: {text}")),
        code::NOMEM | code::INTERRUPT | code::SCHEMA => Error::Unavailable(text),
        code::READONLY => {
            Error::Unavailable(format!("the database is currently read-only: {text}"))
        }
        // For example, too many open files. The database file that is already open is unaffected.
        code::CANTOPEN => Error::Unavailable(format!("a file cannot be opened: {text}")),
        code::IOERR => Error::Fatal(format!("reading or writing failed: {text}")),
        // SQLite also reports CORRUPT if the disk fails to read an intact file. A restore would then lose data for nothing.
        code::CORRUPT | code::NOTADB => Error::Fatal(format!(
            "the database file is damaged, or its disk cannot be read ({text}); check the disk, and restore a backup \
             only if the error remains after a restart"
        )),
        code::ERROR if text.contains("within a transaction") => {
            Error::Fatal(format!("an earlier transaction could not be ended: {text}"))
        }
        // The request is invalid, for example because a value is too long or out of range.
        _ => Error::Rejected(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class(extended: i32) -> &'static str {
        match sqlite(extended, String::new()) {
            Error::Unavailable(_) => "unavailable",
            Error::OutcomeUnknown(_) => "unknown",
            Error::Fatal(_) => "fatal",
            Error::Rejected(_) => "rejected",
            Error::Refused(_) => "refused",
        }
    }

    #[test]
    fn a_full_or_locked_database_can_be_tried_again() {
        // BUSY, BUSY_RECOVERY, BUSY_SNAPSHOT, LOCKED, LOCKED_SHAREDCACHE, FULL, PROTOCOL, CANTOPEN, READONLY.
        for extended in [5, 261, 517, 6, 262, 13, 15, 14, 8] {
            assert_eq!(class(extended), "unavailable", "code {extended}");
        }
    }

    #[test]
    fn io_errors_corruption_and_duplicate_keys_are_fatal() {
        // IOERR, IOERR_READ, IOERR_WRITE, IOERR_FSYNC, IOERR_DIR_FSYNC, IOERR_TRUNCATE, CORRUPT, CORRUPT_INDEX, NOTADB,
        // READONLY_DBMOVED, CONSTRAINT_PRIMARYKEY, CONSTRAINT_UNIQUE.
        for extended in [10, 266, 778, 1_034, 1_290, 1_546, 11, 779, 26, 1_032, 1_555, 2_067] {
            assert_eq!(class(extended), "fatal", "code {extended}");
        }
    }

    #[test]
    fn invalid_requests_are_rejected() {
        // ERROR, TOOBIG, CONSTRAINT_CHECK, CONSTRAINT_NOTNULL, MISMATCH, MISUSE, RANGE.
        for extended in [1, 18, 275, 1_299, 20, 21, 25] {
            assert_eq!(class(extended), "rejected", "code {extended}");
        }
    }
}
