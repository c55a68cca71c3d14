//! Publishes committed cluster metadata as the cluster view, which both planes read.
//!
//! The view has two sources: the state machine, in log order, and elections, which are not in the log. Both use one
//! [`Publisher`], which replaces the view in a watch channel. Unchanged types are shared with the previous view.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use callboard_transport::auth::AccessRules;
use callboard_types::{ClusterView, NodeId, NodeView};
use tokio::sync::watch;

use crate::{
    machine::command::{
        ANNOTATIONS_VERSION, DETACHED_STEPS_VERSION, EVOLUTION_VERSION, QUERIES_VERSION,
        TRACKING_VERSION,
    },
    metrics,
    raft::state_machine::State,
};

/// Publishes views. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Publisher {
    node: NodeId,
    view: watch::Sender<Arc<ClusterView>>,
    /// The version of the schedules on this node.
    schedules: watch::Sender<u64>,
    access_rules: AccessRules,
    /// The number of views published so far.
    count: Arc<AtomicU64>,
}

impl Publisher {
    pub(crate) fn new(node: NodeId) -> Self {
        let view = ClusterView { node, ..ClusterView::default() };
        let view = watch::Sender::new(Arc::new(view));
        let schedules = watch::Sender::new(0);
        Self { node, view, schedules, access_rules: AccessRules::default(), count: Arc::default() }
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.view.subscribe()
    }

    /// Subscribes to the version of the schedules. Views do not contain schedules.
    pub(crate) fn schedules(&self) -> watch::Receiver<u64> {
        self.schedules.subscribe()
    }

    pub(crate) fn access_rules(&self) -> &AccessRules {
        &self.access_rules
    }

    /// Returns the latest view.
    pub(crate) fn current(&self) -> Arc<ClusterView> {
        Arc::clone(&self.view.borrow())
    }

    /// Returns the latest view and the number of views published so far.
    pub(crate) fn current_with_count(&self) -> (Arc<ClusterView>, u64) {
        let view = self.view.borrow();
        (Arc::clone(&view), self.count.load(Ordering::Acquire))
    }

    /// Publishes the state machine's state, unless the view already has that version.
    pub(crate) fn publish(&self, state: &State) {
        self.schedules.send_if_modified(|version| {
            let changed = *version != state.schedules_version;
            if changed {
                *version = state.schedules_version;
                metrics::schedules_pending(state.machine.schedules().len());
            }
            changed
        });
        self.view.send_if_modified(|view| {
            if view.version == state.version && !view.cluster_id.is_empty() {
                return false;
            }
            self.access_rules.set(state.version, Arc::clone(state.machine.access()));
            let next = build(state, view);
            count_moves(view, &next);
            *view = Arc::new(next);
            self.record_metrics(view);
            true
        });
    }

    /// Publishes the current leader and term.
    pub(crate) fn publish_leader(&self, leader: Option<NodeId>, term: u64) {
        self.view.send_if_modified(|view| {
            if view.leader == leader && view.term == term {
                return false;
            }
            let mut next = ClusterView::clone(view);
            (next.leader, next.term) = (leader, term);
            *view = Arc::new(next);
            self.record_metrics(view);
            true
        });
    }

    fn record_metrics(&self, view: &ClusterView) {
        self.count.fetch_add(1, Ordering::AcqRel);
        metrics::view_published(view.leader == Some(self.node), view.term, view.version);
    }
}

/// The first command version in which nodes fingerprint a turn's outgoing calls by their action names only. Older nodes
/// include the arguments.
const ACTION_FINGERPRINT_VERSION: u32 = 6;

/// Builds the view of a state. The leader and term are copied from the previous view.
fn build(state: &State, before: &ClusterView) -> ClusterView {
    let voters: Vec<u64> = state.membership.membership().voter_ids().collect();
    let nodes = state.machine.members().map(|(id, member)| NodeView {
        id,
        address: member.address().to_string(),
        peer_address: member.peer_address().to_string(),
        voter: voters.contains(&id.0),
        state: member.state(),
    });
    let mut view = ClusterView {
        version: state.version,
        cluster_id: state.machine.cluster_id().to_owned(),
        node: before.node,
        leader: before.leader,
        term: before.term,
        nodes: nodes.collect(),
        systems: state.machine.systems().cloned().collect(),
        quotas: Arc::clone(state.machine.quotas()),
        evolutions: Arc::clone(state.machine.evolutions()),
        supports_schema_history: state.machine.admits_version(EVOLUTION_VERSION),
        fingerprints_arguments: !state.machine.admits_version(ACTION_FINGERPRINT_VERSION),
        before_version_12: !state.machine.admits_version(ANNOTATIONS_VERSION),
        queries: Arc::clone(state.machine.queries()),
        before_version_13: !state.machine.admits_version(QUERIES_VERSION),
        before_version_14: !state.machine.admits_version(TRACKING_VERSION),
        before_version_15: !state.machine.admits_version(DETACHED_STEPS_VERSION),
        ..ClusterView::default()
    };
    let types: Vec<_> = state.machine.types().cloned().collect();
    if same_type_ids(&types, &before.types) {
        // Reuse the index: most versions change only nodes, systems or a few types.
        view.index = before.index.clone();
        view.types = types;
    } else {
        view.set_types(types);
    }
    view
}

