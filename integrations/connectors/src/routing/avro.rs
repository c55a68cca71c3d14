//! Decodes Avro with the writer's schema, and converts it to the JSON that the SDKs read.

use std::collections::HashMap;

use apache_avro::{
    AvroResult, Schema,
    error::Details,
    reader::datum::GenericDatumReader,
    schema::{Name, ResolvedSchema},
    types::Value,
    util,
    validator::{self, SchemaNameValidator, SchemaNamespaceValidator},
};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use bigdecimal::{BigDecimal, num_bigint::BigInt};
use jiff::{SignedDuration, civil};

use super::schema_id;

/// The memory that one decoded value may take. A few bytes can announce a huge array of nulls.
const DECODED_BYTES_MAX: usize = 64 << 20;
/// The maximum nesting. A union and a reference to a named type each count as a level. In a debug build, 100 levels
/// overflow the stack.
const DEPTH_MAX: usize = 32;
/// The maximum number of digits of a decimal, before or after the point.
const DECIMAL_DIGITS_MAX: u64 = 20_000;
const NANOSECONDS_PER_DAY: i128 = 86_400_000_000_000;

/// A parsed schema, with the schemas that it refers to.
#[derive(Debug)]
pub(crate) struct AvroSchema {
    id: u32,
    root: Schema,
    references: Vec<Schema>,
    names: HashMap<Name, Schema>,
}

/// Removes what only a reader's schema needs, and what would make the library change or refuse a valid value.
fn simplify(schema: &mut serde_json::Value) {
    match schema {
        serde_json::Value::Array(items) => items.iter_mut().for_each(simplify),
        serde_json::Value::Object(fields) => {
            fields.remove("default");
            // An error is encoded like a record, and the library knows only records.
            if fields.contains_key("fields") && fields.get("type").is_some_and(|it| it == "error") {
                fields["type"] = "record".into();
            }
            // The library would rewrite the text of a UUID.
            if fields.get("type").is_some_and(|it| it == "string") {
                fields.remove("logicalType");
            }
            fields.values_mut().for_each(simplify);
        }
        _ => {}
    }
}

/// Accepts all names. Registries do not enforce the specification's rules, and Debezium puts hyphens into namespaces.
struct AnyName;

impl SchemaNameValidator for AnyName {
    fn validate(&self, name: &str) -> AvroResult<usize> {
        Ok(name.rfind('.').map_or(0, |dot| dot + 1))
    }
}

impl SchemaNamespaceValidator for AnyName {
    fn validate(&self, _: &str) -> AvroResult<()> {
        Ok(())
    }
}

impl AvroSchema {
    /// Each of the `references` may use only earlier ones.
    pub(crate) fn parse(id: u32, text: &str, references: &[String]) -> Result<Self, String> {
        util::max_allocation_bytes(DECODED_BYTES_MAX);
        util::max_decode_recursion_depth(DEPTH_MAX);
        // Like the limits, the validators can be set only once.
        drop(validator::set_schema_name_validator(Box::new(AnyName)));
        drop(validator::set_schema_namespace_validator(Box::new(AnyName)));
        let invalid =
            |error: &dyn std::fmt::Display| format!("the Avro schema {id} is not valid: {error}");
        let simplified = |text: &str| {
            let mut schema = serde_json::from_str(text).map_err(|error| invalid(&error))?;
            simplify(&mut schema);
            Ok::<_, String>(schema.to_string())
        };
        let references =
            references.iter().map(|it| simplified(it)).collect::<Result<Vec<_>, _>>()?;
        let (root, references) = Schema::parse_str_with_list(&simplified(text)?, references)
            .map_err(|error| invalid(&error))?;
        let resolved_schema =
            ResolvedSchema::new_with_schemata(references.iter().chain([&root]).collect());
        let resolved_schema = resolved_schema.map_err(|error| invalid(&error))?;
        let names = resolved_schema
            .get_names()
            .iter()
            .map(|(name, it)| (name.clone(), (*it).clone()))
            .collect();
        Ok(Self { id, root, references, names })
    }

