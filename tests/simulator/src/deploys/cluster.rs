//! The committed metadata, and the copies of it that the nodes act on.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_data_plane::{
    catalog::{Catalog, TypeRuntime},
    declarations::machine::{Delayed, Situation, Timers},
};
use callboard_types::{
    ClusterView, Millis, NodeId, ShardOwner, Tick, TypeDefinition, TypeView,
    definition::Action,
    limits,
    queries::{Queries, TypeQueries},
    rollout::Rollout,
};

use super::{LOT, REFUND, SELLER, fleet::Fleet};
use crate::bugs::Bug;

/// The number of nodes. Node N owns shard N of each type, and node 0 coordinates.
pub(super) const NODES: usize = 3;
/// The wall-clock time at which a run begins.
const START_MS: i64 = 1_800_000_000_000;

/// A committed change of the metadata of the type `Lot`.
pub(super) struct Commit {
    pub(super) before: Arc<TypeQueries>,
    pub(super) after: Arc<TypeQueries>,
    /// The rollout that the proposing node knew.
    pub(super) rollout: Rollout,
}

struct Node {
    catalog: Arc<Catalog>,
    rollout: Rollout,
}

pub(super) struct Cluster {
    pub(super) elapsed_ms: u64,
    pub(super) rollout: Rollout,
    /// The commits that have not been checked yet.
    pub(super) commits: Vec<Commit>,
    /// The catalog of the committed metadata.
    pub(super) catalog: Arc<Catalog>,
    nodes: Vec<Node>,
    timers: BTreeMap<u32, Timers>,
    last_id: u64,
    bug: Option<Bug>,
}

impl Cluster {
    pub(super) fn new(bug: Option<Bug>) -> Self {
        let mut view = ClusterView { systems: vec!["default".into()], ..ClusterView::default() };
        view.set_types(
            [(LOT, "Lot"), (REFUND, "Refund"), (SELLER, "Seller")].map(type_view).into(),
        );
        let catalog = Arc::new(Catalog::next(&Catalog::empty(false), &Arc::new(view)));
        let node = |_| Node { catalog: Arc::clone(&catalog), rollout: Rollout::default() };
        Self {
            elapsed_ms: 0,
            rollout: Rollout::default(),
            commits: Vec::new(),
            nodes: (0..NODES).map(node).collect(),
            catalog,
            timers: BTreeMap::new(),
            last_id: 0,
            bug,
        }
    }

    pub(super) fn wall(&self) -> Millis {
        Millis(START_MS).advanced(self.elapsed_ms)
    }

    pub(super) fn tick(&self) -> Tick {
        Tick::default().plus_millis(self.elapsed_ms)
    }

    /// Returns a type's committed metadata.
    pub(super) fn queries(&self, type_id: u32) -> &Arc<TypeQueries> {
        &runtime(&self.catalog, type_id).queries
    }

    /// Returns a type as one node knows it.
    pub(super) fn type_at(&self, node: usize, type_id: u32) -> &Arc<TypeRuntime> {
        runtime(&self.nodes[node].catalog, type_id)
    }

    pub(super) fn catch_up(&mut self, node: usize) {
        self.nodes[node] =
            Node { catalog: Arc::clone(&self.catalog), rollout: self.rollout.clone() };
    }

    /// Models a restart of the coordinator.
    pub(super) fn restart_timers(&mut self) {
        self.timers.clear();
    }

    /// Runs the state machine for declarations at one node.
    pub(super) fn review(&mut self, node: usize, fleet: &Fleet) {
        let live_nodes: BTreeSet<NodeId> = (0..NODES).map(node_id).collect();
        let rollout = self.nodes[node].rollout.clone();
        let now = self.tick();
        for type_id in [LOT, SELLER] {
            let situation = Situation {
                node: node_id(node),
                live_nodes: &live_nodes,
                hosts: fleet.at_node(node, type_id),
                rollout: &rollout,
                now: self.wall(),
                is_empty: false,
                adds_sources: true,
            };
            let mut next = TypeQueries::clone(&self.type_at(node, type_id).queries);
            if self.bug == Some(Bug::ForgetReleaseOrder) {
                next.deployment.releases.retain(|release| !release.nodes.is_empty());
            }
            let mut new_id = || {
                self.last_id += 1;
                self.last_id
            };
            situation.apply(&mut next, &mut new_id).expect("few indexes");
            if node == 0 {
                let timers = self.timers.entry(type_id).or_default();
                timers.observe(Delayed::all(&situation, &next), now);
                let is_due = |change: &Delayed, type_queries: &TypeQueries| {
                    let is_early = self.bug == Some(Bug::RetentionWithoutDelay)
                        && matches!(change, Delayed::Log { .. });
                    is_early || timers.is_due(change, type_queries, now, limits::UNDECLARED_KEPT_MS)
                };
                Delayed::apply_due(&situation, &mut next, &mut new_id, is_due)
                    .expect("few indexes");
            }
            if self.commit(type_id, next, &rollout) {
                self.catch_up(node);
            }
        }
    }

    /// Changes the newest metadata, as a node does that retries until its compare-and-set succeeds.
    pub(super) fn change(
        &mut self,
        type_id: u32,
        change: impl FnOnce(&mut TypeQueries, &mut dyn FnMut() -> u64),
    ) {
        let mut next = TypeQueries::clone(self.queries(type_id));
        change(&mut next, &mut || {
            self.last_id += 1;
            self.last_id
        });
        self.commit(type_id, next, &self.rollout.clone());
    }

    /// Returns true if the value was new, and was computed from the newest revision.
    fn commit(&mut self, type_id: u32, mut next: TypeQueries, rollout: &Rollout) -> bool {
        let before = Arc::clone(self.queries(type_id));
        if next.revision != before.revision || next == *before {
            return false;
        }
        next.revision += 1;
        let after = Arc::new(next);
        let mut view = ClusterView::clone(&self.catalog.view);
        let all: &mut Queries = Arc::make_mut(&mut view.queries);
        all.insert(type_id, Arc::clone(&after));
        self.catalog = Arc::new(Catalog::next(&self.catalog, &Arc::new(view)));
        if type_id == LOT {
            self.commits.push(Commit { before, after, rollout: rollout.clone() });
        }
        true
    }
}

pub(super) fn runtime(catalog: &Catalog, type_id: u32) -> &Arc<TypeRuntime> {
    catalog.types().iter().find(|it| it.view.id == type_id).expect("a simulated type")
}

fn node_id(node: usize) -> NodeId {
    NodeId(node as u64 + 1)
}

fn type_view((id, name): (u32, &str)) -> Arc<TypeView> {
    let mut definition = TypeDefinition::new(name);
    definition.actions = ["set", "count"].map(|it| (it.to_owned(), Action::default())).into();
    Arc::new(TypeView {
        id,
        system: "default".into(),
        name: name.into(),
        definition,
        descriptor_hash: "".into(),
        descriptor_set: Arc::new([]),
        shards: Arc::new([ShardOwner::default(); NODES]),
    })
}
