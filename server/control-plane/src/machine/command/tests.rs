use callboard_types::{
    Amounts, Epoch, Millis, NodeId, TypeSettings,
    access::{ApiKey, Effect, Pattern, Role, Rule},
    evolution::{Interface, Policy, SchemaHistory, Signature},
    rollout::Keys,
    settings::{Deliver, History, Pool, Subscription, Timer},
};

use super::*;
use crate::{
    machine::schedules::{
        Argument, Change, NextTime, Overlap, Spec, When,
        change::{
            Completion, Create, ManualTrigger, MissedOccurrences, Resume, ScheduleName, Update,
        },
        requests::Idempotent,
    },
    raft::types::Proposal,
};

/// Checks the encoding of every version 2 command, as stored in the logs of existing clusters. Entries may be added to
/// this list, but existing bytes must never change.
#[test]
fn the_encoding_of_commands_between_nodes_is_frozen() {
    let node = NodeId(3);
    let address = "a".to_owned();
    let peer_address = "b".to_owned();
    let data_dir_id = "f".to_owned();
    let cluster_id = "c".to_owned();
    let commands_min = 1;
    let commands_max = 2;
    let [a, b, c, f] = [97, 98, 99, 102];
    let written: [(Command, &[u8]); 13] = [
        (
            Command::BootstrapCluster(BootstrapCluster {
                cluster_id,
                node,
                data_dir_id: data_dir_id.clone(),
                address: address.clone(),
                peer_address: peer_address.clone(),
                commands_min,
                commands_max,
            }),
            &[6, 1, c, 3, 1, f, 1, a, 1, b, 1, 2],
        ),
        (
            Command::AllocateNode(AllocateNode {
                data_dir_id,
                address: address.clone(),
                peer_address: peer_address.clone(),
                commands_min,
                commands_max,
            }),
            &[7, 1, f, 1, a, 1, b, 1, 2],
        ),
        (
            Command::NodeStarted(NodeStarted {
                node,
                incarnation: 5,
                previous_incarnation: 4,
                address,
                peer_address,
                commands_min,
                commands_max,
            }),
            &[8, 3, 5, 4, 1, a, 1, b, 1, 2],
        ),
        (Command::NodesDown(NodesDown { nodes: vec![(node, 5)] }), &[9, 1, 3, 5]),
        (Command::NodeUp(NodeUp { node, incarnation: 5 }), &[10, 3, 5]),
        (Command::SetNodeState(SetNodeState { node, draining: true }), &[11, 3, 1]),
        (Command::RemoveNode(RemoveNode { node }), &[12, 3]),
        (
            Command::PlanMoves(PlanMoves {
                moves: vec![Move { type_id: 7, shard: 8, epoch: Epoch(9), to: node }],
            }),
            &[13, 1, 7, 8, 9, 3],
        ),
        (
            Command::Released(Released {
                node,
                shards: vec![Release { type_id: 7, shard: 8, epoch: Epoch(9) }],
            }),
            &[14, 3, 1, 7, 8, 9],
        ),
        (
            Command::TypesOffered(TypesOffered(RegisterTypes {
                system: "c".into(),
                node,
                types: Vec::new(),
                descriptor_set: None,
            })),
            &[15, 1, c, 3, 0, 0],
        ),
        (
            Command::HostedChanged(HostedChanged {
                node,
                types: vec![("a".into(), "b".into(), true)],
            }),
            &[16, 3, 1, 1, a, 1, b, 1],
        ),
        (
            Command::RaiseEpochs(RaiseEpochs {
                shards: vec![EpochRaise { type_id: 7, shard: 8, above: Epoch(9) }],
            }),
            &[17, 1, 7, 8, 9],
        ),
        (Command::SetClusterVersion(SetClusterVersion { version: 2 }), &[18, 2]),
    ];
    for (command, body) in written {
        check_frozen(command, body);
    }
}

/// Checks the frozen encoding of version 1 commands, and that retired variant indices fail to decode.
#[test]
fn the_numbers_of_commands_are_never_used_again() {
    let registration = RegisterTypes {
        system: "c".into(),
        node: NodeId(3),
        types: Vec::new(),
        descriptor_set: None,
    };
    let [a, b, c] = [97, 98, 99];
    check_frozen(Command::CreateSystem(CreateSystem { name: "a".into() }), &[2, 1, a]);
    check_frozen(Command::RegisterTypes(registration), &[3, 1, c, 3, 0, 0]);
    for retired in [0, 1, 4, 5] {
        let logged = Proposal::from_bytes(vec![1, retired, 1, a, 1, b, 1, c]);
        assert!(logged.command().is_err(), "{retired}");
    }
}

