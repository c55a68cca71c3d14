//! Writes messages as ProtoJSON. Fields without presence are written even if they have their default value.

use std::{collections::HashMap, io::Write as _};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, ReflectMessage as _, Value,
};
use prost_types::value::Kind as ValueKind;

use super::{Error, NULL_VALUE, WellKnown, mask, packed_type};

/// The maximum nesting depth of messages. Decoders have the same limit, but it is not enough here, because they restart
/// their count inside each `Any`.
const DEPTH_MAX: usize = 100;
/// Integers below this value are written without an exponent in a `Struct`, as in JavaScript.
const PLAIN_NUMBER_MAX: f64 = 1e21;

/// Writes a message.
///
/// # Errors
/// Fails if a value cannot be expressed in JSON. The error names the field.
pub fn write_message(message: &DynamicMessage) -> Result<Vec<u8>, Error> {
    Writer::run(&[message.descriptor().parent_pool()], |writer| writer.message(message))
}

/// Writes one field of a message, or the field's default value if it is unset.
///
/// # Errors
/// Fails if a value cannot be expressed in JSON. The error names the field.
pub fn write_field(message: &DynamicMessage, field: &FieldDescriptor) -> Result<Vec<u8>, Error> {
    let value = message.get_field(field);
    let written = Writer::run(&[field.parent_pool()], |writer| writer.value(&field.kind(), &value));
    written.map_err(|error| error.within(field.json_name()))
}

/// Writes an `Any` whose content is a well-known type or is described in one of `pools`.
///
/// # Errors
/// The type is unknown, or the bytes are not a message of that type.
pub fn write_any(any: &prost_types::Any, pools: &[&DescriptorPool]) -> Result<Vec<u8>, Error> {
    Writer::run(pools, |writer| writer.any(any))
}

struct Writer<'a> {
    /// The pools in which the content type of an `Any` is looked up.
    pools: &'a [&'a DescriptorPool],
    out: Vec<u8>,
    depth: usize,
}

type Written = Result<(), Error>;

