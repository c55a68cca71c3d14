//! Reads messages from ProtoJSON. The JSON parser has already bounded the nesting.

use std::collections::{BTreeMap, HashMap};

use callboard_proto::json::Json;
use prost::Message;
use prost_reflect::{
    DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage as _, Value,
};
use prost_types::value::Kind as ValueKind;

use super::{
    Error, NULL_VALUE, WellKnown, mask, packed_type,
    scalar::{self, expected},
};
use crate::wire;

type Object = BTreeMap<String, Json>;

/// Reads a message. `null` is read as the empty message, because it represents a call without an argument.
///
/// # Errors
/// Fails if a value does not match its type. The error names the field.
pub fn read_message(descriptor: &MessageDescriptor, json: Json) -> Result<DynamicMessage, Error> {
    if json.is_null() && WellKnown::of(descriptor) != Some(WellKnown::Value) {
        return Ok(DynamicMessage::new(descriptor.clone()));
    }
    Reader { root: descriptor }.message(descriptor, json, None)
}

/// Reads the value of one field. Returns `None` if the JSON leaves the field unset.
///
/// # Errors
/// Fails if a value does not match its type. The error names the field.
pub fn read_field(field: &FieldDescriptor, json: Json) -> Result<Option<Value>, Error> {
    let owner = field.parent_message();
    let value = Reader { root: owner }.field(owner, &field.kind(), field.is_list(), json);
    value.map_err(|error| error.within(field.json_name()))
}

#[derive(Clone, Copy)]
struct Reader<'a> {
    /// The outermost message. Its pool describes the contents of every `Any`, at any depth.
    root: &'a MessageDescriptor,
}

