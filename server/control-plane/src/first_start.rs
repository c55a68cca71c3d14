//! Handles the first start of a node, when its data directory is empty. The node either joins an existing cluster or
//! founds a new one, alone or with other nodes. It finds other nodes by sending a greeting (a `Greet` request) to each
//! seed address.
//!
//! The node retries indefinitely, because the other nodes may start later. The result is saved before Raft starts, and
//! every step is idempotent, so an interrupted start can be repeated.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::peer::v1::{GreetRequest, GreetResponse, JoinRequest, JoinResponse};
use callboard_types::{NodeId, Retry, Tick};
use futures::future::join_all;

use crate::{
    Error, FirstStart, Options,
    identity::Identity,
    machine::COMMAND_VERSIONS,
    options::Seeds,
    peer_context::{FOUNDING_MILLIS, PeerContext},
    rate_limited_log::RateLimitedLog,
    recover::are_related,
    rejoin,
    store_probe::{self, MATCH_TIMEOUT},
};

/// How long a node may take to reply to a greeting.
const GREET_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a member may take to admit a node. Its proposal may have to wait for an election.
const JOIN_TIMEOUT: Duration = Duration::from_secs(12);
/// The initial pause between attempts to join or found a cluster, in milliseconds.
const PAUSE_MIN: u64 = 50;
/// The longest pause between attempts to join or found a cluster, in milliseconds.
const PAUSE_MAX: u64 = 2_000;

/// A node that has no identity yet.
pub(crate) struct JoiningNode<'a> {
    pub(crate) options: &'a Options,
    pub(crate) peer_context: &'a PeerContext,
}

/// A node that replied to a greeting.
struct SeedReply {
    address: String,
    answer: GreetResponse,
}

