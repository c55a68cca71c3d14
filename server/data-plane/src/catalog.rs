//! The data plane's form of the cluster view: actor types with the derived data that routing and conversion need.

mod key_fields;
mod pool_permits;
mod queries;
pub(crate) mod upstream;

use std::{
    collections::HashMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use callboard_types::{
    CallError, ClusterView, Durability, ErrorKind, Kind, TypeDefinition, TypeView,
    actor_id::check_name,
    call_history::CALLS_ACTION,
    evolution::Evolution,
    queries::{LOG_ACTION, QUERY_ACTION, TypeQueries},
};
use prost_reflect::DescriptorPool;
use tokio::sync::watch;

use crate::{
    pools::Pool,
    quotas::{Systems, Usage},
};

pub use key_fields::KeyFields;
pub use queries::CompiledQueries;

/// A shard, as (type id, number).
pub type TypeShard = (u32, u32);

/// Descriptors that are decoded once for all types that share them.
type LazyPool = Arc<OnceLock<Result<DescriptorPool, String>>>;

/// A registered actor type with its cached derived data.
#[derive(Debug)]
pub struct TypeRuntime {
    /// The type's entry in the cluster view.
    pub view: Arc<TypeView>,
    /// The type's definition, shared with the sessions that register exactly this definition.
    pub definition: Arc<TypeDefinition>,
    /// The type's schema history and rollout.
    pub evolution: Arc<Evolution>,
    /// The type's indexes, declared queries, projection and log settings.
    pub queries: Arc<TypeQueries>,
    /// The compiled form of `queries`.
    pub compiled: CompiledQueries,
    descriptors: LazyPool,
    key_fields: OnceLock<KeyFields>,
    /// The number of activations on this node, shared by all versions of the type.
    active: Arc<AtomicU64>,
    /// The type's instances, if it is a pool.
    pool: Option<Arc<Pool>>,
    /// The resource usage of the type's system, shared with the system's other types.
    usage: Arc<Usage>,
}

impl TypeRuntime {
    /// Returns the key of the type's only actor, for a call that specifies no key.
    ///
    /// # Errors
    /// Returns `InvalidActorKey` if the type has one actor per key.
    pub fn only_key(&self) -> Result<Arc<str>, CallError> {
        if self.definition.kind != Kind::Unnamed {
            return Ok(Arc::clone(&self.view.name));
        }
        let mut text =
            format!("type {} has an actor per key, but the call specifies no key", self.view.name);
        if !self.queries.queries.is_empty() {
            let names: Vec<&str> = self.queries.queries.keys().map(String::as_str).collect();
            text = format!(
                "{text}. Only these queries are called without a key: {}",
                names.join(", ")
            );
        }
        Err(CallError::new(ErrorKind::InvalidActorKey, text))
    }

    fn new(
        view: Arc<TypeView>,
        known: Option<&Self>,
        usage: Arc<Usage>,
        evolution: Arc<Evolution>,
        descriptors: LazyPool,
        compiled: CompiledQueries,
    ) -> Arc<Self> {
        let definition = Arc::new(view.definition.clone());
        let active = known.map_or_else(Arc::default, |known| Arc::clone(&known.active));
        let pool = known.and_then(|known| known.pool.clone());
        let pooled = definition.kind == Kind::Pooled;
        let pool = pool.or_else(|| pooled.then(|| Pool::new(view.shards.len())));
        let key_fields = OnceLock::new();
        let queries = Arc::clone(&compiled.metadata);
        Arc::new(Self {
            view,
            definition,
            evolution,
            queries,
            compiled,
            descriptors,
            key_fields,
            active,
            pool,
            usage,
        })
    }

    /// Returns the name of an action's request message, including for actions that only other versions of the type
    /// have. Returns `None` if the action takes JSON or no version has it.
    #[must_use]
    pub fn input_type(&self, action: &str) -> Option<&str> {
        let input = match self.definition.actions.get(action) {
            Some(action) => &action.input_type,
            None if let Some(query) = self.queries.queries.get(action) => &query.input_type,
            None => &self.evolution.history.interface.actions.get(action)?.input_type,
        };
        (!input.is_empty()).then_some(input.as_str())
    }

    /// Returns the request fields that hold the actor's key.
    #[must_use]
    pub fn key_fields(&self) -> &KeyFields {
        self.key_fields.get_or_init(|| KeyFields::of(self))
    }

    /// Returns the type's instances, or `None` if it is not a pool.
    #[must_use]
    pub fn pool(&self) -> Option<&Arc<Pool>> {
        self.pool.as_ref()
    }

    /// Returns the resource usage of the type's system.
    #[must_use]
    pub fn usage(&self) -> &Arc<Usage> {
        &self.usage
    }

    /// Returns the number of activations on this node.
    #[must_use]
    pub fn active(&self) -> u64 {
        self.active.load(Ordering::Relaxed)
    }

    /// Counts an activation.
    pub fn activated(&self) {
        self.active.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a deactivation.
    pub fn deactivated(&self) {
        self.active.fetch_sub(1, Ordering::Relaxed);
    }

    /// Returns the type's descriptors, which are decoded on first use.
    ///
    /// # Errors
    /// Returns `InvalidArgument` if the registered descriptor set cannot be decoded.
    pub fn descriptors(&self) -> Result<&DescriptorPool, CallError> {
        decoded(&self.descriptors, &self.view)
    }
}

fn decoded<'a>(pool: &'a LazyPool, actor_type: &TypeView) -> Result<&'a DescriptorPool, CallError> {
    let decode =
        || DescriptorPool::decode(actor_type.descriptor_set.as_ref()).map_err(|e| e.to_string());
    pool.get_or_init(decode).as_ref().map_err(|error| {
        let text =
            format!("the descriptors that hosts registered for the type cannot be read: {error}");
        CallError::new(ErrorKind::InvalidArgument, text)
    })
}

