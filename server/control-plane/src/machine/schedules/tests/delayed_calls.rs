use callboard_types::DELAYED_CALL_ID_ENTRY;

use super::*;

/// Returns a delayed call with the request id `r-1`.
fn call(due: i64, argument: &str) -> Change {
    let mut create = once("call", due);
    create.spec.argument.data = argument.into();
    create.spec.metadata = vec![(DELAYED_CALL_ID_ENTRY.into(), "r-1".into())];
    Change::Later(create)
}

fn ended(number: u64) -> Change {
    let fired_at = Millis(100);
    let error = String::new();
    let ended = Completion {
        schedule: number,
        generation: 1,
        number: 1,
        fired_at,
        error,
        next: None,
        missed: 0,
    };
    Change::LaterCompletion(ended)
}

#[test]
fn a_request_id_identifies_one_call_before_and_after_it_runs() {
    let mut cluster = Cluster::new();
    let made = cluster.change(0, call(100, "1")).expect("made");
    let Change::Later(mut traced) = call(900, "1") else { unreachable!() };
    traced.spec.metadata.push(("traceparent".into(), "00-2".into()));
    let again = cluster.change(0, Change::Later(traced.clone()));
    assert_eq!(again, Ok(made), "a retry with a different time and trace is the same call");
    let check_refused = |cluster: &mut Cluster| {
        let other = refusal(cluster.change(0, call(900, "2")));
        assert_eq!(other.kind, ErrorKind::RequestIdReused);
        assert!(other.message.contains("\"r-1\""), "{other}");
    };
    check_refused(&mut cluster);
    cluster.change(100, ended(1)).expect("agreed");
    assert!(cluster.machine.schedules().is_empty());
    check_refused(&mut cluster);
    assert_eq!(cluster.change(101, Change::Later(traced)), Ok(None), "the call has already run");
    let back = Machine::from(Stored::from(&cluster.machine));
    assert_eq!(back, cluster.machine, "a snapshot contains the dedup entry");
}

#[test]
fn a_delayed_call_that_an_older_version_ended_is_not_made_again() {
    let mut cluster = Cluster::new();
    cluster.change(0, call(100, "1")).expect("made");
    cluster.end(100, (1, 1, 1), None, 0);
    assert_eq!(cluster.change(101, call(900, "1")), Ok(None));
    assert!(cluster.machine.schedules().is_empty());
}

/// These hashes are stored in snapshots, so they must never change.
#[test]
fn the_hash_of_a_delayed_call_is_frozen() {
    let mut cluster = Cluster::new();
    let made = cluster.change(0, call(100, "1")).expect("made").expect("there");
    assert_eq!(made.delayed_call_hash(), 285_117_656_986_963_282_433_914_058_281_669_537_680);
    let mut json = once("json", 100);
    json.spec.argument.content_type = "application/json".into();
    json.spec.argument.data = r#"{"cents": 5}"#.into();
    let made = cluster.change(0, Change::Later(json)).expect("made").expect("there");
    assert_eq!(
        made.delayed_call_hash_by_value(),
        61_208_865_978_465_737_157_785_151_532_473_542_846
    );
}

#[test]
fn a_rewound_backup_has_both_fired_and_newly_created_schedules() {
    let mut cluster = Cluster::new();
    cluster.change(0, call(100, "1")).expect("made");
    let earlier = cluster.machine.clone();
    cluster.change(100, ended(1)).expect("agreed");
    cluster.change(100, Change::Create(once("next", 200))).expect("made");
    cluster.machine.rewind_schedules(&earlier);
    let back = Machine::from(Stored::from(&cluster.machine));
    assert_eq!(back, cluster.machine, "a snapshot contains the rewound state");
    let due = [0, 100].map(|after| back.schedules().next_due(Millis(after)));
    assert_eq!(due, [Some(Millis(100)), Some(Millis(200))]);
}
