//! A scripted replacement for the control plane of a mesh.

use std::{
    collections::{BTreeMap, HashSet, hash_map::DefaultHasher},
    hash::{Hash, Hasher},
    sync::{Arc, Mutex, MutexGuard},
};

use async_trait::async_trait;
use bytes::Bytes;
use callboard_data_plane::ports::{Directory, Hosting, Schedules};
use callboard_types::{
    CallError, ClusterView, Epoch, Lease, NodeId, NodeState, NodeView, ShardId, ShardOwner,
    TypeDefinition, TypeView,
};
use tokio::sync::{Notify, watch};

use super::schedules::ScriptedSchedules;

/// The cluster metadata of a mesh. Each change creates a new cluster view and sends it to the nodes. A test can stop
/// the updates to a node with `hold`.
#[derive(Debug, Default)]
pub struct Script {
    metadata: Mutex<Metadata>,
    schedules: Arc<ScriptedSchedules>,
}

#[derive(Debug, Default)]
struct Metadata {
    version: u64,
    nodes: Vec<NodeView>,
    types: BTreeMap<String, TypeView>,
    views: BTreeMap<NodeId, watch::Sender<Arc<ClusterView>>>,
    leases: BTreeMap<NodeId, Lease>,
    /// Nodes that receive no view updates.
    held: HashSet<NodeId>,
    /// The nodes' reports about their hosted types, in order.
    hosting: Vec<(NodeId, String, Hosting)>,
    hosting_changed: Arc<Notify>,
}

impl Script {
    fn metadata(&self) -> MutexGuard<'_, Metadata> {
        self.metadata.lock().expect("the lock is not poisoned")
    }

    pub(super) fn schedules(&self) -> &Arc<ScriptedSchedules> {
        &self.schedules
    }

    pub(super) fn add_node(&self, node: NodeView) {
        let mut metadata = self.metadata();
        metadata.views.insert(node.id, watch::Sender::new(Arc::default()));
        metadata.leases.insert(node.id, Lease::unlimited());
        metadata.nodes.push(node);
        metadata.publish();
    }

    /// Returns the owner of a shard.
    #[must_use]
    pub fn owner(&self, actor_type: &str, shard: u32) -> ShardOwner {
        self.metadata().types[actor_type].shards[shard as usize]
    }

    /// Assigns a shard to a node (or to none) in a new epoch, without waiting for the owner to release it.
    pub fn give(&self, actor_type: &str, shard: u32, to: u64) {
        self.metadata().change(actor_type, shard, |owner| {
            *owner = ShardOwner::new(NodeId(to), owner.epoch.next());
        });
    }

    /// Starts moving a shard. The move completes when the owner releases the shard.
    pub fn begin_move(&self, actor_type: &str, shard: u32, to: u64) {
        self.metadata().change(actor_type, shard, |owner| {
            if owner.node != NodeId(to) {
                owner.moving_to = NodeId(to);
            }
        });
    }

    /// Returns true if a shard is moving and its owner has not released it yet.
    #[must_use]
    pub fn is_moving(&self, actor_type: &str, shard: u32) -> bool {
        self.owner(actor_type, shard).is_moving()
    }

    /// Sets a node's state in the cluster view.
    pub fn set_state(&self, node: u64, state: NodeState) {
        let mut metadata = self.metadata();
        metadata.nodes.iter_mut().filter(|n| n.id == NodeId(node)).for_each(|n| n.state = state);
        metadata.publish();
    }

    /// Waits until a node has reported this hosting status for a type.
    pub async fn hosting(&self, node: u64, actor_type: &str, hosting: Hosting) {
        let hosting_changed = Arc::clone(&self.metadata().hosting_changed);
        loop {
            let more = hosting_changed.notified();
            let report = (NodeId(node), actor_type.to_owned(), hosting);
            if self.metadata().hosting.contains(&report) {
                return;
            }
            more.await;
        }
    }

    /// Stops or resumes view updates to a node.
    pub fn hold(&self, node: u64, held: bool) {
        let mut metadata = self.metadata();
        if held {
            metadata.held.insert(NodeId(node));
        } else {
            metadata.held.remove(&NodeId(node));
            metadata.send();
        }
    }
}

impl Metadata {
    fn change(&mut self, actor_type: &str, shard: u32, change: impl FnOnce(&mut ShardOwner)) {
        let view = self.types.get_mut(actor_type).expect("the type is registered");
        let mut shards = view.shards.to_vec();
        change(&mut shards[shard as usize]);
        view.shards = shards.into();
        self.publish();
    }

