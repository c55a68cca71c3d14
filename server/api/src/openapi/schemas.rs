//! Converts messages and enums to JSON Schema according to the ProtoJSON mapping. Proto comments become descriptions.

use std::collections::HashMap;

use callboard_schema::json::{NULL_VALUE, WellKnown};
use prost_reflect::{
    Cardinality, DescriptorPool, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor,
};
use serde_json::{Map, Value, json};

use super::{
    json_actors,
    scalars::{self, scalar, well_known},
};

/// The name of the error schema.
const STATUS: &str = "google.rpc.Status";
/// The suffix that distinguishes a message's reply schema from its request schema, if it has both. The resulting name
/// is unique, because protobuf names cannot contain a hyphen.
const REPLY: &str = "-Reply";
pub(super) const COMPONENTS: &str = "#/components/schemas/";

/// Selects one of a message's two schemas. A request may omit any field and must not contain unknown fields. A reply
/// always contains every field that has no presence tracking.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Side {
    Request,
    Reply,
}

/// The schemas that a document refers to.
#[derive(Default)]
pub(super) struct Schemas {
    named: Map<String, Value>,
    /// The messages that are referenced but not written yet. A work list replaces recursion, because a chain of
    /// messages could overflow the stack.
    pending: Vec<(MessageDescriptor, Side)>,
    /// The name prefix for the current actor type's schemas. Empty unless its protos conflict with those of an earlier
    /// type.
    prefix: String,
    /// The outline (see [`outlines`]) of each message and enum that has no prefix.
    outlines: HashMap<String, String>,
}

impl Schemas {
    /// Starts the schemas of an actor type. Uses a name prefix if an earlier type registered a different version of the
    /// same message.
    pub(super) fn begin_type(&mut self, name: &str, pool: &DescriptorPool) {
        self.write_pending();
        let outlines = outlines(pool);
        let differs =
            |(name, own): &(String, String)| self.outlines.get(name).is_some_and(|it| it != own);
        if outlines.iter().any(differs) {
            self.prefix = format!("{name}-");
        } else {
            self.prefix.clear();
            self.outlines.extend(outlines);
        }
    }

    pub(super) fn message(&mut self, message: &MessageDescriptor, side: Side) -> Value {
        if let Some(schema) = well_known(message, side) {
            return schema;
        }
        let name = self.name(message, side);
        if !self.named.contains_key(&name) {
            self.named.insert(name.clone(), Value::Null);
            self.pending.push((message.clone(), side));
        }
        reference(&name)
    }

    /// Returns a reference to the JSON Schema that a host declared, or a schema that allows any value if the host
    /// declared none.
    pub(super) fn declared(&mut self, name: &str, text: &str) -> Value {
        json_actors::add(&mut self.named, name, text)
            .map_or_else(|| json!({}), |name| reference(&name))
    }

    pub(super) fn field(&mut self, field: &FieldDescriptor, side: Side) -> Value {
        let schema = match field.kind() {
            Kind::Message(entry) if field.is_map() => {
                let value = self.kind(&entry.map_entry_value_field().kind(), side);
                let mut map = json!({ "type": "object", "additionalProperties": value });
                if let Some(pattern) = scalars::text_pattern(&entry.map_entry_key_field().kind()) {
                    map["propertyNames"] = json!({ "pattern": pattern });
                }
                map
            }
            kind if field.is_list() => json!({ "type": "array", "items": self.kind(&kind, side) }),
            kind => self.kind(&kind, side),
        };
        with_description(schema, &field.parent_file(), field.path())
    }

    /// Returns the schema of a single field value in a path or query, where every value is text.
    pub(super) fn text(&mut self, field: &FieldDescriptor) -> Value {
        let schema = match field.kind() {
            Kind::Message(it) if WellKnown::of(&it) == Some(WellKnown::Value) => {
                json!({ "type": "string" })
            }
            Kind::Enum(it) if it.full_name() == NULL_VALUE => {
                json!({ "type": "string", "enum": ["NULL_VALUE"] })
            }
            kind => self.kind(&kind, Side::Request),
        };
        with_description(schema, &field.parent_file(), field.path())
    }

    fn kind(&mut self, kind: &Kind, side: Side) -> Value {
        match kind {
            Kind::Message(message) => self.message(message, side),
            Kind::Enum(one) if one.full_name() == NULL_VALUE => json!({ "type": "null" }),
            Kind::Enum(one) => {
                let name = format!("{}{}", self.prefix, one.full_name());
                self.named.entry(&name).or_insert_with(|| {
                    let names: Value = one.values().map(|value| value.name().to_owned()).collect();
                    let schema = json!({ "type": "string", "enum": names });
                    with_description(schema, &one.parent_file(), one.path())
                });
                reference(&name)
            }
            _ => scalar(kind, side),
        }
    }

    fn name(&self, message: &MessageDescriptor, side: Side) -> String {
        let suffix = if side == Side::Reply { REPLY } else { "" };
        format!("{}{}{suffix}", self.prefix, message.full_name())
    }

