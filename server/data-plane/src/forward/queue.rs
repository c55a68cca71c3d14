//! The task behind the forwarding queue. It sends each call to its owner, and holds the call while there is none.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap},
    sync::Arc,
};

use callboard_types::{CallError, NodeId, Tick};
use hashbrown::{HashMap, HashSet};
use tokio::{sync::mpsc, task::JoinSet};

use super::{
    Cancelled, ForwardEvent, Peers, PendingForward, cancelled,
    peer::{Peer, ToPeer},
    queue_full, too_late,
};
use crate::{
    call::{MessageSink, interrupted},
    catalog::{Catalog, CatalogReader, TypeRuntime},
    demand::Demand,
    replies::ReplyBuffer,
    transcode,
    workers::{Message, RoutedCall, Workers},
};

/// The maximum number of events per round of the loop.
const ROUND_EVENTS_MAX: usize = 256;
/// The minimum delay before a held call is checked again, in milliseconds, regardless of its deadline.
const REVIEW_GRAIN_MS: u64 = 5;
/// The `due` heap is compacted when it is longer than `2 * held calls + DUE_SLACK`.
const DUE_SLACK: usize = 1_024;
/// The capacity of a peer task's inbox, in batches.
const PEER_INBOX_BATCHES: usize = 1_024;

/// The current destination of a call.
enum Destination {
    /// A worker of this node.
    Here(usize),
    /// Another node.
    Peer(NodeId),
    /// No destination is available yet.
    Nowhere,
}

/// Routes the calls of a [`ForwardQueue`](super::ForwardQueue). Owned by the task that runs it.
#[derive(Debug)]
pub struct Forwarder {
    node: NodeId,
    inbox: mpsc::Receiver<ForwardEvent>,
    catalog: CatalogReader,
    workers: Workers,
    /// The calls that have no destination yet, in arrival order.
    held: BTreeMap<u64, PendingForward>,
    /// The counter that numbers held calls.
    held_count: u64,
    /// When each held call must be checked again if the cluster view does not change. May contain stale entries.
    due: BinaryHeap<Reverse<(Tick, u64)>>,
    /// The version of the cluster view that was last used for routing.
    version: u64,
    to_workers: Vec<Vec<RoutedCall>>,
    peers: Peers,
    /// The tasks of the peers that calls are sent to, with the address that each uses.
    links: HashMap<NodeId, PeerLink>,
    tasks: JoinSet<()>,
    /// The channel on which peer tasks return calls.
    returns: mpsc::Sender<ForwardEvent>,
    answers: ReplyBuffer,
    now: Tick,
}

/// A handle to a peer's task.
#[derive(Debug)]
struct PeerLink {
    address: String,
    inbox: mpsc::Sender<ToPeer>,
    calls: Vec<PendingForward>,
}

impl Forwarder {
    pub(super) fn new(
        node: NodeId,
        (returns, inbox): (mpsc::Sender<ForwardEvent>, mpsc::Receiver<ForwardEvent>),
        catalog: CatalogReader,
        workers: Workers,
        peers: Peers,
    ) -> Self {
        let mut to_workers = Vec::new();
        to_workers.resize_with(workers.count(), Vec::new);
        Self {
            node,
            inbox,
            catalog,
            workers,
            held: BTreeMap::new(),
            held_count: 0,
            due: BinaryHeap::new(),
            version: 0,
            to_workers,
            peers,
            links: HashMap::new(),
            tasks: JoinSet::new(),
            returns,
            answers: ReplyBuffer::default(),
            now: Tick::now(),
        }
    }

