//! Tests schedules on a real node after the clock was set back.

use bytes::Bytes;
use callboard_types::Millis;

use super::fixture::{Node, counter, long_timeouts};
use crate::machine::{
    Command,
    command::ChangeSchedules,
    schedules::{Change, NextTime, When, change::Create, tests::spec},
};

#[test]
fn a_schedule_that_was_paused_under_the_wrong_clock_resumes_by_the_right_one() {
    const INTERVAL: i64 = 600_000;
    let node = Node::bootstrap(long_timeouts);
    node.until_lease(true);
    node.run(node.handle.register_types("default", vec![counter()], Bytes::new()))
        .expect("registered");
    // Create the schedule as if on a node whose clock is a day ahead. The current time is halfway between two firings.
    let expected = Millis::now().plus(INTERVAL / 2);
    let wrong = expected.plus(86_400_000);
    let create = Change::Create(Create {
        system: "default".into(),
        name: "report".into(),
        spec: spec(When::Every(INTERVAL.unsigned_abs())),
        first: Some(NextTime { nominal: wrong.plus(INTERVAL), jitter_ms: 0 }),
        paused: true,
        once: false,
        limit: 1,
    });
    let changes = ChangeSchedules { id: 1, now: wrong, changes: vec![create] };
    node.run(node.handle.proposer.propose_changes(&Command::ChangeSchedules(changes)))
        .expect("committed");

    let resumed = node.run(node.handle.schedules().resume("default", "report")).expect("resumed");
    assert_eq!(resumed.paused_at(), None);
    assert_eq!(resumed.next().map(|next| next.nominal), Some(expected));
}
