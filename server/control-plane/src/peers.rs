//! Manages the connections to other nodes and sends this node's requests over them.
//!
//! A peer is contacted at its committed address, unless it has announced a newer one. Without such announcements, a
//! cluster whose nodes all restart at new addresses could never form a quorum to commit those addresses.

use std::{
    collections::HashMap,
    future::Future,
    sync::{Arc, OnceLock},
    time::Duration,
};

use callboard_proto::peer::v1::{
    Envelope, GreetRequest, GreetResponse, HandOverRequest, HandOverResponse, JoinRequest,
    JoinResponse, ListLeasesRequest, ListLeasesResponse, ProposeRequest, RenewLeaseRequest,
    RenewLeaseResponse, membership_service_client::MembershipServiceClient,
    raft_service_client::RaftServiceClient,
};
use callboard_transport::{
    peer::{PeerChannel, PeerDialer, PeerIdentity},
    status,
};
use callboard_types::{CallError, ErrorKind, NodeId, limits::MESSAGE_BYTES_MAX};
use parking_lot::Mutex;
use tonic::{Response, Status};

use crate::{
    identity::Identity,
    machine::Member,
    raft::{
        codec::FORMAT,
        types::{Proposal, Reply},
    },
};

/// The maximum size of a message between nodes. It fits a log entry with the largest possible registration, plus
/// framing.
pub(crate) const PEER_MESSAGE_BYTES_MAX: usize = 2 * MESSAGE_BYTES_MAX;
/// The maximum number of cached connections. At this limit the whole cache is cleared, which also drops addresses that
/// discovery has stopped finding.
const CHANNELS_MAX: usize = 1_024;

pub(crate) type RaftClient = RaftServiceClient<PeerChannel>;
pub(crate) type MembershipClient = MembershipServiceClient<PeerChannel>;

/// Connections to the other nodes. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Peers(Arc<Inner>);

/// The purpose of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Use {
    Consensus,
    Membership,
}

#[derive(Debug)]
struct Inner {
    secret: PeerIdentity,
    dialer: PeerDialer,
    /// This node's identity, once it is known.
    myself: OnceLock<Identity>,
    /// The cached connections, by purpose, node id and address. Raft has its own connections, so that a snapshot
    /// transfer does not delay lease renewals. Node id 0 means that only the address is known.
    channels: Mutex<HashMap<(Use, u64, String), PeerChannel>>,
    /// The committed peer address of each node.
    places: Mutex<HashMap<u64, String>>,
    /// The addresses that nodes have announced but that are not committed yet.
    moved: Mutex<HashMap<u64, Claim>>,
}

/// An address announced by a process that claims to be a node. The process may be the real node, or may be running on
/// an old copy of the node's data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Claim {
    /// The announced peer address.
    pub(crate) address: String,
    /// The incarnations recorded in the process's data directory, ending with its own. Empty if the directory has no
    /// record.
    pub(crate) lives: Vec<u64>,
    /// The node's committed incarnation at the time of the announcement.
    pub(crate) since: u64,
}

impl Peers {
    pub(crate) fn new(secret: PeerIdentity) -> Self {
        Self(Arc::new(Inner {
            dialer: PeerDialer::new(secret.clone()),
            secret,
            myself: OnceLock::new(),
            channels: Mutex::default(),
            places: Mutex::default(),
            moved: Mutex::default(),
        }))
    }

    /// Sets this node's identity. Only the first call has an effect.
    pub(crate) fn settle(&self, identity: &Identity) {
        self.0.myself.get_or_init(|| {
            self.0.secret.settle(identity.cluster_id.clone(), NodeId(identity.node_id));
            identity.clone()
        });
    }

    /// Returns this node's identity, once it is known.
    pub(crate) fn myself(&self) -> Option<&Identity> {
        self.0.myself.get()
    }

    /// Records an announced address, if the process can be the successor of the node's committed incarnation.
    pub(crate) fn moved(&self, node: u64, claim: Claim) {
        if !claim.is_ahead_of(claim.since) {
            return;
        }
        let address = claim.address.clone();
        let before = self.0.moved.lock().insert(node, claim);
        if before.is_none_or(|before| before.address != address) {
            let mut channels = self.0.channels.lock();
            channels.retain(|(_, of, at), _| *of != node || *at == address);
        }
    }

