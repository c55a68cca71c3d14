//! Finds the fields that carry the parameters, the cursor and the rows of a declared query. A protobuf query chooses their
//! names and types.

use callboard_proto::control::v1::ListIndexesRequest;
use heck::ToLowerCamelCase as _;
use prost_reflect::{DescriptorPool, Kind};

use crate::{
    commands::types::descriptor_set,
    failure::{Exit, Failure},
    read_call::ReadCall,
};

/// The JSON names of the fields.
pub(super) struct FieldNames {
    pub(super) cursor: &'static str,
    pub(super) rows: RowsField,
    /// The request's string fields, by both their proto and their JSON names.
    pub(super) strings: Vec<String>,
}

/// Where a reply has its rows.
#[derive(PartialEq, Eq)]
pub(super) enum RowsField {
    /// The query uses JSON, or the caller may not read its declaration.
    Unknown,
    Named(String),
    /// The reply is the only row.
    WholeReply,
}

impl Default for FieldNames {
    fn default() -> Self {
        Self { cursor: "cursor", rows: RowsField::Unknown, strings: Vec::new() }
    }
}

impl FieldNames {
    /// Reads the query's declaration. Fails if there is none, because the call could otherwise run an action.
    pub(super) async fn look_up(call: &ReadCall<'_>) -> Result<Self, Failure> {
        let connection = call.connection;
        let system = &call.actor.system;
        let actor_type = &call.actor.r#type;
        let request = ListIndexesRequest { system: system.clone(), r#type: actor_type.clone() };
        let list = async || connection.queries().list_indexes(request.clone()).await;
        let response = match connection.call_with_retry(list).await {
            // The caller role may run a query, but may not read its declaration.
            Err(failure) if failure.exit() == Exit::Denied => return Ok(Self::default()),
            listed => listed?,
        };
        let mut declared = response.queries.into_iter().filter_map(|query| query.definition);
        let Some(query) = declared.find(|query| query.name == call.action) else {
            let text = format!("type {actor_type} declares no query {:?}", call.action);
            return Err(Failure::new(Exit::NotFound, "UNKNOWN_ACTION", text)
                .advice(format!("list its queries with `callboard indexes list {actor_type}`")));
        };
        let mut names = Self::default();
        if !query.input_type.is_empty() {
            let descriptors = descriptor_set(connection, system, actor_type).await?;
            let pool = DescriptorPool::decode(descriptors.as_slice()).unwrap_or_default();
            let field = |message: &str, name: &str| {
                let message = pool.get_message_by_name(message)?;
                message
                    .get_field_by_name(name)
                    .or_else(|| message.get_field_by_json_name(&name.to_lower_camel_case()))
            };
            if field(&query.input_type, "page_token").is_some() {
                names.cursor = "pageToken";
            }
            names.rows = field(&query.output_type, &query.rows_field)
                .map_or(RowsField::WholeReply, |it| RowsField::Named(it.json_name().to_owned()));
            if let Some(request) = pool.get_message_by_name(&query.input_type) {
                for field in request.fields().filter(|it| it.kind() == Kind::String) {
                    names.strings.extend([field.name(), field.json_name()].map(str::to_owned));
                }
            }
        }
        Ok(names)
    }
}
