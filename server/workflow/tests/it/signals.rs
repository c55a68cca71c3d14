//! Signals that a function leaves unread.

use callboard_proto::host::v1::workflow_request::Request;

use crate::fixture::{Fixture, signal, step};

fn finish(mut flow: Fixture) -> Vec<String> {
    flow.request("", Request::Finish(Default::default()));
    flow.warnings().into_iter().map(String::from).collect()
}

#[test]
fn a_signal_that_overtakes_a_busy_listener_warns() {
    for (order, expected) in
        [(["add", "add", "done"], &["SIGNAL_OVERTAKEN"][..]), (["add", "done", "add"], &[])]
    {
        let mut flow = Fixture::start();
        flow.request("0/add", signal("add"));
        flow.request("done", signal("done"));
        for name in order {
            flow.send(name, "1");
        }
        assert_eq!(finish(flow), expected);
    }
}

#[test]
fn a_repeated_signal_before_the_next_wait_does_not_warn() {
    let mut flow = Fixture::start();
    flow.request("approve", signal("approve"));
    flow.wait(10);
    flow.send("approve", "1");
    flow.send("approve", "1");
    flow.request("ship", signal("ship"));
    flow.send("ship", "1");
    assert_eq!(finish(flow), [""; 0]);
}

#[test]
fn the_signal_of_a_winner_in_a_scope_is_not_taken_for_that_of_the_loser() {
    let mut flow = Fixture::start();
    flow.request("order/r/approve/go", signal("go"));
    flow.request("order/r/work/pack", step());
    flow.send("go", "1");
    flow.request("order/r", Request::RaceBranch("approve".into()));
    flow.request("ship", step());
    assert!(flow.entries().iter().any(|it| it.name == "order/r"));
    assert_eq!(flow.warnings(), [""; 0]);
}
