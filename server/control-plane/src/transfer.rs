//! Chooses the leader's successor, and starts the transfer of the leadership.
//!
//! A transfer cannot be undone, and no lease is renewed until a new leader is elected. The successor must therefore be
//! running. The cluster view is not proof of that, because it shows a failed node as up until its lease expires.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use callboard_types::{CallError, ErrorKind, NodeId, NodeState};
use futures::{StreamExt, future::ready, stream::FuturesOrdered};
use openraft::async_runtime::watch::WatchReceiver;

use crate::propose::{Proposer, stopped};

/// How long a voter may take to respond before the next one is preferred.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a voter that the caller has named may take to respond before the transfer is refused.
const NAMED_PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Transfers the leadership to the voter `to`, or to the best responding voter if `to` is 0. Returns the id of the
/// chosen voter.
///
/// # Errors
/// There is no such voter, the named voter does not respond, or this node is not the leader.
pub(crate) async fn transfer_leadership(proposer: &Proposer, to: u64) -> Result<u64, CallError> {
    let candidates = candidates(proposer, to)?;
    let to = match candidates[..] {
        [] => {
            let text = "there is no other voter that could become the leader; `callboard cluster status` shows which \
                 nodes are voters and are up";
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        [_] if to != 0 && !proposer.ping(NodeId(to), NAMED_PROBE_TIMEOUT).await => {
            let text = format!(
                "node {to} does not respond, so the leader was not changed; start it, or choose another voter"
            );
            return Err(CallError::new(ErrorKind::StoreUnavailable, text));
        }
        [only] => only,
        [best, ..] => first_responding(proposer, candidates).await.unwrap_or(best),
    };
    proposer.raft.trigger().transfer_leader(to).await.map_err(|_| stopped())?;
    Ok(to)
}

/// Returns the possible successors, the best first. A draining node comes last, because it is likely to stop soon.
fn candidates(proposer: &Proposer, to: u64) -> Result<Vec<u64>, CallError> {
    let own = *proposer.raft.node_id();
    let metrics = proposer.raft.metrics();
    let metrics = metrics.borrow_watched();
    if metrics.current_leader != Some(own) {
        let text = "this node does not lead the control plane";
        return Err(CallError::new(ErrorKind::NotOwner, text));
    }
    let view = proposer.publisher.current();
    let state = |node: u64| view.node_of(NodeId(node)).map_or(NodeState::Down, |it| it.state);
    let voters: BTreeSet<u64> = metrics.membership_config.membership().voter_ids().collect();
    let matched = metrics.replication.iter().flatten();
    let mut others: Vec<_> = matched.map(|(node, at)| (*node, at.map(|it| it.index))).collect();
    others.retain(|&(node, _)| {
        node != own
            && voters.contains(&node)
            && (to == node || to == 0 && state(node) != NodeState::Down)
    });
    others.sort_by_key(|&(node, index)| Reverse((state(node) == NodeState::Up, index, node)));
    Ok(others.into_iter().map(|(node, _)| node).collect())
}

async fn first_responding(proposer: &Proposer, candidates: Vec<u64>) -> Option<u64> {
    let probe =
        |node| async move { proposer.ping(NodeId(node), PROBE_TIMEOUT).await.then_some(node) };
    let probes: FuturesOrdered<_> = candidates.into_iter().map(probe).collect();
    probes.filter_map(ready).next().await
}