fn check_frozen(command: Command, body: &[u8]) {
    let bytes = [&[1], body].concat();
    assert_eq!(Proposal::new(&command).as_bytes(), bytes, "{}", command.name());
    assert_eq!(Proposal::from_bytes(bytes).command(), Ok(command));
}

/// Checks the frozen encoding of version 3 registrations.
#[test]
fn the_encoding_of_commands_with_settings_is_frozen() {
    let settings = TypeSettings {
        timers: vec![Timer { action: "a".into(), interval_ms: 50 }],
        subscriptions: vec![Subscription {
            channel: "c".into(),
            action: "a".into(),
            deliver: Deliver::Every,
        }],
        pool: Some(Pool { min: 2, max: 3 }),
        history: History { revisions: 4, age_ms: 5 },
    };
    let registration = RegisterTypes {
        system: "c".into(),
        node: NodeId(3),
        types: Vec::new(),
        descriptor_set: None,
    };
    let offered = TypesOfferedWith { registration, settings: vec![settings] };
    let [a, c] = [97, 99];
    check_frozen(
        Command::TypesOfferedWith(offered),
        &[19, 1, c, 3, 0, 0, 1, 1, 1, a, 50, 1, 1, c, 1, a, 1, 1, 2, 3, 4, 5],
    );
}

/// Checks the frozen encoding of schedule changes.
#[test]
fn the_encoding_of_changes_of_schedules_is_frozen() {
    let spec = |when| Spec {
        system: String::new(),
        actor_type: "a".into(),
        key: "b".into(),
        action: "c".into(),
        argument: Argument { content_type: "a".into(), type_url: "b".into(), data: vec![7, 8] },
        metadata: vec![("a".into(), "b".into())],
        when,
        jitter_ms: 3,
        overlap: Overlap::Queue,
        window_ms: 4,
        starts_at: Some(Millis(5)),
        ends_at: None,
        max_firings: Some(6),
    };
    let [a, b, c] = [97, 98, 99];
    // Signed numbers are zigzag-encoded, so positive values appear doubled.
    let call = [0, 1, a, 1, b, 1, c, 1, a, 1, b, 2, 7, 8, 1, 1, a, 1, b];
    let rest = [3, 1, 4, 1, 10, 0, 1, 6];
    let next = Some(NextTime { nominal: Millis(9), jitter_ms: 2 });
    let schedule_name = || ScheduleName { system: "a".into(), name: "b".into() };
    let create = |when| {
        let system = "a".to_owned();
        let name = "b".to_owned();
        let paused = true;
        let once = false;
        let limit = 5;
        Change::Create(Create { system, name, spec: spec(when), first: next, paused, once, limit })
    };
    let made =
        |when: &[u8]| [&[0, 1, a, 1, b][..], &call, when, &rest, &[1, 18, 2, 1, 0, 5]].concat();
    let cron = When::Cron { line: "a".into(), zone: "b".into() };
    let update = Update {
        schedule: schedule_name(),
        spec: spec(When::After(8)),
        first: None,
        if_generation: 7,
    };
    let resume = Resume { schedule: schedule_name(), generation: 2, number: 3, next, missed: 4 };
    let ended = Completion {
        schedule: 1,
        generation: 2,
        number: 3,
        fired_at: Millis(4),
        error: "a".into(),
        next: None,
        missed: 5,
    };
    let missed = MissedOccurrences { schedule: 1, generation: 2, number: 3, missed: 4, next: None };
    let written: [(Change, Vec<u8>); 10] = [
        (create(When::At(Millis(9))), made(&[0, 18])),
        (create(When::Every(9)), made(&[2, 9])),
        (create(cron), made(&[3, 1, a, 1, b])),
        (Change::Update(update), [&[1, 1, a, 1, b][..], &call, &[1, 8], &rest, &[0, 7]].concat()),
        (Change::Pause(schedule_name()), vec![2, 1, a, 1, b]),
        (Change::Resume(resume), vec![3, 1, a, 1, b, 2, 3, 1, 18, 2, 4]),
        (
            Change::Trigger(ManualTrigger { schedule: schedule_name(), request: 300 }),
            vec![4, 1, a, 1, b, 172, 2],
        ),
        (Change::Delete(schedule_name()), vec![5, 1, a, 1, b]),
        (Change::Completion(ended), vec![6, 1, 2, 3, 8, 1, a, 0, 5]),
        (Change::MissedOccurrences(missed), vec![7, 1, 2, 3, 4, 0]),
    ];
    for (change, body) in written {
        let command = ChangeSchedules { id: 5, now: Millis(6), changes: vec![change] };
        let body = [&[20, 5, 12, 1][..], &body].concat();
        check_frozen(Command::ChangeSchedules(command), &body);
    }
}

