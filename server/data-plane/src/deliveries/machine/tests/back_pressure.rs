//! Tests of outboxes whose targets are slow or failing.

use super::*;

#[test]
fn the_depth_of_an_outbox_includes_rows_that_are_only_in_the_store() {
    let mut stage = Fixture::new();
    let many = (0..QUEUE_ROWS_MAX + 44).map(|number| call("slow", &format!("s{number}")));
    stage.fresh("cursor", Some(1), many.collect());
    stage.sent();
    stage.advance(1_001);
    stage.fresh("cursor", Some(1_000), vec![call("fast", "f")]);
    stage.fresh("other", Some(2_000), vec![call("fast", "o")]);
    let depth = |stage: &Fixture| OutboxDepth::of(&stage.machine, SHARD, "cursor", stage.now.tick);
    let busiest = "Counter/slow".to_owned();
    let expected =
        OutboxDepth { moving: vec![1], stalled: vec![300], busiest, ..OutboxDepth::default() };
    assert_eq!(depth(&stage), expected);
    stage.sent();
    assert!(stage.reads().is_empty(), "a queue that still has rows needs no scan");
    stage.machine.reload(SHARD, stage.now, &mut stage.fx);
    assert_eq!((stage.reads().len(), depth(&stage)), (1, expected), "also during a scan");
    stage.machine.close(SHARD);
    stage.open();
    assert!(depth(&stage).incomplete, "a new owner has not counted the rows yet");
}

#[test]
fn targets_that_hang_do_not_keep_other_rows_out_of_memory() {
    let mut stage = Fixture::new();
    let rows =
        (0..ROWS_HELD_MAX).map(|n| call(&format!("hung{}", n / QUEUE_ROWS_MAX), &format!("r{n}")));
    stage.fresh("a", Some(1), rows.collect());
    let (first, _) = stage.sent()[0];
    stage.advance(1_001);
    stage.fresh("b", Some(100_000), vec![call("healthy", "other")]);
    assert_eq!(stage.sent().into_iter().map(|(_, id)| id).collect::<Vec<_>>(), ["other"]);

    stage.machine.on_result(first, &ok(), stage.now, &mut stage.fx);
    stage.fresh("a", Some(100_001), vec![call("hung0", "newest")]);
    assert!(stage.sent().is_empty(), "a new row does not overtake those in the store");
    assert_eq!(stage.reads().len(), 1);
}

#[test]
fn a_host_of_another_type_does_not_use_up_the_attempts_of_a_failed_action() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("b", "bad")]);
    let (ticket, _) = stage.sent()[0];
    stage.machine.on_result(
        ticket,
        &error(ErrorKind::InvalidArgumentPayload),
        stage.now,
        &mut stage.fx,
    );
    for (hosted, attempts) in [("sink.out", 0), ("Counter", 1)] {
        stage.machine.retry_all(hosted);
        assert_eq!(stage.sent().len(), attempts, "{hosted}");
    }
}

#[test]
fn the_depth_covers_only_the_actors_own_remaining_queues() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", "1"), call("y", "2"), call("y", "3")]);
    stage.fresh("b", Some(4), vec![call("x", "4")]);
    let (ticket, _) = stage.sent()[0];
    stage.answer(ticket, &ok());
    assert_eq!(OutboxDepth::of(&stage.machine, SHARD, "a", stage.now.tick).moving, [2]);
}

#[test]
fn a_backlog_that_does_not_fit_is_read_again_when_there_is_space_or_after_a_second() {
    let mut stage = Fixture::new();
    let rows = (0..=ROWS_HELD_MAX).map(|n| call(&format!("t{n}"), &format!("r{n}")));
    stage.fresh("a", Some(1), rows.collect());
    let sent = stage.sent();
    let scans_after = |stage: &mut Fixture, millis| {
        stage.advance(millis);
        stage.machine.poll(stage.now, &mut stage.fx);
        let Some(number) = stage.reads().pop() else { return false };
        let item = call("last", "last").encode();
        let row = StoredRow { key: "a".into(), sequence: 100_000, due_at: Millis(0), item };
        stage.read(Page { number, rows: vec![row], ..Page::default() });
        true
    };
    assert!(scans_after(&mut stage, 250));
    assert!(!scans_after(&mut stage, 900));
    assert!(scans_after(&mut stage, 100));
    assert!(!scans_after(&mut stage, 900));

    sent.iter().for_each(|(ticket, _)| stage.answer(*ticket, &ok()));
    let (next, _) = stage.sent()[0];
    stage.answer(next, &ok());
    stage.ends().into_iter().for_each(|(ticket, ..)| stage.done(ticket));
    assert!(scans_after(&mut stage, 10));
}

#[test]
fn large_calls_without_a_host_are_retried_at_a_few_megabytes_per_second() {
    const BYTES: usize = 100_000;
    let mut stage = Fixture::new();
    let large = |n: usize| {
        let mut item = call(&format!("t{n}"), &n.to_string());
        if let Item::Call(call) = &mut item {
            call.argument.data = vec![0; BYTES].into();
        }
        item
    };
    stage.fresh("a", Some(1), (0..100).map(large).collect());
    let mut attempts_in = |seconds: usize| {
        let mut attempts = 0;
        for _ in 0..seconds * 100 {
            for (ticket, _) in stage.sent() {
                stage.answer(ticket, &error(ErrorKind::NoHost));
                attempts += 1;
            }
            stage.advance(10);
        }
        attempts
    };
    // The first retries follow each other quickly, because most hosts return soon.
    attempts_in(10);
    let bytes_per_second = attempts_in(20) * BYTES / 20;
    assert!((2_000_000..6_000_000).contains(&bytes_per_second), "{bytes_per_second}");
}
