//! Join tokens, which a new node exchanges for the cluster secret.
//!
//! A token contains a cluster id, an expiry time and a key. The key is derived from the cluster id, the expiry time and
//! the cluster secret, so any member can recompute it and tokens need not be stored.
//!
//! The key is never sent. Both sides prove that they have it, with proofs that are bound to their TLS connection.

use std::str::FromStr;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use callboard_proto::peer::v1::{
    RedeemRequest, RedeemResponse, handshake_service_client::HandshakeServiceClient,
};
use callboard_types::{CallError, ErrorKind, Millis, NodeId, clock::ClusterClock};

use super::{
    JOIN_TOKEN_DAYS_MAX, PeerError, PeerIdentity,
    dial::{Http2Connection, Target, first_call},
    handshake::{REFUSED_KEY, Refusal, refused},
    proof::{Claim, Digest, Secret},
};
use crate::{accept::Binding, auth::api_key::unquoted};

/// The prefix of every token, which lets people and secret scanners recognize one.
const PREFIX: &str = "cbj_";
/// The metrics label for a rejected token.
const LABEL: &str = "join_token";

/// A token that lets any number of nodes join one cluster until it expires.
#[derive(Clone, Debug)]
pub struct JoinToken {
    cluster_id: String,
    expires_at: Millis,
    key: Secret,
}

// === impl JoinToken ===

impl JoinToken {
    /// Returns the token as text. It is a credential and must not be logged.
    #[must_use]
    pub fn expose(&self) -> String {
        let key = URL_SAFE_NO_PAD.encode(self.key.expose());
        format!("{PREFIX}{}.{}.{key}", self.cluster_id, self.expires_at.0)
    }

    /// Returns the expiry time, by the cluster's clock.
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
    /// A message that is worded to follow the setting's name. It never quotes the token.
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::read(text).ok_or_else(|| {
            format!("is not a complete join token; a join token starts with {PREFIX}. Create one with `callboard \
                cluster token`")
        })
    }
}

// === impl PeerIdentity ===

impl PeerIdentity {
    /// Enables this member to issue and accept join tokens, which expire by `clock`.
    pub fn accept_join_tokens(&self, clock: &ClusterClock) {
        self.0.clock.get_or_init(|| clock.clone());
    }

    /// Issues a token that is valid for `lasts_ms` milliseconds.
    ///
    /// # Errors
    /// Fails if the duration is 0 or longer than [`JOIN_TOKEN_DAYS_MAX`], or if the node does not have the cluster's
    /// time yet.
    pub fn issue_join_token(&self, lasts_ms: u64) -> Result<JoinToken, CallError> {
        if !(1..=JOIN_TOKEN_DAYS_MAX * 86_400_000).contains(&lasts_ms) {
            let text = format!(
                "a join token must be valid for at least 1 ms and at most {JOIN_TOKEN_DAYS_MAX} days"
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text).with("field", "lasts_ms"));
        }
        let expires_at = self.cluster_time()?.plus(lasts_ms.cast_signed());
        let cluster_id = self.cluster_id().to_owned();
        let key = self.0.secrets.load().current.join_key(&cluster_id, expires_at);
        Ok(JoinToken { cluster_id, expires_at, key })
    }

    /// Exchanges a token for the cluster secret at the member with this address.
    ///
    /// # Errors
    /// Returns [`PeerError::Refused`] with the reason if the member rejects the token.
    pub async fn redeem(&self, token: &JoinToken, address: &str) -> Result<Bytes, PeerError> {
        let to = Target { node: NodeId::ZERO, address: address.to_owned() };
        let (wire, Some(binding)) = Http2Connection::connect(self, &to).await? else {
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
                // This rejection comes from the guard of an older release, which does not know the method.
                Err(PeerError::Refused { peer, error })
                    if !error.metadata.contains_key(REFUSED_KEY) =>
                {
                    return Err(PeerError::NoJoinTokens { peer });
                }
                answer => answer?,
            };
        match token.key.verify_claim(Claim::Grant(&binding, &secret), &proof) {
            true => Ok(secret),
            false => Err(PeerError::WrongSecret { peer: to.to_string() }),
        }
    }

    /// The server side of [`redeem`](Self::redeem).
    pub(super) fn grant(
        &self,
        request: &RedeemRequest,
        binding: Option<&Binding>,
    ) -> Result<RedeemResponse, Refusal> {
        let refuse = |why: &str| {
            let text =
                format!("the join token {why}; create a new one with `callboard cluster token`");
            Err(refused(LABEL, text))
        };
        let Some(binding) = binding else {
            return Err(refused("plain_text", "join tokens are accepted over TLS only".to_owned()));
        };
        let now = self.cluster_time().map_err(|error| (LABEL, error))?;
        if request.cluster_id != self.cluster_id() {
            return refuse("belongs to another cluster");
        }
        // Never accept the previous secret here. Anyone who knows it could forge a token and obtain the new secret.
        let secrets = self.0.secrets.load();
        let key = secrets.current.join_key(&request.cluster_id, Millis(request.expires_at_ms));
        if !key.verify_claim(Claim::Redeem(binding), &request.proof) {
            return refuse(
                "was altered, or the cluster's secret has changed since the token was created",
            );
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
            CallError::new(ErrorKind::ShuttingDown, "this node is still starting; try again")
        })
    }
}
