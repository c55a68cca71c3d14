//! Tests clusters of a chosen size.

use callboard_sim::{ClusterSize, Sizing, run_sized};

const SIZE: ClusterSize = ClusterSize { nodes: 8, types: 5 };

#[test]
fn only_one_nodes_share_moves_and_recovery_takes_about_one_lease() {
    let sizing = Sizing::measure(0, SIZE, false).unwrap();
    assert_eq!(sizing.shards, 320);
    assert_eq!(sizing.join.shards, 40);
    assert_eq!(sizing.renewals_per_second.round(), 20.0);
    // Seven heartbeats and at most 20 quorum rounds, each with a request to 7 nodes and their responses.
    assert!((280.0..390.0).contains(&sizing.raft_messages_per_second), "{sizing:?}");
    for failure in [&sizing.follower_failure, &sizing.leader_failure] {
        assert_eq!(failure.shards, 40);
        assert!((1_600_000..4_000_000).contains(&failure.micros), "{sizing:?}");
    }
}

#[test]
fn a_cluster_of_a_chosen_size_keeps_the_invariants_under_faults() {
    let report = run_sized(0, Some(SIZE), None, false);
    assert!(report.violations.is_empty(), "{:?}", report.violations);
}
