//! Pins the encoding of snapshots that contain schedules. These bytes exist in data directories and must never change.

use callboard_types::{
    Amounts, CallError, ErrorKind, Millis, TypeSettings,
    access::{ApiKey, Effect, Role, Rule},
    annotations::{Annotations, JsonSchemas},
    rollout::Keys,
    settings::Timer,
};
use xxhash_rust::xxh3::xxh3_64;

use super::*;
use crate::machine::command::{
    AccessChange, ChangeAccess, ChangeEvolution, ChangeQuota, EvolutionChange, TypesAnnotated,
    TypesEvolved,
};

/// The snapshot of [`scheduled`] at view version 7 and schedules version 9.
const SCHEDULED: &[u8] = &[
    3, 7, 9, 1, 99, 1, 2, 1, 3, 97, 58, 49, 0, 0, 0, 1, 0, 1, 1, 2, 3, 98, 58, 49, 0, 0, 0, 1, 0,
    1, 1, 3, 2, 1, 7, 100, 101, 102, 97, 117, 108, 116, 2, 1, 4, 66, 101, 108, 108, 1, 0, 1, 1, 97,
    0, 0, 0, 0, 0, 0, 224, 212, 3, 144, 78, 176, 234, 1, 232, 7, 1, 0, 0, 1, 1, 1, 0, 1, 1, 0, 4,
    67, 97, 114, 116, 1, 0, 0, 0, 0, 224, 212, 3, 144, 78, 176, 234, 1, 232, 7, 3, 0, 1, 104, 3, 1,
    1, 1, 1, 1, 1, 0, 1, 1, 1, 1, 104, 5, 102, 105, 108, 101, 115, 1, 1, 1, 1, 97, 50, 0, 0, 0, 0,
    4, 3, 1, 7, 100, 101, 102, 97, 117, 108, 116, 5, 112, 108, 97, 105, 110, 29, 1, 115, 1, 116, 1,
    107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 1, 8, 3, 1, 4, 1, 10, 0, 1, 6, 1, 100, 1,
    1, 1, 120, 2, 1, 0, 0, 2, 7, 100, 101, 102, 97, 117, 108, 116, 6, 112, 97, 117, 115, 101, 100,
    32, 1, 115, 1, 116, 1, 107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 3, 1, 108, 1, 122,
    3, 1, 4, 1, 10, 0, 1, 6, 1, 100, 2, 1, 1, 120, 2, 0, 0, 1, 0, 1, 100, 0, 0, 0, 0, 0, 1, 2, 1,
    100, 1, 172, 2, 4, 7, 100, 101, 102, 97, 117, 108, 116, 6, 102, 97, 105, 108, 101, 100, 30, 1,
    115, 1, 116, 1, 107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 2, 232, 7, 3, 1, 4, 1, 10,
    0, 1, 6, 1, 100, 2, 1, 2, 140, 1, 1, 0, 0, 1, 0, 0, 1, 2, 1, 1, 122, 1, 101, 0, 0, 1, 5, 0, 1,
    100, 227, 160, 167, 186, 233, 186, 211, 208, 207, 253, 173, 154, 214, 242, 137, 248, 220, 175,
    3, 157, 145, 76, 128, 21, 41, 101, 253,
];