/// One version of the catalog.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The cluster view that the catalog was built from.
    pub view: Arc<ClusterView>,
    /// The types in the view's order.
    types: Vec<Arc<TypeRuntime>>,
    systems: Systems,
    /// True if the node encrypts its store.
    pub is_encrypted: bool,
}

impl Catalog {
    /// Creates a catalog without types.
    #[must_use]
    pub fn empty(is_encrypted: bool) -> Self {
        Self { is_encrypted, ..Self::default() }
    }

    /// Builds the next version of the catalog. Unchanged types are shared with `previous`.
    #[must_use]
    pub fn next(previous: &Self, view: &Arc<ClusterView>) -> Self {
        let systems = Systems::next(&previous.systems, view);
        let unset = Arc::<Evolution>::default();
        let mut pools = None;
        let subscribers = queries::subscribers(view);
        let is_encrypted = previous.is_encrypted;
        let types = view.types.iter().enumerate().map(|(at, next)| {
            let evolution = view.evolutions.get(&next.id).unwrap_or(&unset);
            let subscribers = subscribers.get(&next.id).map_or(&[][..], Vec::as_slice);
            let revision = view.queries.get(&next.id).map_or(0, |queries| queries.revision);
            let is_current = |known: &TypeRuntime| {
                known.evolution == *evolution
                    && known.queries.revision == revision
                    && known.compiled.subscribers == subscribers
            };
            // Fast path: most types keep their position, and there may be very many.
            if let Some(same) =
                previous.types.get(at).filter(|actor_type| Arc::ptr_eq(&actor_type.view, next))
                && is_current(same)
            {
                return Arc::clone(same);
            }
            // A type that was removed and recreated has a new id and shares nothing.
            let known = previous.type_of(&next.system, &next.name);
            let known = known.filter(|known| known.view.id == next.id);
            match known {
                Some(known)
                    if (Arc::ptr_eq(&known.view, next) || known.view == *next)
                        && is_current(known) =>
                {
                    Arc::clone(known)
                }
                known => {
                    let usage = systems.require(&next.system);
                    let pools = pools.get_or_insert_with(|| previous.pools());
                    let mut pool_of = |actor_type: &TypeView| {
                        Arc::clone(pools.entry(actor_type.descriptor_set.as_ptr()).or_default())
                    };
                    let pool = pool_of(next);
                    let compiled =
                        CompiledQueries::new(view, next, subscribers, is_encrypted, pool_of);
                    let old_runtime = known.map(AsRef::as_ref);
                    let evolution = Arc::clone(evolution);
                    TypeRuntime::new(
                        Arc::clone(next),
                        old_runtime,
                        usage,
                        evolution,
                        pool,
                        compiled,
                    )
                }
            }
        });
        Self { types: types.collect(), view: Arc::clone(view), systems, is_encrypted }
    }

    /// Returns the decoded descriptors, keyed by the memory address of their encoded bytes. The address works as a key
    /// because successive cluster views share the same buffer.
    fn pools(&self) -> HashMap<*const u8, LazyPool> {
        let types = self.types.iter();
        types
            .map(|actor_type| {
                (actor_type.view.descriptor_set.as_ptr(), Arc::clone(&actor_type.descriptors))
            })
            .collect()
    }

