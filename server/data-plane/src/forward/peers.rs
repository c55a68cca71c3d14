//! A cache of `ForwardService` clients, with one client per peer for all traffic to it.

use std::{collections::HashMap, sync::Arc};

use arc_swap::ArcSwap;
use callboard_proto::peer::v1::forward_service_client::ForwardServiceClient;
use callboard_transport::peer::{PeerChannel, PeerDialer};
use callboard_types::{ClusterView, NodeId, NodeState, limits};

use crate::budget::Budget;

/// A client of one peer. Clones share one connection.
pub(crate) type Client = ForwardServiceClient<PeerChannel>;

/// The clients of all peers called so far. Cheap to clone, and read without locks.
#[derive(Clone, Debug)]
pub(crate) struct Peers {
    /// `None` on a standalone node.
    dialer: Option<PeerDialer>,
    known: Arc<ArcSwap<HashMap<NodeId, (String, Client)>>>,
    /// The budget that the peers' replies count against.
    pub(super) memory: Budget,
}

impl Peers {
    pub(crate) fn new(dialer: Option<PeerDialer>, memory: Budget) -> Self {
        Self { dialer, known: Arc::default(), memory }
    }

    /// Returns the peer address of a node, unless the node is down or cannot be dialled.
    pub(super) fn address<'a>(&self, view: &'a ClusterView, node: NodeId) -> Option<&'a str> {
        let peer = view.node_of(node).filter(|node| node.state != NodeState::Down)?;
        let address = peer.peer_address.as_str();
        (self.dialer.is_some() && !address.is_empty()).then_some(address)
    }

    /// Returns the address and client of a live node. The client connects on its first call.
    pub(crate) fn client(&self, view: &ClusterView, node: NodeId) -> Option<(String, Client)> {
        let dialer = self.dialer.as_ref()?;
        let address = self.address(view, node)?;
        let clients = self.known.load();
        if let Some((known, client)) = clients.get(&node).filter(|(known, _)| known == address) {
            return Some((known.clone(), client.clone()));
        }
        let client = Client::new(dialer.channel(node, address))
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        self.known.rcu(|known| {
            let mut next = HashMap::clone(known);
            next.insert(node, (address.to_owned(), client.clone()));
            next
        });
        Some((address.to_owned(), client))
    }
}
