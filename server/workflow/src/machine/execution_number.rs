//! The number by which a host's updates name an execution.
//!
//! A host can outlive a restore, and then reports attempts from a future that the run no longer has. Their results may be
//! for other arguments. The number therefore has a hash of the cluster's id above the count of the run's executions.

use callboard_types::shard::key_hash;

use crate::{context::Context, state::RunState};

const COUNT_BITS: u32 = 16;
/// Keeps the number below 2^31, for the languages without unsigned integers.
const CLUSTERS: u64 = (1 << 15) - 1;

/// Returns the number of the run's last execution.
pub(super) fn latest(cx: &Context<'_>, state: &RunState) -> u32 {
    let count = state.executions.wrapping_add(state.fresh_starts.skipped);
    (cluster_part(cx) << COUNT_BITS) | (count % (1 << COUNT_BITS))
}

/// Returns true if the first number is that of an earlier execution in the same cluster. The counts wrap around.
pub(super) fn precedes(first: u32, second: u32) -> bool {
    let distance = second.wrapping_sub(first) % (1 << COUNT_BITS);
    first >> COUNT_BITS == second >> COUNT_BITS && (1..1 << (COUNT_BITS - 1)).contains(&distance)
}

pub(super) fn is_of_this_cluster(cx: &Context<'_>, number: u32) -> bool {
    number >> COUNT_BITS == cluster_part(cx)
}

fn cluster_part(cx: &Context<'_>) -> u32 {
    if cx.cluster_id.is_empty() {
        return 0;
    }
    u32::try_from(1 + key_hash(cx.cluster_id) % CLUSTERS).unwrap_or(1)
}
