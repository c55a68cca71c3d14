//! The state shared by this node's peer services, both before and after the node joins a cluster.
//!
//! The peer listener opens before the node is a member, because nodes that form a cluster together must contact each
//! other first. Startup fills in the [`PeerContext`] once Raft is running.

use std::sync::{Arc, OnceLock};

use callboard_proto::peer::v1::{GreetRequest, GreetResponse};
use callboard_types::{CallError, ErrorKind, NodeId, Tick};
use parking_lot::Mutex;

use crate::{
    confirm::Confirmer,
    incarnations::Incarnations,
    peers::{AddressClaim, Peers},
    propose::Proposer,
    store_probe::StoreProbe,
};

/// How long a node keeps its promise to support one founder of a new cluster, in milliseconds.
pub(crate) const PROMISE_MILLIS: u64 = 10_000;
/// How long a founder may take from its first greeting to saving its identity, in milliseconds. This is much shorter
/// than `PROMISE_MILLIS`, so that the promises it collected are still valid when it finishes.
pub(crate) const FOUNDING_MILLIS: u64 = 3_000;
const _: () = assert!(FOUNDING_MILLIS * 2 < PROMISE_MILLIS);

/// Shared by the peer services of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct PeerContext(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    data_dir_id: String,
    peers: Peers,
    /// True if this node never founds a cluster.
    joins_only: bool,
    store: Option<Arc<dyn StoreProbe>>,
    promise: Mutex<Option<Promise>>,
    /// Set once this node has loaded the committed state, before it takes part in Raft.
    committed: OnceLock<(Proposer, Incarnations)>,
    member: OnceLock<PeerHandlers>,
}

/// This node's promise to a node that wants to found a cluster. Until the promise expires, this node neither founds
/// another cluster nor supports another founder.
#[derive(Debug)]
struct Promise {
    founder: String,
    until: Tick,
}

/// The components that serve peer requests once the node is a member.
#[derive(Clone, Debug)]
pub(crate) struct PeerHandlers {
    pub(crate) proposer: Proposer,
    pub(crate) confirmer: Confirmer,
}

impl PeerContext {
    pub(crate) fn new(
        data_dir_id: String,
        peers: Peers,
        joins_only: bool,
        store: Option<Arc<dyn StoreProbe>>,
    ) -> Self {
        let promise = Mutex::default();
        let committed = OnceLock::new();
        let member = OnceLock::new();
        Self(Arc::new(Inner { data_dir_id, peers, joins_only, store, promise, committed, member }))
    }

    pub(crate) fn data_dir_id(&self) -> &str {
        &self.0.data_dir_id
    }

    pub(crate) fn peers(&self) -> &Peers {
        &self.0.peers
    }

    /// Makes the committed state available for replying to greetings and checking their senders.
    pub(crate) fn set_committed_state(&self, proposer: Proposer, incarnations: Incarnations) {
        self.0.committed.get_or_init(|| (proposer, incarnations));
    }

    /// Starts serving peer requests, once Raft is running.
    pub(crate) fn open(&self, member: PeerHandlers) {
        self.0.member.get_or_init(|| member);
    }

    /// Returns the components that serve peer requests.
    ///
    /// # Errors
    /// The node is not a member yet.
    pub(crate) fn member(&self) -> Result<&PeerHandlers, CallError> {
        self.0.member.get().ok_or_else(|| {
            CallError::new(
                ErrorKind::ShuttingDown,
                "this node is not a member of a cluster yet; try again after it has joined, or ask another node",
            )
            .retry_after(500)
        })
    }

    /// Promises a founder not to found another cluster. Returns false while a promise to another founder is valid.
    pub(crate) fn promise(&self, founder: &str, now: Tick) -> bool {
        let mut promise = self.0.promise.lock();
        let is_taken = promise.as_ref().is_some_and(|p| p.founder != founder && now < p.until);
        if !is_taken {
            let until = now.plus_millis(PROMISE_MILLIS);
            *promise = Some(Promise { founder: founder.to_owned(), until });
        }
        !is_taken
    }

