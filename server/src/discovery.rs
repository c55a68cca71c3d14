//! Discovers the addresses of other nodes from the settings, from periodic DNS lookups, and by [`udp`].
//!
//! The results are only hints. A node contacts each address to learn which node is there and whether it belongs to the
//! same cluster, so stale or foreign addresses are harmless. The results may include the node's own address.

pub mod udp;

use std::{
    collections::BTreeSet,
    fmt,
    net::{IpAddr, SocketAddr},
    str::FromStr,
    time::Duration,
};

use hickory_resolver::{
    TokioResolver,
    config::LookupIpStrategy,
    proto::rr::{RData, RecordType},
};
use tokio::sync::watch;

/// The interval between DNS lookups. Kubernetes updates a headless service within seconds of a pod change.
const INTERVAL: Duration = Duration::from_secs(2);
/// The timeout and the number of attempts for one DNS query.
const QUERY_LIMITS: (Duration, usize) = (Duration::from_secs(1), 2);
/// The maximum number of addresses used from one name. More would not help a node to join.
const ADDRESSES_MAX: usize = 64;

/// An entry of `cluster.peers`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeerSource {
    /// `host:port`. The operating system resolves the name for each connection.
    Address(String),
    /// `dns:name:port`: every address of a name, for example of a headless service.
    Dns {
        /// The DNS name.
        name: String,
        /// The port to use with every address.
        port: u16,
    },
    /// `srv:_service._tcp.name`: hosts and ports from SRV records.
    Srv(String),
    /// `udp[:address][:port]`: the nodes on the local network. [`Discovery`] leaves this entry to [`udp`].
    Udp(udp::Destination),
}

/// Resolves the entries of `cluster.peers` to addresses.
pub struct Discovery {
    sources: Vec<PeerSource>,
    /// `None` if no entry needs DNS, or the system has no DNS configuration.
    resolver: Option<TokioResolver>,
}

impl FromStr for PeerSource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "\"{text}\" is not a valid peer address; use host:port, dns:name:port, srv:_service._tcp.name or udp"
            )
        };
        let (scheme, rest) = text.split_once(':').unwrap_or((text, ""));
        if scheme.trim().eq_ignore_ascii_case("udp") {
            return rest.parse().map(Self::Udp);
        }
        if let Some(name) = text.strip_prefix("srv:") {
            let sound = name.starts_with('_') && name.contains("._tcp.") && !name.contains(':');
            return if sound { Ok(Self::Srv(name.to_owned())) } else { Err(wrong()) };
        }
        let rest = text.strip_prefix("dns:");
        let address = rest.unwrap_or(text);
        if !crate::config::is_host_and_port(address) {
            return Err(wrong());
        }
        match (rest, address.rsplit_once(':')) {
            (Some(_), Some((name, port))) if !name.starts_with('[') => {
                Ok(Self::Dns { name: name.to_owned(), port: port.parse().map_err(|_| wrong())? })
            }
            (None, _) => Ok(Self::Address(address.to_owned())),
            _ => Err(wrong()),
        }
    }
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Discovery").field("places", &self.sources).finish_non_exhaustive()
    }
}

// === impl Discovery ===

impl Discovery {
    /// Creates a discovery that uses the system's name servers.
    #[must_use]
    pub fn new(sources: Vec<PeerSource>) -> Self {
        let names = sources
            .iter()
            .any(|source| matches!(source, PeerSource::Dns { .. } | PeerSource::Srv(_)));
        let resolver = names.then(|| {
            let builder = TokioResolver::builder_tokio();
            builder.and_then(|builder| Self::tuned(builder).build())
        });
        let resolver = resolver.transpose().unwrap_or_else(|error| {
            tracing::error!(%error, "no name server is configured; peer names cannot be resolved");
            None
        });
        Self { sources, resolver }
    }

    fn tuned<P: hickory_resolver::ConnectionProvider>(
        mut builder: hickory_resolver::ResolverBuilder<P>,
    ) -> hickory_resolver::ResolverBuilder<P> {
        let options = builder.options_mut();
        (options.timeout, options.attempts) = QUERY_LIMITS;
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        // Disable the cache, which could hide new peers from a joining node for minutes.
        options.cache_size = 0;
        builder
    }

    /// Resolves all entries once. Names that fail to resolve are skipped.
    pub async fn resolve(&self) -> Vec<String> {
        let lookups = futures::future::join_all(self.sources.iter().map(|source| async move {
            self.addresses(source).await.unwrap_or_else(|error| {
                tracing::warn!(place = ?source, %error, "failed to resolve peers; retrying");
                Vec::new()
            })
        }));
        // Keep the order of the settings and remove duplicates.
        let mut seen = BTreeSet::new();
        let addresses = lookups.await.into_iter().flatten();
        addresses.filter(|address| seen.insert(address.clone())).collect()
    }

    /// Resolves the entries periodically and sends changes to `found`, until all receivers are dropped. An empty
    /// result, such as during a DNS outage, does not replace the last one.
    pub async fn run(self, found: watch::Sender<Vec<String>>) {
        if self.resolver.is_none() {
            return;
        }
        loop {
            tokio::time::sleep(INTERVAL).await;
            if found.is_closed() {
                return;
            }
            let now = self.resolve().await;
            found.send_if_modified(|before| {
                let changed = !now.is_empty() && *before != now;
                if changed {
                    tracing::info!(peers = ?now, "peer addresses changed");
                    *before = now;
                }
                changed
            });
        }
    }

    async fn addresses(
        &self,
        source: &PeerSource,
    ) -> Result<Vec<String>, hickory_resolver::net::NetError> {
        let (Some(resolver), source) = (&self.resolver, source) else {
            return Ok(match source {
                PeerSource::Address(address) => vec![address.clone()],
                PeerSource::Dns { .. } | PeerSource::Srv(_) | PeerSource::Udp(_) => Vec::new(),
            });
        };
        Ok(match source {
            PeerSource::Address(address) => vec![address.clone()],
            PeerSource::Dns { name, port } => addresses_of(resolver, name, *port).await?,
            PeerSource::Udp(_) => Vec::new(),
            PeerSource::Srv(name) => {
                let lookup = resolver.lookup(name.as_str(), RecordType::SRV).await?;
                let mut resolved = Vec::new();
                for record in lookup.answers().iter().take(ADDRESSES_MAX) {
                    if let RData::SRV(srv) = &record.data {
                        // Continue with the other hosts if one cannot be resolved.
                        match addresses_of(resolver, &srv.target.to_string(), srv.port).await {
                            Ok(addresses) => resolved.extend(addresses),
                            Err(error) => {
                                tracing::debug!(target = %srv.target, %error, "failed to resolve SRV target");
                            }
                        }
                    }
                }
                resolved.sort();
                resolved
            }
        })
    }
}

async fn addresses_of(
    resolver: &TokioResolver,
    name: &str,
    port: u16,
) -> Result<Vec<String>, hickory_resolver::net::NetError> {
    let lookup = resolver.lookup_ip(name).await?;
    let mut addresses: Vec<IpAddr> = lookup.iter().take(ADDRESSES_MAX).collect();
    addresses.sort();
    Ok(addresses.into_iter().map(|ip| SocketAddr::new(ip, port).to_string()).collect())
}

#[cfg(test)]
mod tests;