    /// Decodes data that starts with this schema's id.
    pub(super) fn to_json(&self, data: &[u8]) -> Result<String, String> {
        let invalid = |error: &dyn std::fmt::Display| {
            format!("the data does not fit the Avro schema {}: {error}", self.id)
        };
        let mut rest = schema_id::strip(data).unwrap_or(data);
        // Confluent's serializers omit the length if the whole value is bytes.
        if self.root == Schema::Bytes {
            return Ok(quoted(BASE64_STANDARD.encode(rest)));
        }
        let value = GenericDatumReader::builder(&self.root)
            .writer_schemata(self.references.iter().chain([&self.root]).collect())
            .and_then(|builder| builder.build())
            .and_then(|reader| reader.read_value(&mut rest))
            .map_err(|error| match error.details() {
                Details::DecodeRecursionLimit { .. } => {
                    format!("the Avro value is nested more than {DEPTH_MAX} levels deep")
                }
                _ => invalid(&error),
            })?;
        if !rest.is_empty() {
            return Err(invalid(&format!("{} bytes remain", rest.len())));
        }
        let mut writer = JsonWriter { names: &self.names, text: String::new() };
        writer.value(&value, &self.root).map_err(|Unwritable { path, cause }| {
            format!("the Avro value{path} {cause}, which JSON cannot express; to decode it in the action, set format to bytes")
        })?;
        Ok(writer.text)
    }
}

/// A value without a JSON form.
struct Unwritable {
    path: String,
    cause: &'static str,
}

impl From<&'static str> for Unwritable {
    fn from(cause: &'static str) -> Self {
        Self { path: String::new(), cause }
    }
}

struct JsonWriter<'a> {
    names: &'a HashMap<Name, Schema>,
    text: String,
}