    /// Updates the committed addresses. An announced address is dropped once its incarnation is committed, or once
    /// another process has started as that node.
    pub(crate) fn agreed<'a>(&self, nodes: impl Iterator<Item = (NodeId, &'a Member)>) {
        let (mut places, mut moved) = (self.0.places.lock(), self.0.moved.lock());
        for (node, member) in nodes.filter(|(_, member)| !member.peer_address().is_empty()) {
            let address = member.peer_address().to_string();
            let before = places.insert(node.0, address.clone());
            let is_elsewhere = before.is_some_and(|before| before != address);
            let counts = |claim: &Claim| {
                claim.is_ahead_of(member.life()) && !(is_elsewhere && claim.lives.is_empty())
            };
            if moved.get(&node.0).is_some_and(|claim| !counts(claim)) {
                moved.remove(&node.0);
            }
        }
    }

    /// Returns the announced addresses that are not committed yet.
    pub(crate) fn claimed(&self) -> Vec<String> {
        self.0.moved.lock().values().map(|claim| claim.address.clone()).collect()
    }

    /// Returns the address at which to reach `node`: its announced address, otherwise its committed address, otherwise
    /// `raft_address`. The address in the Raft membership is the last to be updated.
    pub(crate) fn address_of(&self, node: u64, grouped: &str) -> String {
        if node == 0 {
            return grouped.to_owned();
        }
        if let Some(claim) = self.0.moved.lock().get(&node) {
            return claim.address.clone();
        }
        self.0.places.lock().get(&node).cloned().unwrap_or_else(|| grouped.to_owned())
    }

    /// Returns the envelope that identifies the sender and recipient of a message to `target`.
    pub(crate) fn envelope(&self, target: u64) -> Envelope {
        let mut envelope =
            Envelope { to_node: target, format: FORMAT.into(), ..Envelope::default() };
        if let Some(identity) = self.myself() {
            envelope.cluster_id.clone_from(&identity.cluster_id);
            envelope.group.clone_from(&identity.group);
            envelope.from_node = identity.node_id;
        }
        envelope
    }

    /// Returns a Raft client for `target`.
    pub(crate) fn raft(&self, target: u64, agreed: &str) -> Result<RaftClient, CallError> {
        let channel = self.channel(Use::Consensus, target, &self.address_of(target, agreed))?;
        Ok(RaftServiceClient::new(channel)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX))
    }

    fn membership(&self, target: u64, agreed: &str) -> Result<MembershipClient, CallError> {
        let channel = self.channel(Use::Membership, target, &self.address_of(target, agreed))?;
        Ok(MembershipServiceClient::new(channel))
    }

    fn channel(&self, for_: Use, target: u64, address: &str) -> Result<PeerChannel, CallError> {
        if address.is_empty() {
            return Err(unavailable(format!("the address of node {target} is not known yet")));
        }
        let mut channels = self.0.channels.lock();
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let channel = channels
            .entry((for_, target, address.to_owned()))
            .or_insert_with(|| self.0.dialer.channel(NodeId(target), address));
        Ok(channel.clone())
    }

    /// Sends a command to the leader.
    pub(crate) async fn propose(
        &self,
        leader: u64,
        agreed: &str,
        proposal: &Proposal,
        patience: Duration,
    ) -> Result<Reply, CallError> {
        let mut client = self.raft(leader, agreed)?;
        let body = proposal.as_bytes().to_vec().into();
        let request = ProposeRequest { envelope: Some(self.envelope(leader)), body };
        let answer = within(patience, client.propose(request)).await?;
        Reply::decode(&answer.body)
            .map_err(|error| unavailable(format!("failed to decode the leader's reply: {error}")))
    }

    /// Sends a lease renewal to the leader.
    pub(crate) async fn renew(
        &self,
        leader: u64,
        agreed: &str,
        request: RenewLeaseRequest,
        patience: Duration,
    ) -> Result<RenewLeaseResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        within(patience, client.renew_lease(request)).await
    }

    /// Requests the identity of the node at `address`.
    pub(crate) async fn greet(
        &self,
        address: &str,
        request: GreetRequest,
        patience: Duration,
    ) -> Result<GreetResponse, CallError> {
        let mut client = self.membership(0, address)?;
        within(patience, client.greet(request)).await
    }

    /// Sends a join request to the member at `address`.
    pub(crate) async fn join(
        &self,
        address: &str,
        request: JoinRequest,
        patience: Duration,
    ) -> Result<JoinResponse, CallError> {
        let mut client = self.membership(0, address)?;
        within(patience, client.join(request)).await
    }

    /// Requests the lease status of every node from the leader.
    pub(crate) async fn list_leases(
        &self,
        leader: u64,
        agreed: &str,
        confirm: bool,
        patience: Duration,
    ) -> Result<ListLeasesResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        let request = ListLeasesRequest { envelope: Some(self.envelope(leader)), confirm };
        within(patience, client.list_leases(request)).await
    }

    /// Asks the leader to transfer leadership to `to_node`, or to any node if `to_node` is 0.
    pub(crate) async fn hand_over(
        &self,
        leader: u64,
        agreed: &str,
        to_node: u64,
        patience: Duration,
    ) -> Result<HandOverResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        let request = HandOverRequest { envelope: Some(self.envelope(leader)), to_node };
        within(patience, client.hand_over(request)).await
    }
}

