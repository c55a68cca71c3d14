//! The `NODE` argument of the cluster commands: an id, a name, an address or `self`.

use std::{net::IpAddr, str::FromStr};

use callboard_proto::control::v1::{GetClusterStatusRequest, Node, NodeState};

use crate::{
    connection::Connection,
    failure::{Exit, Failure},
};

/// A node, as the user refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NodeRef {
    Id(u64),
    /// The node that the command is connected to.
    Connected,
    /// A name or an address, in lower case.
    Address(String),
}

impl FromStr for NodeRef {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim().trim_matches(['"', '\'']).to_ascii_lowercase();
        let text = text.split_once("://").map_or(&*text, |(_, rest)| rest).trim_end_matches('/');
        match (text, text.parse::<u64>()) {
            ("", _) | (_, Ok(0)) => Err("expected a node id from 1, a name, an address or `self`"),
            (_, Ok(id)) => Ok(Self::Id(id)),
            ("self", _) => Ok(Self::Connected),
            _ => Ok(Self::Address(text.to_owned())),
        }
    }
}

impl NodeRef {
    /// Returns the node's id.
    pub(super) async fn resolve(&self, connection: &Connection) -> Result<u64, Failure> {
        let mut cluster = connection.cluster();
        let status = connection.call(cluster.get_cluster_status(GetClusterStatusRequest {}));
        match self {
            Self::Id(id) => {
                let nodes = match status.await {
                    // The permission to change a node does not include the permission to list the nodes.
                    Err(failure) if failure.exit() == Exit::Denied => return Ok(*id),
                    status => status?.nodes,
                };
                let node_id = nodes.iter().map(|node| node.node_id).find(|known| known == id);
                node_id.ok_or_else(|| unknown(format!("the cluster has no node {id}"), &nodes))
            }
            Self::Connected => Ok(status.await?.node_id),
            Self::Address(wanted) => find(wanted, &status.await?.nodes),
        }
    }

    /// Like [`resolve`](Self::resolve), but refuses `self` if a load balancer may have chosen the node.
    pub(super) async fn resolve_for_removal(
        &self,
        connection: &Connection,
    ) -> Result<u64, Failure> {
        if *self != Self::Connected {
            return self.resolve(connection).await;
        }
        let mut cluster = connection.cluster();
        let status =
            connection.call(cluster.get_cluster_status(GetClusterStatusRequest {})).await?;
        let address = connection.address().to_ascii_lowercase();
        if identifies(&address, status.node_id, &status.nodes) {
            return Ok(status.node_id);
        }
        let text = format!(
            "no node was removed, because {address} may be a load balancer for several nodes"
        );
        let nodes = list(status.nodes.iter());
        Err(Failure::usage(text)
            .advice(format!("run `callboard cluster remove NODE` with one of: {nodes}")))
    }
}

/// Returns true if `address` is a loopback address, or if only this node advertises it.
fn identifies(address: &str, node: u64, nodes: &[Node]) -> bool {
    let host = split(address).0;
    host == "localhost"
        || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
        || find(address, nodes).is_ok_and(|found| found == node)
}

/// Returns the first label of the node's advertised host name, or `None` if the node advertises only IP addresses. The
/// peer address comes first, because several nodes may advertise one load balancer as their gateway.
pub(super) fn name(node: &Node) -> Option<&str> {
    let mut hosts = addresses(node).map(|address| split(address).0);
    hosts.find(|host| !is_ip(host))?.split('.').next()
}

fn find(wanted: &str, nodes: &[Node]) -> Result<u64, Failure> {
    let is_wanted = |node: &&Node| addresses(node).any(|address| matches(wanted, address));
    match nodes.iter().filter(is_wanted).collect::<Vec<_>>().as_slice() {
        [node] => Ok(node.node_id),
        [] => Err(unknown(format!("no node has the name or address \"{wanted}\""), nodes)),
        several => {
            let candidates = list(several.iter().copied());
            Err(Failure::usage(format!("\"{wanted}\" matches several nodes: {candidates}"))
                .advice("use the node's id"))
        }
    }
}

fn unknown(text: String, nodes: &[Node]) -> Failure {
    Failure::new(Exit::NotFound, "UNKNOWN_NODE", text)
        .advice(format!("choose one of: {}", list(nodes.iter())))
}

fn list<'a>(nodes: impl Iterator<Item = &'a Node>) -> String {
    let nodes = nodes.map(|node| {
        let suffix = if node.state() == NodeState::Down { ", down" } else { "" };
        format!("node {} ({}{suffix})", node.node_id, node.address)
    });
    nodes.collect::<Vec<_>>().join(", ")
}

fn addresses(node: &Node) -> impl Iterator<Item = &str> {
    [&*node.peer_address, &*node.address].into_iter().filter(|address| !address.is_empty())
}

/// Returns true if `wanted` is the host of `address` or its leading labels, and has no other port.
fn matches(wanted: &str, address: &str) -> bool {
    let address = address.to_ascii_lowercase();
    let (wanted, wanted_port) = split(wanted);
    let (host, port) = split(&address);
    let is_host = match host.parse::<IpAddr>() {
        Ok(ip) => wanted.parse() == Ok(ip),
        Err(_) => host == wanted || host.starts_with(&format!("{wanted}.")),
    };
    is_host && (wanted_port.is_none() || wanted_port == port)
}

/// Splits an address into its host and its optional port.
fn split(address: &str) -> (&str, Option<&str>) {
    let (host, port) = match address.rsplit_once(':') {
        Some((host, port)) if host.ends_with(']') || !host.contains(':') => (host, Some(port)),
        _ => (address, None),
    };
    (host.trim_matches(['[', ']']).trim_end_matches('.'), port)
}

fn is_ip(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_balancer_does_not_identify_a_node() {
        let nodes = [(1, "shop-1.shop:7070"), (2, "shared:7070"), (3, "shared:7070")]
            .map(|(node_id, address)| Node { node_id, address: address.into(), ..Node::default() });
        for address in ["localhost:7070", "127.0.0.1:7070", "[::1]:7070", "shop-1:7070"] {
            assert!(identifies(address, 1, &nodes), "{address}");
        }
        for address in ["shop:7070", "shared:7070", "shop-1:7070"] {
            assert!(!identifies(address, 2, &nodes), "{address}");
        }
    }

    #[test]
    fn only_whole_labels_and_whole_ip_addresses_match() {
        let pod = "Shop-2.shop.svc:7070";
        for wanted in ["shop-2", "shop-2:7070", "shop-2.shop", "shop-2.shop.svc."] {
            assert!(matches(wanted, pod), "{wanted}");
        }
        for wanted in ["shop", "shop-20", "shop-2:7071", "shop-2.other"] {
            assert!(!matches(wanted, pod), "{wanted}");
        }
        for wanted in ["::1", "[::1]", "[0::1]:7070"] {
            assert!(matches(wanted, "[::1]:7070"), "{wanted}");
        }
        assert!(!matches("10.0.0", "10.0.0.1:7070") && !matches("10.0.0.1", "10.0.0.12:7070"));
    }
}
