//! Tests of the decisions about nodes.

use super::*;

/// A healthy cluster in which the last Pod leads, and Pod N has the member id N + 1.
fn cluster(size: u16) -> Observed {
    let pod = NodePod {
        is_current: true,
        is_ready: true,
        is_running: true,
        unchanged_for: Duration::MAX,
        ..NodePod::default()
    };
    let member = |n| Member {
        id: u64::from(n) + 1,
        ordinal: Some(n),
        is_voter: true,
        is_leader: n == size - 1,
        is_up: true,
    };
    Observed {
        name: "shop".into(),
        wanted: size,
        size,
        known_members: Some(size),
        pods: (0..size).map(|ordinal| (ordinal, pod.clone())).collect(),
        members: Some((0..size).map(member).collect()),
        hosts_are_connected: true,
        is_in_maintenance: false,
        has_outdated_claim_size: false,
    }
}

fn outdated(size: u16) -> Observed {
    let mut it = cluster(size);
    it.pods.values_mut().for_each(|pod| pod.is_current = false);
    it
}

fn pod(it: &mut Observed, ordinal: u16) -> &mut NodePod {
    it.pods.get_mut(&ordinal).unwrap()
}

fn members(it: &mut Observed) -> &mut Vec<Member> {
    it.members.as_mut().unwrap()
}

fn crashing(is_current: bool) -> NodePod {
    NodePod { is_current, problem: Some(Problem::new("Crashing", "")), ..NodePod::default() }
}

#[test]
fn the_leader_restarts_last() {
    let mut it = outdated(3);
    for ordinal in [1, 0, 2] {
        assert_eq!(it.next_step(), Step::Evict(ordinal));
        pod(&mut it, ordinal).is_current = true;
    }
    assert_eq!(it.next_step(), Step::Done);
}

#[test]
fn no_working_node_stops_while_the_cluster_is_weakened() {
    let faults: [fn(&mut Observed); 7] = [
        |it| pod(it, 0).is_stopping = true,
        |it| drop(it.pods.remove(&0)),
        |it| *pod(it, 0) = crashing(true),
        |it| members(it)[0].is_up = false,
        |it| it.members = None,
        // The node has lost its volume, and does not vote yet.
        |it| members(it).push(Member { id: 9, ordinal: Some(0), is_up: true, ..Member::default() }),
        |it| (pod(it, 0).unchanged_for, it.hosts_are_connected) = (Duration::ZERO, false),
    ];
    for (index, fault) in faults.iter().enumerate() {
        for mut it in [outdated(3), Observed { wanted: 1, ..cluster(3) }] {
            fault(&mut it);
            assert!(matches!(it.next_step(), Step::Wait(_)), "fault {index}: {:?}", it.next_step());
        }
    }
}

#[test]
fn a_broken_pod_is_replaced_first_even_without_a_leader() {
    let mut it = Observed { members: None, ..outdated(3) };
    *pod(&mut it, 0) = crashing(false);
    assert_eq!(it.next_step(), Step::Replace(0));
}

#[test]
fn a_faulty_template_does_not_spread_during_a_database_outage() {
    let mut it = Observed { members: None, ..outdated(3) };
    it.pods.values_mut().for_each(|pod| pod.is_ready = false);
    assert_eq!(it.next_step(), Step::Replace(2));
    *pod(&mut it, 2) = crashing(true);
    assert!(matches!(it.next_step(), Step::Wait(problem) if problem.reason == "Crashing"));
    it.pods.values_mut().for_each(|pod| pod.unchanged_for = UNREADY_GRACE);
    *pod(&mut it, 2) = NodePod {
        is_current: true,
        is_running: true,
        unchanged_for: Duration::MAX,
        ..NodePod::default()
    };
    assert!(
        matches!(it.next_step(), Step::WaitForNode { .. }),
        "the new Pod failed before the outage"
    );
}

#[test]
fn each_member_is_removed_before_the_next_pod_stops() {
    let mut it = Observed { wanted: 1, ..cluster(3) };
    assert_eq!(it.next_step(), Step::Resize(2));
    it.size = 2;
    assert!(matches!(it.next_step(), Step::Wait(_)));
    it.pods.remove(&2);
    assert_eq!(it.next_step(), Step::Remove(3));
    members(&mut it).pop();
    assert_eq!(it.next_step(), Step::RemoveAndShrink(2));
    members(&mut it)[1].is_up = false;
    assert!(matches!(it.next_step(), Step::Wait(_)), "one of two voters has no majority");
}

#[test]
fn pods_that_never_started_do_not_block_scaling_down() {
    let mut it = Observed { size: 5, ..cluster(3) };
    it.pods.extend([(3, crashing(true)), (4, crashing(true))]);
    assert_eq!(it.next_step(), Step::Resize(4));
}

#[test]
fn a_stopped_cluster_starts_with_all_its_members() {
    let it = Observed { wanted: 1, size: 0, pods: BTreeMap::new(), members: None, ..cluster(5) };
    assert_eq!(it.next_step(), Step::Resize(5));
}

#[test]
fn a_new_claim_size_replaces_the_stateful_set_unless_that_would_change_its_size() {
    let running = Observed { has_outdated_claim_size: true, ..cluster(3) };
    assert_eq!(running.next_step(), Step::Recreate);
    let refused =
        Observed { known_members: None, members: None, pods: BTreeMap::new(), ..running.clone() };
    assert_eq!(refused.next_step(), Step::Recreate);
    let shrinking = Observed { wanted: 1, size: 2, ..running };
    assert!(matches!(shrinking.next_step(), Step::Wait(_)));
}
