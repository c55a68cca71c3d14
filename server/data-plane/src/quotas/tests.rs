use callboard_types::{NodeId, NodeView, Retry};

use super::*;

fn view(limits: Amounts, nodes: u64) -> ClusterView {
    let node = |id| NodeView {
        id: NodeId(id),
        address: String::new(),
        peer_address: String::new(),
        voter: true,
        state: NodeState::Up,
    };
    let quotas = [("shop".into(), limits)].into();
    ClusterView {
        nodes: (1..=nodes).map(node).collect(),
        systems: vec!["default".into(), "shop".into()],
        quotas: Arc::new(quotas),
        ..ClusterView::default()
    }
}

fn usage(limits: Amounts, nodes: u64) -> Arc<Usage> {
    let systems = Systems::next(&Systems::default(), &view(limits, nodes));
    Arc::clone(systems.of("shop").expect("it is there"))
}

const NOW: Tick = Tick(1_000_000_000);

#[test]
fn permit_is_released_when_its_call_ends_or_is_rejected() {
    let limits =
        Amounts { calls_per_second: Some(3), concurrent_calls: Some(2), ..Amounts::default() };
    let usage = usage(limits, 1);
    let held = [usage.admit(NOW).expect("one"), usage.admit(NOW).expect("two")];
    let refused = usage.admit(NOW).expect_err("two run");
    assert_eq!(
        (refused.metadata["quota"].as_str(), refused.retry()),
        ("concurrent_calls", Retry::Safe)
    );
    drop(held);
    drop(usage.admit(NOW).expect("the third of this second"));
    let refused = usage.admit(NOW).expect_err("the fourth");
    assert_eq!(refused.metadata["quota"], "calls_per_second");
    assert_eq!(usage.current().concurrent_calls, Some(0));
    usage.admit_accepted(NOW).expect("what was accepted may take from the next second");
}

#[test]
fn each_node_gets_the_quota_that_the_others_leave_unused() {
    let limits = Amounts { concurrent_calls: Some(4), ..Amounts::default() };
    let usage = usage(limits, 2);
    let permits = |most: usize| {
        let permits: Vec<_> = (0..most + 1).map_while(|_| usage.admit(NOW).ok()).collect();
        permits.len()
    };
    assert_eq!(permits(4), 2, "an equal share while the other nodes' usage is unknown");
    let others = |calls| Some(Amounts { concurrent_calls: Some(calls), ..Amounts::default() });
    for (taken, left) in [(0, 4), (1, 3), (3, 2), (9, 2)] {
        usage.set_others(others(taken));
        assert_eq!(permits(4), left, "{taken} elsewhere");
    }
}

#[test]
fn usage_is_kept_from_view_to_view_and_a_system_without_a_quota_is_not_counted() {
    let limits = Amounts { concurrent_calls: Some(1), ..Amounts::default() };
    let first = Systems::next(&Systems::default(), &view(limits, 1));
    let permit = first.of("shop").expect("there").admit(NOW).expect("free");
    let second = Systems::next(&first, &view(limits, 3));
    second.of("shop").expect("there").admit(NOW).expect_err("the permit is still held");
    assert!(second.of("default").expect("there").admit(NOW).is_ok_and(|permit| permit.is_none()));
    let mut none = view(limits, 1);
    none.quotas = Arc::default();
    let third = Systems::next(&second, &none);
    assert!(third.of("shop").expect("there").admit(NOW).is_ok_and(|permit| permit.is_none()));
    assert_eq!(third.limited().count(), 0);
    drop(permit);
}

#[test]
fn new_actor_counts_before_the_store_reports_it() {
    let usage = usage(Amounts { actors: Some(3), ..Amounts::default() }, 1);
    let count = |stored| {
        let known = usage.begin_count();
        move |usage: &Usage| usage.set_stored(stored, 0, known)
    };
    count(1)(&usage);
    let under_way = count(1);
    usage.create_actor().expect("the second");
    under_way(&usage);
    assert_eq!(usage.current().actors, Some(2), "the count had begun before");
    count(1)(&usage);
    usage.create_actor().expect("the third: its commit was on its way");
    assert_eq!(usage.create_actor().expect_err("the fourth").metadata["quota"], "actors");
    count(3)(&usage);
    count(3)(&usage);
    assert_eq!(usage.current().actors, Some(3));
}
