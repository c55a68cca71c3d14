//! Keeps the cluster metadata in sync with the hosts that are connected to this node.
//!
//! The metadata lists the nodes that are *eligible* for each type: they have a host of the type, so they should own its
//! shards. One task compares these lists with the connected hosts, and proposes the differences.
//!
//! The node becomes eligible for a type as soon as the type's first host connects. After the last host disconnects, the
//! node stays eligible for a grace period, because hosts restart. There is no grace period if the host announced that
//! it was leaving permanently. Eligibility left over from an earlier incarnation of this node also expires after the
//! grace period. Simultaneous changes are proposed in one command.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use callboard_types::{NodeId, NodeState, Tick};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    machine::{Command, command::HostedChanged},
    propose::Proposer,
};

/// Identifies an actor type as (system, type).
pub(crate) type Key = (Arc<str>, Arc<str>);

/// The delay before retrying a failed proposal.
const ERROR_PAUSE: Duration = Duration::from_secs(1);

/// The types that this node's host sessions currently offer. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct HostedTypes(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    types: Mutex<Types>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct Types {
    /// The types that have a host on this node.
    connected: BTreeSet<Key>,
    /// The types whose last host announced that it will not be replaced.
    departed: BTreeSet<Key>,
}

/// The task that proposes changes until the committed eligibility matches the connected hosts.
pub(crate) struct EligibilityReconciler {
    pub(crate) node: NodeId,
    pub(crate) grace: Duration,
    pub(crate) hosted: HostedTypes,
    pub(crate) proposer: Proposer,
}

// === impl HostedTypes ===

impl HostedTypes {
    pub(crate) fn set(&self, types: impl IntoIterator<Item = Key>, hosted: bool) {
        {
            let mut state = self.0.types.lock();
            for key in types {
                state.departed.remove(&key);
                if hosted {
                    state.connected.insert(key);
                } else {
                    state.connected.remove(&key);
                }
            }
        }
        self.0.changed.notify_one();
    }

    pub(crate) fn leave(&self, types: impl IntoIterator<Item = Key>) {
        {
            let mut state = self.0.types.lock();
            for key in types {
                state.connected.remove(&key);
                state.departed.insert(key);
            }
        }
        self.0.changed.notify_one();
    }
}

// === impl EligibilityReconciler ===

impl EligibilityReconciler {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) -> Result<(), Infallible> {
        let mut view = self.proposer.publisher.subscribe();
        let mut missing_since = BTreeMap::new();
        loop {
            view.mark_unchanged();
            let (commands, until_grace_ends) = self.compare(&mut missing_since, Tick::now());
            let mut pause = until_grace_ends;
            for command in commands {
                if let Err(error) = self.proposer.propose(&command).await {
                    tracing::warn!(%error, command = command.name(), "failed to record in the cluster metadata \
                        which actor types have a host on this node; retrying");
                    pause = Some(ERROR_PAUSE);
                }
            }
            let sleep = async {
                match pause {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = self.hosted.0.changed.notified() => {}
                // This fails only if the publisher is dropped, and `self` owns the publisher.
                _ = view.changed() => {}
                () = sleep => {}
            }
        }
    }

    /// Returns the commands that would bring the state machine up to date, and the time until the next grace period
    /// ends.
    fn compare(
        &self,
        missing_since: &mut BTreeMap<Key, Tick>,
        now: Tick,
    ) -> (Vec<Command>, Option<Duration>) {
        let state = self.proposer.replicated.read();
        if !state.machine.member(self.node).is_some_and(|member| member.state() != NodeState::Down)
        {
            // There is nothing to propose: this node is not a member yet, or is marked as down. Marking a node as down
            // clears its eligibility. A view change wakes this task when the node is up again.
            missing_since.clear();
            return (Vec::new(), None);
        }
        let mut commands = Vec::new();
        let committed: BTreeSet<Key> = state.machine.hosted_by(self.node).collect();
        let view = self.proposer.publisher.current();
        let actual = self.hosted.0.types.lock();
        let gained =
            actual.connected.difference(&committed).filter(|(s, t)| view.type_of(s, t).is_some());
        let mut types: Vec<_> =
            gained.map(|(system, name)| (system.to_string(), name.to_string(), true)).collect();
        missing_since.retain(|key, _| committed.contains(key) && !actual.connected.contains(key));
        let mut next = None;
        for key in committed.difference(&actual.connected) {
            let since = *missing_since.entry(key.clone()).or_insert(now);
            let grace = if actual.departed.contains(key) { 0 } else { micros(self.grace) };
            let end = Tick(since.0.saturating_add(grace));
            if end <= now {
                types.push((key.0.to_string(), key.1.to_string(), false));
            } else {
                let wait = end.duration_after(now);
                next = Some(next.map_or(wait, |next: Duration| next.min(wait)));
            }
        }
        if !types.is_empty() {
            commands.push(Command::HostedChanged(HostedChanged { node: self.node, types }));
        }
        (commands, next)
    }
}

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}
