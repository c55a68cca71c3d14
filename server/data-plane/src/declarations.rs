//! The indexes, queries, sources, tools and retention settings that a host declares for a type, and their validation.

mod features;
pub mod machine;
pub(crate) mod preview;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use callboard_proto::types::v1 as pb;
use callboard_query::{ChangeFormat, Query, StateSchema, Table, is_new_layout, next_index_layouts};
use callboard_types::{
    CallError, ErrorKind, Kind, TypeDefinition,
    actor_id::check_name,
    definition::DEFAULT_READS,
    limits,
    queries::{DeclaredQuery, Features, Index, LogSettings, Source, TypeQueries},
};
use prost_reflect::DescriptorPool;

use crate::catalog::Catalog;

/// The declarations of one host for one type.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declarations {
    /// The indexes. Their ids are placeholders.
    pub indexes: Vec<Index>,
    /// The queries by name.
    pub queries: BTreeMap<String, DeclaredQuery>,
    /// The sources, if the type is a projection.
    pub sources: Vec<Source>,
    /// The log settings, if the host has any.
    pub log: Option<LogSettings>,
    /// The tools and the call history.
    pub features: Features,
}

impl Declarations {
    /// Returns true if the host declares nothing.
    pub(crate) fn is_empty(&self) -> bool {
        self.needs_no_store() && self.features.tools.is_empty()
    }

    /// Returns true if a type that is not durable may have these declarations.
    fn needs_no_store(&self) -> bool {
        self.indexes.is_empty()
            && self.queries.is_empty()
            && self.sources.is_empty()
            && self.features.call_history.is_none()
            && self.log.unwrap_or_default() == LogSettings::default()
    }

    pub(crate) fn has_index(&self, index: &Index) -> bool {
        self.indexes.iter().any(|declared| declared.layout == index.layout)
    }

    /// Reads the declarations of a registration, and checks the indexes and queries against the host's state schema.
    /// What the type has `stored` stays valid, even if this release would not accept it as a new declaration.
    pub(crate) fn read(
        from: &pb::ActorTypeDefinition,
        pool: &DescriptorPool,
        is_encrypted: bool,
        stored: &TypeQueries,
    ) -> Result<Self, CallError> {
        check_names("index", from.indexes.iter().map(|it| &it.name), limits::INDEXES_MAX)?;
        check_names("query", from.queries.iter().map(|it| &it.name), limits::QUERIES_MAX)?;

        let mut declarations = Self {
            indexes: Vec::new(),
            queries: from.queries.iter().cloned().map(query_from_proto).collect(),
            sources: from.sources.iter().cloned().map(source_from_proto).collect(),
            log: from.log.map(|pb::LogSettings { max_entries, max_age_ms, internal }| {
                LogSettings { max_entries, max_age_ms, internal }
            }),
            features: features::read(from)?,
        };
        if from.indexes.is_empty() && from.queries.is_empty() {
            return Ok(declarations);
        }
        let schema =
            StateSchema { pool: pool.clone(), message: from.state_type.clone(), embedded: None };
        let definitions: Vec<_> =
            from.indexes.iter().map(|it| (it.name.clone(), it.fields.clone())).collect();
        let layouts = next_index_layouts(&definitions, &schema, is_encrypted, &stored.indexes)?;
        for ((id, (name, fields)), layout) in (1..).zip(definitions).zip(layouts) {
            declarations.indexes.push(Index { id, name, fields, layout, build: None });
        }
        let metadata =
            TypeQueries { indexes: declarations.indexes.clone(), ..TypeQueries::default() };
        let table = Table::new(&from.name, schema, Arc::new(metadata), is_encrypted)?;
        for (name, query) in &declarations.queries {
            let is_built_in =
                from.kind() == pb::Kind::Named && DEFAULT_READS.contains(&name.as_str());
            if is_built_in || from.actions.iter().any(|action| action.name == *name) {
                return Err(invalid(format!(
                    "{name} is the name of both a query and an action; rename the query"
                )));
            }
            match stored.queries.values().any(|it| it.sql == query.sql) {
                true => table.load(name, query)?,
                false => table.declare(name, query)?,
            };
        }
        Ok(declarations)
    }