impl Reader<'_> {
    /// Reads a message. `owner` is the message that contains it, if any.
    fn message(
        self,
        descriptor: &MessageDescriptor,
        json: Json,
        owner: Option<&MessageDescriptor>,
    ) -> Result<DynamicMessage, Error> {
        match (WellKnown::of(descriptor), json) {
            (None, Json::Object(object)) => self.fields(descriptor, object),
            (Some(WellKnown::Any), Json::Object(object)) => convert(descriptor, &self.any(object)?),
            (Some(WellKnown::Timestamp | WellKnown::Duration), Json::String(text)) => {
                DynamicMessage::deserialize(descriptor.clone(), serde_json::Value::String(text))
                    .map_err(Error::new)
            }
            (Some(WellKnown::FieldMask), Json::String(text)) => {
                convert(descriptor, &prost_types::FieldMask { paths: mask::read(&text, owner) })
            }
            (Some(WellKnown::Timestamp | WellKnown::Duration | WellKnown::FieldMask), other) => {
                Err(expected("a string", &other))
            }
            (Some(WellKnown::Wrapper), json) => {
                let field = descriptor.get_field(1).ok_or_else(|| redefined(descriptor))?;
                let mut message = DynamicMessage::new(descriptor.clone());
                let set = message.try_set_field(&field, scalar::read(&field.kind(), json)?);
                set.map(|()| message).map_err(|_| redefined(descriptor))
            }
            (Some(WellKnown::Value), json) => convert(descriptor, &json.into_value()),
            (Some(WellKnown::Struct), json @ Json::Object(_))
            | (Some(WellKnown::ListValue), json @ Json::Array(_)) => match json.into_value().kind {
                Some(ValueKind::StructValue(object)) => convert(descriptor, &object),
                Some(ValueKind::ListValue(list)) => convert(descriptor, &list),
                _ => Err(redefined(descriptor)),
            },
            (Some(WellKnown::ListValue), other) => Err(expected("an array", &other)),
            (None | Some(WellKnown::Any | WellKnown::Struct), other) => {
                Err(expected("an object", &other))
            }
        }
    }

    fn fields(
        self,
        descriptor: &MessageDescriptor,
        mut object: Object,
    ) -> Result<DynamicMessage, Error> {
        let mut message = DynamicMessage::new(descriptor.clone());
        while let Some((name, json)) = object.pop_first() {
            let Some(field) = field_named(descriptor, &name) else {
                self.extension(&mut message, &name, json)?;
                continue;
            };
            let alias = if name == field.name() { field.json_name() } else { field.name() };
            if object.contains_key(alias) && field_named(descriptor, alias).as_ref() == Some(&field)
            {
                let text = format!("one field is given twice, as {name:?} and as {alias:?}");
                return Err(Error::new(text));
            }
            let value = self.field(descriptor, &field.kind(), field.is_list(), json);
            let Some(value) = value.map_err(|error| error.within(&name))? else { continue };
            if let Some(oneof) = field.containing_oneof()
                && let Some(other) = oneof.fields().find(|other| message.has_field(other))
            {
                let other = other.json_name();
                let oneof = oneof.name();
                let text =
                    format!("{other:?} and {name:?} belong to the oneof {oneof}; set only one");
                return Err(Error::new(text));
            }
            message.try_set_field(&field, value).map_err(|_| redefined(descriptor))?;
        }
        Ok(message)
    }

    fn extension(self, message: &mut DynamicMessage, name: &str, json: Json) -> Result<(), Error> {
        let descriptor = message.descriptor();
        let Some(extension) = descriptor.get_extension_by_json_name(name) else {
            return Err(Error::new(format!("unrecognized field name '{}'", name.escape_debug())));
        };
        let value = self.field(&descriptor, &extension.kind(), extension.is_list(), json);
        match value.map_err(|error| error.within(name))? {
            Some(value) if !value.is_valid_for_extension(&extension) => {
                return Err(redefined(&descriptor));
            }
            Some(value) => message.set_extension(&extension, value),
            None => {}
        }
        Ok(())
    }

    fn field(
        self,
        owner: &MessageDescriptor,
        kind: &Kind,
        is_list: bool,
        json: Json,
    ) -> Result<Option<Value>, Error> {
        let entry = kind.as_message().filter(|message| message.is_map_entry());
        Ok(Some(match (json, entry) {
            (Json::Null, _) if is_list || !holds_null(kind) => return Ok(None),
            (Json::Object(object), Some(entry)) => self.map(owner, entry, object)?,
            (other, Some(_)) => return Err(expected("an object", &other)),
            (Json::Array(items), None) if is_list => {
                let items = items.into_iter().map(|item| self.value(owner, kind, item));
                Value::List(items.collect::<Result<_, _>>()?)
            }
            (other, None) if is_list => return Err(expected("an array", &other)),
            (json, None) => self.value(owner, kind, json)?,
        }))
    }

    fn map(
        self,
        owner: &MessageDescriptor,
        entry: &MessageDescriptor,
        object: Object,
    ) -> Result<Value, Error> {
        let keys = entry.map_entry_key_field().kind();
        let values = entry.map_entry_value_field().kind();
        let mut map = HashMap::with_capacity(object.len());
        for (key, json) in object {
            let key = scalar::map_key(&keys, key)?;
            if map.insert(key, self.value(owner, &values, json)?).is_some() {
                return Err(Error::new(
                    "the map has a duplicate key: two keys are different spellings of the same \
                    number",
                ));
            }
        }
        Ok(Value::Map(map))
    }

    fn value(self, owner: &MessageDescriptor, kind: &Kind, json: Json) -> Result<Value, Error> {
        match kind {
            Kind::Message(message) => self.message(message, json, Some(owner)).map(Value::Message),
            _ => scalar::read(kind, json),
        }
    }

    fn any(self, mut object: Object) -> Result<prost_types::Any, Error> {
        let type_url = match object.remove("@type") {
            Some(Json::String(type_url)) => type_url,
            Some(other) => return Err(expected("a type URL", &other).within("@type")),
            None if object.is_empty() => return Ok(prost_types::Any::default()),
            None => {
                return Err(Error::new(
                    "a non-empty google.protobuf.Any needs the field \"@type\"",
                ));
            }
        };
        let descriptor = packed_type(&[self.root.parent_pool()], &type_url)?;
        // Go's library writes an `Empty` with `"value": {}`.
        let is_wrapped = WellKnown::of(&descriptor).is_some()
            || (descriptor.full_name() == "google.protobuf.Empty" && !object.is_empty());
        let message = if is_wrapped {
            let json = object.remove("value").filter(|_| object.is_empty()).ok_or_else(|| {
                let name = descriptor.full_name();
                Error::new(format!(
                    "a google.protobuf.Any that contains a {name} must have exactly the fields \
                    \"@type\" and \"value\""
                ))
            })?;
            self.message(&descriptor, json, None).map_err(|error| error.within("value"))?
        } else {
            self.fields(&descriptor, object)?
        };
        // Equal JSON must encode to equal bytes, because the node compares a retry's argument with the original by its
        // bytes.
        let mut value = message.encode_to_vec();
        wire::sort_maps(&descriptor, &mut value);
        Ok(prost_types::Any { type_url, value })
    }
}

fn field_named(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    message.get_field_by_json_name(name).or_else(|| message.get_field_by_name(name))
}

/// Returns true if `null` is a real value of this kind. For other kinds, `null` means that the field is unset.
fn holds_null(kind: &Kind) -> bool {
    match kind {
        Kind::Message(message) => WellKnown::of(message) == Some(WellKnown::Value),
        Kind::Enum(descriptor) => descriptor.full_name() == NULL_VALUE,
        _ => false,
    }
}

fn convert(descriptor: &MessageDescriptor, from: &impl Message) -> Result<DynamicMessage, Error> {
    let mut message = DynamicMessage::new(descriptor.clone());
    message.transcode_from(from).map_err(|_| {
        Error::new(format!("the value is nested too deeply for a {}", descriptor.full_name()))
    })?;
    Ok(message)
}

/// Returns the error for a malformed well-known type. Hosts register their own copies of these types, so they can be
/// wrong.
fn redefined(descriptor: &MessageDescriptor) -> Error {
    Error::new(format!("the registered definition of {} is invalid", descriptor.full_name()))
}
