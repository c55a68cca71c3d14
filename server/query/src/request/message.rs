//! Reads parameters and paging options from a protobuf request.

use callboard_proto::json::Json;
use callboard_schema::json::read_message;
use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MessageDescriptor};

use super::{Request, count, json_argument};
use crate::{
    document::Format,
    error::{Result, invalid_argument, invalid_query},
    field::{Field, field_named, unwrapped},
    parameters::{Parameter, Parameters, is_bound_by_node},
    syntax::{Path, Statement},
    value::{Type, Value},
    wire::WirePath,
};

#[derive(Debug)]
pub(crate) struct RequestMessage {
    descriptor: MessageDescriptor,
    parameters: Vec<(String, Field)>,
    cursor: Option<Field>,
    page_size: Option<Field>,
    list_size: Option<Field>,
}

impl RequestMessage {
    pub(crate) fn new(descriptor: MessageDescriptor, statement: &Statement) -> Result<Self> {
        let mut parameters = Vec::new();
        for (name, used) in &statement.parameters {
            let error = |why| {
                statement.error(
                    used.at,
                    format!("the parameter :{name} does not fit the request: {why}"),
                )
            };
            let path = Path::of(name.split('.'));
            let field = Field::in_message(&descriptor, &path);
            if is_bound_by_node(name) {
                if field.is_ok() {
                    return Err(error(
                        "the node sets it, so the field of this name would be ignored; \
                 rename the field"
                            .to_owned(),
                    ));
                }
                continue;
            }
            let mut field = field.map_err(error)?;
            if field.stored_type == Type::Composite {
                field = Field::in_message(&descriptor, &path.elements()).unwrap_or(field);
            }
            if !used.is_optional {
                field.require_comparable().map_err(error)?;
            }
            parameters.push((name.clone(), field));
        }
        let reserved = |names: &[&str], wanted: Type| match names
            .iter()
            .find_map(|name| Field::in_message(&descriptor, &Path::of([*name])).ok())
        {
            Some(field) if field.stored_type != wanted => Err(invalid_query(format!(
                "{}.{} must be {}",
                descriptor.full_name(),
                field.path(),
                wanted.describe()
            ))),
            found => Ok(found),
        };
        let cursor = reserved(&["page_token", "pageToken", "cursor"], Type::Text)?;
        let page_size = reserved(&["page_size", "pageSize"], Type::Number)?;
        // A message of release 0.1.0 can have a field of this name for another purpose.
        let list_size = reserved(&["list_size", "listSize"], Type::Number).unwrap_or_default();
        let list_size = list_size.filter(|it| parameters.iter().all(|(_, field)| field != it));
        Ok(Self { descriptor, parameters, cursor, page_size, list_size })
    }

    pub(crate) fn has_cursor(&self) -> bool {
        self.cursor.is_some()
    }

    /// Returns a value for each parameter whose type alone decides whether a comparison accepts it.
    pub(crate) fn samples(&self) -> Parameters {
        let samples = self.parameters.iter().filter_map(|(name, field)| {
            let value = match field.stored_type {
                Type::Bool => Value::Bool(true),
                Type::Number => Value::integer(2),
                Type::Time => Value::Time(0),
                _ if field.is_list() => Value::Null,
                _ => return None,
            };
            Some((name.clone(), Parameter { is_list: field.is_list(), ..Parameter::single(value) }))
        });
        samples.collect()
    }

    pub(super) fn read(
        &self,
        request: &mut Request,
        content_type: &str,
        argument: &[u8],
        is_text: bool,
    ) -> Result<()> {
        let message = if Format::of(content_type) == Format::Protobuf {
            DynamicMessage::decode(self.descriptor.clone(), argument).map_err(|it| it.to_string())
        } else {
            Json::parse(json_argument(content_type, argument)?)
                .map_err(|it| it.to_string())
                .and_then(|mut json| {
                    if is_text {
                        from_text(&Kind::Message(self.descriptor.clone()), &mut json);
                    }
                    read_message(&self.descriptor, json).map_err(|it| it.to_string())
                })
        };
        let mismatch = |why| {
            invalid_argument(format!(
                "the argument is not a {}: {why}",
                self.descriptor.full_name()
            ))
        };
        // Encoding drops the default values that some encoders write.
        let data = message.map_err(mismatch)?.encode_to_vec();
        for (name, field) in &self.parameters {
            request.parameters.insert(name.clone(), Self::parameter(field, &data));
        }
        let value = |field: &Option<Field>| field.as_ref()?.wire()?.read(&data).pop();
        if let Some(Value::Text(cursor)) = value(&self.cursor) {
            request.cursor = cursor;
        }
        request.page_size = count("page_size", &value(&self.page_size).unwrap_or(Value::Null))?;
        request.set_list_size("list_size", &value(&self.list_size).unwrap_or(Value::Null))
    }

    fn parameter(field: &Field, data: &[u8]) -> Parameter {
        let Some(wire) = field.wire() else { return Parameter::single(Value::Null) };
        let parameter =
            Parameter::list(wire.read(data).into_iter().map(|it| field.stored_type.present(it)));
        // The value of a wrapper is one hop below the path, and the wrapper itself has presence.
        let is_wrapped = wire.hops.len() > field.path().segments.len();
        let written = WirePath { has_default: is_wrapped, ..wire.clone() }.read(data);
        Parameter {
            is_list: field.is_list(),
            is_null: written.iter().all(|it| *it == Value::Null),
            ..parameter
        }
    }
}

/// Converts the strings of a URL where ProtoJSON does not accept a string.
fn from_text(kind: &Kind, json: &mut Json) {
    match (unwrapped(kind), &mut *json) {
        (_, Json::Array(items)) => items.iter_mut().for_each(|it| from_text(kind, it)),
        (Kind::Bool | Kind::Enum(_), Json::String(text)) => {
            if let Ok(spelled @ (Json::Bool(_) | Json::Number(_))) = Json::parse(text) {
                *json = spelled;
            }
        }
        (Kind::Message(message), Json::Object(fields)) => {
            for (name, value) in fields {
                let Some(field) = field_named(&message, name) else { continue };
                if field.is_list() && matches!(value, Json::String(_)) {
                    *value = Json::Array(vec![std::mem::take(value)]);
                }
                from_text(&field.kind(), value);
            }
        }
        _ => {}
    }
}