/// Returns a spec that calls action `c` of actor `a/b` and has no optional fields set.
fn plain_spec(when: When, window_ms: u64) -> Spec {
    Spec {
        system: String::new(),
        actor_type: "a".into(),
        key: "b".into(),
        action: "c".into(),
        argument: Argument::default(),
        metadata: Vec::new(),
        when,
        jitter_ms: 0,
        overlap: Overlap::Skip,
        window_ms,
        starts_at: None,
        ends_at: None,
        max_firings: None,
    }
}

/// Checks the frozen encoding of idempotent schedule requests (versions 4 and 6).
#[test]
fn the_encoding_of_requests_about_schedules_is_frozen() {
    let spec = plain_spec(When::After(8), 4);
    let [a, b, c] = [97, 98, 99];
    let create = Create {
        system: "a".into(),
        name: "b".into(),
        spec,
        first: None,
        paused: false,
        once: false,
        limit: 5,
    };
    let schedule_name = ScheduleName { system: "a".into(), name: "b".into() };
    let call = [0, 1, a, 1, b, 1, c, 0, 0, 0, 0, 1, 8, 0, 0, 4, 0, 0, 0];
    let made = |variant| [&[variant, 172, 2, 1, a, 1, b][..], &call, &[0, 0, 0, 5]].concat();
    let written: [(Change, Vec<u8>, u32); 3] = [
        (Change::CreateFor(Idempotent { request: 300, change: create.clone() }), made(8), 4),
        (
            Change::DeleteFor(Idempotent { request: 300, change: schedule_name }),
            vec![9, 172, 2, 1, a, 1, b],
            4,
        ),
        (Change::SetFor(Idempotent { request: 300, change: create }), made(11), 6),
    ];
    for (change, body, version) in written {
        let command = ChangeSchedules { id: 5, now: Millis(6), changes: vec![change] };
        let command = Command::ChangeSchedules(command);
        assert_eq!(command.needs_version(), version);
        check_frozen(command, &[&[20, 5, 12, 1][..], &body].concat());
    }
}

/// Checks the frozen encoding of version 5 commands.
#[test]
fn the_encoding_of_renewals_and_of_removed_types_is_frozen() {
    let [a, b, c] = [97, 98, 99];
    let spec = plain_spec(When::After(8), 4);
    let schedule_name = ScheduleName { system: "a".into(), name: "b".into() };
    let update = Update { schedule: schedule_name, spec, first: None, if_generation: 7 };
    let changes = vec![Change::Renew(update)];
    let renewal = Command::ChangeSchedules(ChangeSchedules { id: 5, now: Millis(6), changes });
    let call = [0, 1, a, 1, b, 1, c, 0, 0, 0, 0, 1, 8, 0, 0, 4, 0, 0, 0];
    let body = [&[20, 5, 12, 1, 10, 1, a, 1, b][..], &call, &[0, 7]].concat();
    let removal = RemoveType { system: "a".into(), name: "b".into(), node: NodeId(3) };
    let removal = Command::RemoveType(removal);
    for (command, body) in [(renewal, body), (removal, vec![21, 1, a, 1, b, 3])] {
        assert_eq!(command.needs_version(), 5);
        check_frozen(command, &body);
    }
}

/// Checks the frozen encoding of version 8 commands.
#[test]
fn the_encoding_of_schedules_by_the_calendar_is_frozen() {
    let [a, b, c] = [97, 98, 99];
    let spec = plain_spec(When::Months { count: 2, zone: "a".into() }, 0);
    let schedule_name = ScheduleName { system: "a".into(), name: "b".into() };
    let update = Update { schedule: schedule_name, spec, first: None, if_generation: 7 };
    let changes = vec![Change::Update(update)];
    let command = Command::ChangeSchedules(ChangeSchedules { id: 5, now: Millis(6), changes });
    assert_eq!(command.needs_version(), 8);
    let call = [0, 1, a, 1, b, 1, c, 0, 0, 0, 0, 4, 2, 1, a, 0, 0, 0, 0, 0, 0];
    check_frozen(command, &[&[20, 5, 12, 1, 1, 1, a, 1, b][..], &call, &[0, 7]].concat());
}

/// Checks the frozen encoding of delayed calls (versions 7 and 12).
#[test]
fn the_encoding_of_delayed_calls_is_frozen() {
    let [a, b, c] = [97, 98, 99];
    let spec = plain_spec(When::At(Millis(9)), 4);
    let create = Create {
        system: "a".into(),
        name: "b".into(),
        spec,
        first: None,
        paused: false,
        once: true,
        limit: 5,
    };
    let ended = Completion {
        schedule: 1,
        generation: 2,
        number: 3,
        fired_at: Millis(4),
        error: "a".into(),
        next: None,
        missed: 5,
    };
    let call = [0, 1, a, 1, b, 1, c, 0, 0, 0, 0, 0, 18, 0, 0, 4, 0, 0, 0];
    let made = [&[12, 1, a, 1, b][..], &call, &[0, 0, 1, 5]].concat();
    let written = [
        (Change::Later(create), made, 7),
        (Change::LaterCompletion(ended.clone()), vec![13, 1, 2, 3, 8, 1, a, 0, 5], 7),
        (Change::LaterCompletionByValue(ended), vec![14, 1, 2, 3, 8, 1, a, 0, 5], 12),
    ];
    for (change, body, version) in written {
        let command = ChangeSchedules { id: 5, now: Millis(6), changes: vec![change] };
        let command = Command::ChangeSchedules(command);
        assert_eq!(command.needs_version(), version);
        check_frozen(command, &[&[20, 5, 12, 1][..], &body].concat());
    }
}