/// Counts the shards that changed owner, either by a planned move or by a takeover from a failed node.
fn count_moves(before: &ClusterView, after: &ClusterView) {
    let mut planned = 0;
    let mut taken_over = 0;
    for now in &after.types {
        // Nearly all types are shared between the views, and cost only a pointer comparison.
        let Some(was) = before.type_of(&now.system, &now.name).filter(|was| !Arc::ptr_eq(was, now))
        else {
            continue;
        };
        for (was, now) in was.shards.iter().zip(now.shards.iter()) {
            if was.node != now.node {
                if was.moving_to == now.node { planned += 1 } else { taken_over += 1 }
            }
        }
    }
    metrics::shards_moved(true, planned);
    metrics::shards_moved(false, taken_over);
}

/// Returns true if both lists have the same types in the same order, so that they can share an index.
fn same_type_ids(
    types: &[Arc<callboard_types::TypeView>],
    before: &[Arc<callboard_types::TypeView>],
) -> bool {
    let mut pairs = types.iter().zip(before);
    types.len() == before.len() && pairs.all(|(a, b)| a.id == b.id)
}

#[cfg(test)]
mod tests {
    use callboard_types::TypeDefinition;

    use super::*;
    use crate::machine::{
        Command,
        command::{BootstrapCluster, RegisterTypes},
    };

    fn apply(state: &mut State, command: Command) {
        assert!(state.machine.apply(command).changed);
        state.version += 1;
    }

    fn bootstrap() -> Command {
        Command::BootstrapCluster(BootstrapCluster {
            cluster_id: "c".into(),
            node: NodeId(1),
            data_dir_id: "f".into(),
            address: "a:1".into(),
            peer_address: "a:2".into(),
            commands_min: 1,
            commands_max: 1,
        })
    }

    fn register(types: Vec<TypeDefinition>) -> Command {
        Command::RegisterTypes(RegisterTypes {
            system: "default".into(),
            node: NodeId(1),
            types,
            descriptor_set: None,
        })
    }

    #[test]
    fn a_change_of_one_type_leaves_the_others_as_they_are() {
        let publisher = Publisher::new(NodeId(1));
        let mut state = State::default();
        apply(&mut state, bootstrap());
        let counter = TypeDefinition::new("Counter");
        let clock = TypeDefinition::new("Clock");
        apply(&mut state, register(vec![counter.clone(), clock.clone()]));
        publisher.publish(&state);
        let before = publisher.current();

        let newer = TypeDefinition { mailbox_limit: 5, ..counter };
        apply(&mut state, register(vec![newer, clock]));
        publisher.publish(&state);
        let after = publisher.current();
        let find = |view: &ClusterView, name: &str| {
            Arc::clone(view.type_of("default", name).expect("registered"))
        };
        assert!(Arc::ptr_eq(&find(&before, "Clock"), &find(&after, "Clock")));
        assert_eq!(find(&after, "Counter").definition.mailbox_limit, 5);
        assert_eq!(find(&before, "Counter").definition.mailbox_limit, 1_000, "views never change");
        assert!(after.version > before.version);

        apply(&mut state, register(vec![TypeDefinition::new("Alpha")]));
        publisher.publish(&state);
        for name in ["Alpha", "Clock", "Counter"] {
            assert_eq!(
                &*find(&publisher.current(), name).name,
                name,
                "the index finds each type by name"
            );
        }
    }

    #[test]
    fn an_election_changes_the_view_and_not_its_version() {
        let publisher = Publisher::new(NodeId(1));
        let mut view = publisher.subscribe();
        publisher.publish_leader(Some(NodeId(2)), 7);
        assert!(view.has_changed().expect("alive"));
        let seen = view.borrow_and_update().clone();
        assert_eq!((seen.leader, seen.term, seen.version), (Some(NodeId(2)), 7, 0));
        publisher.publish_leader(Some(NodeId(2)), 7);
        assert!(!view.has_changed().expect("alive"), "an unchanged view wakes no subscriber");
    }

    /// Returns the CPU time of this thread, which does not depend on the load of the machine.
    fn cpu_micros() -> i64 {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        time.tv_sec * 1_000_000 + time.tv_nsec / 1_000
    }

    /// Fails only if publishing copies the types, which would take a hundred times as long.
    #[test]
    fn a_change_among_ten_thousand_types_costs_little_and_shares_all_others() {
        let publisher = Publisher::new(NodeId(1));
        let mut state = State::default();
        apply(&mut state, bootstrap());
        for batch in 0..50 {
            let names = (0..200).map(|number| format!("T{:05}", batch * 200 + number));
            apply(&mut state, register(names.map(|name| TypeDefinition::new(&name)).collect()));
        }
        publisher.publish(&state);
        let before = publisher.current();
        let mut fastest = i64::MAX;
        for limit in 1..=20 {
            let changed = TypeDefinition { mailbox_limit: limit, ..TypeDefinition::new("T05000") };
            apply(&mut state, register(vec![changed]));
            let began = cpu_micros();
            publisher.publish(&state);
            fastest = fastest.min(cpu_micros() - began);
        }
        let after = publisher.current();
        let mut pairs = before.types.iter().zip(&after.types);
        assert_eq!(pairs.by_ref().filter(|(a, b)| !Arc::ptr_eq(a, b)).count(), 1);
        assert_eq!(after.types.len(), 10_000);
        assert!(fastest < 50_000, "{fastest} us in a debug build");
    }
}
