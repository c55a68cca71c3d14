//! Tests of outcome lookups, spilling and the row encoding.

use super::*;
use crate::call::Payload;

fn outcome(n: i64) -> StoredOutcome {
    StoredOutcome {
        request_id: format!("request-{n}"),
        fingerprint: 7,
        created_at: Millis(n),
        revision: 1,
        end: StoredResult::Reply(String::new(), String::new(), vec![1; 10].into()),
        extras: None,
    }
}

#[test]
fn the_newest_outcomes_are_answered_from_memory_and_older_ones_from_the_store() {
    let mut outcomes = Outcomes::default();
    for n in 1..=20 {
        outcomes.record(outcome(n));
        outcomes.take_spill(1);
        outcomes.on_committed(1);
    }
    assert!(matches!(outcomes.find("request-20", Millis(20)), OutcomeLookup::InMemory(_)));
    assert_eq!(outcomes.find("request-1", Millis(1)), OutcomeLookup::AskStore(Millis(1)));
    assert_eq!(outcomes.find("request-21", Millis(21)), OutcomeLookup::New);
}

#[test]
fn the_newest_spilled_outcome_is_found_with_and_without_its_creation_time() {
    let created_at = Millis(1_790_000_000_000);
    let id = crate::call::generate_id(created_at);
    let mut outcomes = Outcomes::default();
    outcomes.spill(StoredOutcome { request_id: id.clone(), created_at, ..outcome(1) });
    outcomes.take_spill(1);
    outcomes.on_committed(1);
    for time in [created_at, Millis(0)] {
        assert_eq!(outcomes.find(&id, time), OutcomeLookup::AskStore(time));
    }
}

#[test]
fn an_outcome_that_is_asked_for_again_and_again_is_never_forgotten() {
    let mut outcomes = Outcomes::default();
    outcomes.record(outcome(1));
    let mut now = Millis(1);
    for round in 1..10 {
        now = now.plus(limits::OUTCOME_WINDOW_MS / 2);
        let others = (0..20).map(|n| StoredOutcome {
            request_id: format!("other {round} {n}"),
            created_at: now,
            ..outcome(n)
        });
        others.for_each(|other| outcomes.record(other));
        let packs = outcomes.take_spill(round);
        let spilled: Vec<_> = packs.iter().flat_map(|p| decode(&p.data).expect("ours")).collect();
        let inline = outcomes.inline.to_vec();
        let here = inline.iter().chain(&spilled).find(|o| o.request_id == "request-1");
        let found = here.expect("it was spilled with the others").clone();
        assert!(found.created_at.plus(limits::OUTCOME_WINDOW_MS) > now, "its table is still there");
        outcomes.renew(&found, now);
        assert!(outcomes.is_save_due(), "it must be stored again before its old table is dropped");
        outcomes.on_row_submitted();
    }
}

#[test]
fn an_outcome_whose_commit_is_not_yet_made_is_still_found() {
    let mut outcomes = Outcomes::default();
    (1..=9).for_each(|n| outcomes.record(outcome(n)));
    assert!(matches!(outcomes.find("request-3", Millis(3)), OutcomeLookup::InMemory(_)));
    assert_eq!(outcomes.take_spill(5).len(), 1);
    assert!(matches!(outcomes.find("request-3", Millis(3)), OutcomeLookup::InMemory(_)));
    outcomes.on_committed(5);
    assert_eq!(outcomes.find("request-3", Millis(3)), OutcomeLookup::AskStore(Millis(3)));
}

#[test]
fn a_fresh_activation_asks_the_store_about_calls_as_old_as_the_spilled_ones() {
    let mut before = Outcomes::default();
    (1..=9).for_each(|n| before.record(outcome(n)));
    before.take_spill(1);
    let after = Outcomes::load(&before.encode_row(), before.spilled_until()).expect("decodes");
    assert!(matches!(after.find("request-9", Millis(9)), OutcomeLookup::InMemory(_)));
    assert_eq!(after.find("request-4", Millis(4)), OutcomeLookup::AskStore(Millis(4)));
    assert_eq!(after.find("request-10", Millis(10)), OutcomeLookup::New);
}

#[test]
fn id_index_is_bounded_and_forgotten_ids_are_looked_up_in_the_store() {
    let mut outcomes = Outcomes::default();
    for n in 1..=i64::try_from(limits::KNOWN_IDS_MAX * 2).expect("small") {
        outcomes.record(outcome(n));
        outcomes.take_spill(1);
        outcomes.on_committed(1);
    }
    assert!(outcomes.older.len() <= limits::KNOWN_IDS_MAX);
    assert_eq!(outcomes.find("never-seen", Millis(5)), OutcomeLookup::AskStore(Millis(5)));
}

#[test]
fn a_delivery_is_known_by_its_id_whatever_time_its_next_attempt_names() {
    let mut before = Outcomes::default();
    before.record(outcome(1));
    before.mark(&outcome(1), None, Tick(0));
    (2..=20).for_each(|n| before.record(outcome(n)));
    before.take_spill(1);
    let row = before.encode_row();
    let mut after = Outcomes::load(&row, before.spilled_until()).expect("decodes");
    assert!(matches!(after.find("request-1", Millis(9_000)), OutcomeLookup::Marked(_)));
    assert_eq!(after.find("request-2", Millis(9_000)), OutcomeLookup::New);
    assert!(matches!(after.find("request-20", Millis(20)), OutcomeLookup::InMemory(_)));
    after.confirm_delivery("request-1", false, Millis(9_000));
    assert_eq!(after.find("request-1", Millis(9_000)), OutcomeLookup::New);
    let older = decode(&row).expect("nodes without marker support can read the outcomes");
    assert!(older.iter().any(|outcome| outcome.request_id == "request-20"));
}

