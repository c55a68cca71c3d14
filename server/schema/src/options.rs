//! Reads the options of users' services: internal actions, indexes, queries, sources, tools and retention settings.

pub mod spawn;
mod view;

use std::{collections::HashSet, hash::Hash};

use callboard_proto::{
    options::v1::{ActionOptions, ActorOptions, QueryOptions, WorkflowOptions},
    types::v1 as pb,
};
use callboard_types::{CallError, ErrorKind, workflows::action_of_method};
use prost_reflect::{
    DescriptorPool, DynamicMessage, MethodDescriptor, ReflectMessage as _, ServiceDescriptor,
};

/// The option that makes a service an actor type.
const ACTOR: &str = "callboard.options.v1.actor";
/// The option that describes an action.
const ACTION: &str = "callboard.options.v1.action";
/// The option that makes a method a query.
const QUERY: &str = "callboard.options.v1.query";
/// The option that makes a service a workflow.
pub const WORKFLOW: &str = "callboard.options.v1.workflow";
/// The field number of `(callboard.options.v1.query)`.
pub const QUERY_NUMBER: u32 = 50805;

/// The indexes, queries, sources and log settings in the options of one service.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Declarations {
    /// The indexes.
    pub indexes: Vec<pb::IndexDefinition>,
    /// The query methods.
    pub queries: Vec<pb::QueryDefinition>,
    /// The sources, if the service is a projection.
    pub sources: Vec<pb::SourceDefinition>,
    /// The log settings.
    pub log: Option<pb::LogSettings>,
}

/// The reason why a service's options cannot be honoured.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{message}; {help}")]
pub struct InvalidOption {
    /// The method that has the option, or `None` for an option of the service.
    pub method: Option<String>,
    /// A description of the error.
    pub message: String,
    /// The suggested fix.
    pub help: String,
}

/// `google.protobuf.MethodOptions` with only the query option.
#[derive(Clone, PartialEq, prost::Message)]
struct MethodOptions {
    #[prost(message, optional, tag = "50805")]
    query: Option<QueryOptions>,
}

impl Declarations {
    /// Reads Callboard's and Spawn's options. A Spawn projection becomes a keyed type with one actor per row.
    ///
    /// # Errors
    /// Returns the first option that cannot be honoured. The text of indexes and queries is not parsed here.
    pub fn read(service: &ServiceDescriptor) -> Result<Self, InvalidOption> {
        match spawn::Projection::read(service)? {
            Some(projection) => projection.keyed_by_row(service),
            None => Self::read_own(service),
        }
    }

    fn read_own(service: &ServiceDescriptor) -> Result<Self, InvalidOption> {
        let actor = message_option(&service.options(), ACTOR);
        let actor = actor.map(|actor| actor.transcode_to()).transpose().map_err(|error| {
            let message = format!("(callboard.options.v1.actor) is malformed: {error}");
            InvalidOption::new(message, "compile it with Callboard's options.proto")
        })?;
        let ActorOptions { indexes, sources, log, .. } = actor.unwrap_or_default();
        let queries = service.methods().filter_map(|it| Some(query(&it, query_option(&it)?)));
        Ok(Self { indexes, queries: queries.collect::<Result<_, _>>()?, sources, log })
    }
}

impl InvalidOption {
    /// Creates an error about an option of the service.
    pub fn new(message: impl Into<String>, help: impl Into<String>) -> Self {
        Self { method: None, message: message.into(), help: help.into() }
    }

    /// Attributes the error to a method.
    #[must_use]
    pub fn at(self, method: &str) -> Self {
        Self { method: Some(method.to_owned()), ..self }
    }
}