/// The snapshot of the same state after [`requested`] is applied.
const REQUESTED: &[u8] = &[
    4, 7, 9, 1, 99, 1, 2, 1, 3, 97, 58, 49, 0, 0, 0, 1, 0, 1, 1, 2, 3, 98, 58, 49, 0, 0, 0, 1, 0,
    1, 1, 3, 2, 1, 7, 100, 101, 102, 97, 117, 108, 116, 2, 1, 4, 66, 101, 108, 108, 1, 0, 1, 1, 97,
    0, 0, 0, 0, 0, 0, 224, 212, 3, 144, 78, 176, 234, 1, 232, 7, 1, 0, 0, 1, 1, 1, 0, 1, 1, 0, 4,
    67, 97, 114, 116, 1, 0, 0, 0, 0, 224, 212, 3, 144, 78, 176, 234, 1, 232, 7, 3, 0, 1, 104, 3, 1,
    1, 1, 1, 1, 1, 0, 1, 1, 1, 1, 104, 5, 102, 105, 108, 101, 115, 1, 1, 1, 1, 97, 50, 0, 0, 0, 0,
    5, 4, 1, 7, 100, 101, 102, 97, 117, 108, 116, 5, 112, 108, 97, 105, 110, 29, 1, 115, 1, 116, 1,
    107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 1, 8, 3, 1, 4, 1, 10, 0, 1, 6, 1, 100, 1,
    1, 1, 120, 2, 1, 0, 0, 2, 7, 100, 101, 102, 97, 117, 108, 116, 6, 112, 97, 117, 115, 101, 100,
    32, 1, 115, 1, 116, 1, 107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 3, 1, 108, 1, 122,
    3, 1, 4, 1, 10, 0, 1, 6, 1, 100, 2, 1, 1, 120, 2, 0, 0, 1, 0, 1, 100, 0, 0, 0, 0, 0, 1, 2, 1,
    100, 1, 172, 2, 4, 7, 100, 101, 102, 97, 117, 108, 116, 6, 102, 97, 105, 108, 101, 100, 30, 1,
    115, 1, 116, 1, 107, 1, 97, 1, 99, 1, 117, 1, 7, 1, 1, 109, 1, 118, 2, 232, 7, 3, 1, 4, 1, 10,
    0, 1, 6, 1, 100, 2, 1, 2, 140, 1, 1, 0, 0, 1, 0, 0, 1, 2, 1, 1, 122, 1, 101, 0, 0, 5, 7, 100,
    101, 102, 97, 117, 108, 116, 1, 114, 29, 1, 115, 1, 116, 1, 107, 1, 97, 1, 99, 1, 117, 1, 7, 1,
    1, 109, 1, 118, 1, 8, 3, 1, 4, 1, 10, 0, 1, 6, 1, 100, 1, 1, 1, 120, 2, 1, 0, 0, 2, 5, 0, 7, 0,
    1, 100, 227, 160, 167, 186, 233, 186, 211, 208, 207, 253, 173, 154, 214, 242, 137, 248, 220,
    175, 3, 1, 100, 217, 133, 252, 241, 137, 219, 204, 160, 192, 204, 181, 146, 166, 184, 175, 209,
    130, 167, 2, 234, 135, 97, 240, 128, 192, 142, 137,
];

/// The bytes that format 5 appends to format 4: an API key `k`, and a rule that lets it call type `T` in system `s`.
const ACCESS: &[u8] = &[
    1, 1, 107, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9,
    9, 9, 9, 9, 20, 0, 1, 0, 5, 107, 101, 121, 58, 107, 0, 1, 115, 1, 84, 1, 42, 1, 42,
];

/// The bytes that format 6 appends to format 5: a quota of 300 calls per second and 5 streams for system `s`.
const QUOTAS: &[u8] = &[1, 1, 115, 1, 172, 2, 0, 0, 0, 0, 1, 5];

/// The bytes that format 7 appends to format 6: type 0 with two buckets for version `v`, and the key prefix `k` pinned
/// to that version.
const EVOLUTIONS: &[u8] =
    &[1, 0, 1, 1, 1, 118, 2, 0, 1, 1, 1, 107, 1, 1, 118, 0, 0, 0, 0, 0, 0, 0, 0];

/// The sizes of parts of [`REQUESTED`] and [`ACCESS`].
const CORE_BYTES: usize = 120;
const SETTINGS_BYTES: usize = 10;
const REQUESTS_BYTES: usize = 21;
const KEYS_BYTES: usize = 37;

/// A rejected change: its index in the batch, and the error.
const REFUSAL: &[u8] = &[1, 7, 34, 1, 109, 1, 1, 107, 1, 118, 0, 0];

fn create(name: &str, when: When, first: i64) -> Create {
    Create {
        system: "default".into(),
        name: name.into(),
        spec: Spec {
            system: "s".into(),
            actor_type: "t".into(),
            key: "k".into(),
            action: "a".into(),
            argument: Argument { content_type: "c".into(), type_url: "u".into(), data: vec![7] },
            metadata: vec![("m".into(), "v".into())],
            when,
            jitter_ms: 3,
            overlap: Overlap::Queue,
            window_ms: 4,
            starts_at: Some(Millis(5)),
            ends_at: None,
            max_firings: Some(6),
        },
        first: Some(NextTime { nominal: Millis(first), jitter_ms: 2 }),
        paused: false,
        once: false,
        limit: 9,
    }
}

fn batch(id: u128, changes: Vec<Change>) -> Command {
    Command::ChangeSchedules(ChangeSchedules { id, now: Millis(50), changes })
}