#[test]
fn the_row_stays_within_its_bounds() {
    let mut outcomes = Outcomes::default();
    for n in 1..=100 {
        let mut big = outcome(n);
        big.end = StoredResult::Reply(String::new(), String::new(), vec![0; 900].into());
        outcomes.record(big);
        outcomes.take_spill(1);
        outcomes.on_committed(1);
        assert!(outcomes.encode_row().len() <= limits::INLINE_OUTCOME_BYTES_MAX);
    }
}

#[test]
fn fingerprints_tell_actions_and_arguments_apart() {
    let argument = Payload { data: Bytes::from_static(b"x"), ..Payload::default() };
    assert_ne!(fingerprint("Add", &argument), fingerprint("Sub", &argument));
    assert_ne!(fingerprint("Add", &argument), fingerprint("Add", &Payload::default()));
}

#[test]
fn a_row_that_still_has_confirmed_marks_is_written_before_the_actor_leaves() {
    let mut outcomes = Outcomes::default();
    outcomes.mark(&outcome(1), None, Tick(0));
    outcomes.confirm_delivery("another", false, Millis(2));
    assert!(!outcomes.save_confirmed(), "nothing to save");
    outcomes.confirm_delivery("request-1", false, Millis(2));
    assert!(outcomes.save_confirmed() && outcomes.is_save_due());
    assert!(!outcomes.save_confirmed(), "the save is requested only once");
    outcomes.on_row_submitted();
    assert!(!outcomes.is_save_due() && !outcomes.save_confirmed());
}

#[test]
fn a_row_with_reply_metadata_is_read_and_written_again_by_releases_that_know_none() {
    let extras = crate::call::ReplyExtras::of([("etag".into(), "7".into())].into(), true);
    let attached = StoredOutcome { extras, ..outcome(1) };
    let mut outcomes = Outcomes::default();
    outcomes.record(attached.clone());
    outcomes.record(outcome(2));
    let earlier: Vec<(String, u64, Millis, u64, StoredResult)> =
        postcard::from_bytes(&outcomes.encode_row()).expect("the frozen encoding");
    assert_eq!((earlier[0].0.as_str(), &earlier[0].4), ("request-1", &attached.end));
    let again = postcard::to_vec(&earlier).expect("encoded");
    assert_eq!(decode(&again), Ok(vec![attached, outcome(2)]));
}

#[test]
fn a_fresh_activation_finds_a_key_that_was_stored_under_another_time_than_it_holds() {
    let drawn = Millis(1_790_000_000_000);
    let stored_at = Millis(1_790_000_120_000);
    let key = crate::call::generate_id(drawn);
    let mut before = Outcomes::default();
    before.record(StoredOutcome { request_id: key.clone(), created_at: stored_at, ..outcome(0) });
    (1..=9).for_each(|n| before.record(outcome(n)));
    before.take_spill(1);
    let mut after = Outcomes::load(&before.encode_row(), before.spilled_until()).expect("decodes");
    assert_eq!(after.find(&key, drawn), OutcomeLookup::AskStore(Millis(0)));
    let all = vec![(id_hash(&key), stored_at)];
    after.on_scanned(SpilledIds { chosen: all.clone(), all }, false, stored_at);
    assert_eq!(after.find(&key, drawn), OutcomeLookup::AskStore(stored_at));
    let fresh = crate::call::generate_id(stored_at.plus(1));
    assert_eq!(after.find_chosen(&fresh), OutcomeLookup::New, "a new key costs no read");
}

#[test]
fn a_row_drops_only_the_outcomes_that_no_retry_can_reach() {
    let floor = Millis(1_790_000_000_000);
    let expired = floor.plus(-1);
    let calls = [
        (crate::call::generate_id(expired), expired),
        ("order-17".to_owned(), expired),
        (format!("{}/step", crate::call::generate_id(expired)), expired),
        (crate::call::generate_id(floor), floor),
    ];
    let stored = calls.map(|(request_id, created_at)| StoredOutcome {
        request_id,
        created_at,
        ..outcome(1)
    });
    let mut outcomes = Outcomes::load(&encode(stored.iter()), Millis(0)).expect("a valid row");
    outcomes.remove_expired(floor);
    assert_eq!(decode(&outcomes.encode_row()).expect("a valid row"), stored[1..]);
    assert!(outcomes.take_spill(1).is_empty());
}

#[test]
fn one_scan_finds_several_ids_and_spares_the_next_deliveries_their_lookups() {
    let mut before = Outcomes::default();
    let ids = [(); 4].map(|()| crate::call::generate_id(Millis(5)));
    for id in &ids[1..] {
        before.spill(StoredOutcome { request_id: id.clone(), ..outcome(5) });
    }
    let packs = [before.take_spill(1).remove(0).data];
    let mut results = StoreLookup::each_in_packs(&packs, &ids[..3], Millis(0)).expect("decodes");
    let found = results.iter().map(|it| it.found.as_ref().map(|it| &it.request_id));
    assert!(found.eq([None, Some(&ids[1]), Some(&ids[2])]));

    let mut after = Outcomes::load(&before.encode_row(), before.spilled_until()).expect("decodes");
    after.on_scanned(results.remove(0).spilled.expect("listed"), true, Millis(9));
    assert_eq!(after.find(&ids[0], Millis(5)), OutcomeLookup::New);
    assert_eq!(after.find(&ids[3], Millis(5)), OutcomeLookup::AskStore(Millis(5)));
}
