//! The routing table that one primary stream has received.

use std::collections::HashMap;

use callboard_proto::gateway::v1::{NodeIdentity, Routes};
use xxhash_rust::xxh3::xxh3_64;

use crate::{
    ActorId,
    raw::{actor_key, system_name},
};

/// The table has no size limit of its own, because the node limits the routes that it sends on one stream.
#[derive(Default)]
pub(super) struct RouteTable {
    /// The node that sends the routes, or `None` until the first routes arrive.
    primary: Option<u64>,
    nodes: HashMap<u64, Target>,
    /// The owner of each shard, by system and type. No list is empty.
    owners: HashMap<String, HashMap<String, Vec<u64>>>,
}

/// An advertised address, and the node that must answer there.
#[derive(Clone, PartialEq)]
pub(super) struct Target {
    pub(super) address: String,
    pub(super) identity: NodeIdentity,
}

impl RouteTable {
    pub(super) fn update(&mut self, primary: &NodeIdentity, routes: Routes) {
        self.primary = Some(primary.node_id);
        let mut uses = HashMap::<&str, usize>::new();
        for node in &routes.nodes {
            *uses.entry(&node.address).or_default() += 1;
        }
        self.nodes.clear();
        for node in &routes.nodes {
            // An address that several nodes advertise belongs to a load balancer.
            if !node.address.is_empty() && uses[node.address.as_str()] == 1 {
                let identity = NodeIdentity { node_id: node.node_id, ..primary.clone() };
                self.nodes.insert(node.node_id, Target { address: node.address.clone(), identity });
            }
        }
        for changed in routes.types {
            let types = self.owners.entry(changed.system).or_default();
            if changed.owners.is_empty() {
                types.remove(&changed.r#type);
            } else {
                types.insert(changed.r#type, changed.owners);
            }
        }
        self.owners.retain(|_, types| !types.is_empty());
    }

    /// Returns the actor's owner, or `None` if the call belongs on the primary stream.
    pub(super) fn owner(&self, actor: &ActorId) -> Option<&Target> {
        let primary = self.primary?;
        let owners = self.owners.get(system_name(&actor.system))?.get(&actor.r#type)?;
        let shard = xxh3_64(actor_key(actor).as_bytes()) % owners.len() as u64;
        let owner = owners[shard as usize];
        self.nodes.get(&owner).filter(|_| owner != primary)
    }

    /// Returns true if routes have arrived and do not list the target.
    pub(super) fn omits(&self, target: &Target) -> bool {
        self.primary.is_some() && self.nodes.get(&target.identity.node_id) != Some(target)
    }
}
