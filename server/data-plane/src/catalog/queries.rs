//! The compiled form of a type's indexes, declared queries and outgoing feeds.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use callboard_query::{ChangeFormat, Query, StateSchema, Table};
use callboard_schema::options::workflow_action;
use callboard_types::{
    CallError, ClusterView, Durability, ErrorKind, Kind, TypeView, limits,
    queries::{Index, QUERY_ACTION, TypeQueries},
    workflows::CUSTOM_STATUS,
};

use super::{LazyPool, decoded};
use crate::derived::{Derivations, OutgoingFeed, RebuildStep};

/// A projection's type and its metadata.
pub(super) type Subscriber = (Arc<TypeView>, Arc<TypeQueries>);

type Lazy<T> = OnceLock<Result<T, CallError>>;

/// Returns the projections of each durable source type, by type id. A projection that is being cleared receives nothing.
pub(super) fn subscribers(view: &ClusterView) -> HashMap<u32, Vec<Subscriber>> {
    let mut by_source: HashMap<u32, Vec<Subscriber>> = HashMap::new();
    for target in &view.types {
        let Some(queries) = view.queries.get(&target.id) else { continue };
        let feeds =
            queries.projection.feeds.iter().filter(|_| queries.projection.clearing.is_none());
        let sources =
            feeds.filter_map(|feed| view.type_of(&target.system, &feed.source.actor_type));
        for source in sources.filter(|it| it.definition.durability == Durability::Durable) {
            let targets = by_source.entry(source.id).or_default();
            if targets.last().is_none_or(|(last, _)| last.id != target.id) {
                targets.push((Arc::clone(target), Arc::clone(queries)));
            }
        }
    }
    by_source
}

/// One version of a type's query metadata. Indexes and queries are compiled on first use.
#[derive(Debug)]
pub struct CompiledQueries {
    /// The part that activations need.
    pub derivations: Derivations,
    pub(super) metadata: Arc<TypeQueries>,
    pub(super) subscribers: Vec<Subscriber>,
    view: Arc<TypeView>,
    descriptors: LazyPool,
    state_type: String,
    is_encrypted: bool,
    written: Lazy<Arc<Table>>,
    ad_hoc: Lazy<Arc<Table>>,
    /// Like `ad_hoc`, but only the active release gives fields their types.
    ad_hoc_active: Lazy<Arc<Table>>,
    declared: HashMap<String, Lazy<(Query, Arc<Table>)>>,
}

impl CompiledQueries {
    pub(super) fn new(
        cluster: &ClusterView,
        view: &Arc<TypeView>,
        subscribers: &[Subscriber],
        is_encrypted: bool,
        mut pool_of: impl FnMut(&TypeView) -> LazyPool,
    ) -> Self {
        let metadata = cluster.queries.get(&view.id).cloned().unwrap_or_default();
        let interface = |actor_type: &TypeView| {
            let history = &cluster.evolutions.get(&actor_type.id)?.history;
            (!history.schemas.is_empty()).then_some(&history.interface)
        };
        let mut compiled = Self {
            derivations: Derivations {
                has_indexes: !metadata.indexes.is_empty(),
                log: metadata.log,
                call_history: metadata.features.call_history.filter(|it| it.is_recording),
                generation: metadata.projection.generation,
                rebuild: RebuildStep::of(&metadata.projection),
                feeds: Vec::new(),
            },
            declared: metadata.queries.keys().map(|name| (name.clone(), Lazy::new())).collect(),
            metadata,
            subscribers: subscribers.to_vec(),
            view: Arc::clone(view),
            descriptors: pool_of(view),
            // The definition of a type with state versions keeps the message of the first version.
            state_type: interface(view)
                .map_or(&view.definition.state_type, |it| &it.state_type)
                .clone(),
            is_encrypted,
            written: Lazy::new(),
            ad_hoc: Lazy::new(),
            ad_hoc_active: Lazy::new(),
        };
        for (target, queries) in subscribers {
            let feeds = queries.projection.feeds.iter();
            for feed in feeds.filter(|feed| *feed.source.actor_type == *view.name) {
                let action = &feed.source.action;
                let input = (target.definition.actions.get(action).map(|it| &it.input_type))
                    .or_else(|| Some(&interface(target)?.actions.get(action)?.input_type));
                let format = decoded(&pool_of(target), target).and_then(|pool| {
                    let input = input.and_then(|name| pool.get_message_by_name(name));
                    ChangeFormat::new(&feed.source, &compiled.schema()?, input)
                });
                compiled.derivations.feeds.push(OutgoingFeed {
                    id: feed.id,
                    generation: queries.projection.generation,
                    projection: Arc::clone(&target.name),
                    is_named: target.definition.kind == Kind::Named,
                    is_building: feed.build.is_some(),
                    bytes_max: match cluster.before_version_14 {
                        true => limits::PAYLOAD_BYTES_MAX,
                        false => limits::CHANGE_BYTES_MAX,
                    },
                    source: feed.source.clone(),
                    format,
                });
            }
        }
        compiled
    }

