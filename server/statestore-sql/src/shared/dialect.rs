//! The interface that each kind of database implements.

use std::{
    collections::HashMap,
    fmt::{self, Debug},
    io::{self, ErrorKind},
    time::Duration,
};

use async_trait::async_trait;
use callboard_statestore::{ActorCommit, Error};
use callboard_types::ShardId;
use sea_orm::{ConnectOptions, DbBackend, Statement};

use super::{
    address::Modes,
    fence_versions::FenceVersion,
    lookup::{Lookup, RangeRead},
};
use crate::{
    columns::Row,
    health::is_conversion_error,
    plan::CommitPlan,
    rows::{Cell, Rows, Write},
};

/// A kind of database.
#[async_trait]
pub(crate) trait Dialect: Debug + Send + Sync {
    fn backend(&self) -> DbBackend;

    /// Connects to one host, configures the session, and reads the settings back to verify them.
    async fn connect(&self, target: &Target) -> Result<Box<dyn Session>, ConnectError>;

    /// Returns sea-orm's connection options for the same host, for backups, restores and migrations. Their duration
    /// depends on the amount of data, so the time limits of the server, the database and the role are turned off.
    fn pool(&self, target: &Target) -> ConnectOptions;

    /// Classifies an error that occurred during a migration.
    fn classify_migration_error(&self, error: &sqlx::Error) -> Error;
}

/// One database connection. After cancelling one of these methods, the caller must drop the session, because the
/// response could still arrive.
#[async_trait]
pub(crate) trait Session: Debug + Send {
    /// Returns an id that changes when the primary changes. All members of a multi-primary database return the same id.
    fn primary(&self) -> u64;

    /// Returns the server's timeline, or `None` if the server does not report one.
    fn timeline(&self) -> Option<Timeline> {
        None
    }

    /// Returns true if other servers accept writes too, and do not see this server's row locks.
    fn is_multi_primary(&self) -> bool {
        false
    }

    /// Returns true if the operating system closes the connection when its server stops responding.
    fn has_keepalive(&self) -> bool {
        false
    }

    /// Returns true if the connection goes through a pooler that reserves a server connection for it until it is closed.
    fn occupies_pooler_slot(&self) -> bool {
        false
    }

    /// Waits until all data that is visible on the server is as durable as an acknowledged commit.
    async fn confirm(&mut self) -> Result<(), Failure>;

    /// Keeps other nodes from changing the schema until the session ends.
    async fn lock_schema(&mut self) -> Result<(), Failure>;

    async fn begin(&mut self, kind: Transaction) -> Result<(), Failure>;

    async fn commit(&mut self) -> Result<(), CommitError>;

    /// Returns true if the session supports [`commit_single_statement`](Self::commit_single_statement).
    fn has_single_statement_commit(&self) -> bool {
        false
    }

    /// Writes and commits a whole plan in one round trip, outside any transaction. The plan's writes must be independent
    /// of their order, and use at most one spill table.
    ///
    /// Returns false, and writes nothing, if a fence row has changed or the spill table was emptied. Fails as a whole if an
    /// actor has an unexpected revision.
    async fn commit_single_statement(
        &mut self,
        _fences: &[(ShardId, FenceVersion)],
        _plan: &CommitPlan<'_>,
    ) -> Result<bool, CommitError> {
        Ok(false)
    }

    async fn roll_back(&mut self) -> Result<(), Failure>;

    /// Runs a statement that sea-orm has built.
    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Failure>;

