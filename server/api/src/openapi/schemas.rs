//! Messages and enums as JSON Schema, by the rules of ProtoJSON, with their comments as descriptions.

use prost_reflect::{FieldDescriptor, FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};

/// The schema of errors.
pub(super) const STATUS: &str = "google.rpc.Status";

/// The schemas that a document refers to.
#[derive(Default)]
pub(super) struct Schemas {
    named: Map<String, Value>,
    /// Referred to and not written yet. Messages may lead to each other deeper than a stack goes.
    waiting: Vec<MessageDescriptor>,
}

impl Schemas {
    pub(super) fn message(&mut self, message: &MessageDescriptor) -> Value {
        if let Some(schema) = well_known(message) {
            return schema;
        }
        if self.named.entry(message.full_name()).or_insert(Value::Null).is_null() {
            self.named[message.full_name()] = json!({});
            self.waiting.push(message.clone());
        }
        reference(message.full_name())
    }

    pub(super) fn field(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let value = self.kind(&entry.map_entry_value_field().kind());
                json!({ "type": "object", "additionalProperties": value })
            }
            kind if field.is_list() => json!({ "type": "array", "items": self.kind(&kind) }),
            kind => self.kind(&kind),
        };
        described(schema, &field.parent_file(), field.path())
    }

    fn kind(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(message),
            Kind::Enum(one) if one.full_name() == "google.protobuf.NullValue" => {
                json!({ "type": "null" })
            }
            Kind::Enum(one) => {
                self.named.entry(one.full_name()).or_insert_with(|| {
                    let names: Value = one.values().map(|value| value.name().to_owned()).collect();
                    described(
                        json!({ "type": "string", "enum": names }),
                        &one.parent_file(),
                        one.path(),
                    )
                });
                reference(one.full_name())
            }
            _ => scalar(kind),
        }
    }

    /// All of them, by name.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        while let Some(message) = self.waiting.pop() {
            let fields =
                message.fields().map(|field| (field.json_name().to_owned(), self.field(&field)));
            let schema = json!({ "type": "object", "properties": fields.collect::<Value>() });
            self.named[message.full_name()] =
                described(schema, &message.parent_file(), message.path());
        }
        let status = json!({ "type": "object", "properties": {
            "code": { "type": "integer", "description": "The gRPC code." },
            "message": { "type": "string" },
            "details": { "type": "array", "items": any() },
        } });
        self.named.insert(STATUS.to_owned(), status);
        self.named
    }
}

pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// The same object with the comment of what stands at a path of a file.
pub(super) fn described(mut object: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let place = source.flat_map(|source| &source.location).find(|place| place.path == path);
    let comment =
        place.and_then(|it| it.leading_comments.as_ref().or(it.trailing_comments.as_ref()));
    if let Some(comment) = comment {
        // What stands between (-- and --) is for the owners of the proto.
        let mut parts = comment.trim_start_matches('*').split("(--");
        let public = parts
            .next()
            .into_iter()
            .chain(parts.map(|it| it.split_once("--)").map_or(it, |(_, after)| after)));
        let comment: String = public.collect();
        let lines = comment.lines().map(|line| line.strip_prefix(' ').unwrap_or(line));
        object["description"] = lines.collect::<Vec<_>>().join("\n").trim().into();
    }
    object
}

/// True if a value of the field is neither an object nor an array.
pub(super) fn is_scalar(field: &FieldDescriptor) -> bool {
    let Kind::Message(message) = field.kind() else { return true };
    let schema = well_known(&message).unwrap_or_default();
    !matches!(schema["type"].as_str(), None | Some("object" | "array"))
}

fn scalar(kind: &Kind) -> Value {
    let (name, format) = match kind {
        Kind::Double => ("number", "double"),
        Kind::Float => ("number", "float"),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => ("integer", "int32"),
        Kind::Uint32 | Kind::Fixed32 => ("integer", "int64"),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => ("string", "int64"),
        Kind::Uint64 | Kind::Fixed64 => ("string", "uint64"),
        Kind::Bytes => ("string", "byte"),
        Kind::Bool => return json!({ "type": "boolean" }),
        Kind::String | Kind::Enum(_) | Kind::Message(_) => return json!({ "type": "string" }),
    };
    json!({ "type": name, "format": format })
}

/// The messages that have a JSON form of their own.
fn well_known(message: &MessageDescriptor) -> Option<Value> {
    Some(match message.full_name().strip_prefix("google.protobuf.")? {
        "Timestamp" => json!({ "type": "string", "format": "date-time" }),
        "Duration" => json!({ "type": "string", "examples": ["1.5s"] }),
        "FieldMask" => json!({ "type": "string" }),
        "Struct" => json!({ "type": "object", "additionalProperties": true }),
        "ListValue" => json!({ "type": "array", "items": {} }),
        "Value" => json!({}),
        "Any" => any(),
        name if name.ends_with("Value") => scalar(&message.get_field_by_name("value")?.kind()),
        _ => return None,
    })
}

fn any() -> Value {
    json!({ "type": "object", "properties": { "@type": { "type": "string" } }, "additionalProperties": true })
}