    fn write_pending(&mut self) {
        while let Some((message, side)) = self.pending.pop() {
            let schema = self.object(&message, side);
            let schema = with_description(schema, &message.parent_file(), message.path());
            self.named.insert(self.name(&message, side), schema);
        }
    }

    fn object(&mut self, message: &MessageDescriptor, side: Side) -> Value {
        let fields = message.fields().map(|it| (it.json_name().to_owned(), self.field(&it, side)));
        let mut schema = json!({ "type": "object", "properties": fields.collect::<Value>() });
        let required = message.fields().filter(|field| {
            field.cardinality() == Cardinality::Required
                || (side == Side::Reply && !field.supports_presence())
        });
        let required: Vec<_> = required.map(|field| field.json_name().to_owned()).collect();
        if !required.is_empty() {
            schema["required"] = required.into();
        }
        if side == Side::Reply {
            return schema;
        }
        schema["additionalProperties"] = false.into();
        // This means "if any field is set, exactly one is set". Code generators ignore `if`, whereas they would turn a
        // bare `oneOf` into a union.
        let oneofs = message.oneofs().filter(|oneof| oneof.fields().len() > 1).map(|oneof| {
            let fields: Value =
                oneof.fields().map(|it| json!({ "required": [it.json_name()] })).collect();
            json!({ "if": { "anyOf": fields }, "then": { "oneOf": fields } })
        });
        let oneofs: Vec<_> = oneofs.collect();
        if !oneofs.is_empty() {
            schema["allOf"] = oneofs.into();
        }
        schema
    }

    /// Adds the schemas to a document. A message that is only used in replies is named without the `-Reply` suffix.
    pub(super) fn finish(mut self, document: &mut Value) {
        self.write_pending();
        let status = json!({ "type": "object", "required": ["code", "message", "details"], "properties": {
            "code": { "type": "integer", "description": "The gRPC code." },
            "message": { "type": "string" },
            "details": { "type": "array", "items": scalars::any() },
        } });
        self.named.insert(format!("{STATUS}{REPLY}"), status);
        let strip_reply = |name: &String| {
            let base_name =
                name.strip_suffix(REPLY).filter(|plain| !self.named.contains_key(*plain))?;
            Some((name.clone(), base_name.to_owned()))
        };
        let renamed: HashMap<_, _> = self.named.keys().filter_map(strip_reply).collect();
        let schemas = self.named.into_iter();
        document["components"]["schemas"] =
            schemas.map(|(name, it)| (renamed.get(&name).cloned().unwrap_or(name), it)).collect();
        rename_references(document, &renamed);
    }
}

/// Returns the name and outline of each user-defined message and enum. An outline is a string of the properties that
/// determine the JSON form.
fn outlines(pool: &DescriptorPool) -> Vec<(String, String)> {
    let messages = pool.all_messages().map(|message| {
        let fields = message.fields().map(|field| {
            let oneof = field.containing_oneof().map(|oneof| oneof.name().to_owned());
            let shape = (field.cardinality(), field.supports_presence(), oneof);
            format!("{} {:?} {shape:?};", field.json_name(), field.kind())
        });
        (message.full_name().to_owned(), fields.collect())
    });
    let enums = pool.all_enums().map(|one| {
        (one.full_name().to_owned(), one.values().map(|it| format!("{};", it.name())).collect())
    });
    // Leave out Google's and Callboard's own protos. SDKs bundle different versions of the protos that define options,
    // and those differences must not count as a conflict.
    let is_bundled = |name: &str| ["google.", "callboard."].iter().any(|it| name.starts_with(it));
    messages.chain(enums).filter(|(name, _)| !is_bundled(name)).collect()
}

fn rename_references(value: &mut Value, renamed: &HashMap<String, String>) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| rename_references(it, renamed)),
        Value::Object(object) => {
            if let Some(Value::String(target)) = object.get_mut("$ref")
                && let Some(plain) = target.strip_prefix(COMPONENTS).and_then(|it| renamed.get(it))
            {
                *target = format!("{COMPONENTS}{plain}");
            }
            object.values_mut().for_each(|it| rename_references(it, renamed));
        }
        _ => {}
    }
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{COMPONENTS}{name}") })
}

/// Returns a reference to the error schema.
pub(super) fn status() -> Value {
    reference(&format!("{STATUS}{REPLY}"))
}

/// Sets the description of `object` to the proto comment of the element at `path` in `file`.
pub(super) fn with_description(mut object: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    let source = file.file_descriptor_proto().source_code_info.iter();
    let place = source.flat_map(|source| &source.location).find(|place| place.path == path);
    let comment =
        place.and_then(|it| it.leading_comments.as_ref().or(it.trailing_comments.as_ref()));
    if let Some(comment) = comment {
        // Text between (-- and --) is an internal comment and is not published.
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
