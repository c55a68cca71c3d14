//! Assigns shards to nodes.
//!
//! - [`planner`] balances shards between live nodes.
//! - `reassign` finds new owners for shards that were released, or whose owner is down.
//! - `legacy` replays placement decisions of command version 1.

pub(super) mod legacy;
pub mod planner;
pub(super) mod reassign;
