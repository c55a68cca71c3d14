//! Options for opening a shared database.

use std::{fmt, time::Duration};

use callboard_statestore::Error;
use callboard_types::limits;

use super::address::Family;
use crate::queries::EXTRA_CONNECTIONS;

/// The default number of write connections. Concurrent writers share the database's log flushes, and four saturate a
/// typical disk.
const WRITERS: usize = 4;
/// The maximum number of write connections. The data plane tracks them in a 64-bit set.
const WRITERS_MAX: usize = 64;
/// The default number of read connections. With two, a long listing does not delay activations.
const READERS: usize = 2;
const READERS_MAX: usize = 64;
/// The lowest limit: one connection each for writes, reads and the mark, and two for queries.
const CONNECTIONS_MIN: usize = 5;
/// The default limit behind a pooler in session mode. Three nodes and a backup then fit into PgBouncer's default pool of 20.
const CONNECTIONS_BEHIND_POOLER: usize = 6;
/// The lowest limit that leaves a connection for a second reader.
const CONNECTIONS_FOR_TWO_READERS: usize = 9;
/// The control plane's default lease.
const LEASE: Duration = Duration::from_millis(2_000);
/// The minimum lease. Timeouts are derived from the lease, and shorter ones would abort healthy statements.
const LEASE_MIN: Duration = Duration::from_millis(250);

/// The location and settings of a shared store, from the node's configuration.
#[derive(Clone, PartialEq, Eq)]
pub struct SharedOptions {
    /// The database URL, such as `postgres://user:password@host:port/database`. The scheme can also be `mysql://`.
    /// docs/databases.md describes multiple hosts and the parameters. The password never appears in messages.
    pub url: String,
    /// The number of write connections, from 1 to 64.
    pub writers: usize,
    /// The number of read connections, from 1 to 64.
    pub readers: usize,
    /// The number of queries that can read at once.
    pub concurrent_queries: usize,
    /// The maximum number of connections, except those of a dump. It can reduce the numbers above. With 0, there is
    /// a limit only behind a pooler in session mode.
    pub max_connections: usize,
    /// The duration of this node's lease on its shards. The server releases the locks of a stalled or partitioned node
    /// within half of this time.
    pub lease: Duration,
    /// How long outcomes are kept after a call's creation. It also determines how many outcomes expire at once.
    pub outcome_window: Duration,
}

/// The number of connections for each purpose. The mark has one more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Connections {
    pub(crate) writers: usize,
    pub(crate) readers: usize,
    pub(crate) queries: usize,
}

impl SharedOptions {
    /// Returns the default options for a database URL.
    #[must_use]
    pub fn new(url: impl Into<String>) -> Self {
        let window = u64::try_from(limits::OUTCOME_WINDOW_MS).unwrap_or(u64::MAX);
        Self {
            url: url.into(),
            writers: WRITERS,
            readers: READERS,
            concurrent_queries: limits::QUERIES_RUNNING_MAX,
            max_connections: 0,
            lease: LEASE,
            outcome_window: Duration::from_millis(window),
        }
    }

    /// Returns true if the URL is that of a shared database.
    #[must_use]
    pub fn accepts(url: &str) -> bool {
        Family::of(url).is_some()
    }

    /// Returns the server-side time limit for a statement, a lock wait or an idle transaction. It is less than half the
    /// lease.
    pub(crate) fn statement_timeout(&self) -> Duration {
        self.lease * 2 / 5
    }

    /// Divides the allowed connections among their purposes.
    pub(crate) fn connections(&self, is_behind_pooler: bool) -> Connections {
        let limit = match self.max_connections {
            0 if is_behind_pooler => CONNECTIONS_BEHIND_POOLER,
            0 => usize::MAX,
            limit => limit,
        };
        let writers = self.writers.min(limit / 2 - 1);
        let readers = match limit < CONNECTIONS_FOR_TWO_READERS {
            true => 1,
            false => self.readers.min(limit / 4),
        };
        let queries =
            (self.concurrent_queries + EXTRA_CONNECTIONS).min(limit - 1 - writers - readers);
        Connections { writers, readers, queries }
    }

    /// Validates the options.
    pub(crate) fn check(&self) -> Result<(), Error> {
        let refused = |why: String| Err(Error::Refused(why));
        if !(1..=WRITERS_MAX).contains(&self.writers) {
            return refused(format!(
                "{} writers are configured, but the number must be from 1 to {WRITERS_MAX}",
                self.writers
            ));
        }
        if !(1..=READERS_MAX).contains(&self.readers) {
            return refused(format!(
                "{} readers are configured, but the number must be from 1 to {READERS_MAX}",
                self.readers
            ));
        }
        if (1..CONNECTIONS_MIN).contains(&self.max_connections) {
            return refused(format!(
                "store.max_connections is {}, but a node needs at least {CONNECTIONS_MIN} connections",
                self.max_connections
            ));
        }
        if self.lease < LEASE_MIN {
            return refused(format!(
                "a lease of {} ms is too short: the timeout for database statements is less than half of the \
                 lease, so the lease must be at least {} ms",
                self.lease.as_millis(),
                LEASE_MIN.as_millis()
            ));
        }
        Ok(())
    }
}

impl fmt::Debug for SharedOptions {
    /// Omits the URL, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedOptions")
            .field("writers", &self.writers)
            .field("readers", &self.readers)
            .field("concurrent_queries", &self.concurrent_queries)
            .field("max_connections", &self.max_connections)
            .field("lease", &self.lease)
            .field("outcome_window", &self.outcome_window)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_limit_is_kept_and_leaves_a_connection_for_each_purpose() {
        for max_connections in CONNECTIONS_MIN..40 {
            let options = SharedOptions { max_connections, ..SharedOptions::new("") };
            let Connections { writers, readers, queries } = options.connections(true);
            assert!(writers >= 1 && readers >= 1 && queries >= 2, "{max_connections}");
            let most = 1 + WRITERS + READERS + options.concurrent_queries + EXTRA_CONNECTIONS;
            assert_eq!(1 + writers + readers + queries, max_connections.min(most));
        }
    }
}
