//! Computes and verifies handshake proofs: an HMAC-SHA256 over all fields that both sides sent, with a different label
//! for each direction.
//!
//! The labels prevent one side's proof from being replayed as the other's. Fields are length-prefixed, so that
//! different handshakes never have the same encoding.

use std::fmt;

use callboard_types::Millis;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::accept::Binding;

/// Random bytes that are used only once.
pub(super) type Nonce = [u8; 32];
/// An HMAC-SHA256 output.
pub(super) type Digest = [u8; 32];

const OFFER: &[u8] = b"callboard.peer.v1 offer";
const ANSWER: &[u8] = b"callboard.peer.v1 answer";
const SESSION: &[u8] = b"callboard.peer.v1 session";
const JOIN_KEY: &[u8] = b"callboard.peer.v1 join key";
const DISCOVERY_KEY: &[u8] = b"callboard.peer.v1 discovery key";
const REDEEM: &[u8] = b"callboard.peer.v1 redeem";
const GRANT: &[u8] = b"callboard.peer.v1 grant";

/// The cluster secret, or the key of a join token. It is never printed.
#[derive(Clone)]
pub(super) struct Secret(Vec<u8>);

/// A statement that is proved with the key of a join token. The channel binding is unique to each connection, so no
/// nonce is needed.
#[derive(Clone, Copy)]
pub(super) enum Claim<'a> {
    /// The new node proves that it has the token.
    Redeem(&'a Binding),
    /// The member proves that these bytes are the secret of the token's cluster.
    Grant(&'a Binding, &'a [u8]),
}

/// The current secret, and the previous secret that is also accepted during a rotation.
#[derive(Debug)]
pub(super) struct Secrets {
    pub(super) current: Secret,
    pub(super) previous: Option<Secret>,
}

/// The handshake fields that the client sends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offer<'a> {
    pub(super) protocol: u32,
    pub(super) cluster_id: &'a str,
    pub(super) from_node: u64,
    pub(super) to_node: u64,
    pub(super) nonce: &'a Nonce,
    /// The channel binding of the TLS connection. `None` for plain text.
    pub(super) binding: Option<&'a Binding>,
}

/// The handshake fields that the server sends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer<'a> {
    pub(super) protocol: u32,
    pub(super) cluster_id: &'a str,
    pub(super) node: u64,
    pub(super) nonce: &'a Nonce,
}

/// The key that authenticates discovery packets. It is derived from a cluster secret, and is useless for a handshake.
#[derive(Clone, Debug)]
pub struct DiscoveryKey(Secret);

// === impl DiscoveryKey ===

impl DiscoveryKey {
    pub(super) fn derive(secret: &Secret) -> Self {
        Self(Secret::new(&digest(secret.mac_of(&[DISCOVERY_KEY]))))
    }

    /// Returns the HMAC of the fields.
    #[must_use]
    pub fn sign(&self, fields: &[&[u8]]) -> [u8; 32] {
        digest(self.0.mac_of(fields))
    }

    /// Verifies the HMAC of the fields in constant time.
    #[must_use]
    pub fn verify(&self, fields: &[&[u8]], tag: &[u8]) -> bool {
        self.0.mac_of(fields).verify_slice(tag).is_ok()
    }
}

// === impl Secrets ===

impl Secrets {
    /// Returns the secret that the offer's proof was computed with, if any.
    pub(super) fn of_offer(&self, offer: &Offer<'_>, proof: &[u8]) -> Option<&Secret> {
        let mut secrets = std::iter::once(&self.current).chain(&self.previous);
        secrets.find(|secret| secret.verify_offer(offer, proof))
    }
}

// === impl Secret ===

impl Secret {
    pub(super) fn new(secret: &[u8]) -> Self {
        Self(secret.to_vec())
    }

    pub(super) fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Derives the key of a join token. The key depends on the expiry time, so a token cannot be extended.
    pub(super) fn join_key(&self, cluster_id: &str, expires_at: Millis) -> Self {
        let fields = [JOIN_KEY, cluster_id.as_bytes(), &expires_at.0.to_be_bytes()];
        Self::new(&digest(self.mac_of(&fields)))
    }

    pub(super) fn prove_claim(&self, claim: Claim<'_>) -> Digest {
        digest(self.mac_of_claim(claim))
    }

    /// Verifies the proof of a claim in constant time.
    pub(super) fn verify_claim(&self, claim: Claim<'_>, proof: &[u8]) -> bool {
        self.mac_of_claim(claim).verify_slice(proof).is_ok()
    }

    pub(super) fn prove_offer(&self, offer: &Offer<'_>) -> Digest {
        digest(self.mac(OFFER, offer, None))
    }

    /// Verifies the proof of an offer in constant time.
    pub(super) fn verify_offer(&self, offer: &Offer<'_>, proof: &[u8]) -> bool {
        self.mac(OFFER, offer, None).verify_slice(proof).is_ok()
    }

