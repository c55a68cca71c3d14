//! A MariaDB or MySQL server for tests: private, with full durability, gone with the process that uses it.

use std::{ops::Deref, sync::LazyLock};

use super::daemon::Daemon;

/// Which of the two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flavor {
    /// Debian's.
    MariaDb,
    /// MySQL 8.
    MySql,
}

/// A running server of `tests/scripts/mysql.sh`.
#[derive(Debug)]
pub struct Mysql(Daemon);

impl Mysql {
    /// The MariaDB that all tests of this binary share: for tests that leave it alone. Each takes a database of its own.
    #[must_use]
    pub fn mariadb() -> &'static Self {
        static SHARED: LazyLock<Mysql> = LazyLock::new(|| Mysql::start(Flavor::MariaDb));
        &SHARED
    }

    /// Starts a server of one's own, for tests that stop or kill it.
    #[must_use]
    pub fn start(flavor: Flavor) -> Self {
        Self::with(flavor, &[])
    }

    /// The same, offering TLS with the certificates of [`Daemon::file`].
    #[must_use]
    pub fn start_tls(flavor: Flavor) -> Self {
        Self::with(flavor, &["tls"])
    }

    /// Starts a member of a Galera cluster: of a new one, or of that of another member.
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

    /// The address of a new, empty database.
    #[must_use]
    pub fn database(&self) -> String {
        let (name, url) = self.next_database();
        self.sql(&format!("CREATE DATABASE {name}"));
        url
    }

    /// Runs statements as the administrator and returns what they print, without decoration.
    pub fn sql(&self, statements: &str) -> String {
        self.order("sql", &[statements])
    }
}

impl Deref for Mysql {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.0
    }
}
