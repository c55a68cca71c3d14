//! Builds the initial state of a simulation.

use std::{
    collections::{BTreeMap, BinaryHeap},
    rc::Rc,
};

use callboard_control_plane::machine::{
    COMMAND_VERSIONS, Command, Machine,
    command::{
        BootstrapCluster, HostedChanged, PlanMoves, RegisterTypes, Release, Released, TypesOffered,
    },
    placement::planner::plan,
};
use callboard_types::{Action, Durability, NodeId, TypeDefinition, limits};

use super::{CALLERS, EventKind, FAULTS, PROBES_AT, World};
use crate::{
    ClusterSize,
    bugs::Bug,
    callers::{ACTORS, Callers, SHARDS, VOLATILE},
    clock::Clock,
    coverage::Coverage,
    faults,
    history::History,
    net::Net,
    node::{Node, NodeInfo, TICK, first_incarnation, joins, node_id, started},
    pacing::Pacing,
    raft::{Entry, Raft},
    rng::Rng,
    store::Store,
};

/// Host sessions per node.
pub(super) const HOSTS: usize = 2;

impl World {
    /// Creates a simulation with callers and faults. It depends only on the arguments.
    #[must_use]
    pub(crate) fn new(seed: u64, size: Option<ClusterSize>, bug: Option<Bug>, trace: bool) -> Self {
        let mut world = Self { bug, trace, ..Self::cluster(seed, size) };
        world.faults = faults::generate(&mut world.rng, world.nodes.len(), FAULTS.0, FAULTS.1);
        if size.is_some() {
            world.focus_faults();
        }
        world.schedule_ticks();
        world.schedule_load();
        world
    }

    /// Creates a simulation without callers or faults.
    pub(super) fn without_load(seed: u64, size: ClusterSize, trace: bool) -> Self {
        let mut world = Self { trace, ..Self::cluster(seed, Some(size)) };
        world.schedule_ticks();
        world
    }

    fn cluster(seed: u64, size: Option<ClusterSize>) -> Self {
        let mut rng = Rng::new(seed);
        let count =
            size.map_or_else(|| usize::try_from(rng.between(3, 8)).expect("few"), |it| it.nodes);
        // The last node may join while the cluster is already running, unless it votes. With a given size, it always does.
        let voters = if count - usize::from(size.is_some()) >= 5 { 5 } else { 3 };
        let members = count - usize::from(size.is_some() || (count > voters && rng.chance(500)));
        let (shards, pacing) = match size {
            Some(size) => (vec![limits::SHARDS_DEFAULT; size.types], Pacing::SERVER),
            None => (SHARDS.to_vec(), Pacing::SMALL),
        };
        let types: Rc<[TypeDefinition]> = definitions(&shards).into();
        let mut commands = first_commands(members, &types);
        if size.is_some() {
            add_balancing(&mut commands);
        }
        let (log, committed) = apply_initial(&commands);
        let machine = committed.last().expect("a cluster").clone();
        let nodes = (0..count)
            .map(|me| {
                let clock = Clock {
                    origin: rng.between(1 << 32, 1 << 40),
                    rate: rng.between(9_300, 10_700),
                    stepped: 0,
                };
                let hosts = Vec::new();
                let types = Rc::clone(&types);
                let facts =
                    NodeInfo { me, incarnation: first_incarnation(me), clock, hosts, types };
                let raft = Raft::new(me, voters, count, log.clone(), pacing);
                let mut node = Node::new(facts, raft, machine.clone());
                node.connect_hosts(HOSTS);
                node
            })
            .collect();
        Self {
            now: 0,
            order: 0,
            events: 0,
            queue: BinaryHeap::new(),
            rng,
            bug: None,
            trace: false,
            net: Net::default(),
            store: Store::default(),
            nodes,
            paused: (0..count).map(|_| (0, Vec::new())).collect(),
            callers: Callers::default(),
            faults: Vec::new(),
            committed,
            history: History::default(),
            coverage: Coverage::default(),
            out: Vec::new(),
        }
    }

    /// Moves the faults to the first owners of the called actors. In a large cluster, a random node rarely affects a call.
    fn focus_faults(&mut self) {
        let machine = self.committed.last().expect("a cluster");
        for fault in &mut self.faults {
            let (type_id, shard, _) = ACTORS[self.rng.below(ACTORS.len())];
            let owner = machine.type_by_id(type_id).map(|view| view.shards[shard as usize].node);
            let node = (0..self.nodes.len()).find(|node| Some(node_id(*node)) == owner);
            fault.node = node.filter(|node| *node != fault.other).unwrap_or(fault.node);
        }
    }

