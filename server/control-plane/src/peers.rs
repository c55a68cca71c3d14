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
enum Purpose {
    Consensus,
    Membership,
}

#[derive(Debug)]
struct Inner {
    secret: PeerIdentity,
    dialer: PeerDialer,
    /// This node's identity, once it is known.
    identity: OnceLock<Identity>,
    /// The cached connections, by purpose, node id and address. Raft has its own connections, so that a snapshot
    /// transfer does not delay lease renewals. Node id 0 means that only the address is known.
    channels: Mutex<HashMap<(Purpose, u64, String), PeerChannel>>,
    /// The committed peer address of each node.
    committed_addresses: Mutex<HashMap<u64, String>>,
    /// The addresses that nodes have announced but that are not committed yet.
    claims: Mutex<HashMap<u64, AddressClaim>>,
}

/// An address announced by a process that claims to be a node. The process may be the real node, or may be running on
/// an old copy of the node's data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AddressClaim {
    /// The announced peer address.
    pub(crate) address: String,
    /// The incarnation ids recorded in the process's data directory, ending with the process's own id. Empty if the
    /// directory has no record.
    pub(crate) incarnations: Vec<u64>,
    /// The node's committed incarnation at the time of the announcement.
    pub(crate) since: u64,
}

impl Peers {
    pub(crate) fn new(secret: PeerIdentity) -> Self {
        Self(Arc::new(Inner {
            dialer: PeerDialer::new(secret.clone()),
            secret,
            identity: OnceLock::new(),
            channels: Mutex::default(),
            committed_addresses: Mutex::default(),
            claims: Mutex::default(),
        }))
    }

    /// Sets this node's identity. Only the first call has an effect.
    pub(crate) fn set_identity(&self, identity: &Identity) {
        self.0.identity.get_or_init(|| {
            self.0.secret.set_membership(identity.cluster_id.clone(), NodeId(identity.node_id));
            identity.clone()
        });
    }

    /// Returns this node's identity, once it is known.
    pub(crate) fn identity(&self) -> Option<&Identity> {
        self.0.identity.get()
    }

    /// Records the address that a process announced for `node`. The claim is ignored unless that process can be the
    /// node's next incarnation.
    pub(crate) fn record_claim(&self, node: u64, claim: AddressClaim) {
        if !claim.is_ahead_of(claim.since) {
            return;
        }
        let address = claim.address.clone();
        let before = self.0.claims.lock().insert(node, claim);
        if before.is_none_or(|before| before.address != address) {
            let mut channels = self.0.channels.lock();
            channels.retain(|(_, peer, at), _| *peer != node || *at == address);
        }
    }