/// Adds the declarations in the options of the type's service, and removes query methods from its actions. The
/// definition's own log settings, indexes and queries of the same name, and sources of the same type take precedence.
///
/// # Errors
/// Returns `InvalidQuery` if an option cannot be honoured.
pub fn add_declarations(
    pool: &DescriptorPool,
    definition: &mut pb::ActorTypeDefinition,
) -> Result<(), CallError> {
    let Some(service) = pool.get_service_by_name(definition.service.trim_start_matches('.')) else {
        return Ok(());
    };
    let declared = Declarations::read(&service).map_err(|error| {
        let text = format!("type {}: {error}", definition.name);
        CallError::new(ErrorKind::InvalidQuery, text).with("type", &definition.name)
    })?;
    let names: HashSet<&String> = declared.queries.iter().map(|query| &query.name).collect();
    definition.actions.retain(|action| !names.contains(&action.name));
    add_missing(&mut definition.indexes, declared.indexes, |index| index.name.clone());
    add_missing(&mut definition.queries, declared.queries, |query| query.name.clone());
    add_missing(&mut definition.sources, declared.sources, |source| source.r#type.clone());
    definition.log = definition.log.or(declared.log);
    add_features(&service, definition);
    Ok(())
}

/// Adds the tools and the call history that the definition does not have itself.
fn add_features(service: &ServiceDescriptor, definition: &mut pb::ActorTypeDefinition) {
    fn option<T: prost::Message + Default>(options: &DynamicMessage, name: &str) -> T {
        message_option(options, name).and_then(|it| it.transcode_to().ok()).unwrap_or_default()
    }
    let actor: ActorOptions = option(&service.options(), ACTOR);
    let own: WorkflowOptions = option(&service.options(), WORKFLOW);
    definition.call_history = definition.call_history.or(actor.call_history).or(own.call_history);
    if let Some(workflow) = &mut definition.workflow {
        workflow.tool = workflow.tool.take().or(own.tool);
    }
    for method in service.methods() {
        let options: ActionOptions = option(&method.options(), ACTION);
        if let Some(action) = definition.actions.iter_mut().find(|it| it.name == method.name()) {
            action.tool = action.tool.take().or(options.tool);
        }
    }
}

fn add_missing<T, K: Eq + Hash>(list: &mut Vec<T>, more: Vec<T>, key: impl Fn(&T) -> K) {
    let present: HashSet<K> = list.iter().map(&key).collect();
    list.extend(more.into_iter().filter(|item| !present.contains(&key(item))));
}

/// Returns true if the method is a query or one of Spawn's views, and therefore not an action.
#[must_use]
pub fn is_query(method: &MethodDescriptor) -> bool {
    query_option(method).is_some() || view::is_view(method)
}

/// Reads the option by number, because a merged set can have the options.proto of an older host, which lacks it.
fn query_option(method: &MethodDescriptor) -> Option<QueryOptions> {
    let options = method.options();
    method.parent_pool().get_extension_by_name(ACTION)?;
    // The number is in the range for private options, so an application may use it for one of its own.
    if options.descriptor().get_extension(QUERY_NUMBER).is_some_and(|it| it.full_name() != QUERY) {
        return None;
    }
    options.transcode_to::<MethodOptions>().ok()?.query
}

fn query(
    method: &MethodDescriptor,
    QueryOptions { sql, rows_field, page_size, tool }: QueryOptions,
) -> Result<pb::QueryDefinition, InvalidOption> {
    let name = method.name();
    if method.is_client_streaming() {
        let message = format!("query {name} takes a stream");
        return Err(InvalidOption::new(message, "remove 'stream' from its request").at(name));
    }
    if is_internal(method) {
        let message = format!("query {name} is marked as internal, which only actions can be");
        let help = "remove 'internal', and restrict the query with an access rule";
        return Err(InvalidOption::new(message, help).at(name));
    }
    Ok(pb::QueryDefinition {
        name: name.to_owned(),
        sql,
        input_type: method.input().full_name().to_owned(),
        output_type: method.output().full_name().to_owned(),
        rows_field,
        page_size,
        tool,
    })
}

pub(crate) fn is_workflow(service: &ServiceDescriptor) -> bool {
    message_option(&service.options(), WORKFLOW).is_some()
}

/// Returns the actions of the service's methods that are marked `internal`.
#[must_use]
pub fn internal_methods(pool: &DescriptorPool, service: &str) -> Vec<String> {
    let service = pool.get_service_by_name(service.trim_start_matches('.'));
    let methods = service.iter().flat_map(|service| service.methods().filter(is_internal));
    match service.as_ref().is_some_and(is_workflow) {
        true => methods.map(|method| workflow_action(&method)).collect(),
        false => methods.map(|method| method.name().to_owned()).collect(),
    }
}

/// Returns the action for a method of a workflow's service.
#[must_use]
pub fn workflow_action(method: &MethodDescriptor) -> String {
    action_of_method(method.name(), method.output().fields().len() > 0)
}

fn is_internal(method: &MethodDescriptor) -> bool {
    message_option(&method.options(), ACTION).is_some_and(|action| is_true(&action, "internal"))
}

fn message_option(options: &DynamicMessage, name: &str) -> Option<DynamicMessage> {
    options.extensions().find(|(option, _)| option.full_name() == name)?.1.as_message().cloned()
}

fn is_true(message: &DynamicMessage, field: &str) -> bool {
    message.get_field_by_name(field).and_then(|value| value.as_bool()) == Some(true)
}

fn text(message: &DynamicMessage, field: &str) -> String {
    let value = message.get_field_by_name(field);
    value.and_then(|value| value.as_str().map(str::to_owned)).unwrap_or_default()
}

#[cfg(test)]
mod tests;
