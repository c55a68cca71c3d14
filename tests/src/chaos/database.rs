//! The database of a chaos run: one or three servers. Each has its own address and can be killed like any other
//! process.

mod postgres;
mod replicas;
mod server;

use std::time::Duration;

use callboard_types::Millis;
use futures::future::join_all;

use self::server::Server;
use super::{Error, Options, disk::Disk, testbed::DATABASE};
use crate::net::{self, Namespace, Port};

/// The database user of the nodes.
const USER: &str = "callboard";

/// The name of the nodes' database.
const STORE: &str = "callboard_store";

/// The switch ports of a replicated database's members.
const MEMBERS: [Port; 3] = [DATABASE, DATABASE + 1, DATABASE + 2];

/// The switch port of Patroni's etcd.
const ETCD: Port = DATABASE + 3;

/// The startup timeout, which covers initializing the data, replaying the log, or copying another member.
const START_TIMEOUT: Duration = Duration::from_secs(240);

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The kind of database.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Engine {
    /// One PostgreSQL server.
    Postgres,
    /// One MariaDB server.
    Mariadb,
    /// One MySQL server.
    Mysql,
    /// Three PostgreSQL servers under Patroni, one of them a synchronous standby.
    #[value(skip)]
    Patroni,
    /// Three MariaDB servers that all accept writes.
    #[value(skip)]
    Galera,
}

impl Engine {
    /// Returns the switch ports that this engine needs.
    pub fn ports(self) -> impl Iterator<Item = Port> {
        self.members().iter().copied().chain((self == Self::Patroni).then_some(ETCD))
    }

    fn members(self) -> &'static [Port] {
        if self.is_replicated() { &MEMBERS } else { &[DATABASE] }
    }

    fn is_replicated(self) -> bool {
        matches!(self, Self::Patroni | Self::Galera)
    }

    fn is_postgres(self) -> bool {
        matches!(self, Self::Postgres | Self::Patroni)
    }

    fn tcp_port(self) -> u16 {
        if self.is_postgres() { 5432 } else { 3306 }
    }
}

/// A database with all its servers.
#[derive(Debug)]
pub struct Database {
    engine: Engine,
    servers: Vec<Server>,
    etcd: Option<Server>,
    disk: Option<Disk>,
    /// True once the database has responded for the first time.
    initialized: bool,
}

impl Database {
    /// Creates a database in the run's directory, and starts it in the namespaces of [`Engine::ports`].
    ///
    /// # Errors
    /// Fails if the database is not installed or does not start.
    pub async fn create(
        options: &Options,
        place: impl Fn(Port) -> Result<Namespace, Error>,
    ) -> Result<Self, Error> {
        let engine = options.database;
        let folder = |port| options.folder.join(format!("database-{port}"));
        let disk = options.small_database_disk.then(|| Disk::create(&folder(DATABASE), false));
        let server = |port| Server::new(engine, port, place(port)?, &folder(port));
        let mut database = Self {
            engine,
            initialized: false,
            disk: disk.transpose()?,
            servers: engine.members().iter().copied().map(server).collect::<Result<_, _>>()?,
            etcd: (engine == Engine::Patroni).then(|| server(ETCD)).transpose()?,
        };
        database.start().await?;
        database.initialized = true;
        let primary = database.primary().await?;
        primary.query(&format!("CREATE DATABASE {STORE}")).await?;
        if !engine.is_postgres() {
            primary.query(&format!("CREATE USER {USER}; GRANT ALL ON {STORE}.* TO {USER}")).await?;
        }
        if engine.is_replicated() {
            primary.query(replicas::CREATE_PROBES).await?;
        }
        Ok(database)
    }

    /// Returns the store URL for a node. Each node lists a different member first.
    #[must_use]
    pub fn url(&self, node: Port) -> String {
        let host = |port: &Port| format!("{}:{}", net::address(*port), self.engine.tcp_port());
        let mut hosts: Vec<_> = self.engine.members().iter().map(host).collect();
        hosts.rotate_left(usize::from(node - 1) % self.servers.len());
        let (scheme, options) = match self.engine {
            Engine::Postgres => ("postgres", ""),
            Engine::Patroni => ("postgres", "?target_session_attrs=read-write"),
            Engine::Mariadb | Engine::Mysql | Engine::Galera => ("mysql", "?sslmode=disable"),
        };
        format!("{scheme}://{USER}@{}/{STORE}{options}", hosts.join(","))
    }