    /// Updates the committed addresses. An announced address is dropped once its incarnation is committed, or once
    /// another process has started as that node.
    pub(crate) fn update_committed<'a>(&self, nodes: impl Iterator<Item = (NodeId, &'a Member)>) {
        let mut places = self.0.committed_addresses.lock();
        let mut moved = self.0.claims.lock();
        for (node, member) in nodes.filter(|(_, member)| !member.peer_address().is_empty()) {
            let address = member.peer_address().to_string();
            let before = places.insert(node.0, address.clone());
            let is_elsewhere = before.is_some_and(|before| before != address);
            let counts = |claim: &AddressClaim| {
                claim.is_ahead_of(member.incarnation())
                    && !(is_elsewhere && claim.incarnations.is_empty())
            };
            if moved.get(&node.0).is_some_and(|claim| !counts(claim)) {
                moved.remove(&node.0);
            }
        }
    }

    /// Returns the announced addresses that are not committed yet.
    pub(crate) fn claimed_addresses(&self) -> Vec<String> {
        self.0.claims.lock().values().map(|claim| claim.address.clone()).collect()
    }

    /// Returns the address at which to reach `node`: its announced address, otherwise its committed address, otherwise
    /// `raft_address`. The address in the Raft membership is the last to be updated.
    pub(crate) fn address_of(&self, node: u64, raft_address: &str) -> String {
        if node == 0 {
            return raft_address.to_owned();
        }
        if let Some(claim) = self.0.claims.lock().get(&node) {
            return claim.address.clone();
        }
        self.0
            .committed_addresses
            .lock()
            .get(&node)
            .cloned()
            .unwrap_or_else(|| raft_address.to_owned())
    }

    /// Returns the envelope that identifies the sender and recipient of a message to `target`.
    pub(crate) fn envelope(&self, target: u64) -> Envelope {
        let mut envelope =
            Envelope { to_node: target, format: FORMAT.into(), ..Envelope::default() };
        if let Some(identity) = self.identity() {
            envelope.cluster_id.clone_from(&identity.cluster_id);
            envelope.group.clone_from(&identity.group);
            envelope.from_node = identity.node_id;
        }
        envelope
    }

    /// Returns a Raft client for `target`.
    pub(crate) fn raft(&self, target: u64, agreed: &str) -> Result<RaftClient, CallError> {
        let channel = self.channel(Purpose::Consensus, target, &self.address_of(target, agreed))?;
        Ok(RaftServiceClient::new(channel)
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX))
    }

    fn membership(&self, target: u64, agreed: &str) -> Result<MembershipClient, CallError> {
        let channel =
            self.channel(Purpose::Membership, target, &self.address_of(target, agreed))?;
        Ok(MembershipServiceClient::new(channel))
    }

    fn channel(
        &self,
        purpose: Purpose,
        target: u64,
        address: &str,
    ) -> Result<PeerChannel, CallError> {
        if address.is_empty() {
            return Err(unavailable(format!("the address of node {target} is not known yet")));
        }
        let mut channels = self.0.channels.lock();
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let channel = channels
            .entry((purpose, target, address.to_owned()))
            .or_insert_with(|| self.0.dialer.channel(NodeId(target), address));
        Ok(channel.clone())
    }

    /// Sends a command to the leader.
    pub(crate) async fn propose(
        &self,
        leader: u64,
        agreed: &str,
        proposal: &Proposal,
        timeout: Duration,
    ) -> Result<Reply, CallError> {
        let mut client = self.raft(leader, agreed)?;
        let body = proposal.as_bytes().to_vec().into();
        let request = ProposeRequest { envelope: Some(self.envelope(leader)), body };
        let answer = with_timeout(timeout, client.propose(request)).await?;
        Reply::decode(&answer.body)
            .map_err(|error| unavailable(format!("failed to decode the leader's reply: {error}")))
    }

    /// Sends a lease renewal to the leader.
    pub(crate) async fn renew(
        &self,
        leader: u64,
        agreed: &str,
        request: RenewLeaseRequest,
        timeout: Duration,
    ) -> Result<RenewLeaseResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        with_timeout(timeout, client.renew_lease(request)).await
    }

    /// Requests the identity of the node at `address`.
    pub(crate) async fn greet(
        &self,
        address: &str,
        request: GreetRequest,
        timeout: Duration,
    ) -> Result<GreetResponse, CallError> {
        let mut client = self.membership(0, address)?;
        with_timeout(timeout, client.greet(request)).await
    }

    /// Sends a join request to the member at `address`.
    pub(crate) async fn join(
        &self,
        address: &str,
        request: JoinRequest,
        timeout: Duration,
    ) -> Result<JoinResponse, CallError> {
        let mut client = self.membership(0, address)?;
        with_timeout(timeout, client.join(request)).await
    }

    /// Requests the lease status of every node from the leader.
    pub(crate) async fn list_leases(
        &self,
        leader: u64,
        agreed: &str,
        confirm: bool,
        timeout: Duration,
    ) -> Result<ListLeasesResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        let request = ListLeasesRequest { envelope: Some(self.envelope(leader)), confirm };
        with_timeout(timeout, client.list_leases(request)).await
    }

    /// Asks the leader to transfer leadership to `to_node`, or to any node if `to_node` is 0.
    pub(crate) async fn hand_over(
        &self,
        leader: u64,
        agreed: &str,
        to_node: u64,
        timeout: Duration,
    ) -> Result<HandOverResponse, CallError> {
        let mut client = self.membership(leader, agreed)?;
        let request = HandOverRequest { envelope: Some(self.envelope(leader)), to_node };
        with_timeout(timeout, client.hand_over(request)).await
    }
}