    /// Finds a type.
    #[must_use]
    pub fn type_of(&self, system: &str, actor_type: &str) -> Option<&Arc<TypeRuntime>> {
        self.view.position_of(system, actor_type).map(|at| &self.types[at])
    }

    /// Returns true if a call is a query or a log read, which the node serves from the store without an activation.
    #[must_use]
    pub fn is_read(&self, [system, actor_type, key]: [&str; 3], action: &str) -> bool {
        let is_declared = || {
            let found = self.type_of(system, actor_type);
            found.is_some_and(|found| found.queries.queries.contains_key(action))
        };
        matches!(action, QUERY_ACTION | LOG_ACTION | CALLS_ACTION)
            || (key.is_empty() || key == actor_type) && is_declared()
    }

    /// Checks that a type with this definition can have indexes, queries, sources and logs.
    pub(crate) fn check_queryable(&self, definition: &TypeDefinition) -> Result<(), CallError> {
        if definition.durability != Durability::Durable {
            let text = format!(
                "type {} is not durable; only durable types have indexes, queries, projections, logs and call histories",
                definition.name
            );
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        if self.view.before_version_13 {
            let text = "the cluster has a node of an earlier release, which lacks indexes, queries, projections and logs; \
                upgrade all nodes first";
            return Err(CallError::new(ErrorKind::ProtocolVersion, text));
        }
        Ok(())
    }

    /// Checks that an actor of this type may append to its log.
    pub(crate) fn check_append(&self, actor_type: &TypeRuntime) -> Result<(), CallError> {
        self.check_queryable(&actor_type.definition)?;
        actor_type.usage.check_log_growth()
    }

    /// Finds a type, or reports which part of its name is unknown.
    ///
    /// # Errors
    /// Returns `UnknownSystem` or `UnknownType`, or `InvalidActorKey` if a name is malformed.
    pub fn require(&self, system: &str, actor_type: &str) -> Result<&Arc<TypeRuntime>, CallError> {
        if let Some(found) = self.type_of(system, actor_type) {
            return Ok(found);
        }
        let shorten =
            |name: &str| name.chars().take(64).collect::<String>().escape_debug().to_string();
        for (what, name) in [("system", system), ("type", actor_type)] {
            if !name.is_empty() {
                check_name(what, name)?;
            }
        }
        if !self.view.has_system(system) {
            return Err(CallError::new(
                ErrorKind::UnknownSystem,
                format!(
                    "there is no system \"{}\"; a system is created when a host first registers types in it",
                    shorten(system)
                ),
            ));
        }
        Err(CallError::new(
            ErrorKind::UnknownType,
            format!(
                "no host ever registered type \"{}\" in system \"{}\"; start a host that serves the type, or check \
                 the name",
                shorten(actor_type),
                shorten(system)
            ),
        ))
    }

    /// Returns the resource usage of all systems.
    #[must_use]
    pub fn systems(&self) -> &Systems {
        &self.systems
    }

    /// Returns all types.
    #[must_use]
    pub fn types(&self) -> &[Arc<TypeRuntime>] {
        &self.types
    }
}

/// Reads the newest catalog without locks, and waits for later ones.
#[derive(Clone, Debug)]
pub struct CatalogReader {
    current: Arc<ArcSwap<Catalog>>,
    versions: watch::Receiver<u64>,
}

impl CatalogReader {
    /// Creates a reader of the catalog in `current`. `versions` announces the version of each new cluster view.
    #[must_use]
    pub fn new(current: Arc<ArcSwap<Catalog>>, versions: watch::Receiver<u64>) -> Self {
        Self { current, versions }
    }

    /// Returns the newest catalog, for short-term use.
    #[must_use]
    pub fn load(&self) -> arc_swap::Guard<Arc<Catalog>> {
        self.current.load()
    }

    /// Returns the newest catalog as an `Arc` that can be held for longer.
    #[must_use]
    pub fn load_full(&self) -> Arc<Catalog> {
        self.current.load_full()
    }

    /// Waits until the catalog has reached this version of the cluster view.
    pub async fn wait_for(&mut self, version: u64) {
        // The sender is dropped only when the node stops, and then there is nothing to wait for.
        let _ = self.versions.wait_for(|now| *now >= version).await;
    }

    /// Waits until the catalog has changed since the previous call. Never returns once the node has stopped.
    pub async fn changed(&mut self) {
        if self.versions.changed().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