    fn schedule_ticks(&mut self) {
        for node in 0..self.nodes.len() {
            let at = self.rng.between(1, TICK);
            self.schedule(at, EventKind::Tick(node));
        }
    }

    fn schedule_load(&mut self) {
        self.schedule(TICK, EventKind::Callers);
        for caller in 0..CALLERS {
            let at = self.rng.between(1, 500_000);
            self.schedule(at, EventKind::Next(caller));
        }
        for (number, fault) in self.faults.clone().into_iter().enumerate() {
            self.schedule(fault.begins, EventKind::FaultStart(number));
            self.schedule(fault.ends, EventKind::FaultEnd(number));
        }
        self.schedule(PROBES_AT, EventKind::Probe);
    }
}

fn definitions(shards: &[u32]) -> Vec<TypeDefinition> {
    let definition = |(number, shards): (usize, &u32)| {
        let mut definition = TypeDefinition::new(&format!("T{number}"));
        definition.shards = *shards;
        definition.turn_timeout_ms = 1_500;
        definition.idle_timeout_ms = 3_000;
        if number == VOLATILE as usize {
            definition.durability = Durability::Volatile;
        }
        definition.actions.insert("Add".into(), Action::default());
        definition
    };
    shards.iter().enumerate().map(definition).collect()
}

/// Returns the initial log, after which all nodes are members, are up, and have hosts for every type.
fn first_commands(nodes: usize, types: &[TypeDefinition]) -> Vec<Command> {
    let (commands_min, commands_max) = COMMAND_VERSIONS;
    let folder_id = |node: usize| format!("folder {node}");
    let mut commands = vec![Command::BootstrapCluster(BootstrapCluster {
        cluster_id: "simulated".into(),
        node: node_id(0),
        data_dir_id: folder_id(0),
        address: "gateway".into(),
        peer_address: "peer".into(),
        commands_min,
        commands_max,
    })];
    commands.extend((1..nodes).map(joins));
    commands.extend((0..nodes).map(|node| started(node_id(node), first_incarnation(node), 0)));
    commands.push(Command::TypesOffered(TypesOffered(RegisterTypes {
        system: "default".into(),
        node: node_id(0),
        types: types.to_vec(),
        descriptor_set: None,
    })));
    commands.extend((1..nodes).map(|node| {
        let name = |definition: &TypeDefinition| ("default".into(), definition.name.clone(), true);
        let types = types.iter().map(name).collect();
        Command::HostedChanged(HostedChanged { node: node_id(node), types })
    }));
    commands
}

/// Appends the commands that spread the shards over all members.
fn add_balancing(commands: &mut Vec<Command>) {
    let mut machine = Machine::default();
    let mut applied = 0;
    loop {
        for command in &commands[applied..] {
            machine.apply(command.clone()).outcome.expect("the initial commands are valid");
        }
        applied = commands.len();
        let moves = plan(&machine, usize::MAX);
        if moves.is_empty() {
            return;
        }
        let mut released: BTreeMap<NodeId, Vec<Release>> = BTreeMap::new();
        for planned in &moves {
            let type_id = planned.type_id;
            let shard = planned.shard;
            let owner = machine.type_by_id(type_id).expect("a planned type").shards[shard as usize];
            released.entry(owner.node).or_default().push(Release {
                type_id,
                shard,
                epoch: owner.epoch,
            });
        }
        commands.push(Command::PlanMoves(PlanMoves { moves }));
        commands.extend(
            released.into_iter().map(|(node, shards)| Command::Released(Released { node, shards })),
        );
    }
}

/// Applies the initial commands. Returns the log, and the state machine after each index.
fn apply_initial(commands: &[Command]) -> (Vec<Entry>, Vec<Machine>) {
    let mut committed = vec![Machine::default()];
    let mut log = Vec::new();
    for command in commands {
        let mut machine = committed.last().expect("the list starts with one machine").clone();
        let applied = machine.apply(command.clone());
        applied.outcome.expect("the initial commands are valid");
        committed.push(machine);
        log.push(Entry { term: 1, command: Some(Rc::new(command.clone())) });
    }
    (log, committed)
}
