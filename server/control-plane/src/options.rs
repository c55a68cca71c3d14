//! The control plane's startup options.

use std::{path::PathBuf, sync::Arc, time::Duration};

use callboard_transport::peer::PeerIdentity;
use callboard_types::{Cipher, Epoch, NoCipher, ShardId};
use tokio::sync::watch;

use crate::{Error, lease::Timings, store_probe::StoreProbe};

/// Settings of one node's control plane.
#[derive(Clone, Debug)]
pub struct Options {
    /// The node's data directory. The control plane keeps its files in the `control/` subdirectory.
    pub data_dir: PathBuf,
    /// How the node starts if its data directory is empty. On later starts only the seeds are used, because the
    /// directory stores the node's identity.
    pub first_start: FirstStart,
    /// The `host:port` at which callers and hosts reach the node's gateway.
    pub address: String,
    /// The `host:port` at which other nodes reach this node. It is empty on a standalone node, which no other node can
    /// join.
    pub peer_address: String,
    /// The secret shared by the cluster's nodes. The control plane adds the node's identity to it during startup.
    /// [`Options::new`] generates a random secret.
    pub peer: PeerIdentity,
    /// The Callboard version, for display.
    pub version: String,
    /// The interval between the leader's heartbeats.
    pub heartbeat: Duration,
    /// The range of the election timeout. A node may start an election after the leader has been unresponsive for a
    /// random time in this range.
    pub election: (Duration, Duration),
    /// The lease duration. A node may serve its shards for this long, minus [`Options::lease_margin`], after it sent
    /// its last confirmed renewal.
    pub lease: Duration,
    /// The allowance for clock drift during one lease. The owner stops this much earlier, and the leader waits this
    /// much longer.
    pub lease_margin: Duration,
    /// The interval at which a node renews its lease with the leader.
    pub renewal: Duration,
    /// How long a node stays eligible for a type after its last host of that type disconnects. This gives hosts time to
    /// restart.
    pub host_grace: Duration,
    /// The minimum number of log entries between two snapshots. The next snapshot also waits until the new entries take
    /// as many bytes as the last snapshot, or until there are 100 times `snapshot_entries` of them. A restart replays
    /// all entries since the last snapshot.
    pub snapshot_entries: u64,
    /// How long a node may be down before it is removed permanently. With `None`, the node stays until an operator
    /// removes it.
    pub remove_down_after: Option<Duration>,
    /// The maximum number of voters. The other nodes are learners, which replicate the log without voting.
    pub voters_max: usize,
    /// The maximum number of schedules per system.
    pub schedules_per_system: u64,
    /// The cipher that encrypts the log, snapshots and backups.
    pub cipher: Arc<dyn Cipher>,
    /// The node's state store. A node joins only the cluster that its store belongs to.
    pub store: Option<Arc<dyn StoreProbe>>,
}

/// How a node with an empty data directory creates or joins a cluster.
#[derive(Clone, Debug)]
pub enum FirstStart {
    /// The first node of a new cluster.
    Bootstrap,
    /// A new member of an existing cluster. The node contacts the seeds until one of them admits it.
    Join {
        /// The addresses of other nodes.
        seeds: Seeds,
    },
    /// One of several nodes that form a new cluster together. If a seed already belongs to a cluster, the node joins
    /// that cluster instead.
    Expect {
        /// The number of unjoined nodes that must see each other before one of them creates the cluster. It must be
        /// more than half of all participating nodes, or two groups could create two clusters.
        count: usize,
        /// The addresses of other nodes. The list may include this node.
        seeds: Seeds,
    },
    /// The first node of a cluster whose control plane was lost.
    Recover {
        /// The id of the recovered cluster; see [`crate::recover::successor_id`].
        cluster_id: String,
        /// The output of [`crate::Handle::backup`], if a backup exists.
        backup: Option<Arc<[u8]>>,
        /// How `backup` relates to the state store.
        consistency: crate::recover::Consistency,
        /// The highest epoch that the state store has for each shard. The recovered cluster grants only higher epochs.
        epochs: Vec<(ShardId, Epoch)>,
    },
}