    async fn write(&mut self, write: &Write<'_>) -> Result<(), Failure>;

    async fn look_up(&mut self, lookup: Lookup, keys: &Rows<'_>) -> Result<Vec<Row>, Failure>;

    async fn read_range(
        &mut self,
        read: RangeRead,
        cells: &[Cell<'_>],
    ) -> Result<Vec<Row>, Failure>;

    /// Empties a spill table whose packs all end before a time, or deletes `limit` of them. Returns true if it is empty.
    async fn empty_spill_table(
        &mut self,
        slot: usize,
        before: i64,
        limit: i64,
    ) -> Result<bool, Failure>;

    /// Writes the rows of the actors whose stored revision is the expected one. `items` must be sorted by id. Returns
    /// whether each row was written.
    async fn write_actors(&mut self, items: &[&ActorCommit]) -> Result<Vec<bool>, Failure>;

    /// Closes the connection gracefully.
    async fn close(self: Box<Self>);
}

/// The purpose of a transaction, which determines its settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transaction {
    /// Writes rows by key, within the session's time limits.
    Write,
    /// Like `Write`, but also reads the first rows of long ranges, which the planner must do in index order.
    Maintenance,
    /// Reads ranges from one snapshot of the primary. It locks no rows, so it may last as long as a query.
    Snapshot,
}

/// A primary's position in its database's failover history.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeline {
    /// An id that a primary shares with its standbys. A major upgrade changes it and restarts `number`.
    pub(crate) system: u64,
    /// A counter that increases with each promotion.
    pub(crate) number: u32,
}

/// One host and the settings for connecting to it. Does not implement `Debug`, because the URL contains the password.
pub(crate) struct Target {
    /// The URL in the driver's format.
    pub(crate) url: String,
    pub(crate) modes: Modes,
    /// The server-side time limit for a statement, a lock wait or an idle transaction.
    pub(crate) statement_timeout: Duration,
    /// How long a server may stay silent before it counts as dead.
    pub(crate) lease: Duration,
    /// True for a store's first connection, when the schema may not exist yet.
    pub(crate) is_first: bool,
}

/// Pairs of a rustls error name and advice on how to fix the error. The first two errors surprise operators, because
/// libpq accepts those certificates.
const CERTIFICATE_ADVICE: [(&str, &str); 3] = [
    (
        "UnsupportedCertVersion",
        ". The server's certificate or the client certificate (sslcert) has X.509 version 1, but the node needs \
         version 3. Sign that certificate again with an extension: add -extfile FILE to `openssl x509 -req`, where \
         FILE has the line subjectAltName=DNS:HOST",
    ),
    (
        "CaUsedAsEndEntity",
        ". The server's certificate is marked as a CA. Create it again with `openssl req -x509 -addext \
         basicConstraints=critical,CA:FALSE -addext subjectAltName=DNS:HOST`, or sign a separate certificate for \
         the server",
    ),
    (
        "UnknownIssuer",
        ". No trusted CA signed the server's certificate. Set sslrootcert to the CA's certificate file. For a public \
         CA, install the system's CA certificates (the package ca-certificates)",
    ),
];

/// The reason why a database host cannot be used.
#[derive(Debug)]
pub(crate) enum ConnectError {
    /// The host is unavailable, possibly only briefly.
    Unavailable(String),
    /// The host does not accept writes.
    Standby(String),
    /// The host rejected an encrypted connection, or the node rejected the host's certificate.
    Tls(String),
    /// A permanent error that an operator must fix.
    Refused(String),
}

impl ConnectError {
    /// Classifies an I/O error of a connection attempt.
    pub(crate) fn io(error: &io::Error) -> Self {
        match error.kind() {
            // This is how rustls reports a failed handshake.
            ErrorKind::InvalidData => Self::tls(
                &error.to_string(),
                ". Check sslrootcert and sslcert, and that the host name matches the certificate",
            ),
            _ => Self::Unavailable(error.to_string()),
        }
    }

    /// Builds the error for a failed handshake, with advice. It matches on text, because the driver passes on only the
    /// text of rustls's errors.
    pub(crate) fn tls(why: &str, general_advice: &str) -> Self {
        let entry = CERTIFICATE_ADVICE.iter().find(|(error, _)| why.contains(error));
        let advice = entry.map_or(general_advice, |(_, advice)| advice);
        Self::Tls(format!("TLS failed: {why}{advice}"))
    }