    /// Runs until it is dropped. The peer tasks run on the same runtime and end with it.
    pub async fn run(mut self) {
        let mut round = Vec::with_capacity(ROUND_EVENTS_MAX);
        loop {
            let review_at = self.due.peek().map_or(Tick::NEVER, |Reverse((at, _))| *at);
            let review = tokio::time::sleep(review_at.duration_after(Tick::now()));
            tokio::select! {
                biased;
                _ = self.inbox.recv_many(&mut round, ROUND_EVENTS_MAX) => {}
                () = self.catalog.changed() => {}
                () = review, if review_at != Tick::NEVER => {}
            }
            self.now = Tick::now();
            let catalog = self.catalog.load_full();
            // Check the version here too, because under load the biased select always picks the inbox.
            let version = catalog.view.version;
            let changed = std::mem::replace(&mut self.version, version) != version;
            if changed {
                self.check_peers(&catalog);
                self.reroute_all(&catalog);
            }
            self.reroute_due(&catalog);
            for event in round.drain(..) {
                match event {
                    ForwardEvent::Calls(forwards) => {
                        for pending in forwards {
                            self.take(&catalog, pending);
                        }
                    }
                    ForwardEvent::Returned(forwards) => {
                        for pending in forwards {
                            self.route(&catalog, pending);
                        }
                    }
                    ForwardEvent::CallersGone(cancelled) => self.drop_unwanted(&cancelled),
                    ForwardEvent::Demand(to) => drop(to.send(self.demand())),
                }
            }
            self.send_to_peers();
            for (worker, calls) in self.to_workers.iter_mut().enumerate() {
                if !calls.is_empty() {
                    let calls = std::mem::take(calls);
                    self.workers.send(worker, Message::Calls(calls)).await;
                }
            }
            self.answers.flush();
        }
    }

    /// Handles a new call from a gateway or a worker.
    fn take(&mut self, catalog: &Catalog, mut pending: PendingForward) {
        let routed = &pending.routed;
        let owner = routed.actor_type.view.shards.get(routed.shard as usize);
        if owner.is_some_and(|owner| owner.node == self.node && !owner.is_moving()) {
            // The cluster view assigns the shard to this node, so the call must come from a local worker that could not
            // serve it. Delay the call, or it would go straight back to that worker.
            pending.on_rejected(self.now);
        }
        self.route(catalog, pending);
    }

    /// Sends a call to its current owner, or holds it.
    fn route(&mut self, catalog: &Catalog, mut pending: PendingForward) {
        let call = &pending.routed.call;
        if call.deadline <= self.now {
            return pending.refuse(&mut self.answers, too_late);
        }
        if call.reply_to.message_sink().is_some_and(MessageSink::is_used) {
            let make_error = |_: &PendingForward| {
                interrupted(
                    "the actor has moved to another node, or the connection to the actor's node was lost",
                )
            };
            return pending.refuse(&mut self.answers, make_error);
        }
        let routed_view = &pending.routed.actor_type.view;
        let Some(newest) = catalog.type_of(&routed_view.system, &routed_view.name) else {
            return self.hold(pending);
        };
        let place = self.destination(catalog, newest, &pending);
        if matches!(place, Destination::Nowhere) {
            return self.hold(pending);
        }
        if let Err(error) = update(&mut pending.routed, newest) {
            return self.answers.refuse(pending.routed.call.reply_to, error);
        }
        match place {
            Destination::Here(worker) => {
                pending.routed.call.begun |= pending.sent;
                self.to_workers[worker].push(pending.routed);
            }
            Destination::Peer(node) => self.send_to_peer(catalog, node, pending),
            Destination::Nowhere => self.hold(pending),
        }
    }

    /// Returns where a call can be sent now. A call that is backing off waits, unless its owner or descriptors changed.
    fn destination(
        &self,
        catalog: &Catalog,
        newest: &TypeRuntime,
        pending: &PendingForward,
    ) -> Destination {
        let shard = pending.routed.shard;
        let Some(owner) = newest.view.shards.get(shard as usize) else {
            return Destination::Nowhere;
        };
        if owner.node == NodeId::ZERO || owner.is_moving() {
            return Destination::Nowhere;
        }
        if self.now < pending.not_before {
            let routed_view = &pending.routed.actor_type.view;
            let same_owner = routed_view.shards.get(shard as usize) == Some(owner);
            if same_owner && routed_view.descriptor_hash == newest.view.descriptor_hash {
                return Destination::Nowhere;
            }
        }
        if owner.node == self.node {
            return Destination::Here(self.workers.of(newest.view.id, shard));
        }
        match self.peers.address(&catalog.view, owner.node) {
            Some(_) => Destination::Peer(owner.node),
            None => Destination::Nowhere,
        }
    }

    // === peers ===

    fn send_to_peer(&mut self, catalog: &Catalog, node: NodeId, pending: PendingForward) {
        if self.links.get(&node).is_none_or(|link| link.inbox.is_closed())
            && let Some((address, client)) = self.peers.client(&catalog.view, node)
        {
            let (inbox, event) = mpsc::channel(PEER_INBOX_BATCHES);
            let memory = self.peers.memory.clone();
            let peer =
                Peer::new(node, client, self.catalog.clone(), event, self.returns.clone(), memory);
            while self.tasks.try_join_next().is_some() {}
            self.tasks.spawn(peer.run());
            self.links.insert(node, PeerLink { address, inbox, calls: Vec::new() });
        }
        match self.links.get_mut(&node) {
            Some(link) => link.calls.push(pending),
            None => self.hold(pending),
        }
    }