/// The `host:port` addresses of other nodes' peer listeners. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Seeds(Vec<watch::Receiver<Vec<String>>>);

// === impl Options ===

impl Options {
    /// Returns the default options for a node with this data directory and gateway address.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>, address: impl Into<String>) -> Self {
        Self {
            data_dir: data_dir.into(),
            first_start: FirstStart::Bootstrap,
            address: address.into(),
            peer_address: String::new(),
            peer: PeerIdentity::new(
                [uuid::Uuid::now_v7(), uuid::Uuid::now_v7()].map(|id| id.to_string()).concat(),
            ),
            version: env!("CARGO_PKG_VERSION").into(),
            heartbeat: Duration::from_millis(100),
            election: (Duration::from_millis(300), Duration::from_millis(600)),
            lease: Duration::from_secs(2),
            lease_margin: Duration::from_millis(200),
            renewal: Duration::from_millis(250),
            host_grace: Duration::from_secs(15),
            snapshot_entries: 1_000,
            remove_down_after: Some(Duration::from_secs(24 * 3_600)),
            voters_max: 5,
            schedules_per_system: 1_000_000,
            cipher: NoCipher::shared(),
            store: None,
        }
    }

    /// Validates the settings, including the relations between them on which the cluster's guarantees depend.
    pub(crate) fn check(&self) -> Result<(), Error> {
        self.timings().check().map_err(|error| Error::Options(error.to_string()))?;
        if self.voters_max == 0 {
            return Err(Error::Options("the maximum number of voters must be at least 1".into()));
        }
        if let FirstStart::Join { .. } | FirstStart::Expect { .. } = self.first_start
            && self.peer_address.is_empty()
        {
            return Err(Error::Options(
                "a cluster node needs a peer address at which other nodes can reach it".into(),
            ));
        }
        if let FirstStart::Expect { count: 0, .. } = self.first_start {
            return Err(Error::Options("the expected number of nodes must be at least 1".into()));
        }
        Ok(())
    }

    /// Returns the lease timings.
    pub(crate) fn timings(&self) -> Timings {
        Timings {
            renewal: self.renewal,
            lease: self.lease,
            margin: self.lease_margin,
            election_max: self.election.1,
        }
    }

    /// Returns the seeds, if the node has any.
    pub(crate) fn seeds(&self) -> Option<&Seeds> {
        match &self.first_start {
            FirstStart::Join { seeds } | FirstStart::Expect { seeds, .. } => Some(seeds),
            FirstStart::Bootstrap | FirstStart::Recover { .. } => None,
        }
    }
}

// === impl Seeds ===

impl Seeds {
    /// Creates seeds from a fixed list of addresses.
    #[must_use]
    pub fn fixed(addresses: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let (_, seen) = watch::channel(addresses.into_iter().map(Into::into).collect());
        Self::watched(seen)
    }

    /// Creates seeds that follow the addresses found by discovery.
    #[must_use]
    pub fn watched(addresses: watch::Receiver<Vec<String>>) -> Self {
        Self(vec![addresses])
    }

    /// Adds the addresses that another kind of discovery finds.
    #[must_use]
    pub fn and(mut self, addresses: Option<watch::Receiver<Vec<String>>>) -> Self {
        self.0.extend(addresses);
        self
    }

    /// Returns the current addresses.
    #[must_use]
    pub fn current(&self) -> Vec<String> {
        self.0.iter().flat_map(|source| source.borrow().clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_that_could_end_during_an_election_is_refused() {
        let options = Options::new("/nowhere", "a:1");
        options.check().expect("the defaults are consistent");
        let short = Options { lease: Duration::from_millis(1_600), ..options };
        let error = short.check().expect_err("two elections may take longer");
        assert!(error.to_string().contains("Lengthen the lease"), "{error}");
    }
}