/// Returns a state that has a type with settings, and one schedule in each condition: new, paused and triggered,
/// failed, and completed.
fn scheduled() -> State {
    let schedule_name = |name: &str| ScheduleName { system: "default".into(), name: name.into() };
    let mut bell = TypeDefinition::new("Bell");
    bell.shards = 1;
    bell.actions.insert("a".into(), callboard_types::Action::default());
    let settings = TypeSettings {
        timers: vec![Timer { action: "a".into(), interval_ms: 50 }],
        ..TypeSettings::default()
    };
    let registration = RegisterTypes {
        system: "default".into(),
        node: NodeId(1),
        types: vec![bell],
        descriptor_set: None,
    };
    let every = When::Every(1_000);
    let cron = When::Cron { line: "l".into(), zone: "z".into() };
    let paused = Create { paused: true, ..create("paused", cron, 60) };
    let once = Create { once: true, ..create("once", When::At(Millis(60)), 60) };
    let ended = |schedule, number, error: &str, next| Completion {
        schedule,
        generation: 1,
        number,
        fired_at: Millis(61),
        error: error.into(),
        next,
        missed: 2,
    };
    let next = Some(NextTime { nominal: Millis(70), jitter_ms: 1 });
    let offered =
        Command::TypesOfferedWith(TypesOfferedWith { registration, settings: vec![settings] });
    let changes = [
        Change::Create(create("plain", When::After(8), 60)),
        Change::Create(paused),
        Change::Create(once),
        Change::Create(create("failed", every, 60)),
        Change::Trigger(ManualTrigger { schedule: schedule_name("paused"), request: 300 }),
        Change::Completion(ended(3, 1, "", None)),
        Change::Completion(ended(4, 1, "e", next)),
    ];
    let mut state = State { machine: plain(), ..State::default() };
    for command in [offered, batch(5, changes.into())] {
        state.machine.apply(command).outcome.expect("applied");
    }
    (state.version, state.schedules_version) = (7, 9);
    state
}

fn requested(mut state: State) -> State {
    let create =
        Change::CreateFor(Idempotent { request: 400, change: create("r", When::After(8), 60) });
    assert!(state.machine.apply(batch(7, vec![create])).changed);
    state
}

fn with_access(mut state: State) -> State {
    let created_at = Millis(10);
    let expires_at = Millis(0);
    let key = ApiKey { name: "k".into(), hash: [9; 32], created_at, expires_at };
    let rule = Rule::parse(Effect::Allow, "key:k", Role::Caller, ["s", "T", "", ""]);
    let rules = vec![rule.expect("a rule")];
    let changes = vec![AccessChange::AddKey { key, rules }];
    assert!(state.machine.apply(Command::ChangeAccess(ChangeAccess { changes })).changed);
    state
}

fn with_quota(mut state: State) -> State {
    let limits = Amounts { calls_per_second: Some(300), streams: Some(5), ..Amounts::default() };
    let command = ChangeQuota { system: "s".into(), limits: Some(limits) };
    assert!(state.machine.apply(Command::ChangeQuota(command)).changed);
    state
}

fn with_checksum(parts: &[&[u8]]) -> Vec<u8> {
    let mut bytes = parts.concat();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}

/// Checks that `bytes` decode to `state`, and that encoding `state` produces the format `written`. If `bytes` have that
/// format too, the encoding must equal `bytes`.
#[track_caller]
fn check_frozen(state: &State, bytes: &[u8], written: u8) {
    let encoded = state.encode_snapshot();
    assert_eq!(encoded[0], written);
    if written == bytes[0] {
        assert_eq!(encoded, bytes);
    }
    for snapshot in [bytes, &encoded] {
        let back = read(snapshot).expect("readable");
        assert_eq!((back.version, back.schedules_version), (7, 9));
        assert_eq!(Machine::from(back.machine), state.machine);
    }
}

#[test]
fn snapshots_with_schedules_are_frozen() {
    check_frozen(&scheduled(), SCHEDULED, 4);
}

#[test]
fn snapshots_with_requests_are_frozen() {
    check_frozen(&requested(scheduled()), REQUESTED, 4);
}

#[test]
fn snapshots_with_keys_and_rules_are_frozen() {
    let before = &REQUESTED[1..REQUESTED.len() - 8];
    let bytes = with_checksum(&[&[5], before, ACCESS]);
    check_frozen(&with_access(requested(scheduled())), &bytes, 7);
}

#[test]
fn snapshots_with_quotas_are_frozen() {
    let before = &REQUESTED[1..REQUESTED.len() - 8];
    let bytes = with_checksum(&[&[6], before, ACCESS, QUOTAS]);
    check_frozen(&with_quota(with_access(requested(scheduled()))), &bytes, 7);
}

#[test]
fn snapshots_with_rollouts_are_frozen() {
    let mut state = with_quota(with_access(requested(scheduled())));
    for change in [
        EvolutionChange::Weights([("v".into(), 2)].into()),
        EvolutionChange::Pin(Keys { key: "k".into(), prefix: true }, "v".into()),
    ] {
        let command = ChangeEvolution { system: "default".into(), name: "Cart".into(), change };
        assert!(state.machine.apply(Command::ChangeEvolution(command)).changed);
    }
    let before = &REQUESTED[1..REQUESTED.len() - 8];
    let bytes = with_checksum(&[&[7], before, ACCESS, QUOTAS, EVOLUTIONS]);
    check_frozen(&state, &bytes, 7);
}

