//! Checks a service's indexes, queries and sources as a node would, so that errors appear before a deployment.

use callboard_proto::types::v1::{IndexDefinition, QueryDefinition, SourceDefinition};
use callboard_query::{StateSchema, Table, index_layouts};
use callboard_schema::options::{Declarations, InvalidOption, is_query, spawn::is_projection};
use callboard_types::{
    CallError, ErrorKind,
    queries::{DeclaredQuery, Index, TypeQueries},
};
use prost_reflect::ServiceDescriptor;

use crate::model::{ActorKind, ActorSettings, Durability};

/// Returns the errors in the declarations of an actor service.
pub(crate) fn check(
    service: &ServiceDescriptor,
    settings: &ActorSettings,
    declared: &Declarations,
) -> Vec<InvalidOption> {
    if *declared == Declarations::default() {
        return Vec::new();
    }
    if settings.run_retention_ms.is_some() {
        let message = format!("workflow {} cannot declare queries", service.name());
        return vec![InvalidOption::new(message, "list its runs with the built-in query `runs`")];
    }
    if settings.durability != Durability::Durable {
        return vec![InvalidOption::new(
            format!(
                "{} has indexes, queries, sources or a log, but is not durable",
                service.name()
            ),
            "make the type durable, or remove these options",
        )];
    }
    let state_type = settings.state_type.as_deref().unwrap_or_default();
    let sources =
        declared.sources.iter().filter_map(|it| check_source(service, settings, it).err());
    sources.chain(check_queries(service, &settings.type_name, state_type, declared)).collect()
}

fn check_source(
    service: &ServiceDescriptor,
    settings: &ActorSettings,
    SourceDefinition { r#type, action, key, .. }: &SourceDefinition,
) -> Result<(), InvalidOption> {
    if r#type.is_empty() {
        return Err(InvalidOption::new("a source has no 'type'", "name the source's actor type"));
    }
    let method = service.methods().find(|method| method.name() == action);
    if method.is_none_or(|method| is_query(&method) || method.is_server_streaming()) {
        return Err(InvalidOption::new(
            format!("the source {type} names the action {action:?}, which is not a unary action"),
            format!("set 'action' to the rpc of {} that receives the changes", service.name()),
        ));
    }
    if settings.kind == ActorKind::Named && !key.is_empty() {
        return Err(InvalidOption::new(
            format!("the source {type} has a 'key', but a named type has only one actor"),
            "remove 'key', or set kind to KIND_UNNAMED",
        ));
    }
    Ok(())
}

/// Returns the errors in the indexes and queries of a type. `state_type` is empty for JSON. A node with an encrypted
/// store may also require `plaintext` fields.
pub fn check_queries(
    service: &ServiceDescriptor,
    type_name: &str,
    state_type: &str,
    declared: &Declarations,
) -> Vec<InvalidOption> {
    let schema = StateSchema {
        pool: service.parent_pool().clone(),
        message: state_type.to_owned(),
        embedded: None,
    };
    let table = match table(type_name, schema, &declared.indexes) {
        Ok(table) => table,
        Err(error) => {
            return vec![InvalidOption::new(error.message, "correct or remove the index")];
        }
    };
    let errors = declared.queries.iter().cloned().filter_map(|query| {
        let QueryDefinition { name, sql, input_type, output_type, rows_field, page_size, .. } =
            query;
        let query = DeclaredQuery { sql, input_type, output_type, rows_field, page_size };
        let error = table.declare(&name, &query).err()?;
        Some(InvalidOption::new(&error.message, advice(service, &name, &error)).at(&name))
    });
    errors.collect()
}

fn table(name: &str, schema: StateSchema, indexes: &[IndexDefinition]) -> Result<Table, CallError> {
    let indexes: Vec<_> = indexes.iter().map(|it| (it.name.clone(), it.fields.clone())).collect();
    let layouts = index_layouts(&indexes, &schema, false)?;
    let indexes = (1..).zip(indexes).zip(layouts);
    let indexes = indexes.map(|((id, (name, fields)), layout)| Index {
        id,
        name,
        fields,
        layout,
        build: None,
    });
    let metadata = TypeQueries { indexes: indexes.collect(), ..TypeQueries::default() };
    Table::new(name, schema, metadata.into(), false)
}

fn advice(service: &ServiceDescriptor, query: &str, error: &CallError) -> String {
    let Some(fields) =
        error.metadata.get("index").filter(|_| error.kind == ErrorKind::IndexRequired)
    else {
        return "correct the query or its messages".to_owned();
    };
    let index = format!("{{name: {query:?}, fields: {fields:?}}}");
    if !is_projection(service) {
        format!("add `indexes: {index}` to (callboard.options.v1.actor)")
    } else if fields.contains([' ', '.', '[']) {
        format!(
            "import \"callboard/options/v1/options.proto\", and add `option (callboard.options.v1.actor).indexes = \
             {index};` to the service"
        )
    } else {
        format!("add [(spawn.actors.searchable) = true] to the field '{fields}' of the state")
    }
}