/// Checks the frozen encoding of version 9 commands.
#[test]
fn the_encoding_of_changes_of_access_is_frozen() {
    let [a, b, c, any] = [97, 98, 99, 42];
    let created_at = Millis(3);
    let expires_at = Millis(4);
    let key = ApiKey { name: "a".into(), hash: [7; 32], created_at, expires_at };
    let rule = |effect, role| Rule {
        who: Pattern::literal("who", "a", 1).expect("a pattern"),
        ..Rule::parse(effect, "*", role, ["b", "c", "", ""]).expect("a rule")
    };
    let allow = rule(Effect::Allow, Role::Caller);
    let changes = vec![
        AccessChange::AddKey { key, rules: vec![allow.clone()] },
        AccessChange::RevokeKey { name: "a".into() },
        AccessChange::AddRule(rule(Effect::Deny, Role::Admin)),
        AccessChange::RemoveRule(allow),
    ];
    let command = Command::ChangeAccess(ChangeAccess { changes });
    assert_eq!(command.needs_version(), 9);
    let on = [1, b, 1, c, 1, any, 1, any];
    let written = [
        &[22, 4, 0, 1, a][..],
        &[7; 32],
        &[6, 8, 1, 0, 1, a, 0],
        &on,
        &[1, 1, a, 2, 1, 1, a, 4],
        &on,
        &[3, 0, 1, a, 0],
        &on,
    ];
    check_frozen(command, &written.concat());
}

/// Checks the frozen encoding of version 10 commands.
#[test]
fn the_encoding_of_changes_of_quotas_is_frozen() {
    let limits = Amounts {
        calls_per_second: Some(300),
        concurrent_calls: None,
        actors: Some(1),
        stored_bytes: Some(2),
        schedules: Some(3),
        streams: Some(4),
    };
    let written = [
        (Some(limits), &[23, 1, 97, 1, 1, 172, 2, 0, 1, 1, 1, 2, 1, 3, 1, 4][..]),
        (None, &[23, 1, 97, 0]),
    ];
    for (limits, body) in written {
        let command = Command::ChangeQuota(ChangeQuota { system: "a".into(), limits });
        assert_eq!(command.needs_version(), 10);
        check_frozen(command, body);
    }
}

/// Checks the frozen encoding of version 11 commands.
#[test]
fn the_encoding_of_schemas_policies_and_rollouts_is_frozen() {
    let keys = || Keys { key: "k".into(), prefix: true };
    for (change, body) in [
        (EvolutionChange::Policy(Policy::Strict), &[0, 3][..]),
        (EvolutionChange::Weights([("v".into(), 10)].into()), &[1, 1, 1, 118, 10]),
        (EvolutionChange::Pin(keys(), "v".into()), &[2, 1, 107, 1, 1, 118]),
        (EvolutionChange::Unpin(keys()), &[3, 1, 107, 1]),
        (EvolutionChange::ClearRollout, &[4]),
    ] {
        let command = Command::ChangeEvolution(ChangeEvolution {
            system: "a".into(),
            name: "b".into(),
            change,
        });
        assert_eq!(command.needs_version(), 11);
        check_frozen(command, &[&[25, 1, 97, 1, 98], body].concat());
    }
    let action = Signature { input_type: "d".into(), output_type: "e".into(), streaming: true };
    let interface = Interface {
        service: "a".into(),
        state_type: "b".into(),
        state_version: 5,
        actions: [("c".into(), action)].into(),
        removed: ["f".into()].into(),
    };
    let history = SchemaHistory { revision: 2, schemas: vec![7, 8], current: 7, interface };
    let none =
        RegisterTypes { system: "a".into(), node: NodeId(3), types: vec![], descriptor_set: None };
    let groups = vec![(TypesOfferedWith::new(none), vec![history])];
    let body = [
        24, 1, 1, 97, 3, 0, 0, 0, 1, 2, 2, 7, 8, 7, 1, 97, 1, 98, 5, 1, 1, 99, 1, 100, 1, 101, 1,
        1, 1, 102,
    ];
    check_frozen(Command::TypesEvolved(TypesEvolved { groups }), &body);
}
