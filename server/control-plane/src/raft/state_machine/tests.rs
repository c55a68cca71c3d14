use callboard_types::{Epoch, NodeId, ShardOwner, TypeDefinition};

use super::*;
use crate::machine::{
    command::{ChangeSchedules, RegisterTypes, TypesOfferedWith},
    schedules::{
        Argument, Change, NextTime, Overlap, Spec, When,
        change::{Completion, Create, ManualTrigger, ScheduleName},
        requests::Idempotent,
    },
};
use crate::raft::{codec, snapshot_format::decode as read};

mod frozen;

/// A format 2 snapshot, which predates type settings. It has view version 7, two nodes and the type Cart.
const PLAIN: &[u8] = &[
    2, 7, 1, 99, 1, 2, 1, 3, 97, 58, 49, 0, 0, 0, 1, 0, 1, 1, 2, 3, 98, 58, 49, 0, 0, 0, 1, 0, 1,
    1, 3, 1, 1, 7, 100, 101, 102, 97, 117, 108, 116, 1, 0, 4, 67, 97, 114, 116, 1, 0, 0, 0, 0, 224,
    212, 3, 144, 78, 176, 234, 1, 232, 7, 3, 0, 1, 104, 3, 1, 1, 1, 1, 1, 1, 0, 1, 1, 1, 1, 104, 5,
    102, 105, 108, 101, 115, 185, 208, 91, 15, 94, 171, 214, 114,
];

/// Returns the state machine stored in [`PLAIN`].
fn plain() -> Machine {
    Machine::from(read(PLAIN).expect("readable").machine)
}

#[test]
fn a_snapshot_in_format_2_is_read_and_one_in_a_newer_format_is_rejected() {
    let state = State { machine: plain(), version: 7, ..State::default() };
    let nodes: Vec<_> = state.machine.nodes().map(|(id, address)| (id.0, &**address)).collect();
    assert_eq!(nodes, [(1, "a:1"), (2, "b:1")]);
    let cart = state.machine.types().next().expect("registered");
    assert_eq!(*cart.shards, [ShardOwner::new(NodeId(1), Epoch(1)); 3]);
    let back = read(&state.encode_snapshot()).expect("readable");
    assert_eq!((back.version, Machine::from(back.machine)), (7, state.machine));
    assert_eq!(read(&codec::encode_checksummed_as(10, &7_u64)), Err(CodecError::UnknownFormat(10)));
}

#[tokio::test]
async fn a_snapshot_that_is_built_late_does_not_replace_a_newer_one_from_the_leader() {
    let state_at = |index| {
        let log_id = LogId::new(crate::raft::types::LeaderId { term: 1, node_id: 1 }, index);
        State::rebuilt(plain(), Membership::default(), log_id)
    };
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("snapshot.redb");
    let snapshots = SnapshotStore::open(&path, callboard_types::NoCipher::shared()).expect("open");
    let state = Arc::new(RwLock::new(state_at(10)));
    let mut machine = StateMachine::new(
        state.clone(),
        snapshots.clone(),
        Publisher::new(NodeId(1)),
        SnapshotTrigger::new(1_000),
    );
    let stored_version = || {
        let stored = snapshots.load().expect("readable").expect("a snapshot");
        let version = read(&stored.snapshot).expect("whole").version;
        assert_eq!(stored.meta, state_at(version).meta());
        version
    };

    let mut late = machine.get_snapshot_builder().await;
    let leaders = state_at(20);
    machine
        .install_snapshot(&leaders.meta(), leaders.encode_snapshot().into())
        .await
        .expect("installed");
    late.build_snapshot().await.expect("built");
    assert_eq!(stored_version(), 20);

    *state.write() = state_at(30);
    machine.get_snapshot_builder().await.build_snapshot().await.expect("built");
    assert_eq!(stored_version(), 30);
}