// === impl AddressClaim ===

impl AddressClaim {
    /// Returns true if the process can be the successor of `incarnation`, the node's latest committed incarnation. The
    /// process shows this by listing `incarnation` among the earlier incarnations of its data directory.
    ///
    /// A process without such a list cannot be checked. Its claim is accepted until a newer incarnation is committed.
    fn is_ahead_of(&self, incarnation: u64) -> bool {
        match self.incarnations.split_last() {
            None => incarnation == self.since,
            Some((own, earlier)) => {
                incarnation != *own && (incarnation == 0 || earlier.contains(&incarnation))
            }
        }
    }
}

async fn with_timeout<T>(
    timeout: Duration,
    answer: impl Future<Output = Result<Response<T>, Status>>,
) -> Result<T, CallError> {
    match tokio::time::timeout(timeout, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(error)) => Err(status::from_status(&error)),
        Err(_) => Err(unavailable(format!("the other node did not respond within {timeout:?}"))),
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
    fn commit_node(peers: &Peers, address: &str, incarnation: u64) {
        let mut machine = Machine::default();
        let data_dir_id = "a folder".into();
        let address = String::from(address);
        let (commands_min, commands_max) = COMMAND_VERSIONS;
        let gateway = "a:1".to_owned();
        machine.apply(Command::BootstrapCluster(BootstrapCluster {
            cluster_id: "c".into(),
            node: NodeId(2),
            data_dir_id,
            address: gateway.clone(),
            peer_address: address.clone(),
            commands_min,
            commands_max,
        }));
        machine.apply(Command::NodeStarted(NodeStarted {
            node: NodeId(2),
            incarnation,
            previous_incarnation: 0,
            address: gateway,
            peer_address: address,
            commands_min,
            commands_max,
        }));
        peers.update_committed(machine.members());
    }

    fn claim(address: &str, incarnations: &[u64], since: u64) -> AddressClaim {
        AddressClaim { address: address.into(), incarnations: incarnations.into(), since }
    }

    #[test]
    fn an_announced_address_is_used_until_a_newer_incarnation_is_committed() {
        for incarnations in [vec![], vec![1, 2]] {
            let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
            assert_eq!(peers.address_of(2, "old:1"), "old:1");
            commit_node(&peers, "old:1", 1);
            peers.record_claim(2, claim("new:1", &incarnations, 1));
            commit_node(&peers, "old:1", 1);
            assert_eq!(
                peers.address_of(2, "old:1"),
                "new:1",
                "the committed address is out of date"
            );
            commit_node(&peers, "new:1", 2);
            assert!(peers.claimed_addresses().is_empty());
            commit_node(&peers, "newer:1", 3);
            assert_eq!(
                peers.address_of(2, "old:1"),
                "newer:1",
                "the Raft membership is out of date"
            );
        }
    }

    #[test]
    fn an_announced_address_is_kept_while_the_committed_state_catches_up() {
        let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
        commit_node(&peers, "old:1", 1);
        peers.record_claim(2, claim("new:1", &[1, 2, 3], 1));
        commit_node(&peers, "between:1", 2);
        assert_eq!(peers.address_of(2, "old:1"), "new:1");
    }

    #[test]
    fn the_address_of_an_old_copy_is_dropped_once_the_committed_state_catches_up() {
        let peers = Peers::new(PeerIdentity::new("a secret of the cluster"));
        commit_node(&peers, "node:1", 1);
        peers.record_claim(2, claim("copy:1", &[1, 9], 1));
        assert_eq!(peers.address_of(2, "node:1"), "copy:1", "this node cannot detect the copy yet");
        commit_node(&peers, "node:1", 2);
        assert_eq!(peers.address_of(2, "node:1"), "node:1");
        peers.record_claim(2, claim("copy:1", &[1, 9], 2));
        assert_eq!(peers.address_of(2, "node:1"), "node:1");
    }
}
