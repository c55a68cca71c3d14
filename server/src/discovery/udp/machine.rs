//! Decides which authenticated discovery packets to accept, and tracks the peers on one interface.
//!
//! A peer is learned only from an announcement that answers a recent query of this process. That proves that the
//! announcement is fresh, without a clock and without stored state. Nothing is learned from a query, because a node
//! cannot know whether the first query that it sees from another node is a replay.

use core::net::{Ipv4Addr, SocketAddrV4};
use std::collections::{BTreeMap, VecDeque};

use super::packet::{Ignored, Packet};

/// The number of recent queries whose announcements are valid. A peer that answers none of them is forgotten.
const RECENT_QUERIES: u64 = 6;
/// The maximum number of peers. More would not help a node to join.
const PEERS_MAX: usize = 128;
/// The maximum number of queriers whose latest query is remembered.
const QUERIERS_MAX: usize = 1_024;
/// The maximum number of announcements that are sent between two queries of this node.
const REPLIES_MAX: usize = 256;

/// The discovery state of one interface.
pub(super) struct Machine {
    id: u128,
    peer_port: u16,
    sequence: u64,
    /// Each peer, with the sequence number of the latest query that it answered.
    peers: BTreeMap<SocketAddrV4, u64>,
    /// The id and latest sequence number of each querier, least recent first.
    queriers: VecDeque<(u128, u64)>,
    replies: usize,
}

impl Machine {
    /// Creates the state. `id` must be random.
    pub(super) fn new(id: u128, peer_port: u16) -> Self {
        let (peers, queriers) = Default::default();
        Self { id, peer_port, sequence: 0, peers, queriers, replies: 0 }
    }

    pub(super) fn peers(&self) -> Vec<SocketAddrV4> {
        self.peers.keys().copied().collect()
    }

    pub(super) fn next_query(&mut self) -> Packet {
        self.sequence += 1;
        self.replies = 0;
        self.peers.retain(|_, answered| self.sequence - *answered < RECENT_QUERIES);
        Packet { querier: self.id, sequence: self.sequence, peer_port: None }
    }

    /// Handles a packet, and returns the reply, if any.
    pub(super) fn receive(
        &mut self,
        packet: Packet,
        from: Ipv4Addr,
    ) -> Result<Option<Packet>, Ignored> {
        match packet.peer_port {
            Some(port) => {
                self.on_announcement(packet, SocketAddrV4::new(from, port)).map(|()| None)
            }
            None if packet.querier == self.id => Ok(None),
            None => self.on_query(packet).map(Some),
        }
    }

    fn on_query(&mut self, query: Packet) -> Result<Packet, Ignored> {
        if self
            .queriers
            .iter()
            .any(|(id, latest)| *id == query.querier && *latest >= query.sequence)
        {
            return Err(Ignored::Replayed);
        }
        self.queriers.retain(|(id, _)| *id != query.querier);
        if self.queriers.len() >= QUERIERS_MAX {
            self.queriers.pop_front();
        }
        self.queriers.push_back((query.querier, query.sequence));
        if self.replies >= REPLIES_MAX {
            return Err(Ignored::Limit);
        }
        self.replies += 1;
        Ok(Packet { peer_port: Some(self.peer_port), ..query })
    }

    fn on_announcement(&mut self, packet: Packet, peer: SocketAddrV4) -> Result<(), Ignored> {
        let age = self.sequence.checked_sub(packet.sequence);
        let is_recent = packet.querier == self.id && age.is_some_and(|age| age < RECENT_QUERIES);
        let answered = self.peers.get(&peer);
        if !is_recent || answered.is_some_and(|answered| *answered >= packet.sequence) {
            return Err(Ignored::Replayed);
        }
        if answered.is_none() && self.peers.len() >= PEERS_MAX {
            return Err(Ignored::Limit);
        }
        self.peers.insert(peer, packet.sequence);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FROM: Ipv4Addr = Ipv4Addr::LOCALHOST;

    #[test]
    fn a_replayed_announcement_does_not_keep_a_peer_alive() {
        let mut machine = Machine::new(1, 7072);
        let announcement = Packet { peer_port: Some(9), ..machine.next_query() };
        machine.receive(announcement, FROM).expect("fresh");
        for _ in 0..RECENT_QUERIES {
            assert_eq!(machine.peers(), [SocketAddrV4::new(FROM, 9)]);
            machine.next_query();
            assert_eq!(machine.receive(announcement, FROM).err(), Some(Ignored::Replayed));
        }
        assert!(machine.peers().is_empty());
    }

    #[test]
    fn replies_and_memory_are_bounded() {
        let mut machine = Machine::new(0, 7072);
        let own = machine.next_query();
        let mut replies = 0;
        for number in 1..2_000_u16 {
            let query = Packet { querier: number.into(), ..own };
            replies += usize::from(machine.receive(query, FROM).is_ok());
            let _ = machine.receive(Packet { peer_port: Some(number), ..own }, FROM);
        }
        let sizes = (replies, machine.peers.len(), machine.queriers.len());
        assert_eq!(sizes, (REPLIES_MAX, PEERS_MAX, QUERIERS_MAX));
    }
}
