use callboard_types::{Durability, Epoch, Kind, TypeDefinition, settings::Pool};

use super::*;
use crate::machine::{
    Command,
    command::{
        AllocateNode, BootstrapCluster, CreateSystem, DescriptorSet, Move, NodeStarted, PlanMoves,
        RegisterTypes, SetNodeState, TypesOfferedWith,
    },
};

fn allocate(folder_id: &str) -> Command {
    Command::AllocateNode(AllocateNode {
        data_dir_id: folder_id.into(),
        address: "c:1".into(),
        peer_address: "c:2".into(),
        commands_min: 1,
        commands_max: 2,
    })
}

#[test]
fn a_snapshot_restores_the_same_state() {
    let mut machine = Machine::default();
    let mut pool = TypeDefinition::new("Pool");
    (pool.kind, pool.durability) = (Kind::Pooled, Durability::Volatile);
    pool.settings.pool = Some(Pool { min: 1, max: 2 });
    let set = DescriptorSet { hash: "h".into(), bytes: b"files".into() };
    let commands = [
        Command::BootstrapCluster(BootstrapCluster {
            cluster_id: "c".into(),
            node: NodeId(1),
            data_dir_id: "e".into(),
            address: "a:1".into(),
            peer_address: "a:2".into(),
            commands_min: 1,
            commands_max: 2,
        }),
        allocate("f"),
        Command::NodeStarted(NodeStarted {
            node: NodeId(2),
            incarnation: 5,
            previous_incarnation: 0,
            address: "b:1".into(),
            peer_address: "b:2".into(),
            commands_min: 1,
            commands_max: 2,
        }),
        Command::CreateSystem(CreateSystem { name: "shop".into() }),
        Command::RegisterTypes(RegisterTypes {
            system: "shop".into(),
            node: NodeId(1),
            types: vec![TypeDefinition::new("Cart"), TypeDefinition::new("Stock")],
            descriptor_set: Some(set),
        }),
        allocate("g"),
        Command::PlanMoves(PlanMoves {
            moves: vec![Move { type_id: 0, shard: 3, epoch: Epoch(1), to: NodeId(2) }],
        }),
        Command::SetNodeState(SetNodeState { node: NodeId(2), draining: true }),
        Command::TypesOfferedWith(TypesOfferedWith::new(RegisterTypes {
            system: "shop".into(),
            node: NodeId(1),
            types: vec![pool],
            descriptor_set: None,
        })),
    ];
    for command in commands {
        assert!(machine.apply(command).changed);
    }
    let back = Machine::from(Stored::from(&machine));
    assert_eq!(back, machine);
    assert!(back.types().any(|view| view.shards[3].moving_to == NodeId(2)), "moves are restored");
    let sets: Vec<_> = back.types().map(|view| &view.descriptor_set).collect();
    assert!(Arc::ptr_eq(sets[0], sets[2]), "descriptors are shared again");
}