    /// Fills the database's disk, and returns the disk.
    ///
    /// # Errors
    /// Fails unless [`Options::small_database_disk`] is set.
    pub async fn fill_disk(&self) -> Result<&Disk, Error> {
        let disk = self
            .disk
            .as_ref()
            .ok_or_else(|| Error::failed("the database's disk is too large to fill"))?;
        if self.engine.is_postgres() {
            // On a full disk, PostgreSQL exits at its next checkpoint or WAL segment. Postpone both, so that it has
            // time to report the error.
            self.servers[0].query("SELECT pg_switch_wal(); CHECKPOINT").await?;
        }
        disk.fill().map(|()| disk)
    }

    /// Starts the servers that are not running, without waiting until they are ready.
    ///
    /// # Errors
    /// Fails if a server cannot be spawned.
    pub fn launch(&mut self) -> Result<(), Error> {
        if let Some(etcd) = &mut self.etcd {
            etcd.launch("etcd", &[])?;
        }
        let (kind, peers): (_, &[Port]) = match self.engine {
            Engine::Postgres => ("postgres", &[]),
            Engine::Mariadb => ("mariadb", &[]),
            Engine::Mysql => ("mysql", &[]),
            Engine::Patroni => ("patroni", &[ETCD]),
            Engine::Galera => ("galera", &MEMBERS),
        };
        self.servers.iter_mut().try_for_each(|server| server.launch(kind, peers))
    }

    /// Starts the servers that are not running, and waits until all of them respond and replicate.
    ///
    /// # Errors
    /// Fails if the database is not ready in time.
    pub async fn start(&mut self) -> Result<(), Error> {
        let give_up = super::now() + START_TIMEOUT;
        loop {
            // Leftovers of a killed server can make a new server exit immediately, so launch again on every iteration.
            self.launch()?;
            let (ready, pause) = match self.engine.is_replicated() {
                true => (self.check_replication().await, POLL_INTERVAL * 5),
                false => (self.servers[0].query("SELECT 1").await.map(drop), POLL_INTERVAL),
            };
            match ready {
                Ok(()) => return Ok(()),
                Err(error) if super::now() > give_up => {
                    return Err(self.failed(&format!("did not start: {error}")));
                }
                Err(_) => tokio::time::sleep(pause).await,
            }
            if !self.initialized && !self.servers[0].process.is_running()? {
                return Err(self.failed(
                    "could not be created; use the scripts in tests/scripts to install it",
                ));
            }
        }
    }

    fn failed(&self, what: &str) -> Error {
        let logs: Vec<_> = self.servers.iter().map(|server| server.process.log_tail()).collect();
        Error::failed(format!("the database {what}; the end of its log:\n{}", logs.join("\n\n")))
    }

    /// Kills the server at a port with SIGKILL.
    ///
    /// # Errors
    /// Fails if the process does not exit.
    pub async fn kill(&mut self, port: Port) -> Result<(), Error> {
        self.servers[usize::from(port - DATABASE)].process.kill().await
    }

    /// Stops a single-server database without waiting for its sessions.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent.
    pub async fn stop(&mut self) -> Result<bool, Error> {
        self.servers[0].stop().await
    }

    /// Returns the number of transactions that the paused process at `party` has open on the responding servers. A
    /// single-statement commit ends without the process, so it counts if it ended after `paused_at`.
    pub async fn transactions_of(&self, party: Port, Millis(paused_at): Millis) -> u64 {
        let address = net::address(party);
        let question = if self.engine.is_postgres() {
            format!(
                "SELECT count(*) FROM pg_stat_activity WHERE client_addr = '{address}' AND (xact_start IS NOT NULL \
                 OR query LIKE 'WITH guard %' AND state_change >= to_timestamp({paused_at} / 1000.0))"
            )
        } else {
            // Sleep first, because InnoDB refreshes `innodb_trx` only if the table has not been read for 0.1 s.
            format!(
                "DO SLEEP(0.1); SELECT count(*) FROM information_schema.innodb_trx \
                 JOIN information_schema.processlist ON id = trx_mysql_thread_id \
                 WHERE host LIKE '{address}:%'"
            )
        };
        self.count_at_each(&question).await.into_iter().sum()
    }

    /// Runs a counting query on each server. A server that does not respond yields 0.
    async fn count_at_each(&self, question: &str) -> Vec<u64> {
        let counts = join_all(self.servers.iter().map(|server| server.count(question))).await;
        counts.into_iter().map(Result::unwrap_or_default).collect()
    }
}
