//! Tests of counting waiting side effects, and of discarding them for a purge.

use super::*;
use crate::activation::changes::generation_of_id;

fn sequences(ends: &[(u64, u64, Option<ErrorKind>)]) -> BTreeSet<u64> {
    assert!(ends.iter().all(|(.., dead)| dead.is_none()), "a discarded row is no dead letter");
    ends.iter().map(|(_, sequence, _)| *sequence).collect()
}

impl Fixture {
    fn discard(&mut self, rows: &[u64]) {
        self.machine.discard_rows(SHARD, &rows.iter().copied().collect(), self.now, &mut self.fx);
    }

    /// Returns the number of side effects for each target, and whether they are stuck.
    fn waiting(&self) -> Vec<(u64, bool)> {
        self.machine.waiting(self.now).iter().map(|it| (it.tally.count, it.is_stuck)).collect()
    }
}

#[test]
fn tells_are_counted_beyond_memory_and_are_stuck_only_without_progress() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), (0..1_000).map(|n| call("x", &n.to_string())).collect());
    let (ticket, _) = stage.sent()[0];
    stage.answer(ticket, &error(ErrorKind::NoHost));
    assert_eq!(stage.waiting(), [(1_000, false)]);
    stage.advance(limits::STUCK_AFTER_MS);
    assert_eq!(stage.waiting(), [(1_000, true)]);
    let all = stage.machine.waiting(stage.now);
    assert_eq!(all[0].tally.age_ms(stage.now.wall), limits::STUCK_AFTER_MS);
    assert_eq!(all[0].failure, Some(ErrorKind::NoHost));

    let (ticket, _) = stage.sent()[0];
    stage.answer(ticket, &ok());
    assert_eq!(stage.waiting(), [(999, false)]);
}

#[test]
fn a_change_for_a_projection_is_no_waiting_tell() {
    let id = "0198c0de-0000-7000-8000-000000000000/change-3";
    assert_eq!(generation_of_id(id), Some(3));
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("x", id), call("x", "tell")]);
    assert_eq!(stage.waiting(), [(1, false)]);
}

#[test]
fn discarded_rows_are_deleted_in_every_state_and_the_others_are_delivered() {
    let mut stage = Fixture::new();
    stage.fresh("a", Some(1), vec![call("paused", "1"), call("flying", "2"), call("flying", "3")]);
    let sent = stage.sent();
    stage.answer(sent[0].0, &error(ErrorKind::NoHost));
    stage.fresh("a", Some(4), vec![call("ready", "4"), call("ready", "kept"), call("alone", "6")]);
    stage.discard(&[1, 2, 3, 4, 6, 99]);
    let mut ends = stage.ends();
    assert_eq!(sequences(&ends), [1, 3, 4, 6, 99].into());

    stage.answer(sent[1].0, &error(ErrorKind::NoHost));
    ends.extend(stage.ends());
    assert!(sequences(&ends).contains(&2), "the attempt in flight is not repeated");
    ends.into_iter().for_each(|(ticket, ..)| stage.done(ticket));
    stage.advance(60_000);
    assert_eq!(stage.ids(), ["kept"]);
    assert_eq!(stage.machine.stored.rows, 1);
}

#[test]
fn a_scan_that_has_read_a_discarded_row_does_not_deliver_it() {
    for is_deleted in [false, true] {
        let mut stage = Fixture::new();
        stage.open();
        let number = stage.reads()[0];
        stage.discard(&[7]);
        if is_deleted {
            let (ticket, ..) = stage.ends()[0];
            stage.done(ticket);
        }
        let item = call("x", "7").encode();
        let row = StoredRow { key: "a".into(), sequence: 7, due_at: Millis(0), item };
        stage.read(Page { number, rows: vec![row], ..Page::default() });
        assert!(stage.sent().is_empty());
    }
}

#[test]
fn side_effects_without_rows_are_discarded_whether_due_or_delayed() {
    let mut stage = Fixture::new();
    stage.fresh("a", None, vec![call("x", "gone"), call("x", "gone too"), call("y", "kept")]);
    let delayed = Output { due_at: WALL.plus(500), item: call("x", "gone later") };
    stage.machine.add_outputs(SHARD, &actor("a"), None, vec![delayed], stage.now);
    assert_eq!(stage.machine.unstored().count(), 4);
    let is_gone = |_: &ActorId, item: &Item| item.id().starts_with("gone");
    stage.machine.discard_unstored(is_gone, stage.now, &mut stage.fx);
    stage.advance(1_000);
    assert_eq!(stage.ids(), ["kept"]);
    assert_eq!(stage.machine.memory.rows, 1);
}