impl JoiningNode<'_> {
    /// Founds or joins a cluster, and returns this node's identity in it. There is no timeout.
    pub(crate) async fn resolve_identity(&self) -> Result<Identity, Error> {
        if let Some(cluster) = rejoin::former_cluster(&self.options.data_dir)? {
            let seeds = self.options.seeds().ok_or_else(|| {
                Error::Options(format!(
                    "this node was removed from cluster {cluster}; set cluster.peers to join it again, or use an \
                     empty data directory"
                ))
            })?;
            return self.until_member(seeds, None, Some(&cluster)).await;
        }
        match &self.options.first_start {
            FirstStart::Bootstrap => Ok(Identity::founder()),
            FirstStart::Join { seeds } => self.until_member(seeds, None, None).await,
            FirstStart::Expect { count, seeds } => {
                self.until_member(seeds, Some(*count), None).await
            }
            FirstStart::Recover { .. } => {
                Err(Error::Options("a recovered control plane creates its own identity".into()))
            }
        }
    }

    /// Retries until this node has joined a cluster or, if `expected` gives the number of nodes, has founded one. With
    /// `only_cluster`, ignores the seeds of unrelated clusters.
    async fn until_member(
        &self,
        seeds: &Seeds,
        expected: Option<usize>,
        only_cluster: Option<&str>,
    ) -> Result<Identity, Error> {
        let mut pause = PAUSE_MIN;
        let mut log_limiter = RateLimitedLog::default();
        // Only the pauses count, so that an outage of the database is not reported as a wrong `store.url`.
        let mut mismatched_for = Duration::ZERO;
        loop {
            let started_at = Tick::now();
            let mut seen = self.greet_seeds(seeds, false).await;
            seen.retain(|seed| {
                only_cluster.is_none_or(|id| are_related(&seed.answer.cluster_id, id))
            });
            let (members, mismatch) = self.members_with_same_store(&seen).await?;
            if let Some(identity) = self.join(&members).await? {
                return Ok(identity);
            }
            let delay = with_jitter(pause);
            match mismatch.filter(|_| members.is_empty()) {
                Some(it) if it.is_final || mismatched_for >= MATCH_TIMEOUT => {
                    return Err(Error::WrongStore(it.text));
                }
                Some(_) => mismatched_for += delay,
                None => mismatched_for = Duration::ZERO,
            }
            if let Some(count) = expected
                && seen.iter().all(|seen| seen.answer.cluster_id.is_empty())
                && self.is_founder(&seen, count)
                && self.collect_promises(seeds, count, started_at).await
            {
                return Ok(Identity::founder());
            }
            let seen = seen.len();
            let seeds = seeds.current();
            if log_limiter.is_due(&format!("{seen} of {seeds:?}"), Tick::now()) {
                tracing::info!(
                    seen,
                    expected,
                    only_cluster,
                    ?seeds,
                    "no cluster has admitted this node yet; retrying"
                );
            }
            tokio::time::sleep(delay).await;
            pause = (pause * 2).min(if expected.is_some() { PAUSE_MAX / 8 } else { PAUSE_MAX });
        }
    }

    /// Greets all seeds concurrently. Returns one reply per other node, even if a node has several addresses.
    async fn greet_seeds(&self, seeds: &Seeds, founding: bool) -> Vec<SeedReply> {
        let request = GreetRequest {
            folder_id: self.peer_context.data_dir_id().into(),
            peer_address: self.options.peer_address.clone(),
            founding,
            ..GreetRequest::default()
        };
        let addresses = seeds.current();
        let asking = addresses.into_iter().map(|address| {
            let request = request.clone();
            async move {
                match self.peer_context.peers().greet(&address, request, GREET_TIMEOUT).await {
                    Ok(answer) => Some(SeedReply { address, answer }),
                    Err(error) => {
                        tracing::debug!(%error, address, "no reply from a seed");
                        None
                    }
                }
            }
        });
        let answers = join_all(asking).await.into_iter().flatten();
        let others =
            answers.filter(|seen| seen.answer.folder_id != self.peer_context.data_dir_id());
        let by_data_dir: BTreeMap<String, SeedReply> =
            others.map(|seen| (seen.answer.folder_id.clone(), seen)).collect();
        by_data_dir.into_values().collect()
    }

    /// Returns the cluster members that use this node's database, and the reason why another member does not. A node must
    /// check this before it joins, because it may then become a voter that the cluster needs.
    async fn members_with_same_store<'a>(
        &self,
        seen: &'a [SeedReply],
    ) -> Result<(Vec<&'a SeedReply>, Option<store_probe::Mismatch>), Error> {
        let members = seen.iter().filter(|seen| !seen.answer.cluster_id.is_empty());
        let Some(store) = &self.options.store else { return Ok((members.collect(), None)) };
        let mut matching = Vec::new();
        let mut mismatches = Vec::new();
        for member in members {
            let result = store.read(NodeId(member.answer.node_id)).await;
            let (cluster, mark) = result.map_err(Error::WrongStore)?;
            match store_probe::compare(&member.answer, cluster.as_deref(), mark) {
                Some(mismatch) => mismatches.push(mismatch),
                None => matching.push(member),
            }
        }
        Ok((matching, mismatches.into_iter().min_by_key(|mismatch| mismatch.is_final)))
    }

    /// Asks members of a cluster to admit this node.
    async fn join(&self, members: &[&SeedReply]) -> Result<Option<Identity>, Error> {
        let request = JoinRequest {
            node_id: 0,
            address: self.options.address.clone(),
            peer_address: self.options.peer_address.clone(),
            folder_id: self.peer_context.data_dir_id().into(),
            commands_min: COMMAND_VERSIONS.0,
            commands_max: COMMAND_VERSIONS.1,
        };
        for member in members {
            let address = &member.address;
            match self.peer_context.peers().join(address, request.clone(), JOIN_TIMEOUT).await {
                Ok(answer) if !answer.cluster_id.is_empty() && answer.node_id != 0 => {
                    let JoinResponse { cluster_id, group, node_id, .. } = answer;
                    return Ok(Some(Identity::member(cluster_id, group, node_id)));
                }
                Ok(_) => {
                    tracing::warn!(
                        address,
                        "a cluster member replied to this node's join request without \
                        assigning a node id"
                    );
                }
                Err(error) if error.retry() == Retry::Never => {
                    let address = address.clone();
                    return Err(Error::NotAdmitted { address, reason: error.message });
                }
                Err(error) => {
                    tracing::warn!(%error, address, "failed to join the cluster; retrying");
                }
            }
        }
        Ok(None)
    }

    /// Returns true if this node should found the cluster. That requires at least `count` nodes, including this one.
    /// Among those that may found a cluster, the node with the smallest data directory id is the founder.
    fn is_founder(&self, seen: &[SeedReply], count: usize) -> bool {
        let own = self.peer_context.data_dir_id();
        let mut candidates = seen.iter().filter(|seen| !seen.answer.promised);
        seen.len() + 1 >= count && candidates.all(|seen| own < seen.answer.folder_id.as_str())
    }

    /// Asks the other nodes to promise that they will not found another cluster. Returns false if too few of them
    /// promise in time.
    async fn collect_promises(&self, seeds: &Seeds, count: usize, began: Tick) -> bool {
        if !self.peer_context.promise(self.peer_context.data_dir_id(), Tick::now()) {
            return false;
        }
        let seen = self.greet_seeds(seeds, true).await;
        let promised = seen.iter().filter(|seen| seen.answer.promised).count();
        let none_has_a_cluster = seen.iter().all(|seen| seen.answer.cluster_id.is_empty());
        let in_time = Tick::now() < began.plus_millis(FOUNDING_MILLIS);
        promised + 1 >= count && none_has_a_cluster && in_time
    }
}

/// Returns a random duration between half and all of `millis`, so that nodes started together do not retry in step.
fn with_jitter(millis: u64) -> Duration {
    let random = u64::from(uuid::Uuid::now_v7().as_bytes()[15]);
    Duration::from_millis(millis / 2 + millis * random / 512)
}