// === impl Claim ===

impl Claim {
    /// Returns true if the process can be the successor of the node's committed incarnation, `incarnation`. A process
    /// without a record cannot be checked, so its claim is accepted until a newer incarnation is committed.
    fn is_ahead_of(&self, life: u64) -> bool {
        match self.lives.split_last() {
            None => life == self.since,
            Some((own, earlier)) => life != *own && (life == 0 || earlier.contains(&life)),
        }
    }
}

async fn within<T>(
    patience: Duration,
    answer: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(patience, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(error)) => Err(status::from_status(&error)),
        Err(_) => Err(unavailable(format!("the other node did not respond within {patience:?}"))),
    }
}

fn unavailable(text: String) -> CallError {
    CallError::new(ErrorKind::StoreUnavailable, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::{
        COMMAND_VERSIONS, Command, Machine,
        command::{BootstrapCluster, NodeStarted},
    };

    /// Commits an address and an incarnation for node 2.
    fn agree(peers: &Peers, address: &str, life: u64) {
        let mut machine = Machine::default();
        let folder_id = "a folder".into();
        let address = String::from(address);
        let (commands_min, commands_max) = COMMAND_VERSIONS;
        let gateway = "a:1".to_owned();
        machine.apply(Command::BootstrapCluster(BootstrapCluster {
            cluster_id: "c".into(),
            node: NodeId(2),
            folder_id,
            address: gateway.clone(),
            peer_address: address.clone(),
            commands_min,
            commands_max,
        }));
        machine.apply(Command::NodeStarted(NodeStarted {
            node: NodeId(2),
            life,
            previous_life: 0,
            address: gateway,
            peer_address: address,
            commands_min,
            commands_max,
        }));
        peers.agreed(machine.members());
    }

    fn claim(address: &str, lives: &[u64], since: u64) -> Claim {
        Claim { address: address.into(), lives: lives.into(), since }
    }

    #[test]
    fn a_node_is_reached_where_it_said_that_it_is_until_something_newer_is_agreed() {
        for lives in [vec![], vec![1, 2]] {
            let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
            assert_eq!(peers.address_of(2, "old:1"), "old:1");
            agree(&peers, "old:1", 1);
            peers.moved(2, claim("new:1", &lives, 1));
            agree(&peers, "old:1", 1);
            assert_eq!(peers.address_of(2, "old:1"), "new:1", "the committed address is out of date");
            agree(&peers, "new:1", 2);
            assert!(peers.claimed().is_empty());
            agree(&peers, "newer:1", 3);
            assert_eq!(peers.address_of(2, "old:1"), "newer:1", "the Raft membership is out of date");
        }
    }

    #[test]
    fn a_node_that_is_ahead_is_found_while_what_is_agreed_catches_up() {
        let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
        agree(&peers, "old:1", 1);
        peers.moved(2, claim("new:1", &[1, 2, 3], 1));
        agree(&peers, "between:1", 2);
        assert_eq!(peers.address_of(2, "old:1"), "new:1");
    }

    #[test]
    fn an_old_copy_is_not_taken_for_its_node_for_longer_than_what_is_agreed_lags() {
        let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
        agree(&peers, "node:1", 1);
        peers.moved(2, claim("copy:1", &[1, 9], 1));
        assert_eq!(peers.address_of(2, "node:1"), "copy:1", "this node cannot detect the copy yet");
        agree(&peers, "node:1", 2);
        assert_eq!(peers.address_of(2, "node:1"), "node:1");
        peers.moved(2, claim("copy:1", &[1, 9], 2));
        assert_eq!(peers.address_of(2, "node:1"), "node:1");
    }
}