    /// Returns the current schema of the type's state.
    pub(crate) fn schema(&self) -> Result<StateSchema, CallError> {
        let pool = decoded(&self.descriptors, &self.view)?.clone();
        let definition = &self.view.definition;
        let service = pool.get_service_by_name(definition.service.trim_start_matches('.'));
        let workflow = service.filter(|_| definition.is_workflow());
        let status =
            workflow.and_then(|it| it.methods().find(|it| workflow_action(it) == CUSTOM_STATUS));
        let embedded = status.map(|method| (CUSTOM_STATUS, method.output()));
        Ok(StateSchema { pool, message: self.state_type.clone(), embedded })
    }

    /// Returns the indexes that commits maintain, which include those that are being removed.
    pub(crate) fn written(&self) -> Result<&Arc<Table>, CallError> {
        self.written
            .get_or_init(|| self.table(self.metadata.indexes.clone()).map(Arc::new))
            .as_ref()
            .map_err(Clone::clone)
    }

    /// Returns the indexes that a declared query may use. For any other name, returns those of ad-hoc queries.
    ///
    /// # Errors
    /// Fails if the declared query no longer fits the type, or if this node cannot read an index.
    pub fn readable(&self, name: &str) -> Result<&Arc<Table>, CallError> {
        if let Some(declared) = self.compile(name) {
            return declared.map(|(_, table)| table);
        }
        let compile = || self.table_for(self.own_indexes(QUERY_ACTION)).map(Arc::new);
        self.ad_hoc.get_or_init(compile).as_ref().map_err(Clone::clone)
    }

    /// Plans a query with the indexes that it may use. An ad-hoc query uses the typed indexes of other releases only if
    /// it would fail without them, so that a canary cannot change its result.
    pub(crate) fn plan<T>(
        &self,
        name: &str,
        plan: impl Fn(&Arc<Table>) -> Result<T, CallError>,
    ) -> Result<T, CallError> {
        // A type and its indexes are registered in two steps, and a node can stop in between.
        if self.view.definition.is_workflow() && self.metadata.indexes.is_empty() {
            let text = format!(
                "the index of {} is not registered yet; retry, or start its host",
                self.view.name
            );
            let is_missing = |error: &CallError| error.kind == ErrorKind::IndexRequired;
            let not_ready = CallError::new(ErrorKind::IndexNotReady, text);
            return plan(self.readable(name)?)
                .map_err(|it| if is_missing(&it) { not_ready } else { it });
        }
        if let Some(own) = self.own_indexes(name).filter(|_| name == QUERY_ACTION) {
            let compile = || self.typed_table(Some(own)).map(Arc::new);
            match plan(self.ad_hoc_active.get_or_init(compile).as_ref().map_err(Clone::clone)?) {
                Err(error) if error.kind != ErrorKind::IndexNotReady => {}
                planned => return planned,
            }
        }
        plan(self.readable(name)?)
    }

    /// Returns the declared query with this name, if there is one.
    pub fn declared(&self, name: &str) -> Option<Result<&Query, CallError>> {
        Some(self.compile(name)?.map(|(query, _)| query))
    }

    fn compile(&self, name: &str) -> Option<Result<&(Query, Arc<Table>), CallError>> {
        let (compiled, declared) = self.declared.get(name).zip(self.metadata.queries.get(name))?;
        let compile = || {
            let table = self.typed_table(self.own_indexes(name))?;
            Ok((table.load(name, declared)?, Arc::new(table)))
        };
        Some(compiled.get_or_init(compile).as_ref().map_err(Clone::clone))
    }

    /// Returns the indexes that give a query's fields their types, or `None` if the query's release is not recorded.
    fn own_indexes(&self, name: &str) -> Option<&[u64]> {
        let origin = self.metadata.deployment.origins.get(name)?;
        let previous = &origin.previous_indexes;
        let waits = !self.metadata.are_ready(&origin.indexes)
            && !previous.is_empty()
            && self.metadata.are_ready(previous);
        Some(if waits { previous } else { &origin.indexes })
    }

    /// Lets only `own` give fields their types, so that a canary's indexes do not change what another release's query means.
    fn typed_table(&self, own: Option<&[u64]>) -> Result<Table, CallError> {
        let table = self.table_for(own)?;
        Ok(match own {
            Some(own) => table.typed_only_by(own),
            None => table,
        })
    }

    /// Orders the indexes so that a field takes its type from `own`, and otherwise from a ready index.
    fn table_for(&self, own: Option<&[u64]>) -> Result<Table, CallError> {
        let mut indexes: Vec<Index> = self.metadata.current_indexes().cloned().collect();
        indexes.sort_by_key(|it| (own.is_some_and(|own| own.contains(&it.id)), it.build.is_none()));
        self.table(indexes)
    }

    fn table(&self, indexes: Vec<Index>) -> Result<Table, CallError> {
        let metadata = TypeQueries { indexes, secret: self.metadata.secret, ..Default::default() };
        Table::new(&self.view.name, self.schema()?, Arc::new(metadata), self.is_encrypted)
    }
}
