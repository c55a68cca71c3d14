//! The `cluster` settings: peer addresses, the shared secret, and the timing of elections and leases.

use std::path::PathBuf;

use callboard_transport::peer::SECRET_BYTES_MIN;
use serde::{Deserialize, Serialize};

use super::{Config, Error, Secret, secret};
use crate::discovery::{PeerSource, udp};

/// Cluster settings. All nodes of a cluster must use the same secret and timing settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterConfig {
    /// The addresses of other nodes: `host:port`, `dns:name:port` (every address of the name),
    /// `srv:_peer._tcp.name`, or `udp[:address][:port]` (broadcast or multicast on the local network). The list may
    /// include this node. If `bootstrap_expect` is 0, the node joins the cluster that it finds at these addresses.
    pub peers: Vec<String>,
    /// The number of new nodes that must discover each other before one of them creates the cluster. With 1, this node
    /// creates the cluster immediately. With 0, it can only join an existing cluster. The setting is ignored once the
    /// node is a member of a cluster.
    pub bootstrap_expect: usize,
    /// The shared secret with which nodes authenticate each other. It must be at least 16 bytes long. Printed settings
    /// show "redacted" in place of the value.
    pub secret: Secret,
    /// A file that contains the secret, as an alternative to `secret`. Surrounding white space is ignored. The file
    /// must not be world-readable.
    pub secret_file: PathBuf,
    /// The old secret during a rotation. It lets this node communicate with nodes that still use the old secret.
    pub previous_secret: Secret,
    /// A file that contains the old secret, as an alternative to `previous_secret`. The file may be empty when no
    /// rotation is in progress.
    pub previous_secret_file: PathBuf,
    /// A token from `callboard cluster token`. A node without a secret exchanges the token for the secret, and stores
    /// the secret in its data directory. Printed settings show "redacted" in place of the value.
    pub join_token: Secret,
    /// A file that contains the token, as an alternative to `join_token`. The file must not be world-readable. It is
    /// not needed after the node has joined.
    pub join_token_file: PathBuf,
    /// A PEM file with the certificate that this node presents to other nodes, followed by any intermediate
    /// certificates. If set, other nodes must present a certificate too.
    pub tls_cert: PathBuf,
    /// A PEM file with the private key of `tls_cert`. Leave this setting empty if the key is in the certificate's file.
    /// The file that contains the key must not be world-readable.
    pub tls_key: PathBuf,
    /// A PEM file with the CAs that issue the nodes' certificates.
    pub tls_ca: PathBuf,
    /// A DNS name that every node's certificate contains. If empty, each certificate must contain the host name or
    /// address that is used to reach its node.
    pub tls_name: String,
    /// The interval between the leader's heartbeats, in milliseconds. 0 selects the longest interval that the election
    /// timeout allows.
    pub heartbeat_ms: u64,
    /// The minimum election timeout, in milliseconds. A node starts an election if it receives nothing from the leader
    /// within the timeout.
    pub election_min_ms: u64,
    /// The maximum election timeout, in milliseconds. Each timeout is chosen at random between the minimum and the
    /// maximum.
    pub election_max_ms: u64,
    /// The lease duration, in milliseconds. After its last renewal, a node may serve its shards for this long, minus
    /// `lease_margin_ms`.
    pub lease_ms: u64,
    /// The allowance for clock drift during one lease, in milliseconds.
    pub lease_margin_ms: u64,
    /// The interval between a node's lease renewals, in milliseconds. 0 derives the interval from the lease duration.
    pub renewal_ms: u64,
    /// The grace period after a node loses its last host of an actor type, in milliseconds. During this period, the
    /// node may keep its shards of that type.
    pub host_grace_ms: u64,
    /// How long a node may be down before it is permanently removed from the cluster, in seconds. 0 disables automatic
    /// removal.
    pub remove_down_after_s: u64,
    /// Removes the node from the cluster permanently when it stops on SIGTERM or SIGINT. The node stays a member if
    /// the cluster cannot continue without it.
    pub leave_on_stop: bool,
    /// Lets a removed node start on its old data directory. The node moves its cluster metadata to `control.removed`,
    /// and joins the same cluster through `peers` with a new id. Actor data is not affected.
    pub rejoin_after_removal: bool,
    /// The maximum number of voting nodes. The other nodes are learners, which replicate the cluster metadata but do
    /// not vote.
    pub voters_max: usize,
}

impl Default for ClusterConfig {
    fn default() -> Self {
        Self {
            peers: Vec::new(),
            bootstrap_expect: 0,
            secret: Secret::default(),
            secret_file: PathBuf::new(),
            previous_secret: Secret::default(),
            previous_secret_file: PathBuf::new(),
            join_token: Secret::default(),
            join_token_file: PathBuf::new(),
            tls_cert: PathBuf::new(),
            tls_key: PathBuf::new(),
            tls_ca: PathBuf::new(),
            tls_name: String::new(),
            heartbeat_ms: 0,
            election_min_ms: 300,
            election_max_ms: 600,
            lease_ms: 2_000,
            lease_margin_ms: 200,
            renewal_ms: 0,
            host_grace_ms: 15_000,
            remove_down_after_s: 24 * 3_600,
            leave_on_stop: false,
            rejoin_after_removal: false,
            voters_max: 5,
        }
    }
}

// === impl ClusterConfig ===

/// The lower bound of the default heartbeat interval, in milliseconds.
const HEARTBEAT_MS_MIN: u64 = 100;
/// The lower and upper bounds of the default lease renewal interval, in milliseconds. The interval should be short
/// enough for four renewal attempts per lease. It should not be much shorter, because each attempt costs a quorum
/// round.
const RENEWAL_MS: (u64, u64) = (250, 400);