    /// Checks the declarations against the type's definition, and against the source types that are already registered.
    pub(crate) fn check(
        &self,
        catalog: &Catalog,
        system: &str,
        definition: &TypeDefinition,
        pool: &DescriptorPool,
    ) -> Result<(), CallError> {
        let is_public = |action: &&String| {
            !definition.annotations.internal.contains(*action)
                && definition.init_action() != Some(action)
        };
        if let Some(action) = self.features.tools.keys().find(|action| !is_public(action)) {
            let text =
                format!("the action {action} cannot be a tool, because clients may not call it");
            return Err(CallError::new(ErrorKind::InvalidArgument, text));
        }
        if self.needs_no_store() {
            return Ok(());
        }
        catalog.check_queryable(definition)?;
        let has_new_syntax =
            |it: &DeclaredQuery| Query::parse(&it.sql).is_ok_and(|it| it.has_new_syntax());
        let is_new = self.indexes.iter().any(|it| is_new_layout(&it.layout))
            || self.queries.values().any(has_new_syntax)
            || self.features.call_history.is_some();
        check_all_upgraded(catalog, is_new)?;
        if self.sources.len() > limits::SOURCES_MAX {
            return Err(invalid(format!(
                "a projection may have at most {} sources",
                limits::SOURCES_MAX
            )));
        }
        for (at, source) in self.sources.iter().enumerate() {
            let Source { actor_type: name, action, .. } = source;
            check_name("source type", name)?;
            let handler = definition
                .actions
                .get(action)
                .filter(|it| !it.read_only && definition.init_action() != Some(action));
            let Some(handler) = handler else {
                return Err(invalid(format!(
                    "the source {name} needs an action {action:?} that may change the state"
                )));
            };
            if self.sources[..at].contains(source) {
                return Err(invalid(format!("the source {name} is listed twice")));
            }
            if definition.kind == Kind::Named && !source.key.is_empty() {
                return Err(invalid(format!(
                    "the projection has only one actor, so its source {name} cannot have a key"
                )));
            }
            let input = pool.get_message_by_name(&handler.input_type);
            // The source's schema may change in the same deployment, so only the syntax and the message are checked.
            let format = ChangeFormat::new(source, &StateSchema::default(), input)?;
            check_all_upgraded(catalog, format.has_key_list())?;
            if let Some(known) = catalog.type_of(system, name) {
                catalog.check_queryable(&known.definition)?;
            }
        }
        Ok(())
    }
}

/// Rejects a cycle among the types of one registration. The control plane would do so too, but only after it has stored
/// the other sources of the cycle.
pub(crate) fn check_no_cycle(mut types: BTreeMap<&str, &Declarations>) -> Result<(), CallError> {
    while !types.is_empty() {
        let before: BTreeSet<&str> = types.keys().copied().collect();
        types.retain(|_, declared_type| {
            declared_type.sources.iter().any(|source| before.contains(&*source.actor_type))
        });
        if types.len() == before.len() {
            return Err(invalid(format!(
                "the sources of these types lead to a cycle: {}",
                Vec::from_iter(before).join(", ")
            )));
        }
    }
    Ok(())
}

/// Rejects a declaration that a node of release 0.1.0 could not read, while the cluster has such a node.
fn check_all_upgraded(catalog: &Catalog, is_new: bool) -> Result<(), CallError> {
    if !is_new || !catalog.view.before_version_14 {
        return Ok(());
    }
    let text = "an index, a query, a source or the call history uses a feature that some nodes of the cluster lack; upgrade all nodes first";
    Err(CallError::new(ErrorKind::ProtocolVersion, text))
}

fn check_names<'a>(
    what: &str,
    names: impl ExactSizeIterator<Item = &'a String>,
    limit: usize,
) -> Result<(), CallError> {
    if names.len() > limit {
        let text =
            format!("there are {} {what} declarations, over the limit of {limit}", names.len());
        return Err(invalid(text).with("limit", limit));
    }
    let mut seen = BTreeSet::new();
    for name in names {
        check_name(what, name)?;
        if !seen.insert(name) {
            return Err(invalid(format!("the {what} {name} is declared twice")));
        }
    }
    Ok(())
}

fn invalid(text: String) -> CallError {
    CallError::new(ErrorKind::InvalidQuery, text)
}

fn query_from_proto(from: pb::QueryDefinition) -> (String, DeclaredQuery) {
    let pb::QueryDefinition { name, sql, input_type, output_type, rows_field, page_size, .. } =
        from;
    (name, DeclaredQuery { sql, input_type, output_type, rows_field, page_size })
}

pub(crate) fn query_to_proto(name: String, from: DeclaredQuery) -> pb::QueryDefinition {
    let DeclaredQuery { sql, input_type, output_type, rows_field, page_size } = from;
    pb::QueryDefinition { name, sql, input_type, output_type, rows_field, page_size, tool: None }
}

fn source_from_proto(from: pb::SourceDefinition) -> Source {
    Source {
        actor_type: from.r#type,
        action: from.action,
        key: from.key.trim().to_owned(),
        fields: from.fields.iter().map(|field| field.trim().to_owned()).collect(),
        source_actions: from.source_actions.into_iter().collect(),
        state_only: from.state_only,
    }
}

pub(crate) fn source_to_proto(from: Source) -> pb::SourceDefinition {
    pb::SourceDefinition {
        r#type: from.actor_type,
        action: from.action,
        key: from.key,
        fields: from.fields.into_iter().collect(),
        source_actions: from.source_actions.into_iter().collect(),
        state_only: from.state_only,
    }
}