    fn send_to_peers(&mut self) {
        for link in self.links.values_mut().filter(|link| !link.calls.is_empty()) {
            let calls = ToPeer::Calls(std::mem::take(&mut link.calls));
            if let Err(unsent) = link.inbox.try_send(calls)
                && let ToPeer::Calls(forwards) = unsent.into_inner()
            {
                for mut pending in forwards {
                    pending.refuse(&mut self.answers, queue_full);
                }
            }
        }
    }

    /// Handles a change of the cluster view. The tasks of peers that are down, removed or at a new address return their
    /// calls. The other tasks check for calls that have a new owner.
    fn check_peers(&mut self, catalog: &Catalog) {
        let peers = &self.peers;
        self.links.retain(|node, link| {
            let is_current = peers.address(&catalog.view, *node) == Some(link.address.as_str());
            if is_current {
                // If the inbox is full, the notice is dropped. The peer redirects the calls that it does not own.
                let _ = link.inbox.try_send(ToPeer::ViewChanged);
            }
            is_current
        });
    }

    // === calls without a destination ===

    /// Counts only the held calls. A call that was sent is counted by its actor's owner.
    fn demand(&self) -> Demand {
        let mut demand = Demand::default();
        let mut seen = HashSet::new();
        for PendingForward { routed, .. } in self.held.values() {
            let type_id = routed.actor_type.view.id;
            if routed.needs_host() && seen.insert((type_id, routed.key_hash)) {
                demand.of_type(type_id).waiting += 1;
            }
        }
        demand
    }

    fn hold(&mut self, mut pending: PendingForward) {
        if pending.expires_at <= self.now {
            return pending.refuse(&mut self.answers, too_late);
        }
        let routed = &pending.routed;
        let limit = routed.call.deadline.min(pending.expires_at);
        let due = if pending.not_before > self.now { limit.min(pending.not_before) } else { limit };
        let due = due.max(self.now.plus_millis(REVIEW_GRAIN_MS));
        self.held_count += 1;
        self.due.push(Reverse((due, self.held_count)));
        self.held.insert(self.held_count, pending);
    }

    /// Reroutes every held call after a change of the cluster view.
    fn reroute_all(&mut self, catalog: &Catalog) {
        self.due.clear();
        for (_, pending) in std::mem::take(&mut self.held) {
            self.route(catalog, pending);
        }
    }

    /// Reroutes the held calls whose delay or deadline has expired.
    fn reroute_due(&mut self, catalog: &Catalog) {
        while let Some(Reverse((at, number))) = self.due.peek().copied()
            && at <= self.now
        {
            self.due.pop();
            // A call that is held again is due later than now, so the loop ends.
            if let Some(pending) = self.held.remove(&number) {
                self.route(catalog, pending);
            }
        }
    }

    fn drop_unwanted(&mut self, unwanted: &Cancelled) {
        for link in self.links.values() {
            // If the inbox is full, the notice is dropped, which only wastes work.
            let _ = link.inbox.try_send(ToPeer::CallersGone(Arc::clone(unwanted)));
        }
        let answers = &mut self.answers;
        self.held.retain(|_, pending| {
            let is_gone = pending.routed.call.reply_to.is_gone(unwanted);
            if is_gone {
                pending.refuse(answers, cancelled);
            }
            !is_gone
        });
        if self.due.len() > 2 * self.held.len() + DUE_SLACK {
            self.due.retain(|Reverse((_, number))| self.held.contains_key(number));
        }
    }
}

/// Updates a call to the newest version of its actor type. If the argument was converted from JSON and the type's
/// descriptors have changed since, the argument is converted again.
fn update(routed: &mut RoutedCall, newest: &Arc<TypeRuntime>) -> Result<(), CallError> {
    let routed_type = &routed.actor_type;
    if routed.call.from_json
        && routed_type.view.descriptor_hash != newest.view.descriptor_hash
        && let Some(json) = transcode::text(routed_type, &routed.call.argument)?
    {
        routed.call.argument = transcode::argument_text(newest, &routed.call.action, json)?;
    }
    routed.actor_type = Arc::clone(newest);
    Ok(())
}

#[cfg(test)]
mod tests;