    pub(super) fn prove_answer(&self, offer: &Offer<'_>, answer: &Answer<'_>) -> Digest {
        digest(self.mac(ANSWER, offer, Some(answer)))
    }

    /// Verifies the proof of an answer in constant time.
    pub(super) fn verify_answer(
        &self,
        offer: &Offer<'_>,
        answer: &Answer<'_>,
        proof: &[u8],
    ) -> bool {
        self.mac(ANSWER, offer, Some(answer)).verify_slice(proof).is_ok()
    }

    /// Derives the session token. An eavesdropper on the handshake cannot compute it.
    pub(super) fn token(&self, offer: &Offer<'_>, answer: &Answer<'_>) -> Digest {
        digest(self.mac(SESSION, offer, Some(answer)))
    }

    fn mac_of(&self, fields: &[&[u8]]) -> Hmac<Sha256> {
        let mut mac = Hmac::new_from_slice(&self.0).expect("HMAC takes keys of every length");
        fields.iter().for_each(|bytes| field(&mut mac, bytes));
        mac
    }

    fn mac_of_claim(&self, claim: Claim<'_>) -> Hmac<Sha256> {
        match claim {
            Claim::Redeem(binding) => self.mac_of(&[REDEEM, binding]),
            Claim::Grant(binding, secret) => self.mac_of(&[GRANT, binding, secret]),
        }
    }

    fn mac(&self, label: &[u8], offer: &Offer<'_>, answer: Option<&Answer<'_>>) -> Hmac<Sha256> {
        let mut mac = self.mac_of(&[label]);
        field(&mut mac, &offer.protocol.to_be_bytes());
        field(&mut mac, offer.cluster_id.as_bytes());
        field(&mut mac, &offer.from_node.to_be_bytes());
        field(&mut mac, &offer.to_node.to_be_bytes());
        field(&mut mac, offer.nonce);
        if let Some(binding) = offer.binding {
            field(&mut mac, binding);
        }
        if let Some(answer) = answer {
            field(&mut mac, &answer.protocol.to_be_bytes());
            field(&mut mac, answer.cluster_id.as_bytes());
            field(&mut mac, &answer.node.to_be_bytes());
            field(&mut mac, answer.nonce);
        }
        mac
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(redacted)")
    }
}

fn field(mac: &mut Hmac<Sha256>, bytes: &[u8]) {
    mac.update(&(bytes.len() as u64).to_be_bytes());
    mac.update(bytes);
}

fn digest(mac: Hmac<Sha256>) -> Digest {
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    const OFFERED: Offer<'static> = Offer {
        protocol: 1,
        cluster_id: "c",
        from_node: 1,
        to_node: 2,
        nonce: &[3; 32],
        binding: Some(&[6; 32]),
    };
    const ANSWERED: Answer<'static> =
        Answer { protocol: 1, cluster_id: "c", node: 2, nonce: &[4; 32] };

    #[test]
    fn a_proof_is_valid_only_for_the_same_fields_and_secret() {
        let secret = Secret::new(b"one secret of a cluster");
        let proof = secret.prove_offer(&OFFERED);
        assert!(secret.verify_offer(&OFFERED, &proof));
        assert!(!Secret::new(b"another one").verify_offer(&OFFERED, &proof));
        let others = [
            Offer { protocol: 2, ..OFFERED },
            Offer { cluster_id: "d", ..OFFERED },
            Offer { from_node: 3, ..OFFERED },
            Offer { to_node: 1, ..OFFERED },
            Offer { nonce: &[9; 32], ..OFFERED },
            Offer { binding: Some(&[7; 32]), ..OFFERED },
            Offer { binding: None, ..OFFERED },
        ];
        for other in others {
            assert!(!secret.verify_offer(&other, &proof), "{other:?}");
        }
        for wrong in [&[][..], &proof[..31], &[0; 32]] {
            assert!(!secret.verify_offer(&OFFERED, wrong), "{wrong:?}");
        }
    }

    #[test]
    fn offer_proofs_answer_proofs_and_tokens_are_not_interchangeable() {
        let secret = Secret::new(b"one secret of a cluster");
        let offer = secret.prove_offer(&OFFERED);
        let answer = secret.prove_answer(&OFFERED, &ANSWERED);
        let token = secret.token(&OFFERED, &ANSWERED);
        assert!(secret.verify_answer(&OFFERED, &ANSWERED, &answer));
        assert!(!secret.verify_answer(&OFFERED, &ANSWERED, &offer));
        assert!(!secret.verify_answer(&OFFERED, &ANSWERED, &token));
        let fresh = Answer { nonce: &[5; 32], ..ANSWERED };
        assert_ne!(secret.token(&OFFERED, &fresh), token, "a fresh nonce makes a fresh session");
    }
}
