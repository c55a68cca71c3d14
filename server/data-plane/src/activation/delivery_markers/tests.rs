//! Tests of how long delivery markers are kept.

use callboard_types::ActorId;

use super::*;
use crate::call::Lineage;

const NOW: Millis = Millis(1_700_000_000_000);

fn position(sender: &str, sequence: u64) -> QueuePosition {
    let caller = ActorId::parse("default", "Source", sender).ok();
    let lineage = Some(Box::new(Lineage { caller, chain: Vec::new() }));
    QueuePosition::of(&Call { sequence, lineage, ..Call::of("add") }).expect("a position")
}

fn run(marks: &mut DeliveryMarkers, sender: &str, sequence: u64) -> String {
    let id = format!("{sender}-{sequence}");
    marks.add(&id, 1, NOW, Some(position(sender, sequence)));
    id
}

fn stored(marks: &DeliveryMarkers) -> Vec<u8> {
    let mut row = Vec::new();
    marks.append_to(&mut row);
    row
}

fn reloaded(marks: &DeliveryMarkers) -> DeliveryMarkers {
    DeliveryMarkers::load(&stored(marks)).expect("readable").0
}

#[test]
fn a_mark_outlives_its_row_only_while_late_attempts_may_come() {
    let mut marks = DeliveryMarkers::default();
    marks.add("young", 1, NOW, None);
    marks.add("old", 2, NOW, None);
    marks.confirm("young", false, NOW, NOW);
    marks.confirm("old", true, NOW, NOW);
    assert!(marks.find("young").is_none());
    let mut after = reloaded(&marks);
    assert_eq!(after.find("old").map(|mark| mark.fingerprint), Some(2));
    after.prune(NOW.plus(KEPT_AFTER_MS - 1));
    assert!(after.find("old").is_some());
    after.prune(NOW.plus(KEPT_AFTER_MS));
    assert!(after.is_empty());
}

#[test]
fn an_unconfirmed_mark_stays_for_seven_days() {
    let mut marks = DeliveryMarkers::default();
    marks.add("a", 1, NOW, None);
    marks.prune(NOW.plus(limits::DELIVERED_WINDOW_MS - 1));
    assert!(marks.find("a").is_some());
    marks.prune(NOW.plus(limits::DELIVERED_WINDOW_MS));
    assert!(marks.find("a").is_none());
}

#[test]
fn an_old_backlog_leaves_one_marker_that_recognises_its_late_attempts() {
    let mut marks = DeliveryMarkers::default();
    for sequence in 1..=5_000 {
        let id = run(&mut marks, "a", sequence);
        marks.confirm(&id, true, NOW, Millis(0));
    }
    let marks = reloaded(&marks);
    assert_eq!(marks.len(), 1);
    assert_eq!(marks.has_confirmed(position("a", 5_000)), Some(true));
    assert_eq!(marks.has_confirmed(position("a", 5_001)), Some(false));
    assert_eq!(marks.has_confirmed(position("b", 1)), None);
}

#[test]
fn old_tells_from_many_senders_do_not_fill_the_markers_and_repeated_ones_keep_theirs() {
    let mut marks = DeliveryMarkers::default();
    for sender in 0..5_000 {
        let id = run(&mut marks, &sender.to_string(), 1);
        if sender == 4_000 {
            marks.on_repeated(&id);
        }
        marks.confirm(&id, true, NOW, Millis(0));
    }
    assert!(marks.len() < MARKERS_MAX / 4);
    assert!(marks.find("4000-1").is_some());
}

#[test]
fn a_confirmation_covers_lost_ones_unless_their_tells_may_have_expired() {
    for (passed, is_kept) in [(60_000, false), (IMPLIED_AGE_MAX_MS, true)] {
        let mut marks = DeliveryMarkers::default();
        let lost = run(&mut marks, "a", 1);
        let other = run(&mut marks, "b", 1);
        let mut marks = reloaded(&marks);
        let confirmed = run(&mut marks, "a", 2);
        let later = run(&mut marks, "a", 3);
        marks.confirm(&confirmed, false, NOW.plus(passed), Millis(0));
        assert_eq!(marks.find(&lost).is_some(), is_kept);
        assert!(marks.find(&other).is_some() && marks.find(&later).is_some());
    }
}

#[test]
fn a_tell_that_is_confirmed_after_a_restart_is_not_taken_for_a_new_one() {
    let mut marks = DeliveryMarkers::default();
    let ids = [1, 2].map(|sequence| run(&mut marks, "a", sequence));
    marks.confirm(&ids[0], false, NOW, Millis(0));
    let mut marks = reloaded(&marks);
    marks.confirm(&ids[1], false, NOW, Millis(0));
    assert_eq!(marks.has_confirmed(position("a", 2)), Some(false));
    assert!(marks.find(&ids[1]).is_some());
}

#[test]
fn markers_keep_their_stored_format() {
    const SENDER: u128 = 82_540_225_112_819;
    let mut marks = DeliveryMarkers::default();
    let ids = [7, 8].map(|sequence| run(&mut marks, "a", sequence));
    marks.add("released", 2, NOW, None);
    marks.confirm(&ids[0], false, NOW, Millis(0));
    let fields: Vec<(u128, u64, i64, i64)> = postcard::from_bytes(&stored(&marks)).expect("frozen");
    let expected = [
        (SENDER, 7, 0, NOW.0 + KEPT_AFTER_MS),
        ((xxh3_128(b"a-8") >> 48 << 48) | SENDER, 1, NOW.0, 0),
        (xxh3_128(b"released"), 2, NOW.0, 0),
    ];
    assert_eq!(fields, expected);
}

#[test]
fn old_tells_without_a_position_do_not_fill_the_markers() {
    let mut marks = DeliveryMarkers::default();
    for id in (0..5_000).map(|number| number.to_string()) {
        marks.add(&id, 1, NOW, None);
        marks.confirm(&id, true, NOW, Millis(0));
    }
    assert_eq!(marks.len(), SPARE_MARKERS_MAX);
}
