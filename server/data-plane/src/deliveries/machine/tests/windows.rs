//! Tests of sending tells ahead, and of reading a backlog from its position.

use super::*;

/// Returns a fixture whose first tell is delivered, and the tickets of the tells 2 to 4.
fn flowing() -> (Fixture, [u64; 3]) {
    let mut stage = Fixture { window: limits::DELIVERY_WINDOW_MAX, ..Fixture::new() };
    stage.fresh("a", Some(1), ["1", "2", "3", "4"].map(|id| call("x", id)).into());
    let [(first, _)] = stage.sent()[..] else { panic!("the first tell goes alone") };
    stage.answer(first, &ok());
    let (deletion, ..) = stage.ends()[0];
    stage.done(deletion);
    stage.fx.clear();
    let tickets: Vec<_> = stage.sent().into_iter().map(|(ticket, _)| ticket).collect();
    (stage, tickets.try_into().expect("the others go together"))
}

fn confirmed(stage: &mut Fixture) -> Vec<String> {
    let id = |effect| match effect {
        Effect::Confirm { confirmed, .. } => Some(confirmed.request_id),
        _ => None,
    };
    stage.fx.drain(..).filter_map(id).collect()
}

#[test]
fn a_failed_tell_is_retried_alone_and_its_followers_lose_no_attempt() {
    let (mut stage, [second, third, fourth]) = flowing();
    assert_eq!(stage.machine.attempt(third, stage.now).expect("in flight").after, id_hash("2"));
    stage.answer(second, &error(ErrorKind::InvalidArgumentPayload));
    stage.answer(third, &error(ErrorKind::OutOfOrder));
    stage.answer(fourth, &error(ErrorKind::OutOfOrder));
    assert!(stage.sent().is_empty());
    stage.advance(60_000);
    let [(retry, _)] = stage.sent()[..] else { panic!("only the head is retried") };
    stage.answer(retry, &ok());
    let [(third, _), _] = stage.sent()[..] else { panic!("the window opens again") };
    let attempt = stage.machine.attempt(third, stage.now).expect("in flight");
    assert_eq!((attempt.item.id(), attempt.tries, attempt.after), ("3", 0, 0));
}

#[test]
fn rows_are_completed_and_confirmed_in_order_whatever_the_order_of_results() {
    let (mut stage, [second, third, fourth]) = flowing();
    stage.answer(fourth, &ok());
    stage.answer(third, &ok());
    assert!(stage.ends().is_empty());
    stage.answer(second, &ok());
    let [(second, 2, None), (third, 3, None), _] = stage.ends()[..] else { panic!("in order") };
    stage.machine.on_row_deleted(second, None, stage.now, &mut stage.fx);
    stage.done(third);
    assert!(confirmed(&mut stage).is_empty());
    stage.done(second);
    assert_eq!(confirmed(&mut stage), ["2", "3"]);
}

#[test]
fn a_rejected_deletion_holds_back_its_targets_confirmations_until_a_retry_succeeds() {
    let (mut stage, tickets) = flowing();
    stage.fresh("a", Some(5), vec![call("other", "5")]);
    let [(other, _)] = stage.sent()[..] else { panic!("the other queue starts") };
    for ticket in tickets.into_iter().chain([other]) {
        stage.answer(ticket, &ok());
    }
    let deletions = stage.ends();
    stage.machine.on_deletion_rejected(deletions[0].0, stage.now, &mut stage.fx);
    for (ticket, ..) in &deletions[1..] {
        stage.done(*ticket);
    }
    assert_eq!(confirmed(&mut stage), ["5"]);

    let retry = |stage: &mut Fixture| {
        assert!(stage.sent().is_empty() && stage.ends().is_empty());
        stage.advance(5_000);
        assert!(stage.machine.next_wake(stage.now) <= stage.now.tick);
        assert!(stage.sent().is_empty());
        let [(ticket, 2, None)] = stage.ends()[..] else { panic!("the deletion is repeated") };
        ticket
    };
    let ticket = retry(&mut stage);
    stage.machine.on_deletion_rejected(ticket, stage.now, &mut stage.fx);
    let ticket = retry(&mut stage);
    assert!(confirmed(&mut stage).is_empty());
    stage.done(ticket);
    assert_eq!(confirmed(&mut stage), ["2", "3", "4"]);
    assert!(!stage.machine.is_busy());
}

#[test]
fn a_discarded_follower_is_not_sent_again() {
    let (mut stage, [second, third, fourth]) = flowing();
    stage.machine.discard_rows(SHARD, &[3].into(), stage.now, &mut stage.fx);
    stage.answer(third, &error(ErrorKind::OutOfOrder));
    stage.answer(fourth, &error(ErrorKind::OutOfOrder));
    stage.answer(second, &ok());
    assert!(matches!(stage.ends()[..], [(_, 2, None), (_, 3, None)]));
    assert_eq!(stage.ids(), ["4"]);
}

#[test]
fn a_tell_without_a_row_is_confirmed_too() {
    let mut stage = Fixture::new();
    stage.fresh("volatile", None, vec![call("x", "1")]);
    let (ticket, _) = stage.sent()[0];
    stage.answer(ticket, &ok());
    assert_eq!(confirmed(&mut stage), ["1"]);
}

#[test]
fn interleaved_backlogs_are_read_about_once_while_timers_become_due() {
    const ROWS: u64 = 30_000;
    let item = |sequence: u64| call(&format!("t{}", sequence % 3), &sequence.to_string());
    let mut stage = Fixture { window: limits::DELIVERY_WINDOW_MAX, ..Fixture::new() };
    stage.fresh("a", Some(1), (1..=ROWS).map(item).collect());
    let timer = Output { due_at: WALL.plus(5), item: call("b", "timer") };
    stage.machine.add_outputs(SHARD, &actor("b"), Some(ROWS + 1), vec![timer], stage.now);
    let mut stored: BTreeSet<u64> = (1..=ROWS).collect();
    let mut rows_read = 0;
    for _ in 0..200 {
        for (ticket, _) in stage.sent() {
            stage.answer(ticket, &ok());
        }
        for (ticket, sequence, _) in stage.ends() {
            assert!(!stored.contains(&sequence.wrapping_sub(3)) && stored.remove(&sequence));
            stage.done(ticket);
        }
        for effect in std::mem::take(&mut stage.fx) {
            let Effect::Read { number, after, .. } = effect else { continue };
            let row = |&sequence| StoredRow {
                key: "a".into(),
                sequence,
                due_at: Millis(0),
                item: item(sequence).encode(),
            };
            let page = stored.range(after.1 + 1..).take(500).filter(|_| after.0 <= Millis(0));
            let rows: Vec<_> = page.map(row).collect();
            rows_read += rows.len() as u64;
            let next_due = Some(stage.now.wall.plus(5));
            stage.read(Page { number, more: rows.len() == 500, rows, next_due });
        }
        let waiting: u64 = stage.machine.waiting(stage.now).iter().map(|it| it.tally.count).sum();
        assert_eq!(waiting, stored.len() as u64);
        stage.advance(1);
    }
    assert!(stored.is_empty(), "{} rows remain", stored.len());
    assert!(rows_read < ROWS * 11 / 10, "{rows_read}");
}
