//! The kinds of shared databases under test, and helpers that create an empty database of each kind.

use std::{
    ops::Deref,
    sync::{
        LazyLock, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use super::{
    Postgres,
    daemon::Daemon,
    mysql_server::{Flavor, Mysql},
    name, server,
};

static POOLER: LazyLock<Daemon> = LazyLock::new(|| Postgres::shared().pooler("transaction"));
static MYSQL: LazyLock<Mysql> = LazyLock::new(|| Mysql::start(flavor()));
static GALERA: LazyLock<[Mysql; 2]> = LazyLock::new(|| {
    let first = Mysql::galera(None);
    let second = Mysql::galera(Some(&first));
    [first, second]
});
/// Databases of finished tests, kept for reuse. Emptying their tables is much faster than creating them.
static SPARE: Mutex<Vec<(Kind, String)>> = Mutex::new(vec![]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Postgres,
    /// PostgreSQL with `isolation=serializable`.
    Serializable,
    /// PostgreSQL that reports the version of CockroachDB, and therefore gets its statements.
    AsCockroach,
    /// The same for YugabyteDB.
    AsYugabyte,
    /// PostgreSQL behind PgBouncer in transaction mode.
    Pooled,
    /// MariaDB or MySQL, as selected by [`flavor`].
    MySql,
    /// A Galera cluster, in which consecutive nodes connect to different members.
    Galera,
}

/// Returns MariaDB, or MySQL if `CALLBOARD_TEST_MYSQL` is set.
pub(super) fn flavor() -> Flavor {
    std::env::var_os("CALLBOARD_TEST_MYSQL").map_or(Flavor::MariaDb, |_| Flavor::MySql)
}

impl Kind {
    /// Starts a dedicated server.
    pub(super) fn start(self) -> Box<dyn Deref<Target = Daemon> + Send + Sync> {
        match self {
            Self::MySql => Box::new(Mysql::start(flavor())),
            _ => Box::new(Postgres::start()),
        }
    }

    /// Returns a database without rows.
    pub(crate) fn database(self) -> Database {
        let spare = SPARE.lock().expect("a list").extract_if(.., |(kind, _)| *kind == self).next();
        let mut database = spare.map_or_else(|| self.empty_database(), |(_, url)| self.at(url));
        database.is_reused = true;
        let schema = if self.mysql().is_some() { name(&database) } else { "public" };
        let tables = database.sql(&format!(
            "SELECT table_name FROM information_schema.tables WHERE table_schema = '{schema}' \
             AND table_name <> 'seaql_migrations'"
        ));
        let empty = |table| match table {
            "store_meta" => "DELETE FROM store_meta WHERE name = 'cluster_id';".to_owned(),
            _ => format!("DELETE FROM {table};"),
        };
        database.sql(&format!("BEGIN; {} COMMIT", tables.lines().map(empty).collect::<String>()));
        database
    }

    /// Returns a database without tables.
    pub(super) fn empty_database(self) -> Database {
        let url = self.mysql().map_or_else(|| Postgres::shared().database(), Mysql::database);
        self.at(match self {
            Self::Postgres | Self::Galera => url,
            Self::AsCockroach => imitate(url, include_str!("distributed/cockroach.sql")),
            Self::AsYugabyte => imitate(url, include_str!("distributed/yugabyte.sql")),
            Self::Serializable => format!("{url}?isolation=serializable"),
            Self::Pooled => {
                url.replace(Postgres::shared().host(), POOLER.host()) + "?pool_mode=transaction"
            }
            // TLS is off, because the test proxy has to inspect the traffic.
            Self::MySql => format!("{url}?sslmode=disable"),
        })
    }

    fn at(self, url: String) -> Database {
        Database { kind: self, url, is_reused: false, opened: AtomicUsize::new(0) }
    }

    fn mysql(self) -> Option<&'static Mysql> {
        match self {
            Self::MySql => Some(&MYSQL),
            Self::Galera => Some(&GALERA[0]),
            Self::Postgres
            | Self::Serializable
            | Self::AsCockroach
            | Self::AsYugabyte
            | Self::Pooled => None,
        }
    }
}

/// Runs a script whose functions replace those of `pg_catalog`.
fn imitate(url: String, script: &str) -> String {
    server::sql(
        &url,
        &format!("ALTER DATABASE {} SET search_path = public, pg_catalog; {script}", name(&url)),
    );
    url
}

/// A test database. It dereferences to its URL.
pub(crate) struct Database {
    kind: Kind,
    url: String,
    is_reused: bool,
    opened: AtomicUsize,
}

impl Database {
    pub(super) fn sql(&self, statements: &str) -> String {
        match self.kind.mysql() {
            Some(server) => server.sql(&format!("USE {}; {statements}", name(self))),
            None => server::sql(self.split('?').next().expect("a URL"), statements),
        }
    }

    /// Returns the database's URL. For Galera, it alternates between the two members.
    pub(crate) fn at_next_host(&self) -> String {
        match (self.kind, self.opened.fetch_add(1, Ordering::Relaxed) % 2) {
            (Kind::Galera, 1) => self.replace(GALERA[0].host(), GALERA[1].host()),
            _ => self.url.clone(),
        }
    }
}

impl Deref for Database {
    type Target = str;

    fn deref(&self) -> &str {
        &self.url
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if self.is_reused && !std::thread::panicking() {
            SPARE.lock().expect("a list").push((self.kind, self.url.clone()));
        }
    }
}
