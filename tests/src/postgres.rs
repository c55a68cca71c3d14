//! A PostgreSQL server for tests: private, with full durability, gone with the process that uses it.

use std::{ops::Deref, path::PathBuf, process::Command, sync::LazyLock};

use super::daemon::{Daemon, output, script};

/// A running server of `tests/scripts/postgres.sh`.
#[derive(Debug)]
pub struct Postgres(Daemon);

impl Postgres {
    /// The server that all tests of this binary share: for tests that leave it alone. Each takes a database of its own.
    #[must_use]
    pub fn shared() -> &'static Self {
        static SHARED: LazyLock<Postgres> = LazyLock::new(Postgres::start);
        &SHARED
    }

    /// Starts a server of one's own, for tests that stop or kill it.
    #[must_use]
    pub fn start() -> Self {
        Self(Daemon::run(&["postgres.sh"], &[]))
    }

    /// The same, offering TLS with the certificates of [`Daemon::file`].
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

    /// The address of a new, empty database.
    #[must_use]
    pub fn database(&self) -> String {
        let (name, url) = self.next_database();
        self.sql(&format!("CREATE DATABASE {name} TEMPLATE template0"));
        url
    }

    /// Runs statements in the server's first database and returns what they print, without decoration.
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

/// Runs statements in a database and returns what they print, without decoration.
///
/// # Panics
/// If a statement fails.
pub fn sql(url: &str, statements: &str) -> String {
    static PROGRAMS: LazyLock<PathBuf> =
        LazyLock::new(|| output(script(&["postgres.sh"]).arg("programs")).into());
    let mut psql = Command::new(PROGRAMS.join("psql"));
    output(psql.args(["-v", "ON_ERROR_STOP=1", "-qAtX", "-c", statements, url]))
}
