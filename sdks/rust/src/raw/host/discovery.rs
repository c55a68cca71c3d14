//! Decides which addresses a host connects to. This module does no I/O.
//!
//! A node with several addresses gets only one session, at the address that connected first. A configured address
//! therefore also works for a node whose advertised address is unreachable. Wherever this module takes or returns an
//! address, it may be the route of a probe; see `search`.

use std::collections::{BTreeSet, HashMap, HashSet};

use callboard_proto::host::v1::{Topology, Welcome};

use super::{Mode, search::Search};

/// A host's view of the cluster's nodes.
#[derive(Default)]
pub(super) struct Discovery {
    configured: Vec<String>,
    mode: Mode,
    /// The advertised address of each node.
    members: HashMap<u64, String>,
    /// Nodes that a Topology has removed. A Welcome with an outdated list must not add them again.
    departed: HashSet<u64>,
    /// The node that last responded at each configured address.
    responders: HashMap<String, u64>,
    /// The address of each node's current session.
    sessions: HashMap<u64, String>,
    /// The address of each node's latest session, until connecting to it fails.
    last_working: HashMap<u64, String>,
    view_version: u64,
    search: Search,
}

impl Discovery {
    pub(super) fn new(configured: Vec<String>, mode: Mode) -> Self {
        Self { configured, mode, ..Self::default() }
    }

    /// Records a Welcome. Returns false if the node already has a session at another address.
    pub(super) fn welcomed(&mut self, address: &str, welcome: &Welcome) -> bool {
        let node = welcome.node_id;
        if self.mode == Mode::Sidecar {
            return true;
        }
        self.last_working.retain(|_, last| last != address);
        self.search.finished(address);
        if self.configured.iter().any(|configured| configured == address) {
            self.responders.insert(address.to_owned(), node);
        }
        if self.sessions.get(&node).is_some_and(|other| other != address) {
            self.search.duplicates.insert(address.to_owned());
            return false;
        }
        if self.sessions.is_empty() && !welcome.nodes.is_empty() {
            // The host may have missed updates, or this may be a new cluster whose versions start again.
            self.members.clear();
            self.departed.clear();
            self.view_version = 0;
            self.search.reset_backoff();
        }
        self.sessions.insert(node, address.to_owned());
        self.last_working.insert(node, address.to_owned());
        // A Welcome may be older than the last Topology, so after one it adds only unknown nodes.
        for member in &welcome.nodes {
            let id = member.node_id;
            let is_known = self.members.contains_key(&id) || self.departed.contains(&id);
            if self.view_version == 0 || !is_known {
                self.members.insert(id, member.address.clone());
            }
        }
        true
    }

    /// Applies the membership of a cluster view, unless a newer view is known.
    pub(super) fn update(&mut self, topology: Topology) {
        let outdated = topology.view_version < self.view_version;
        if self.mode == Mode::Sidecar || outdated || topology.nodes.is_empty() {
            return;
        }
        self.view_version = topology.view_version;
        self.search.reset_backoff();
        self.departed.extend(self.members.keys());
        self.members =
            topology.nodes.into_iter().map(|node| (node.node_id, node.address)).collect();
        self.departed.retain(|node| !self.members.contains_key(node));
    }

    /// Records the end of a session, or of a connection attempt that got no Welcome.
    pub(super) fn closed(&mut self, address: &str, welcomed: bool) {
        let addresses = if welcomed { &mut self.sessions } else { &mut self.last_working };
        addresses.retain(|_, known| known != address);
        self.search.finished(address);
        if welcomed {
            self.search.duplicates.clear();
        }
    }

    /// Returns true while a member has no session. The caller must then schedule a `tick`.
    pub(super) fn is_searching(&self) -> bool {
        self.members.keys().any(|node| !self.sessions.contains_key(node))
    }

    /// Advances the search. An address that exactly one node advertises is not a load balancer.
    pub(super) fn tick(&mut self) {
        if !self.is_searching() {
            return self.search.reset_backoff();
        }
        let owners = |address| self.members.values().filter(|&own| own == address).count();
        let balancers: Vec<_> =
            self.configured.iter().filter(|&address| owners(address) != 1).collect();
        self.search.tick(&balancers, self.members.len());
    }

    /// Returns the addresses that should have a session.
    pub(super) fn wanted(&self) -> BTreeSet<String> {
        let configured = self.configured.iter().filter(|&address| {
            let preferred = self.responders.get(address).and_then(|node| self.preferred(*node));
            preferred.is_none_or(|preferred| preferred == address)
        });
        let members = self.members.iter().filter_map(|(node, address)| {
            self.preferred(*node)
                .or(Some(address).filter(|&it| !self.search.duplicates.contains(it)))
        });
        let routes = configured.chain(members).chain(&self.search.probe);
        routes.filter(|route| !route.is_empty()).cloned().collect()
    }

    /// Returns the address to use for a node, or `None` if any of its addresses may be tried.
    fn preferred(&self, node: u64) -> Option<&String> {
        self.sessions.get(&node).or_else(|| {
            let last = self.last_working.get(&node)?;
            self.configured.iter().chain(self.members.values()).find(|&known| known == last)
        })
    }
}
