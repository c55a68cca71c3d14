//! Tells the client of an `InvokeStream` which nodes own the actors that it calls.
//!
//! A client only learns about types that it was allowed to call.

use std::{collections::HashMap, sync::Arc};

use callboard_proto::gateway::v1::{
    InvokeStreamRequest, InvokeStreamResponse, NodeIdentity, RouteNode, Routes, TypeRoutes,
};
use callboard_types::{ClusterView, Kind, NodeState, TypeView, limits};

/// The sent and pending routes of one client.
#[derive(Debug, Default)]
pub(super) struct RouteFeed {
    wants_routes: bool,
    wants_identity: bool,
    /// True if the routes may differ from those that were sent.
    stale: bool,
    /// The followed types, by type id.
    types: HashMap<u32, FollowedType>,
    /// The number of shards in `types`.
    shards: usize,
    nodes: Vec<RouteNode>,
}

#[derive(Debug)]
struct FollowedType {
    view: Arc<TypeView>,
    sent: bool,
}

impl RouteFeed {
    /// Records a request for routes or for the node's identity.
    pub(super) fn requested(&mut self, request: &InvokeStreamRequest) {
        self.wants_routes |= request.want_routes;
        self.wants_identity |= request.want_identity;
    }

    /// Starts to follow the type of a call that had to be forwarded.
    pub(super) fn forwarded(&mut self, view: &Arc<TypeView>) {
        let fits = self.shards + view.shards.len() <= limits::STREAM_ROUTED_SHARDS_MAX;
        let routable = view.definition.kind != Kind::Pooled;
        if self.wants_routes && fits && routable && !self.types.contains_key(&view.id) {
            self.shards += view.shards.len();
            self.types.insert(view.id, FollowedType { view: Arc::clone(view), sent: false });
            self.stale = true;
        }
    }

    /// Returns true if changes of the cluster view matter to the client.
    pub(super) fn is_following(&self) -> bool {
        !self.types.is_empty()
    }

    /// Records that there is a new cluster view.
    pub(super) fn view_changed(&mut self) {
        self.stale = true;
    }

    /// Returns true if [`update`](Self::update) may have something to send.
    pub(super) fn is_due(&self) -> bool {
        self.stale || self.wants_identity
    }

    /// Returns the message that brings the client up to date, if it needs one.
    pub(super) fn update(&mut self, view: &ClusterView) -> Option<InvokeStreamResponse> {
        let routes = if std::mem::take(&mut self.stale) { self.changes(view) } else { None };
        (std::mem::take(&mut self.wants_identity) || routes.is_some()).then(|| {
            let identity =
                NodeIdentity { cluster_id: view.cluster_id.clone(), node_id: view.node.0 };
            InvokeStreamResponse { replies: Vec::new(), routes, identity: Some(identity) }
        })
    }

    /// Returns the route changes since the last update, or `None` if there are none, and records them as sent.
    fn changes(&mut self, view: &ClusterView) -> Option<Routes> {
        let mut types = Vec::new();
        self.types.retain(|id, known| {
            let current = view.type_of(&known.view.system, &known.view.name);
            let Some(current) = current.filter(|current| current.id == *id) else {
                self.shards -= known.view.shards.len();
                // Removals go first, because a new type may have the same name.
                types.insert(0, TypeRoutes { owners: Vec::new(), ..routes_of(&known.view) });
                return false;
            };
            if !known.sent || current.shards != known.view.shards {
                types.push(routes_of(current));
            }
            self.shards = self.shards - known.view.shards.len() + current.shards.len();
            *known = FollowedType { view: Arc::clone(current), sent: true };
            true
        });
        // A draining node is left out, because it waits for its clients to disconnect.
        let nodes: Vec<RouteNode> = (view.nodes.iter())
            .filter(|node| node.state == NodeState::Up)
            .map(|node| RouteNode { node_id: node.id.0, address: node.address.clone() })
            .collect();
        if types.is_empty() && nodes == self.nodes {
            return None;
        }
        self.nodes.clone_from(&nodes);
        Some(Routes { nodes, types })
    }
}

fn routes_of(view: &TypeView) -> TypeRoutes {
    TypeRoutes {
        system: view.system.to_string(),
        r#type: view.name.to_string(),
        owners: view.shards.iter().map(|owner| owner.node.0).collect(),
    }
}