#[test]
fn snapshots_with_placeholders_and_annotations_are_frozen() {
    let mut state = requested(scheduled());
    let rule = Rule::parse(Effect::Allow, "*", Role::Subscriber, ["s", "#{subject}", "", ""]);
    let changes = vec![AccessChange::AddRule(rule.expect("a rule"))];
    assert!(state.machine.apply(Command::ChangeAccess(ChangeAccess { changes })).changed);
    let bell = state.machine.types().find(|view| &*view.name == "Bell").expect("registered");
    let mut bell = bell.definition.clone();
    let schemas = JsonSchemas { argument: "i".into(), reply: "o".into() };
    bell.annotations = Annotations {
        internal: ["a".to_owned()].into(),
        schemas: [("a".to_owned(), schemas)].into(),
        state_schema: "s".into(),
    };
    let system = "default".into();
    let node = NodeId(1);
    let registration = RegisterTypes { system, node, types: vec![bell], descriptor_set: None };
    let types = TypesEvolved { groups: vec![(TypesOfferedWith::new(registration), Vec::new())] };
    assert!(state.machine.apply(Command::TypesAnnotated(TypesAnnotated::new(types))).changed);

    let access = b"\x00\x01\x00\x01*\x06\x01s\x0a#\0subject\0\x01*\x01*";
    let annotations = b"\x01\x01\x01\x01a\x01\x01a\x01i\x01o\x01s";
    let before = &REQUESTED[1..REQUESTED.len() - 8];
    let bytes = with_checksum(&[&[8], before, access, &[0, 0], annotations]);
    check_frozen(&state, &bytes, 9);
}

#[test]
fn the_sections_of_format_9_are_frozen_and_an_unknown_one_is_rejected() {
    // Format 8 with cluster version 12, and the parts of the frozen snapshots above.
    let mut before = REQUESTED[1..REQUESTED.len() - 8].to_vec();
    before[4] = 12;
    let annotations: &[u8] = b"\x01\x01\x01\x01a\x01\x01a\x01i\x01o\x01s";
    let format_8 = with_checksum(&[&[8], &before, ACCESS, QUOTAS, EVOLUTIONS, annotations]);
    let machine = Machine::from(read(&format_8).expect("readable").machine);
    let state = State { machine, version: 7, schedules_version: 9, ..State::default() };

    let (core, rest) = before[2..].split_at(CORE_BYTES);
    let (settings, rest) = rest.split_at(SETTINGS_BYTES);
    let (schedules, requests) = rest.split_at(rest.len() - REQUESTS_BYTES);
    let (keys, rules) = ACCESS.split_at(KEYS_BYTES);
    let parts = [core, settings, schedules, requests, keys, rules, QUOTAS, EVOLUTIONS, annotations];
    let sections: Vec<u8> =
        (0..).zip(parts).flat_map(|(tag, part)| [&[tag], part].concat()).collect();
    check_frozen(&state, &with_checksum(&[&[9, 7, 9, 9], &sections]), 9);

    let with_queries = with_checksum(&[&[9, 7, 9, 10], &sections, &[9, 1, 1, 5], &[0; 43]]);
    assert_eq!(read(&with_queries).expect("readable").machine.queries[&1].revision, 5);

    let tracking = b"\x0a\x01\x01\x00\x01\x07\x00\x01\x00\x01\x01d";
    let tracked = with_checksum(&[&[9, 7, 9, 11], &sections, &[9, 1, 1, 5], &[0; 43], tracking]);
    let machine = Machine::from(read(&tracked).expect("readable").machine);
    assert_eq!(machine.queries()[&1].deployment.active, Some(7));
    assert_eq!(machine.queries()[&1].projection.rebuild_cause(), Some("d"));
    check_frozen(&State { machine, ..state }, &tracked, 9);

    let newer = with_checksum(&[&[9, 7, 9, 10], &sections, &[12, 0]]);
    assert!(matches!(read(&newer), Err(CodecError::Malformed(_))));
}

/// Snapshots store the error of a rejected change with its batch. This is a separate test, because the state machine's
/// error messages may change.
#[test]
fn the_encoding_of_a_refusal_is_frozen() {
    let refusal = CallError::new(ErrorKind::ScheduleConflict, "m").with("k", "v");
    let bytes = codec::encode(&(7_u32, &refusal));
    assert_eq!(bytes, REFUSAL);
    assert_eq!(codec::decode(&bytes), Ok((7_u32, refusal)));
}