impl<'a> JsonWriter<'a> {
    fn resolved(&self, schema: &'a Schema) -> &'a Schema {
        match schema {
            Schema::Ref { name } => self.names.get(name).unwrap_or(schema),
            _ => schema,
        }
    }

    fn value(&mut self, value: &Value, schema: &'a Schema) -> Result<(), Unwritable> {
        match (value, self.resolved(schema)) {
            (Value::Record(fields), Schema::Record(record)) => {
                self.object(
                    fields
                        .iter()
                        .zip(&record.fields)
                        .map(|((name, it), field)| (name, it, &field.schema)),
                )?;
            }
            (Value::Map(entries), Schema::Map(map)) => {
                let mut entries: Vec<_> =
                    entries.iter().map(|(name, it)| (name, it, &*map.types)).collect();
                entries.sort_unstable_by_key(|(name, ..)| *name);
                self.object(entries)?;
            }
            (Value::Array(items), Schema::Array(array)) => {
                self.text.push('[');
                for (index, item) in items.iter().enumerate() {
                    self.text.push_str(if index > 0 { "," } else { "" });
                    self.field(&index, item, &array.items)?;
                }
                self.text.push(']');
            }
            (Value::Union(index, inner), Schema::Union(union)) => {
                let branch =
                    union.variants().get(*index as usize).ok_or("has an unknown branch")?;
                let records = union
                    .variants()
                    .iter()
                    .filter(|it| matches!(self.resolved(it), Schema::Record(_)));
                match self.resolved(branch) {
                    // Two records may have the same fields, so only the name says which one this is.
                    Schema::Record(record) if records.count() > 1 => {
                        self.object([(&record.name.fullname(None), &**inner, branch)])?;
                    }
                    _ => self.value(inner, branch)?,
                }
            }
            (_, schema) => self.text.push_str(&scalar(value, schema)?),
        }
        Ok(())
    }

    fn object<'v>(
        &mut self,
        fields: impl IntoIterator<Item = (&'v String, &'v Value, &'a Schema)>,
    ) -> Result<(), Unwritable> {
        self.text.push('{');
        for (index, (name, value, schema)) in fields.into_iter().enumerate() {
            self.text.extend([if index > 0 { "," } else { "" }, &quoted(name), ":"]);
            self.field(name, value, schema)?;
        }
        self.text.push('}');
        Ok(())
    }

    fn field(
        &mut self,
        name: &dyn std::fmt::Display,
        value: &Value,
        schema: &'a Schema,
    ) -> Result<(), Unwritable> {
        self.value(value, schema)
            .map_err(|it| Unwritable { path: format!(".{name}{}", it.path), ..it })
    }
}

fn quoted(text: impl std::fmt::Display) -> String {
    serde_json::Value::String(format!("{text}")).to_string()
}

fn scalar(value: &Value, schema: &Schema) -> Result<String, &'static str> {
    let millis = |count: i64| i128::from(count) * 1_000_000;
    let micros = |count: i64| i128::from(count) * 1_000;
    Ok(match value {
        Value::Null => "null".into(),
        Value::Boolean(it) => it.to_string(),
        Value::Int(it) => it.to_string(),
        Value::Long(it) => it.to_string(),
        Value::Float(it) if it.is_finite() => format!("{it:?}"),
        Value::Double(it) if it.is_finite() => format!("{it:?}"),
        Value::Float(_) | Value::Double(_) => return Err("is NaN or infinite"),
        Value::String(text) | Value::Enum(_, text) => quoted(text),
        Value::Bytes(bytes) | Value::Fixed(_, bytes) => quoted(BASE64_STANDARD.encode(bytes)),
        Value::Uuid(it) => quoted(it),
        Value::Decimal(it) => {
            let Schema::Decimal(decimal) = schema else { return Err("has no scale") };
            quoted(plain(&BigDecimal::new(BigInt::from(it.clone()), decimal.scale as i64))?)
        }
        Value::BigDecimal(it) => quoted(plain(it)?),
        Value::Date(days) => quoted(civil_time(i128::from(*days) * NANOSECONDS_PER_DAY)?.date()),
        Value::TimeMillis(it) => quoted(time_of_day(millis((*it).into()))?),
        Value::TimeMicros(it) => quoted(time_of_day(micros(*it))?),
        Value::TimestampMillis(it) => quoted(format!("{}Z", civil_time(millis(*it))?)),
        Value::TimestampMicros(it) => quoted(format!("{}Z", civil_time(micros(*it))?)),
        Value::TimestampNanos(it) => quoted(format!("{}Z", civil_time((*it).into())?)),
        Value::LocalTimestampMillis(it) => quoted(civil_time(millis(*it))?),
        Value::LocalTimestampMicros(it) => quoted(civil_time(micros(*it))?),
        Value::LocalTimestampNanos(it) => quoted(civil_time((*it).into())?),
        Value::Duration(it) => {
            let months = u32::from(it.months());
            let days = u32::from(it.days());
            let millis = u32::from(it.millis());
            let calendar = [(months, 'M'), (days, 'D')].into_iter().filter(|(count, _)| *count > 0);
            let calendar: String = calendar.map(|(count, unit)| format!("{count}{unit}")).collect();
            quoted(format!("P{calendar}T{}.{:03}S", millis / 1000, millis % 1000))
        }
        Value::Union(..) | Value::Array(_) | Value::Map(_) | Value::Record(_) => {
            return Err("has an unknown type");
        }
    })
}

fn plain(decimal: &BigDecimal) -> Result<String, &'static str> {
    let (unscaled, scale) = decimal.as_bigint_and_scale();
    if unscaled.bits() / 3 > DECIMAL_DIGITS_MAX || scale.unsigned_abs() > DECIMAL_DIGITS_MAX {
        return Err("has too many digits");
    }
    Ok(decimal.to_plain_string())
}

/// Converts nanoseconds since 1970. Unlike jiff's timestamps, the result reaches the end of the year 9999.
fn civil_time(nanoseconds: i128) -> Result<civil::DateTime, &'static str> {
    let time = civil::date(1970, 1, 1)
        .at(0, 0, 0, 0)
        .checked_add(SignedDuration::from_nanos_i128(nanoseconds));
    time.ok().filter(|it| it.year() > 0).ok_or("is not in the years 1 to 9999")
}

fn time_of_day(nanoseconds: i128) -> Result<civil::Time, &'static str> {
    if !(0..NANOSECONDS_PER_DAY).contains(&nanoseconds) {
        return Err("is not a time of day");
    }
    civil_time(nanoseconds).map(|it| it.time())
}