impl<'a> Writer<'a> {
    fn run(
        pools: &'a [&'a DescriptorPool],
        write: impl FnOnce(&mut Self) -> Written,
    ) -> Result<Vec<u8>, Error> {
        let mut writer = Self { pools, out: Vec::new(), depth: 0 };
        write(&mut writer).map(|()| writer.out)
    }

    fn message(&mut self, message: &DynamicMessage) -> Written {
        if self.depth > DEPTH_MAX {
            return Err(Error::new(format!("messages are nested deeper than {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        let descriptor = message.descriptor();
        match WellKnown::of(&descriptor) {
            None => self.enclosed(*b"{}", |writer| writer.fields(message)),
            Some(WellKnown::Any) => self.any(&convert(message)?),
            Some(WellKnown::Timestamp | WellKnown::Duration) => {
                serde_json::to_writer(&mut self.out, message).map_err(Error::new)
            }
            Some(WellKnown::FieldMask) => {
                self.string(&mask::write(&convert::<prost_types::FieldMask>(message)?.paths)?)
            }
            Some(WellKnown::Wrapper) => match descriptor.get_field(1) {
                Some(field) => self.value(&field.kind(), &message.get_field(&field)),
                None => self.plain("null"),
            },
            Some(WellKnown::Struct) => self.json(Some(&ValueKind::StructValue(convert(message)?))),
            Some(WellKnown::ListValue) => self.json(Some(&ValueKind::ListValue(convert(message)?))),
            Some(WellKnown::Value) => {
                self.json(convert::<prost_types::Value>(message)?.kind.as_ref())
            }
        }?;
        self.depth -= 1;
        Ok(())
    }

    /// Writes the fields of a message into the currently open JSON object.
    fn fields(&mut self, message: &DynamicMessage) -> Written {
        for field in message.descriptor().fields() {
            if !field.supports_presence() || message.has_field(&field) {
                self.field(field.json_name(), &field.kind(), &message.get_field(&field))?;
            }
        }
        message.extensions().try_for_each(|(extension, value)| {
            self.field(extension.json_name(), &extension.kind(), value)
        })
    }

    fn field(&mut self, name: &str, kind: &Kind, value: &Value) -> Written {
        self.key(name)?;
        self.value(kind, value).map_err(|error| error.within(name))
    }

    fn value(&mut self, kind: &Kind, value: &Value) -> Written {
        match value {
            Value::Bool(value) => self.plain(value),
            Value::I32(value) => self.plain(value),
            Value::U32(value) => self.plain(value),
            Value::I64(value) => self.plain(format_args!("\"{value}\"")),
            Value::U64(value) => self.plain(format_args!("\"{value}\"")),
            Value::F32(value) if value.is_finite() => {
                serde_json::to_writer(&mut self.out, value).map_err(Error::new)
            }
            Value::F32(value) => self.double(f64::from(*value)),
            Value::F64(value) => self.double(*value),
            Value::String(text) => self.string(text),
            Value::Bytes(bytes) => self.string(&STANDARD.encode(bytes)),
            Value::EnumNumber(number) => match kind.as_enum() {
                Some(descriptor) if descriptor.full_name() == NULL_VALUE => self.plain("null"),
                descriptor => match descriptor.and_then(|it| it.get_value(*number)) {
                    Some(known) => self.string(known.name()),
                    None => self.plain(number),
                },
            },
            Value::Message(message) => self.message(message),
            Value::List(items) => self.array(items, |writer, item| writer.value(kind, item)),
            Value::Map(entries) => self.enclosed(*b"{}", |writer| writer.entries(kind, entries)),
        }
    }

    fn entries(&mut self, kind: &Kind, entries: &HashMap<MapKey, Value>) -> Written {
        let Some(entry) = kind.as_message() else { return Ok(()) };
        let values = entry.map_entry_value_field().kind();
        let mut entries: Vec<_> = entries.iter().collect();
        entries.sort_unstable_by_key(|(key, _)| *key);
        entries.into_iter().try_for_each(|(key, value)| {
            match key {
                MapKey::String(key) => self.key(key),
                MapKey::Bool(key) => self.key(&key.to_string()),
                MapKey::I32(key) => self.key(&key.to_string()),
                MapKey::I64(key) => self.key(&key.to_string()),
                MapKey::U32(key) => self.key(&key.to_string()),
                MapKey::U64(key) => self.key(&key.to_string()),
            }?;
            self.value(&values, value)
        })
    }

    fn any(&mut self, any: &prost_types::Any) -> Written {
        if any.type_url.is_empty() && any.value.is_empty() {
            return self.plain("{}");
        }
        let descriptor = packed_type(self.pools, &any.type_url)?;
        let is_wrapped = WellKnown::of(&descriptor).is_some();
        let message = DynamicMessage::decode(descriptor, &any.value[..]).map_err(Error::new)?;
        self.enclosed(*b"{}", |writer| {
            writer.key("@type")?;
            writer.string(&any.type_url)?;
            if !is_wrapped {
                return writer.fields(&message);
            }
            writer.key("value")?;
            writer.message(&message)
        })
    }

    /// Writes the content of a `google.protobuf.Value`.
    fn json(&mut self, kind: Option<&ValueKind>) -> Written {
        match kind {
            None | Some(ValueKind::NullValue(_)) => self.plain("null"),
            Some(ValueKind::BoolValue(value)) => self.plain(value),
            Some(ValueKind::StringValue(text)) => self.string(text),
            Some(ValueKind::NumberValue(number)) if !number.is_finite() => {
                Err(Error::new("a google.protobuf.Value cannot be NaN or infinite in JSON"))
            }
            Some(ValueKind::NumberValue(number))
                if number.fract() == 0.0 && number.abs() < PLAIN_NUMBER_MAX =>
            {
                self.plain(number)
            }
            Some(ValueKind::NumberValue(number)) => self.double(*number),
            Some(ValueKind::ListValue(list)) => {
                self.array(&list.values, |writer, item| writer.json(item.kind.as_ref()))
            }
            Some(ValueKind::StructValue(object)) => self.enclosed(*b"{}", |writer| {
                object.fields.iter().try_for_each(|(name, value)| {
                    writer.key(name)?;
                    writer.json(value.kind.as_ref())
                })
            }),
        }
    }

    fn double(&mut self, value: f64) -> Written {
        match value {
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            _ if value.is_nan() => self.string("NaN"),
            _ => serde_json::to_writer(&mut self.out, &value).map_err(Error::new),
        }
    }

    fn array<T>(&mut self, items: &[T], write: impl Fn(&mut Self, &T) -> Written) -> Written {
        self.enclosed(*b"[]", |writer| {
            items.iter().try_for_each(|item| {
                writer.separate();
                write(writer, item)
            })
        })
    }

    fn enclosed(&mut self, brackets: [u8; 2], write: impl FnOnce(&mut Self) -> Written) -> Written {
        self.out.push(brackets[0]);
        write(self)?;
        self.out.push(brackets[1]);
        Ok(())
    }

    fn key(&mut self, name: &str) -> Written {
        self.separate();
        self.string(name)?;
        self.out.push(b':');
        Ok(())
    }

    /// Writes a comma, unless the output ends with an opening bracket, which means that the next item is the first.
    fn separate(&mut self) {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
    }

    fn string(&mut self, text: &str) -> Written {
        serde_json::to_writer(&mut self.out, text).map_err(Error::new)
    }

    fn plain(&mut self, value: impl std::fmt::Display) -> Written {
        write!(self.out, "{value}").map_err(Error::new)
    }
}

fn convert<T: Message + Default>(message: &DynamicMessage) -> Result<T, Error> {
    message.transcode_to().map_err(Error::new)
}
