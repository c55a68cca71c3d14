//! Tests of schedule requests that are retried after a lost reply.

use super::*;

fn make(create: Create, request: u128) -> Change {
    Change::CreateFor(Idempotent { request, change: create })
}

fn delete(name: &str, request: u128) -> Change {
    Change::DeleteFor(Idempotent { request, change: schedule_name(name) })
}

/// Returns a schedule that fires once, one second after it is created.
fn delayed(now: i64) -> Create {
    Create { spec: spec(When::After(1_000)), ..create("a", now + 1_000) }
}

#[test]
fn a_late_repetition_does_not_bring_back_a_schedule_that_somebody_deleted() {
    let mut cluster = Cluster::new();
    let made = cluster.change(0, make(create("a", 100), 7)).expect("made");
    assert_eq!(
        cluster.change(10, make(create("a", 900), 7)),
        Ok(made),
        "the schedule is unchanged"
    );
    cluster.change(20, Change::Delete(schedule_name("a"))).expect("deleted");
    assert_eq!(
        cluster.change(30, make(create("a", 900), 7)),
        Ok(None),
        "the schedule was created and then deleted"
    );
    assert_eq!(cluster.due(9_999), []);
    let another = cluster.change(40, make(create("a", 900), 8)).expect("another request");
    assert_eq!(another.map(|schedule| schedule.number()), Some(2));
    let elsewhere = cluster.change(40, make(create("b", 900), 7)).expect("another name");
    assert_eq!(elsewhere.map(|schedule| schedule.number()), Some(3));
}

#[test]
fn a_delay_is_counted_once_and_a_late_repetition_does_not_fire_it_again() {
    let mut cluster = Cluster::new();
    cluster.change(0, make(delayed(0), 7)).expect("made");
    cluster.change(500, make(delayed(500), 7)).expect("known");
    assert_eq!(cluster.due(9_999), [(1_000, 1, 1)], "the delay counts from the first attempt");
    cluster.end(1_010, (1, 1, 1), None, 0);
    assert_eq!(cluster.change(1_100, make(delayed(1_100), 7)), Ok(None), "it has fired");
    assert_eq!(cluster.due(9_999), []);
    cluster.change(1_200, make(delayed(1_200), 8)).expect("the same delay once more");
    assert_eq!(cluster.due(9_999), [(2_200, 2, 1)]);
}

#[test]
fn a_request_for_an_existing_schedule_is_also_recorded() {
    let mut cluster = Cluster::new();
    cluster.change(0, Change::Create(create("a", 100))).expect("made");
    cluster.change(1, make(create("a", 100), 7)).expect("the same");
    cluster.change(2, Change::Delete(schedule_name("a"))).expect("deleted");
    assert_eq!(cluster.change(3, make(create("a", 100), 7)), Ok(None));
}

#[test]
fn a_rejected_request_is_not_recorded() {
    let mut cluster = Cluster::new();
    let never = Create { first: None, ..create("a", 100) };
    let error = refusal(cluster.change(0, make(never.clone(), 7)));
    assert_eq!(error.kind, ErrorKind::InvalidArgument);
    let full = Create { limit: 0, ..create("a", 100) };
    assert_eq!(refusal(cluster.change(0, make(full, 7))).kind, ErrorKind::QuotaExceeded);
    let nowhere = Create { system: "nowhere".into(), ..create("a", 100) };
    assert_eq!(refusal(cluster.change(0, make(nowhere, 7))).kind, ErrorKind::UnknownSystem);
    cluster.change(1, make(create("a", 100), 7)).expect("made").expect("there");
    cluster.change(2, Change::Delete(schedule_name("a"))).expect("deleted");
    assert_eq!(
        cluster.change(3, make(never, 7)),
        Ok(None),
        "a retry succeeds even if its time has passed"
    );
}

#[test]
fn a_retried_deletion_does_not_delete_a_newer_schedule() {
    let mut cluster = Cluster::new();
    cluster.change(0, make(create("a", 100), 7)).expect("made");
    cluster.change(1, delete("a", 7)).expect("an id may be used for both");
    assert_eq!(cluster.get("a"), None);
    cluster.change(2, make(create("a", 200), 8)).expect("made");
    cluster.change(3, delete("a", 7)).expect("known");
    assert!(cluster.get("a").is_some());
    cluster.change(4, delete("a", 9)).expect("deleted");
    assert_eq!(cluster.get("a"), None);
}

#[test]
fn request_ids_are_evicted_by_age_and_by_count() {
    let mut cluster = Cluster::new();
    cluster.change(0, make(create("a", 100), 7)).expect("made");
    cluster.change(0, Change::Delete(schedule_name("a"))).expect("deleted");
    let late = limits::OUTCOME_WINDOW_MS + 1;
    cluster.change(late, make(create("b", 100), 8)).expect("made");
    assert_eq!(
        cluster.change(late, make(create("a", 100), 7)),
        Ok(None),
        "the entry is kept while the set is small"
    );
    let all = |cluster: &Cluster| cluster.machine.schedules().requests.iter().count();
    cluster.fill_dedup_sets(late);
    assert_eq!(all(&cluster), DEDUP_ENTRIES_MIN + 1, "the expired entry was evicted");
    cluster
        .change(late, make(create("a", 100), 7))
        .expect("made")
        .expect("the request id has expired");
    // Insert all entries at the same time, so that only the size limit evicts any.
    for other in 0..DEDUP_ENTRIES_MAX as u128 {
        cluster.machine.schedules.requests.insert(Millis(late), other << 64);
    }
    assert_eq!(all(&cluster), DEDUP_ENTRIES_MAX);
    let back = Machine::from(Stored::from(&cluster.machine));
    assert!(back == cluster.machine, "a snapshot contains the whole state");
}
