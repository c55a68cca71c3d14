//! Encodes the changes that a source sends to a projection.

use std::{borrow::Cow, collections::BTreeSet};

use callboard_schema::json::WellKnown;
use callboard_types::{CallError, ErrorKind, limits::CHANGE_KEYS_MAX, queries::Source};
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use crate::{
    convert,
    document::{Document, Format, Reader},
    error::{Result, invalid_query, within},
    field::{Field, Location, StateSchema, Step, field_named, kind_type},
    json,
    page::Encoded,
    syntax::{Parser, Path, STATE},
    value::Type,
    wire,
};

/// The JSON names of the fields that a protobuf change can have.
const CHANGE_FIELDS: [&str; 6] = ["key", "sourceType", "revision", "action", "before", "after"];

/// Converts the states of one source into arguments of a projection's action.
#[derive(Debug)]
pub struct ChangeFormat {
    source_type: String,
    schema: StateSchema,
    key: Field,
    /// The included top-level fields, or empty for all.
    fields: Vec<Step>,
    state_only: bool,
    input: Option<MessageDescriptor>,
}

impl ChangeFormat {
    /// Checks a source against the source type's schema, which may be empty, and the action's request message.
    ///
    /// # Errors
    /// Returns `InvalidQuery` if a field does not exist, or if `input` cannot hold a change.
    pub fn new(
        source: &Source,
        schema: &StateSchema,
        input: Option<MessageDescriptor>,
    ) -> Result<Self> {
        let in_source = |error| within(format!("source {:?}", source.actor_type), error);
        let mut schema = schema.clone();
        if let Some(input) = &input {
            if !source.state_only {
                check_input(input).map_err(in_source)?;
            }
            // A source without descriptors may still store a message that the projection knows.
            if schema.pool.files().len() == 0 {
                schema.pool = input.parent_pool().clone();
            }
        }
        let key = key_field(&source.key, &schema).map_err(in_source)?;
        let fields = source.fields.iter().map(|name| included_field(name, &schema));
        let fields = fields.collect::<Result<_>>().map_err(in_source)?;
        Ok(Self {
            source_type: source.actor_type.clone(),
            schema,
            key,
            fields,
            state_only: source.state_only,
            input,
        })
    }

    /// Returns true if the key field is a list, which nodes of release 0.1.0 do not support.
    #[must_use]
    pub fn has_key_list(&self) -> bool {
        self.key.is_list()
    }

    /// Returns the distinct keys of the receiving actors. A value that is missing, null or empty has no actor. A value that
    /// cannot be a key, or a list with too many keys, gives an error in place of its keys.
    #[must_use]
    pub fn target_keys(&self, document: Document<'_>) -> Vec<Result<String>> {
        let values = Reader::new(document, &self.schema).values(&self.key);
        let texts = values.into_iter().map(|it| self.key.stored_type.present(it).into_text());
        let mut keys: BTreeSet<_> = texts.collect();
        keys.remove(&Some(String::new()));
        let error = |problem: &str| {
            let message = format!(
                "{} of {}/{} is the key of a projection, so it {problem}",
                self.key.path(),
                self.source_type,
                document.key
            );
            CallError::new(ErrorKind::InvalidActorKey, message)
        };
        if keys.len() > CHANGE_KEYS_MAX {
            let problem = format!("may have at most {CHANGE_KEYS_MAX} distinct values");
            return vec![Err(error(&problem).with("limit", CHANGE_KEYS_MAX))];
        }
        let problem = "must be a string, a number or a boolean; for a list of keys, append [] to the source's key";
        keys.into_iter().map(|it| it.ok_or_else(|| error(problem))).collect()
    }

    /// Returns true if the included fields certainly have the same values in both documents.
    #[must_use]
    pub fn is_unchanged(&self, before: Document<'_>, after: Document<'_>) -> bool {
        let [a, b] = [before, after].map(|it| Reader::new(it, &self.schema));
        if a.format != b.format
            || before.type_url != after.type_url
            || before.content_type.is_empty() != after.content_type.is_empty()
        {
            return false;
        }
        before.state == after.state
            || (!self.fields.is_empty()
                && matches!((self.included(&a), self.included(&b)), (Ok(a), Ok(b)) if a == b))
    }

