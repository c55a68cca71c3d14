//! Join tokens: what a new node is given in place of the cluster's secret, and exchanges for it.
//!
//! A token names its cluster and its expiry, and holds a key derived from both and the secret. So every member can check
//! it and nothing is stored. The key never travels: both sides prove it over their TLS connection, like the secret.

use std::str::FromStr;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use callboard_proto::peer::v1::{
    RedeemRequest, RedeemResponse, handshake_service_client::HandshakeServiceClient,
};
use callboard_types::{CallError, ErrorKind, Millis, NodeId, clock::ClusterClock};

use super::{
    JOIN_TOKEN_DAYS_MAX, PeerError, PeerIdentity,
    dial::{Target, Wire, first_call},
    handshake::{REFUSED_KEY, Refusal, refused},
    proof::{Claim, Digest, Secret},
};
use crate::{accept::Binding, door::secret::unquoted};

/// How a token begins, so that people and scanners know one when they see it.
const PREFIX: &str = "cbj_";
/// The word of a refused token in metrics.
const LABEL: &str = "join_token";

/// Lets any number of nodes into one cluster until it expires.
#[derive(Clone, Debug)]
pub struct JoinToken {
    cluster_id: String,
    expires_at: Millis,
    key: Secret,
}

// === impl JoinToken ===

impl JoinToken {
    /// The token as people pass it on. Not for logs.
    #[must_use]
    pub fn expose(&self) -> String {
        let key = URL_SAFE_NO_PAD.encode(self.key.expose());
        format!("{PREFIX}{}.{}.{key}", self.cluster_id, self.expires_at.0)
    }

    /// When it expires, by the cluster's clock.
    #[must_use]
    pub fn expires_at(&self) -> Millis {
        self.expires_at
    }

    fn read(text: &str) -> Option<Self> {
        let mut parts = unquoted(text.trim()).strip_prefix(PREFIX)?.rsplitn(3, '.');
        let key = Digest::try_from(URL_SAFE_NO_PAD.decode(parts.next()?).ok()?).ok()?;
        let expires_at = Millis(parts.next()?.parse().ok()?);
        Some(Self { cluster_id: parts.next()?.to_owned(), expires_at, key: Secret::new(&key) })
    }
}

impl FromStr for JoinToken {
    /// Goes on from the name of the setting, and never quotes the text.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::read(text).ok_or_else(|| {
            format!("is no join token, or not all of one: `callboard cluster token` makes one, which begins with {PREFIX}")
        })
    }
}

// === impl PeerIdentity ===

impl PeerIdentity {
    /// From now on this member issues and takes join tokens, which expire by this clock.
    pub fn accept_join_tokens(&self, clock: &ClusterClock) {
        self.0.clock.get_or_init(|| clock.clone());
    }

    /// Issues a token that is valid for so many milliseconds.
    ///
    /// # Errors
    /// That is 0 or more than [`JOIN_TOKEN_DAYS_MAX`], or the node does not know the cluster's time yet.
    pub fn issue_join_token(&self, lasts_ms: u64) -> Result<JoinToken, CallError> {
        if !(1..=JOIN_TOKEN_DAYS_MAX * 86_400_000).contains(&lasts_ms) {
            let text = format!(
                "a join token is valid for at least 1 ms and at most {JOIN_TOKEN_DAYS_MAX} days"
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "lasts_ms"));
        }
        let expires_at = self.cluster_time()?.plus(lasts_ms.cast_signed());
        let cluster_id = self.cluster_id().to_owned();
        let key = self.0.secrets.load().current.join_key(&cluster_id, expires_at);
        Ok(JoinToken { cluster_id, expires_at, key })
    }

    /// Exchanges a token for the cluster's secret, at the member with this address.
    ///
    /// # Errors
    /// [`PeerError::Refused`] says why the token is no good there.
    pub async fn redeem(&self, token: &JoinToken, address: &str) -> Result<Bytes, PeerError> {
        let to = Target { node: NodeId::ZERO, address: address.to_owned() };
        let (wire, Some(binding)) = Wire::connect(self, &to).await? else {
            return Err(PeerError::NoJoinTokens { peer: to.to_string() });
        };
        let request = RedeemRequest {
            cluster_id: token.cluster_id.clone(),
            expires_at_ms: token.expires_at.0,
            proof: Bytes::copy_from_slice(&token.key.prove_claim(Claim::Redeem(&binding))),
        };
        let mut client = HandshakeServiceClient::new(wire);
        let RedeemResponse { secret, proof } =
            match first_call(self, &to, client.redeem(request)).await {
                // Not the handshake refused, but a guard that does not know the method.
                Err(PeerError::Refused { peer, error })
                    if !error.metadata.contains_key(REFUSED_KEY) =>
                {
                    return Err(PeerError::NoJoinTokens { peer });
                }
                answer => answer?,
            };
        match token.key.claim_holds(Claim::Grant(&binding, &secret), &proof) {
            true => Ok(secret),
            false => Err(PeerError::WrongSecret { peer: to.to_string() }),
        }
    }

    /// The member's side of [`redeem`](Self::redeem).
    pub(super) fn grant(
        &self,
        request: &RedeemRequest,
        binding: Option<&Binding>,
    ) -> Result<RedeemResponse, Refusal> {
        let refuse = |why: &str| {
            let text =
                format!("the join token {why}; make a new one with `callboard cluster token`");
            Err(refused(LABEL, text))
        };
        let Some(binding) = binding else {
            return Err(refused("plain_text", "join tokens are taken over TLS only".to_owned()));
        };
        let now = self.cluster_time().map_err(|error| (LABEL, error))?;
        if request.cluster_id != self.cluster_id() {
            return refuse("is of another cluster");
        }
        // Never by the previous secret: whoever knows that one could make a token, and get the new one for it.
        let secrets = self.0.secrets.load();
        let key = secrets.current.join_key(&request.cluster_id, Millis(request.expires_at_ms));
        if !key.claim_holds(Claim::Redeem(binding), &request.proof) {
            return refuse("was altered, or the cluster's secret has changed since it was made");
        }
        if now.0 >= request.expires_at_ms {
            let seconds = now.0.saturating_sub(request.expires_at_ms) / 1_000;
            return refuse(&format!("expired {seconds} s ago"));
        }
        let secret = Bytes::copy_from_slice(secrets.current.expose());
        let proof = Bytes::copy_from_slice(&key.prove_claim(Claim::Grant(binding, &secret)));
        Ok(RedeemResponse { secret, proof })
    }

    fn cluster_time(&self) -> Result<Millis, CallError> {
        let clock = self.0.clock.get().filter(|clock| clock.is_set());
        clock.map(ClusterClock::now).ok_or_else(|| {
            CallError::new(ErrorKind::ShuttingDown, "this node does not serve yet; try again")
        })
    }
}
