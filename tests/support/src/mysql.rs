//! A private MariaDB or MySQL server for tests, with full durability. It stops when the test process exits.

use std::{ops::Deref, sync::LazyLock};

use crate::daemon::Daemon;

/// The kind of server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavor {
    /// MariaDB from Debian's packages.
    MariaDb,
    /// MySQL 8.
    MySql,
}

/// A running server, managed by `tests/scripts/mysql.sh`.
#[derive(Debug)]
pub struct Mysql(Daemon);

impl Mysql {
    /// Returns the MariaDB server that all tests of this binary share. Tests must not stop it, and each uses its own
    /// database.
    #[must_use]
    pub fn mariadb() -> &'static Self {
        static SHARED: LazyLock<Mysql> = LazyLock::new(|| Mysql::start(Flavor::MariaDb));
        &SHARED
    }

    /// Starts a dedicated server, for tests that stop or kill it.
    #[must_use]
    pub fn start(flavor: Flavor) -> Self {
        Self::with(flavor, &[])
    }

    /// Starts a dedicated server with TLS. See [`Daemon::file`] for the certificates.
    #[must_use]
    pub fn start_tls(flavor: Flavor) -> Self {
        Self::with(flavor, &["tls"])
    }

    /// Starts a Galera member that joins the cluster of `beside`, or bootstraps a new cluster.
    #[must_use]
    pub fn galera(beside: Option<&Self>) -> Self {
        Self::with(
            Flavor::MariaDb,
            &["galera", &beside.map(|other| other.file("")).unwrap_or_default()],
        )
    }

    fn with(flavor: Flavor, how: &[&str]) -> Self {
        match flavor {
            Flavor::MariaDb => Self(Daemon::run(&["mysql.sh", "mariadb"], how)),
            Flavor::MySql => Self(Daemon::run(&["mysql.sh", "mysql"], how)),
        }
    }

    /// Creates an empty database and returns its URL.
    #[must_use]
    pub fn database(&self) -> String {
        let (name, url) = self.next_database();
        self.sql(&format!("CREATE DATABASE {name}"));
        url
    }

    /// Runs statements as the administrator, and returns their output without headers.
    pub fn sql(&self, statements: &str) -> String {
        self.run_command("sql", &[statements])
    }
}

impl Deref for Mysql {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.0
    }
}
