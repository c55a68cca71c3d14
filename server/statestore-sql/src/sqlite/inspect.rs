//! Checks a restored database file without changing it.

use std::path::Path;

use callboard_migrations::SCHEMA_VERSION;
use callboard_statestore::{
    Error,
    encrypted::{Encrypted, Keys},
};
use sea_orm::DbBackend;

use super::{connection::StoreConnection, executor::now};
use crate::{
    columns::Columns as _, maintenance::Executor as _, marks::CLUSTER_ROW, reads::Reads,
    transfer::record,
};

const MINIMUM_VERSION_ROW: &str = "minimum_version";
/// The maximum number of encryption keys that are checked.
const KEYS_MAX: usize = 1_000;

/// Checks the structure of every table and index in a database file.
///
/// # Errors
/// Returns the first damage that SQLite finds.
pub fn check_integrity(database: &Path) -> Result<(), Error> {
    let connection = StoreConnection::open(database)?;
    let mut check = connection.prepare("PRAGMA integrity_check(1)")?;
    match check.row((), |row| row.text(0).map(str::to_owned))?.unwrap_or_default() {
        result if result == "ok" => Ok(()),
        damage => Err(Error::Refused(format!("the database is damaged: {damage}"))),
    }
}

/// Checks that this release could serve a database file with these keys.
///
/// # Errors
/// Fails if a key is missing, the schema is too new, or the data has moved to another database.
pub fn check_usable(database: &Path, keys: &Keys) -> Result<(), Error> {
    let mut connection = &StoreConnection::open(database)?;
    let reads = Reads(DbBackend::Sqlite);
    for (name, value) in now(connection.select(reads.meta(&[CLUSTER_ROW, MINIMUM_VERSION_ROW])))? {
        if name == MINIMUM_VERSION_ROW && value.parse().ok() > Some(SCHEMA_VERSION) {
            return Err(Error::Refused("it was written by a newer release".into()));
        }
        if let Some(why) = record::explain(&value) {
            return Err(Error::Refused(why));
        }
    }
    Encrypted::check_with(keys, |system| {
        now(connection.select(reads.dead_letters((system, ""), "", KEYS_MAX)))
    })
}
