//! The format of discovery packets. All packets have the same size, so a reply cannot amplify traffic.
//!
//! | Bytes | Field |
//! |---|---|
//! | 4 | `CBD1`, which includes the version of the format |
//! | 16 | The random id of the querying link |
//! | 8 | The sequence number of the query |
//! | 2 | The announced peer port, or 0 in a query |
//! | 32 | The HMAC of these fields, and of the packet's source address and port |

use std::net::SocketAddrV4;

use bytes::{Buf as _, BufMut as _};
use callboard_transport::peer::DiscoveryKey;

const MAGIC: &[u8] = b"CBD1";
const BODY_BYTES: usize = 30;
/// The size of every packet.
pub(super) const PACKET_BYTES: usize = BODY_BYTES + 32;

/// A query, or an announcement that repeats the id and sequence number of its query.
#[derive(Clone, Copy, Debug)]
pub(super) struct Packet {
    pub(super) querier: u128,
    pub(super) sequence: u64,
    /// The peer port of an announcement. `None` in a query.
    pub(super) peer_port: Option<u16>,
}

/// The reason why a packet was ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ignored {
    Malformed,
    /// The packet was signed with another secret, was changed, or was sent from another address.
    Unauthenticated,
    Replayed,
    OtherNetwork,
    Limit,
}

impl Ignored {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Unauthenticated => "unauthenticated",
            Self::Replayed => "replayed",
            Self::OtherNetwork => "other_network",
            Self::Limit => "limit",
        }
    }
}

impl Packet {
    pub(super) fn encode(self, key: &DiscoveryKey, source: SocketAddrV4) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.put_u128(self.querier);
        bytes.put_u64(self.sequence);
        bytes.put_u16(self.peer_port.unwrap_or(0));
        let tag = key.sign(&[&bytes, &source.ip().octets(), &source.port().to_be_bytes()]);
        bytes.put_slice(&tag);
        bytes
    }

    /// Returns the packet and the key that it was signed with.
    pub(super) fn decode<'a>(
        bytes: &[u8],
        keys: &'a [DiscoveryKey],
        source: SocketAddrV4,
    ) -> Result<(Self, &'a DiscoveryKey), Ignored> {
        if bytes.len() != PACKET_BYTES || !bytes.starts_with(MAGIC) {
            return Err(Ignored::Malformed);
        }
        let (mut body, tag) = bytes.split_at(BODY_BYTES);
        let signed = [body, &source.ip().octets(), &source.port().to_be_bytes()];
        let key =
            keys.iter().find(|key| key.verify(&signed, tag)).ok_or(Ignored::Unauthenticated)?;
        body.advance(MAGIC.len());
        let querier = body.get_u128();
        let sequence = body.get_u64();
        let port = body.get_u16();
        Ok((Self { querier, sequence, peer_port: (port != 0).then_some(port) }, key))
    }
}