    pub(crate) fn why(&self) -> &str {
        let (Self::Unavailable(why) | Self::Standby(why) | Self::Tls(why) | Self::Refused(why)) =
            self;
        why
    }
}

impl From<Failure> for ConnectError {
    fn from(failure: Failure) -> Self {
        match failure.into_error() {
            Error::Unavailable(why) | Error::OutcomeUnknown(why) => Self::Unavailable(why),
            Error::Rejected(why) | Error::Fatal(why) | Error::Refused(why) => Self::Refused(why),
        }
    }
}

/// How a statement failed.
///
/// A failure tells the caller whether anything was changed, whether the connection is still usable, and whether the
/// node still owns the rows that it writes. The node stops only if it has lost that ownership. Bad data in a request
/// can never stop it.
#[derive(Debug)]
pub(crate) enum Failure {
    /// The server rejected the statement. The connection is still usable.
    Server(Error),
    /// The transaction conflicted with another one. Retrying it from the start will probably succeed.
    Conflict(String),
    /// The connection is lost. Uncommitted work is rolled back, but a COMMIT that was in flight may have been applied.
    Lost(String),
}

impl Failure {
    /// Classifies a driver error that did not come from the server.
    pub(crate) fn from_driver_error(error: &sqlx::Error) -> Self {
        match is_conversion_error(error) {
            true => Error::Rejected(error.to_string()).into(),
            false => Self::Lost(format!("the connection to the database was lost: {error}")),
        }
    }

    /// Creates a transient failure from a summary and the server's message.
    pub(crate) fn transient(what: &str, text: &str) -> Self {
        Error::Unavailable(format!("{what}: {text}")).into()
    }

    /// Creates the fatal error for a duplicate key. Only a shard's owner assigns its sequence numbers, so a duplicate
    /// means that there is a second writer.
    pub(crate) fn duplicate_key(text: &str) -> Self {
        Error::Fatal(format!("another process is writing the rows of this node's shards: {text}"))
            .into()
    }

    /// Makes the failure of a COMMIT retryable. Use this only if the commit was not applied or is idempotent.
    pub(crate) fn into_retryable(self) -> Self {
        match self {
            Self::Server(_) => Self::Lost(self.to_string()),
            passing => passing,
        }
    }

    /// Converts the failure to a store error, for a request that committed nothing.
    pub(crate) fn into_error(self) -> Error {
        match self {
            Self::Server(error) => error,
            Self::Conflict(why) => Error::Unavailable(format!("the database is busy: {why}")),
            Self::Lost(why) => Error::Unavailable(why),
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Conflict(why)
            | Self::Lost(why)
            | Self::Server(Error::Unavailable(why) | Error::Rejected(why)) => f.write_str(why),
            Self::Server(error) => write!(f, "{error}"),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Server(error)
    }
}

/// How a COMMIT or a single-statement commit failed.
#[derive(Debug)]
pub(crate) enum CommitError {
    /// The server reported that it did not commit.
    RolledBack(Failure),
    /// The commit may or may not have been applied.
    Unknown(Failure),
}

/// The settings that a server reports for itself and for a session, by name.
#[derive(Debug)]
pub(crate) struct ServerSettings(pub(crate) HashMap<String, String>);

impl ServerSettings {
    /// Returns a setting's value, or an empty string if the server does not have the setting.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Rejects a session in which a setting did not take effect.
    pub(crate) fn check_applied(&self, name: &str, value: &str) -> Result<(), ConnectError> {
        let actual = self.get(name);
        if actual.eq_ignore_ascii_case(value) {
            return Ok(());
        }
        Err(ConnectError::Refused(format!(
            "the database session's setting {name} is \"{actual}\" after it was set to \"{value}\": a pooler or \
             proxy drops settings that the node relies on. Give each connection its own session; see \
             docs/databases.md"
        )))
    }

    /// Rejects a server whose durability setting is not one of `values`. The error recommends the first value, followed
    /// by the advice in `or`.
    pub(crate) fn check_durable(
        &self,
        name: &str,
        values: &[&str],
        or: &str,
    ) -> Result<(), ConnectError> {
        let actual = self.get(name);
        if values.contains(&actual) {
            return Ok(());
        }
        Err(ConnectError::Refused(format!(
            "the server runs with {name}={actual} and would lose acknowledged commits in a power failure. Set \
             {name} to {}{or}",
            values[0]
        )))
    }
}

/// The alternative fix to suggest for a weak disk sync setting.
pub(crate) const OR_STORAGE_SYNCS: &str = ". Alternatively, if the server's storage makes every commit durable by \
    itself, add storage_syncs=true to store.url";

/// Creates the table that serves as the schema lock on databases without named locks. A session takes the lock by
/// inserting the table's only row, and never commits it.
pub(crate) const SCHEMA_LOCK_TABLE: &str =
    "CREATE TABLE IF NOT EXISTS schema_lock (id bigint PRIMARY KEY)";