    fn publish(&mut self) {
        self.version += 1;
        self.send();
    }

    fn send(&self) {
        let types: Vec<Arc<TypeView>> =
            self.types.values().map(|view| Arc::new(copy(view))).collect();
        for (node, sender) in &self.views {
            if self.held.contains(node) {
                continue;
            }
            let mut view = ClusterView {
                version: self.version,
                cluster_id: "mesh".to_owned(),
                node: *node,
                leader: Some(NodeId(1)),
                term: 1,
                nodes: self.nodes.clone(),
                systems: vec!["default".into()],
                ..ClusterView::default()
            };
            view.set_types(types.clone());
            sender.send_replace(Arc::new(view));
        }
    }

    fn register(&mut self, definition: TypeDefinition, set: &Bytes) {
        let id = u32::try_from(self.types.len()).expect("few types");
        let nodes = self.nodes.len() as u64;
        let deal = |shard: u32| ShardOwner::new(NodeId(u64::from(shard) % nodes + 1), Epoch(1));
        let shards: Vec<ShardOwner> = (0..definition.shards).map(deal).collect();
        let name = definition.name.clone();
        let known = self.types.get(&name);
        // An empty descriptor set keeps the registered one.
        let set: &[u8] =
            known.filter(|_| set.is_empty()).map_or(&set[..], |known| &known.descriptor_set[..]);
        let mut hash = DefaultHasher::new();
        set.hash(&mut hash);
        let view = TypeView {
            id: known.map_or(id, |known| known.id),
            system: "default".into(),
            name: name.as_str().into(),
            definition,
            descriptor_hash: format!("{:x}", hash.finish()).into(),
            descriptor_set: set.into(),
            shards: known.map_or_else(|| shards.into(), |known| Arc::clone(&known.shards)),
        };
        if known != Some(&view) {
            self.types.insert(name, view);
            self.publish();
        }
    }
}

fn copy(view: &TypeView) -> TypeView {
    TypeView {
        id: view.id,
        system: Arc::clone(&view.system),
        name: Arc::clone(&view.name),
        definition: view.definition.clone(),
        descriptor_hash: Arc::clone(&view.descriptor_hash),
        descriptor_set: Arc::clone(&view.descriptor_set),
        shards: Arc::clone(&view.shards),
    }
}

/// One node's `Directory`, backed by the script.
#[derive(Debug)]
pub(super) struct ScriptedDirectory {
    node: NodeId,
    view: watch::Receiver<Arc<ClusterView>>,
    lease: Lease,
    script: Arc<Script>,
}

impl ScriptedDirectory {
    pub(super) fn new(node: NodeId, script: &Arc<Script>) -> Self {
        let metadata = script.metadata();
        let view = metadata.views[&node].subscribe();
        let lease = metadata.leases[&node].clone();
        drop(metadata);
        Self { node, view, lease, script: Arc::clone(script) }
    }
}

#[async_trait]
impl Directory for ScriptedDirectory {
    fn view(&self) -> watch::Receiver<Arc<ClusterView>> {
        self.view.clone()
    }

    fn lease(&self) -> Lease {
        self.lease.clone()
    }

    fn schedules(&self) -> Arc<dyn Schedules> {
        Arc::clone(&self.script.schedules) as _
    }

    fn released(&self, shards: Vec<(ShardId, Epoch)>) {
        let mut metadata = self.script.metadata();
        for (shard, epoch) in shards {
            metadata.change(&shard.actor_type, shard.number, |owner| {
                if owner.epoch == epoch && owner.is_moving() {
                    *owner = ShardOwner::new(owner.moving_to, epoch.next());
                }
            });
        }
    }

    fn epoch_too_low(&self, stored: Vec<(ShardId, Epoch)>) {
        let mut metadata = self.script.metadata();
        for (shard, stored) in stored {
            metadata.change(&shard.actor_type, shard.number, |owner| {
                owner.epoch = owner.epoch.max(stored.next());
            });
        }
    }

    async fn register_types(
        &self,
        _system: &str,
        types: Vec<TypeDefinition>,
        descriptor_set: Bytes,
    ) -> Result<u64, CallError> {
        let mut metadata = self.script.metadata();
        for definition in types {
            metadata.register(definition, &descriptor_set);
        }
        Ok(metadata.version)
    }

    async fn set_hosted(&self, types: Vec<(String, String)>, hosting: Hosting) {
        let mut metadata = self.script.metadata();
        metadata.hosting.extend(types.into_iter().map(|(_, name)| (self.node, name, hosting)));
        metadata.hosting_changed.notify_waiters();
    }
}