    /// Replies to another node's greeting.
    pub(crate) fn greet(&self, request: &GreetRequest, now: Tick) -> GreetResponse {
        let mut answer =
            GreetResponse { folder_id: self.0.data_dir_id.clone(), ..GreetResponse::default() };
        let Some(identity) = self.0.peers.identity() else {
            // A node that only joins promises without being asked, so that no other node waits for it to found a cluster.
            answer.promised = if request.founding {
                self.promise(&request.folder_id, now)
            } else {
                self.0.joins_only
            };
            return answer;
        };
        answer.cluster_id.clone_from(&identity.cluster_id);
        answer.group.clone_from(&identity.group);
        answer.node_id = identity.node_id;
        answer.store_mark = self.0.store.as_ref().map_or(0, |store| store.mark());
        let is_same_cluster =
            request.cluster_id == identity.cluster_id && request.group == identity.group;
        let Some((proposer, incarnations)) = self.0.committed.get().filter(|_| is_same_cluster)
        else {
            return answer;
        };
        answer.leading = proposer.leadership().is_some();
        answer.acknowledged = proposer.acknowledged_by(request.node_id);
        answer.lives = incarnations.to_announce();
        let state = proposer.replicated.read();
        let sender = state.machine.member(NodeId(request.node_id));
        answer.view_version = state.version;
        // A removed node must take part in Raft until it is no longer a voter.
        answer.sender_known = sender.is_some() || state.is_voter(NodeId(request.node_id));
        answer.sender_life = sender.map_or(0, |member| member.incarnation());
        let has_acknowledged_entries = request.last_log_index >= answer.acknowledged;
        if has_acknowledged_entries && request.node_id != identity.node_id {
            // Record the sender's address while the state is still locked. No log entry can be applied in between, so
            // the next applied entry is certain to trigger a new check of the announced address.
            let address = request.peer_address.clone();
            let since = answer.sender_life;
            let claim = AddressClaim { address, incarnations: request.lives.clone(), since };
            self.0.peers.record_claim(request.node_id, claim);
        }
        answer
    }
}

#[cfg(test)]
mod tests {
    use callboard_transport::peer::PeerIdentity;

    use super::*;
    use crate::identity::Identity;

    fn ask(
        peer_context: &PeerContext,
        data_dir_id: &str,
        founding: bool,
        now: Tick,
    ) -> GreetResponse {
        let data_dir_id = data_dir_id.into();
        peer_context
            .greet(&GreetRequest { folder_id: data_dir_id, founding, ..Default::default() }, now)
    }

    #[test]
    fn a_node_follows_one_founder_at_a_time_and_none_once_it_has_a_cluster() {
        let secret = PeerIdentity::new("a secret of the cluster");
        let peer_context = PeerContext::new("me".into(), Peers::new(secret), false, None);
        assert!(!ask(&peer_context, "a", false, Tick(0)).promised, "no promise was requested");
        assert!(ask(&peer_context, "a", true, Tick(0)).promised);
        assert!(!ask(&peer_context, "b", true, Tick(0).plus_millis(PROMISE_MILLIS - 1)).promised);
        let later = Tick(0).plus_millis(PROMISE_MILLIS);
        assert!(ask(&peer_context, "b", true, later).promised, "the promise to a has expired");
        assert!(ask(&peer_context, "b", true, later).promised, "a promise may be asked for again");
        assert!(
            !peer_context.promise("me", later),
            "the node does not found a cluster itself either"
        );

        let identity = Identity::member("c".into(), "control".into(), 3);
        peer_context.peers().set_identity(&identity);
        let answer = ask(&peer_context, "b", true, later.plus_millis(PROMISE_MILLIS));
        assert!(!answer.promised);
        assert_eq!((answer.cluster_id.as_str(), answer.node_id), ("c", 3));
    }
}
