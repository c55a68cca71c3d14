//! The settings of a cluster: who the others are, the secret that all share, and the times that all keep.

use std::path::PathBuf;

use callboard_transport::peer::SECRET_BYTES_MIN;
use serde::{Deserialize, Serialize};

use super::{Config, Error, Secret, secret};
use crate::discovery::Place;

/// The cluster that a node is part of. Every node of a cluster has the same secret and the same times.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ClusterConfig {
    /// Where other nodes are: `host:port`, `dns:name:port` (every address of the name), or `srv:_peer._tcp.name`. The
    /// node itself may be among them. With `bootstrap_expect` 0, the node joins the cluster that it finds there.
    pub peers: Vec<String>,
    /// How many nodes without a cluster must see each other before one of them begins it; 1 begins it at once, 0 never.
    /// Ignored once the node is a member.
    pub bootstrap_expect: usize,
    /// What nodes prove to each other that they know. At least 16 bytes. Printed as "redacted".
    pub secret: Secret,
    /// A file with the secret instead; white space around it does not count. Refused if everybody may read it.
    pub secret_file: PathBuf,
    /// The secret before that, while it is being changed. Nodes that still have it are reached, and reach this one.
    pub previous_secret: Secret,
    /// A file with it instead; empty while nothing is being changed.
    pub previous_secret_file: PathBuf,
    /// What `callboard cluster token` made. A node without a secret exchanges it for the secret, and keeps that in its data
    /// folder. Printed as "redacted".
    pub join_token: Secret,
    /// A file with the token instead. Refused if everybody may read it; not needed once the node has joined.
    pub join_token_file: PathBuf,
    /// The certificate that other nodes see, and those between it and its CA, in PEM. With it they must show one, too.
    pub tls_cert: PathBuf,
    /// Its key; empty if it is in the same file. Refused if everybody may read it.
    pub tls_key: PathBuf,
    /// The CAs of the nodes' certificates, in PEM.
    pub tls_ca: PathBuf,
    /// A DNS name that every node's certificate has; empty if each names the host that its node is called by.
    pub tls_name: String,
    /// How often the leader shows that it is there, in milliseconds; 0 is as seldom as elections allow.
    pub heartbeat_ms: u64,
    /// Silence of the leader after which a node may stand for election, in milliseconds: at least.
    pub election_min_ms: u64,
    /// The same: at most. Each election draws a time between the two.
    pub election_max_ms: u64,
    /// How long a node may serve its shards after it last showed that it is alive, in milliseconds, less the margin.
    pub lease_ms: u64,
    /// What clocks may go wrong within one lease, in milliseconds.
    pub lease_margin_ms: u64,
    /// How often a node shows that it is alive, in milliseconds; 0 is as seldom as the lease allows.
    pub renewal_ms: u64,
    /// How long a node without a host of a type stays eligible for it, in milliseconds.
    pub host_grace_ms: u64,
    /// How long a node may be down before it is removed for good, in seconds; 0 keeps it until somebody removes it.
    pub remove_down_after_s: u64,
    /// How many nodes vote at most; the others learn what was agreed.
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
            voters_max: 5,
        }
    }
}

// === impl ClusterConfig ===

/// How often the leader shows that it is there at most if nobody says it, in milliseconds.
const HEARTBEAT_MS_MIN: u64 = 100;
/// How often a node shows that it is alive if nobody says it, in milliseconds: at most, and at least. Four attempts fit
/// into a lease, and each costs a round among the nodes.
const RENEWAL_MS: (u64, u64) = (250, 400);

impl ClusterConfig {
    /// How often the leader shows that it is there, in milliseconds.
    pub(crate) fn heartbeat(&self) -> u64 {
        match self.heartbeat_ms {
            // A little less than half of the shortest silence that counts.
            0 => (self.election_min_ms * 15 / 32).max(HEARTBEAT_MS_MIN),
            given => given,
        }
    }

    /// How often a node shows that it is alive, in milliseconds.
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

    /// The secret, wherever it is.
    ///
    /// # Errors
    /// There is none, or it is too short; the file cannot be read, or everybody can.
    pub fn read_secret(&self) -> Result<String, Error> {
        let found =
            secret::read("cluster.secret", &self.secret, &self.secret_file, SECRET_BYTES_MIN)?;
        found.ok_or_else(|| {
            Error::Invalid(format!(
                "a node of a cluster needs the cluster's secret: set cluster.secret or \
                 cluster.secret_file to the same {SECRET_BYTES_MIN} bytes or more on every node, \
                 for example from `openssl rand -hex 32`; or join with --join-token, from `callboard cluster token`"
            ))
        })
    }

    /// The previous secret, wherever it is. None unless it is being changed.
    ///
    /// # Errors
    /// As with [`read_secret`](Self::read_secret).
    pub fn read_previous_secret(&self) -> Result<Option<String>, Error> {
        let (said, file) = (&self.previous_secret, &self.previous_secret_file);
        secret::read_at_times("cluster.previous_secret", said, file, SECRET_BYTES_MIN)
    }

    pub(super) fn check(&self, config: &Config) -> Result<(), Error> {
        for peer in &self.peers {
            peer.parse::<Place>().map_err(Error::Invalid)?;
        }
        let usable = self.lease_ms.saturating_sub(self.lease_margin_ms + self.renewal());
        if usable <= 2 * self.election_max_ms {
            return invalid(format!(
                "cluster.lease_ms ({}) less lease_margin_ms ({}) and renewal_ms ({}) must be more \
                 than twice election_max_ms ({}), or an election would end every lease: make the \
                 lease longer, or elections shorter",
                self.lease_ms,
                self.lease_margin_ms,
                self.renewal(),
                self.election_max_ms
            ));
        }
        if self.election_min_ms < 2 * self.heartbeat() {
            return invalid(
                "cluster.election_min_ms must be at least twice heartbeat_ms, or one late heartbeat \
                 would begin an election",
            );
        }
        if self.election_max_ms <= self.election_min_ms {
            return invalid("cluster.election_max_ms must be more than election_min_ms");
        }
        // The owner gives up `margin` early and the leader waits `margin` longer: clocks that differ by a tenth.
        if self.lease_margin_ms * 20 < self.lease_ms {
            return invalid("cluster.lease_margin_ms must be at least a twentieth of lease_ms");
        }
        if !(1..=9).contains(&self.voters_max) {
            return invalid("cluster.voters_max must be 1 to 9");
        }
        if self.bootstrap_expect > 1 && self.peers.is_empty() {
            return invalid(format!(
                "cluster.bootstrap_expect is {}, and cluster.peers names nobody: say where the \
                 other nodes are",
                self.bootstrap_expect
            ));
        }
        if self.has_join_token() && self.peers.is_empty() {
            return invalid(
                "a join token does not say where its cluster is: name a node of it with --join or cluster.peers",
            );
        }
        if !config.is_clustered() {
            return Ok(());
        }
        if (self.bootstrap_expect != 1 || !self.peers.is_empty()) && !config.store.is_shared() {
            return invalid(
                "nodes of a cluster share one state store, and SQLite is one node's: set store.url \
                 to a postgres:// or mysql:// address that all nodes have, or leave cluster.peers and \
                 cluster.bootstrap_expect out for a node that is alone",
            );
        }
        match config.pending_join_token()? {
            Some(_) => Ok(()),
            None => config.read_secrets().map(drop),
        }
    }
}

/// True for host:port, where the host may be an IPv6 address in brackets.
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