    /// Encodes the argument for a change of the source actor `key`. A document without a state counts as absent.
    ///
    /// # Errors
    /// Returns `ProjectionFailed` if a state is unreadable or does not fit the action's request message.
    pub fn encode(
        &self,
        key: &str,
        revision: u64,
        action: &str,
        before: Option<Document<'_>>,
        after: Option<Document<'_>>,
    ) -> Result<Encoded> {
        let states = [before, after].map(|it| {
            it.filter(|it| !it.content_type.is_empty()).map(|it| Reader::new(it, &self.schema))
        });
        let header = [
            json::quote(key),
            json::quote(&self.source_type),
            revision.to_string(),
            json::quote(action),
        ];
        let encoded = match &self.input {
            _ if self.state_only => self.only_state(states[1].as_ref()),
            Some(input) => self.protobuf_change(input, &header, &states),
            None => self.json_change(&header, &states),
        };
        encoded.map_err(|why| {
            let message = format!(
                "the state of {}/{key} cannot be sent to its projection: {why}",
                self.source_type
            );
            CallError::new(ErrorKind::ProjectionFailed, message)
        })
    }

    fn json_change(
        &self,
        header: &[String; 4],
        states: &[Option<Reader<'_>>; 2],
    ) -> Result<Encoded, String> {
        let [key, source_type, revision, action] = header;
        let [before, after] = states
            .each_ref()
            .map(|it| it.as_ref().map_or(Ok("null".into()), |it| self.as_json(it)));
        let source = json::object([("type", source_type), ("key", key)]);
        let before = before?;
        let after = after?;
        let fields: [(&str, &str); 5] = [
            ("source", &source),
            ("revision", revision),
            ("action", action),
            ("before", &before),
            ("after", &after),
        ];
        Ok(Encoded::json(json::object(fields)))
    }

    fn protobuf_change(
        &self,
        input: &MessageDescriptor,
        header: &[String; 4],
        states: &[Option<Reader<'_>>; 2],
    ) -> Result<Encoded, String> {
        let fields = CHANGE_FIELDS.map(|name| field_named(input, name));
        let mut out = Vec::new();
        for (field, json) in fields.iter().zip(header) {
            if let Some(field) = field {
                out.extend(convert::to_field(field, json)?);
            }
        }
        for (field, state) in fields[header.len()..].iter().zip(states) {
            if let (Some(field), Some(state)) = (field, state)
                && let Kind::Message(message) = field.kind()
            {
                wire::append(&mut out, field, &self.as_message(&message, state)?);
            }
        }
        Ok(Encoded::protobuf(input.full_name(), out))
    }

    fn only_state(&self, state: Option<&Reader<'_>>) -> Result<Encoded, String> {
        Ok(match (&self.input, state) {
            (Some(input), Some(state)) => {
                Encoded::protobuf(input.full_name(), self.as_message(input, state)?)
            }
            (Some(input), None) => Encoded::protobuf(input.full_name(), Vec::new()),
            (None, Some(state)) => Encoded {
                // An argument has no state version.
                content_type: state
                    .document
                    .content_type
                    .split(';')
                    .next()
                    .unwrap_or_default()
                    .to_owned(),
                type_url: state.document.type_url.to_owned(),
                data: self.included(state)?.into(),
            },
            (None, None) => Encoded::json("null"),
        })
    }

    fn as_message(
        &self,
        message: &MessageDescriptor,
        state: &Reader<'_>,
    ) -> Result<Vec<u8>, String> {
        if state.is_message(message.full_name()) {
            return self.included(state);
        }
        convert::to_message(message, &self.as_json(state)?)
            .map_err(|why| format!("it does not fit {}: {why}", message.full_name()))
    }

    fn as_json<'a>(&self, state: &'a Reader<'_>) -> Result<Cow<'a, str>, String> {
        let text = state.state_json().ok_or_else(unreadable)?;
        if self.fields.is_empty() {
            return Ok(text.into());
        }
        let message = state.descriptor().filter(|_| state.format == Format::Protobuf);
        let mut fields = json::fields(text).unwrap_or_default();
        fields.retain(|(name, _)| match message.as_ref().and_then(|it| field_named(it, name)) {
            Some(field) => self.includes(&field),
            None => self.fields.iter().any(|it| it.is_named(name)),
        });
        fields.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(json::object(fields).into())
    }

    /// Returns the included fields in the state's own format.
    fn included(&self, state: &Reader<'_>) -> Result<Vec<u8>, String> {
        if self.fields.is_empty() {
            return Ok(state.document.state.to_vec());
        }
        if state.format != Format::Protobuf {
            return Ok(self.as_json(state)?.into_owned().into_bytes());
        }
        let message = state.descriptor().ok_or_else(unreadable)?;
        if WellKnown::of(&message) == Some(WellKnown::Struct) {
            return convert::to_message(&message, &self.as_json(state)?);
        }
        let mut out = Vec::new();
        for record in wire::records(state.document.state) {
            let record = record.ok_or_else(unreadable)?;
            if message.get_field(record.number).is_some_and(|it| self.includes(&it)) {
                out.extend(record.whole);
            }
        }
        callboard_schema::wire::sort_maps(&message, &mut out);
        Ok(out)
    }

    fn includes(&self, field: &FieldDescriptor) -> bool {
        self.fields.iter().any(|it| it.is_named(field.name()) || it.is_named(field.json_name()))
    }
}

fn unreadable() -> String {
    "it is neither valid JSON nor a valid message with registered descriptors".to_owned()
}

fn key_field(text: &str, schema: &StateSchema) -> Result<Field> {
    if text.is_empty() {
        return Ok(Field::KEY);
    }
    let mut parser = Parser::new(text)?;
    let path = Path { is_quoted: true, ..parser.path()? };
    parser.require_end("the end of the key field")?;
    let field = schema.resolve(&path).map_err(|why| parser.error_at(path.at, why))?;
    if matches!(field.stored_type, Type::Composite | Type::Time) {
        return Err(parser.error_at(
            path.at,
            "the key field must be a single string, number, boolean or enum value, or a list of these, as in labels[]",
        ));
    }
    Ok(field)
}

fn included_field(name: &str, schema: &StateSchema) -> Result<Step> {
    let is_path = name.contains(['.', '[']) || name == STATE;
    match (!is_path)
        .then(|| schema.resolve(&Path::of([name])))
        .transpose()
        .map_err(invalid_query)?
    {
        Some(Field { location: Location::State { mut steps, .. }, .. }) => Ok(steps.remove(0)),
        _ => Err(invalid_query(format!(
            "`fields` may list only top-level fields of the state, but has {name:?}"
        ))),
    }
}

fn check_input(input: &MessageDescriptor) -> Result<()> {
    let fields: Vec<_> =
        CHANGE_FIELDS.iter().filter_map(|name| Some((*name, field_named(input, name)?))).collect();
    if fields.is_empty() && input.fields().len() > 0 {
        return Err(invalid_query(format!(
            "the action's request {} has none of the fields key, source_type, revision, action, before and after; to \
             receive only the new state, set state_only",
            input.full_name()
        )));
    }
    for (name, field) in fields {
        let (fits, wanted) = match name {
            "before" | "after" => (field.kind().as_message().is_some(), "message"),
            "revision" => (kind_type(&field.kind()) == Type::Number, "integer"),
            _ => (field.kind() == Kind::String, "string"),
        };
        if !fits || field.is_list() || field.is_map() {
            return Err(invalid_query(format!("{} must be a single {wanted}", field.full_name())));
        }
    }
    Ok(())
}
