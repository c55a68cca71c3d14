//! A private PostgreSQL server for tests, with full durability. It stops when the test process exits.

use std::{ops::Deref, path::PathBuf, process::Command, sync::LazyLock};

use crate::daemon::{Daemon, output, script};

/// A running server, managed by `tests/scripts/postgres.sh`.
#[derive(Debug)]
pub struct Postgres(Daemon);

impl Postgres {
    /// Returns the server that all tests of this binary share. Tests must not stop it, and each uses its own database.
    #[must_use]
    pub fn shared() -> &'static Self {
        static SHARED: LazyLock<Postgres> = LazyLock::new(Postgres::start);
        &SHARED
    }

    /// Starts a dedicated server, for tests that stop or kill it.
    #[must_use]
    pub fn start() -> Self {
        Self(Daemon::run(&["postgres.sh"], &[]))
    }

    /// Starts a dedicated server with TLS. See [`Daemon::file`] for the certificates.
    #[must_use]
    pub fn start_tls() -> Self {
        Self(Daemon::run(&["postgres.sh"], &["tls"]))
    }

    /// Starts a standby of this server.
    #[must_use]
    pub fn standby(&self) -> Self {
        Self(Daemon::run(&["postgres.sh"], &["standby", self.url()]))
    }

    /// Starts PgBouncer in front of this server, in `session` or `transaction` mode.
    #[must_use]
    pub fn pooler(&self, mode: &str) -> Daemon {
        Daemon::run(&["pgbouncer.sh"], &[mode, self.host()])
    }

    /// Creates an empty database and returns its URL.
    #[must_use]
    pub fn database(&self) -> String {
        let (name, url) = self.next_database();
        self.sql(&format!("CREATE DATABASE {name} TEMPLATE template0"));
        url
    }

    /// Runs statements in the server's initial database, and returns their output without headers.
    pub fn sql(&self, statements: &str) -> String {
        sql(self.url(), statements)
    }
}

impl Deref for Postgres {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.0
    }
}

/// Runs statements in the database at `url`, and returns their output without headers.
///
/// # Panics
/// Panics if a statement fails.
pub fn sql(url: &str, statements: &str) -> String {
    static PROGRAMS: LazyLock<PathBuf> =
        LazyLock::new(|| output(script(&["postgres.sh"]).arg("programs")).into());
    let mut psql = Command::new(PROGRAMS.join("psql"));
    output(psql.args(["-v", "ON_ERROR_STOP=1", "-qAtX", "-c", statements, url]))
}
