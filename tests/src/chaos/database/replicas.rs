//! Queries for a replicated database: which member is active, which accepts writes, and whether replication is healthy.

use futures::future::{join_all, select_all};

use super::{Database, Engine, POLL_INTERVAL, START_TIMEOUT, server::Server};
use crate::{chaos::Error, net::Port};

/// Creates a table outside the store, which is used to probe whether a member accepts writes.
pub(super) const CREATE_PROBES: &str =
    "CREATE SCHEMA probes; CREATE TABLE probes.writes (id SERIAL PRIMARY KEY, port INT)";

/// The `wsrep_local_state` of a member of Galera that has caught up.
const SYNCED: u64 = 4;

/// Returns a query for the sum of the named MariaDB status variables.
fn status(names: &str) -> String {
    format!(
        "SELECT sum(variable_value) FROM information_schema.global_status \
         WHERE variable_name IN ({names})"
    )
}

impl Database {
    /// Fails unless all members are replicating, so that the database can survive the loss of any one.
    pub(super) async fn check_replication(&self) -> Result<(), Error> {
        let whole = if self.engine == Engine::Galera {
            self.count_at_each(&status("'wsrep_local_state'")).await == [SYNCED; 3]
        } else {
            let standbys = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'";
            // Ask Patroni as well as PostgreSQL. Patroni promotes only a standby that etcd lists as synchronous, and
            // etcd is updated later than PostgreSQL's own status.
            let named = join_all(self.servers.iter().map(Server::is_synchronous));
            self.count_at_each(standbys).await.contains(&2) && named.await.contains(&true)
        };
        whole.then_some(()).ok_or_else(|| Error::failed("not all members are replicating"))
    }

    /// Returns the primary. For Galera, this is the member with the most local commits since it started.
    pub(super) async fn primary(&self) -> Result<&Server, Error> {
        let at = match self.engine {
            Engine::Patroni => {
                let question = "SELECT (NOT pg_is_in_recovery())::int";
                let primary = async |server: &Server| matches!(server.count(question).await, Ok(1));
                return self.first(None, primary).await;
            }
            Engine::Galera => {
                let commits = self.commits().await;
                (0..commits.len()).max_by_key(|at| commits[*at]).unwrap_or(0)
            }
            Engine::Postgres | Engine::Mariadb | Engine::Mysql => 0,
        };
        Ok(&self.servers[at])
    }

    /// Returns the port of the primary, whose loss affects the nodes most.
    ///
    /// # Errors
    /// Fails if there is no primary.
    pub async fn primary_port(&self) -> Result<Port, Error> {
        Ok(self.primary().await?.port)
    }

    /// Waits until a member other than `dead` acknowledges a write.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_until_writable(&self, dead: Port) -> Result<(), Error> {
        let write = format!("INSERT INTO probes.writes (port) VALUES ({dead})");
        self.first(Some(dead), async |server| server.query(&write).await.is_ok()).await.map(drop)
    }

    /// Returns each Galera member's number of local commits since it started.
    pub async fn commits(&self) -> Vec<u64> {
        self.count_at_each(&status("'wsrep_local_commits'")).await
    }

    /// Returns each Galera member's number of transactions aborted by conflicts with other members since it started.
    pub async fn conflicts(&self) -> Vec<u64> {
        self.count_at_each(&status("'wsrep_local_cert_failures', 'wsrep_local_bf_aborts'")).await
    }

    /// Waits for the first server, other than `except`, that satisfies `wanted`.
    async fn first(
        &self,
        except: Option<Port>,
        wanted: impl AsyncFn(&Server) -> bool,
    ) -> Result<&Server, Error> {
        let wanted = &wanted;
        let waits = self.servers.iter().filter(|one| Some(one.port) != except).map(|server| {
            Box::pin(async move {
                while !wanted(server).await {
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                server
            })
        });
        let found = tokio::time::timeout(START_TIMEOUT, select_all(waits)).await;
        found.map(|(server, ..)| server).map_err(|_| self.failed("has no primary"))
    }
}