impl ClusterConfig {
    /// Returns the leader's heartbeat interval, in milliseconds.
    pub(crate) fn heartbeat(&self) -> u64 {
        match self.heartbeat_ms {
            // Slightly less than half of the minimum election timeout.
            0 => (self.election_min_ms * 15 / 32).max(HEARTBEAT_MS_MIN),
            given => given,
        }
    }

    /// Returns the lease renewal interval, in milliseconds.
    pub(crate) fn renewal(&self) -> u64 {
        match self.renewal_ms {
            0 => {
                let elections = self.lease_margin_ms.saturating_add(2 * self.election_max_ms);
                let left = self.lease_ms.saturating_sub(elections);
                (left * 2 / 3).clamp(RENEWAL_MS.0, RENEWAL_MS.1)
            }
            given => given,
        }
    }

    /// Reads the cluster secret from its setting or file.
    ///
    /// # Errors
    /// Fails if the secret is missing or too short, or if the file is unreadable or world-readable.
    pub fn read_secret(&self) -> Result<String, Error> {
        let value =
            secret::read("cluster.secret", &self.secret, &self.secret_file, SECRET_BYTES_MIN)?;
        value.ok_or_else(|| {
            Error::Invalid(format!(
                "the cluster secret is not set; set cluster.secret or cluster.secret_file to the same value \
                     of at least {SECRET_BYTES_MIN} bytes on every node (for example from `openssl rand -hex \
                     32`), or pass --join-token with a token from `callboard cluster token`"
            ))
        })
    }

    /// Reads the previous secret from its setting or file. Returns `None` unless a rotation is in progress.
    ///
    /// # Errors
    /// Same as [`read_secret`](Self::read_secret).
    pub fn read_previous_secret(&self) -> Result<Option<String>, Error> {
        let inline = &self.previous_secret;
        let file = &self.previous_secret_file;
        secret::read_optional("cluster.previous_secret", inline, file, SECRET_BYTES_MIN)
    }

    /// Returns the `udp` entries of `peers`.
    pub(crate) fn udp_entries(&self) -> impl Iterator<Item = udp::Destination> {
        self.peers.iter().filter_map(|peer| match peer.parse() {
            Ok(PeerSource::Udp(destination)) => Some(destination),
            _ => None,
        })
    }

    pub(super) fn check(&self, config: &Config) -> Result<(), Error> {
        for peer in &self.peers {
            peer.parse::<PeerSource>().map_err(Error::Invalid)?;
        }
        if self.udp_entries().count() > 1 {
            return invalid("cluster.peers has several udp entries; keep one");
        }
        let usable = self.lease_ms.saturating_sub(self.lease_margin_ms + self.renewal());
        if usable <= 2 * self.election_max_ms {
            return invalid(format!(
                "cluster.lease_ms ({}) minus lease_margin_ms ({}) and renewal_ms ({}) must be more than \
                     twice election_max_ms ({}), or all leases would expire during an election; make the lease \
                     longer, or lower election_max_ms",
                self.lease_ms,
                self.lease_margin_ms,
                self.renewal(),
                self.election_max_ms
            ));
        }
        if self.election_min_ms < 2 * self.heartbeat() {
            return invalid(
                "cluster.election_min_ms must be at least twice heartbeat_ms, or one late heartbeat would \
                     start an election",
            );
        }
        if self.election_max_ms <= self.election_min_ms {
            return invalid("cluster.election_max_ms must be greater than election_min_ms");
        }
        // A node stops serving one margin before its lease ends, and the leader waits one margin after the end. If the
        // margin is 5% of the lease, the two margins together tolerate clock rates that differ by 10%.
        if self.lease_margin_ms * 20 < self.lease_ms {
            return invalid("cluster.lease_margin_ms must be at least a twentieth of lease_ms");
        }
        if !(1..=9).contains(&self.voters_max) {
            return invalid("cluster.voters_max must be between 1 and 9");
        }
        if self.bootstrap_expect > 1 && self.peers.is_empty() {
            return invalid(format!(
                "cluster.bootstrap_expect is {}, but cluster.peers is empty; set cluster.peers to the addresses of the \
                     other nodes",
                self.bootstrap_expect
            ));
        }
        if self.has_join_token() && self.peers.is_empty() {
            return invalid(
                "a join token does not contain the cluster's address; give the address of a node with --join \
                     or cluster.peers",
            );
        }
        if !config.is_clustered() {
            return Ok(());
        }
        if (self.bootstrap_expect != 1 || !self.peers.is_empty()) && !config.store.is_shared() {
            return invalid(
                "the nodes of a cluster must share one state store, and SQLite cannot be shared; set \
                     store.url to the same postgres:// or mysql:// URL on all nodes, or remove cluster.peers and \
                     cluster.bootstrap_expect to run a standalone node",
            );
        }
        match config.pending_join_token()? {
            Some(_) if self.udp_entries().count() == self.peers.len() => invalid(
                "UDP discovery needs the cluster secret, which a node with a join token does not have yet; add the \
                 address of a node to cluster.peers, or set cluster.secret",
            ),
            Some(_) => Ok(()),
            None => config.read_secrets().map(drop),
        }
    }
}

/// Returns true if `text` has the form host:port. The host may be an IPv6 address in brackets.
pub(crate) fn is_host_and_port(text: &str) -> bool {
    text.rsplit_once(':').is_some_and(|(host, port)| {
        let bare = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let is_named = !host.is_empty() && !host.contains([':', '/', ' ', '@']);
        let is_host = bare.map_or(is_named, |host| host.parse::<std::net::Ipv6Addr>().is_ok());
        is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
    })
}

fn invalid<T>(text: impl Into<String>) -> Result<T, Error> {
    Err(Error::Invalid(text.into()))
}
