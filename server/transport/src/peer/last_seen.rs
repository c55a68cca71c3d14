//! Remembers the IP address at which each node last authenticated.
//!
//! A node that restarts in a new container keeps its DNS name, but caches may return its old address, or none, for half
//! a minute. The node contacts its peers when it starts, so they know the new address before DNS does. The address is
//! only a hint: the handshake still verifies which node responds there.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
};

use callboard_types::NodeId;
use parking_lot::Mutex;

use super::dial::Target;

/// The maximum number of remembered nodes. The lowest id, which is the oldest, is dropped first.
const NODES_MAX: usize = 1_024;

/// The latest IP address of each node.
#[derive(Debug, Default)]
pub(super) struct LastSeen(Mutex<BTreeMap<NodeId, IpAddr>>);

impl LastSeen {
    /// Records the remote address of a successful handshake.
    pub(super) fn record(&self, node: NodeId, remote: Option<SocketAddr>) {
        let Some(remote) = remote.filter(|_| node != NodeId::ZERO) else { return };
        let mut nodes = self.0.lock();
        nodes.insert(node, remote.ip().to_canonical());
        if nodes.len() > NODES_MAX {
            nodes.pop_first();
        }
    }

    /// Returns the address to try if the target's DNS name fails. A target that is an IP address has none.
    pub(super) fn fallback(&self, to: &Target) -> Option<SocketAddr> {
        if to.address.parse::<SocketAddr>().is_ok() {
            return None;
        }
        let port = to.address.rsplit_once(':')?.1.parse().ok()?;
        Some(SocketAddr::new(*self.0.lock().get(&to.node)?, port))
    }
}
