//! Reads the fields of a stored actor, whatever the form of its state.

use std::{borrow::Cow, cell::OnceCell, collections::BTreeSet};

use callboard_schema::json::write_message;
use prost_reflect::{DynamicMessage, MessageDescriptor};

use crate::{
    field::{Cast, Field, Location, StateSchema, Step},
    json,
    syntax::{CREATED, STATE, UPDATED},
    text,
    value::{Found, Type, Value, time::NANOS_PER_MILLI},
    wire::WirePath,
};

pub(crate) const JSON: &str = "application/json";
pub(crate) const PROTOBUF: &str = "application/protobuf";

/// An actor as it is stored, after decryption.
#[derive(Clone, Copy, Debug, Default)]
pub struct Document<'a> {
    /// The actor's key.
    pub key: &'a str,
    /// The state's content type, or empty if the actor has no state.
    pub content_type: &'a str,
    /// The message name of a protobuf state.
    pub type_url: &'a str,
    /// The encoded state.
    pub state: &'a [u8],
    /// The tags as a postcard list of pairs, or empty.
    pub tags: &'a [u8],
    /// When the actor was created, in Unix milliseconds, or 0 if that is unknown.
    pub created: i64,
    /// When the state or the tags last changed, in Unix milliseconds, or 0 if that is unknown.
    pub updated: i64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Protobuf,
    Opaque,
}

impl Format {
    pub(crate) fn of(content_type: &str) -> Self {
        match content_type.split(';').next().unwrap_or_default().trim() {
            name if name.eq_ignore_ascii_case(JSON) => Self::Json,
            name if name.eq_ignore_ascii_case(PROTOBUF) => Self::Protobuf,
            _ => Self::Opaque,
        }
    }
}

impl<'a> Document<'a> {
    /// Returns the name of a protobuf state's message. A state without a name has the `declared` one.
    pub(crate) fn message_name(&self, declared: &'a str) -> &'a str {
        self.type_url.rsplit('/').next().filter(|it| !it.is_empty()).unwrap_or(declared)
    }

    pub(crate) fn version(&self) -> Option<u64> {
        self.content_type.split(';').find_map(|it| it.trim().strip_prefix("version=")?.parse().ok())
    }

    fn tag_list(&self) -> Vec<(&'a str, &'a str)> {
        postcard::from_bytes(self.tags).unwrap_or_default()
    }

    pub(crate) fn tags_json(&self) -> String {
        json::object(self.tag_list().into_iter().map(|(name, value)| (name, json::quote(value))))
    }
}

/// Reads one document, and parses its state at most once.
pub(crate) struct Reader<'a> {
    pub document: Document<'a>,
    pub format: Format,
    schema: &'a StateSchema,
    /// The top-level fields of a JSON state.
    fields: OnceCell<Option<json::Fields<'a>>>,
    json: OnceCell<Option<Cow<'a, str>>>,
}

impl<'a> Reader<'a> {
    pub(crate) fn new(document: Document<'a>, schema: &'a StateSchema) -> Self {
        let format = Format::of(document.content_type);
        Self { document, format, schema, fields: OnceCell::new(), json: OnceCell::new() }
    }

    /// Returns true if the state is a protobuf message with this name.
    pub(crate) fn is_message(&self, name: &str) -> bool {
        self.format == Format::Protobuf && self.document.message_name(&self.schema.message) == name
    }

    pub(crate) fn descriptor(&self) -> Option<MessageDescriptor> {
        self.schema.pool.get_message_by_name(self.document.message_name(&self.schema.message))
    }

    /// Returns the state as JSON, or `None` if it is missing, opaque or broken.
    pub(crate) fn state_json(&self) -> Option<&str> {
        let state = self.document.state;
        let convert = || match self.format {
            Format::Json if self.json_fields().is_some() => {
                Some(str::from_utf8(state).ok()?.trim().into())
            }
            Format::Json => json::validate(state).ok().map(Cow::Borrowed),
            Format::Protobuf => {
                let message = DynamicMessage::decode(self.descriptor()?, state).ok()?;
                String::from_utf8(write_message(&message).ok()?).ok().map(Cow::Owned)
            }
            Format::Opaque => None,
        };
        self.json.get_or_init(convert).as_deref()
    }

    fn json_fields(&self) -> Option<&json::Fields<'a>> {
        self.fields.get_or_init(|| json::fields(str::from_utf8(self.document.state).ok()?)).as_ref()
    }

    /// Returns the values of a field, without nulls. Only a list field has more than one.
    pub(crate) fn values(&self, field: &Field) -> Vec<Value> {
        let mut values = self.stored_values(field);
        if let Some(cast) = field.cast {
            values = values.into_iter().filter_map(|it| cast.target().convert(it)).collect();
        }
        values.retain(|it| *it != Value::Null);
        values
    }

    /// Like [`values`](Self::values), but may stop after `count` values.
    pub(crate) fn first_values(&self, field: &Field, count: usize) -> Vec<Value> {
        if let Location::Words(fields) = &field.location {
            let mut terms = BTreeSet::new();
            for text in fields.iter().flat_map(|it| self.texts(it)) {
                text::add_terms(&text, &mut terms, count);
            }
            return terms.into_iter().map(Value::Text).collect();
        }
        let (Location::State { steps, .. }, Format::Json) = (&field.location, self.format) else {
            return self.values(field);
        };
        let target = field.cast.map_or(Type::Any, Cast::target);
        let values = self.json_at(steps).into_iter().map(Value::from_json);
        let values = values.filter_map(|it| target.convert(field.stored_type.convert(it)?));
        values.filter(|it| *it != Value::Null).take(count).collect()
    }

    /// Returns the texts in which a search looks for words. A list of strings needs no `[]`.
    pub(crate) fn texts(&self, location: &Location) -> Vec<String> {
        let mut texts = Vec::new();
        for value in self.stored_values(&Field::at(location.clone(), Type::Any)) {
            match value {
                Value::Other(list) => {
                    let elements = json::elements(&list).into_iter().flatten();
                    texts.extend(elements.filter_map(|it| Value::from_json(it).into_text()));
                }
                single => texts.extend(single.into_text()),
            }
        }
        texts
    }

    /// Like [`values`](Self::values), but separately for each element of the `depth`-th list in the field's path.
    pub(crate) fn values_per_element(&self, field: &Field, depth: usize) -> Vec<Vec<Value>> {
        let elements = match field.wire().filter(|it| self.has_message_of(it)) {
            Some(wire) => wire.read_per_element(self.document.state, depth),
            None => {
                let steps = field.location.steps();
                let lists = steps.iter().enumerate().filter(|it| it.1.each);
                let (outer, inner) =
                    steps.split_at(lists.take(depth).last().map_or(0, |it| it.0 + 1));
                let read = |element| {
                    let mut found = Found::default();
                    collect_within(element, false, inner, &mut found);
                    let values = found.values.into_iter().map(Value::from_json);
                    values.filter_map(|it| field.stored_type.convert(it)).collect()
                };
                self.json_at(outer).into_iter().map(read).collect()
            }
        };
        let target = field.cast.map_or(Type::Any, Cast::target);
        let convert = |values: Vec<Value>| {
            let converted = values.into_iter().filter_map(|it| target.convert(it));
            converted.filter(|it| *it != Value::Null).collect()
        };
        elements.into_iter().map(convert).collect()
    }

    /// Like [`values`](Self::values), but an element of a list that has no value gives null.
    pub(crate) fn values_with_gaps(&self, field: &Field) -> Vec<Value> {
        match field.location.steps().iter().filter(|it| it.each).count() {
            0 => self.values(field),
            depth => {
                let elements = self.values_per_element(field, depth).into_iter();
                elements.map(|mut it| it.pop().unwrap_or(Value::Null)).collect()
            }
        }
    }

    /// Returns the state's own field `_created` or `_updated`. Applications of release 0.1.0 could store and query these
    /// names, so such a field takes precedence over the node's time.
    fn own_time(&self, location: &Location) -> Option<&'a str> {
        let name = match location {
            Location::Created => CREATED,
            Location::Updated => UPDATED,
            _ => return None,
        };
        let fields = (self.format == Format::Json).then(|| self.json_fields())??;
        fields.iter().rfind(|it| it.0 == name).map(|it| it.1)
    }

    fn time(&self, location: &Location, recorded: i64) -> Option<Value> {
        match self.own_time(location) {
            Some(own) => Type::Time.convert(Value::from_json(own)),
            None => (recorded != 0).then(|| Value::Time(i128::from(recorded) * NANOS_PER_MILLI)),
        }
    }

    /// Returns true if an element of a list field is null, lacks the field, or has a value that cannot be converted.
    pub(crate) fn has_null_element(&self, field: &Field, non_null: usize) -> bool {
        let elements = match &field.location {
            Location::State { wire: Some(wire), .. } if self.has_message_of(wire) => {
                wire.find(self.document.state)
            }
            Location::State { steps, .. } => self.find_by_name(field, steps),
            _ => return false,
        };
        elements.has_gap || elements.values.len() > non_null
    }

    fn find_by_name(&self, field: &Field, steps: &[Step]) -> Found<Value> {
        match self.format {
            Format::Protobuf => self.find_in_other_message(field).unwrap_or_default(),
            _ => self.find_json(steps).map(Value::from_json),
        }
    }

    fn stored_values(&self, field: &Field) -> Vec<Value> {
        let steps = match &field.location {
            Location::Key => return vec![Value::Text(self.document.key.to_owned())],
            Location::AllTags => return vec![Value::Other(self.document.tags_json())],
            Location::Created => {
                return Vec::from_iter(self.time(&field.location, self.document.created));
            }
            Location::Updated => {
                return Vec::from_iter(self.time(&field.location, self.document.updated));
            }
            Location::Words(_) => return self.first_values(field, usize::MAX),
            Location::Tag(name) => {
                let tag = self.document.tag_list().into_iter().rfind(|it| it.0 == name);
                return Vec::from_iter(tag.map(|it| Value::Text(it.1.to_owned())));
            }
            Location::State { wire: Some(wire), .. } if self.has_message_of(wire) => {
                return wire.read(self.document.state);
            }
            Location::State { steps, .. } => steps,
        };
        let by_name = self.find_by_name(field, steps).values;
        by_name.into_iter().filter_map(|it| field.stored_type.convert(it)).collect()
    }

    fn has_message_of(&self, wire: &WirePath) -> bool {
        self.format == Format::Protobuf && self.document.message_name(&wire.message) == wire.message
    }

    /// Returns the field that has the same path in the stored message.
    fn counterpart(&self, field: &Field) -> Option<Field> {
        Field::in_message(&self.descriptor()?, &field.path()).ok()
    }

    fn find_in_other_message(&self, field: &Field) -> Option<Found<Value>> {
        let counterpart = self.counterpart(field)?;
        Some(
            counterpart
                .wire()?
                .find(self.document.state)
                .map(|it| counterpart.stored_type.present(it)),
        )
    }

    /// Returns a field as JSON, as it is stored: a type from an index does not apply.
    pub(crate) fn column(&self, field: &Field) -> String {
        if let Some(own) = self.own_time(&field.location) {
            return own.to_owned();
        }
        let is_protobuf = self.format == Format::Protobuf;
        let mut texts: Vec<String> = match &field.location {
            // The state is another message than the one that the field was resolved in, so resolve the path again.
            Location::State { wire, .. }
                if is_protobuf && !wire.as_ref().is_some_and(|it| self.has_message_of(it)) =>
            {
                let own = self
                    .counterpart(field)
                    .filter(|it| it.wire().is_some_and(|it| self.has_message_of(it)));
                return own.map_or_else(|| "null".to_owned(), |own| self.column(&own));
            }
            Location::State { steps, .. }
                if matches!(field.stored_type, Type::Any | Type::Composite) =>
            {
                self.json_at(steps).into_iter().map(str::to_owned).collect()
            }
            _ => self
                .stored_values(field)
                .into_iter()
                .map(|it| field.stored_type.present(it).to_json())
                .collect(),
        };
        if field.location.steps().iter().any(|it| it.each) {
            return format!("[{}]", texts.join(","));
        }
        texts.pop().unwrap_or_else(|| "null".to_owned())
    }

    fn json_at(&self, steps: &[Step]) -> Vec<&str> {
        self.find_json(steps).values
    }

    fn find_json(&self, steps: &[Step]) -> Found<&str> {
        let mut values = Found::default();
        if let Some((root, rest)) = steps.split_first().filter(|it| it.0.name == STATE) {
            self.state_json().inspect(|state| collect_within(state, root.each, rest, &mut values));
        } else if self.format == Format::Json {
            self.json_fields().inspect(|fields| collect(fields, steps, &mut values));
        } else if let Some(fields) = self.state_json().and_then(json::fields) {
            collect(&fields, steps, &mut values);
        }
        values
    }
}

fn collect<'a>(fields: &json::Fields<'a>, steps: &[Step], found: &mut Found<&'a str>) {
    let Some((step, rest)) = steps.split_first() else { return };
    let find_field = |name: &str| fields.iter().rfind(|it| it.0 == name);
    match find_field(&step.json_name).or_else(|| find_field(&step.name)) {
        Some(&(_, value)) => collect_within(value, step.each, rest, found),
        None => found.has_gap = true,
    }
}

fn collect_within<'a>(value: &'a str, each: bool, rest: &[Step], found: &mut Found<&'a str>) {
    let mut visit = |value: &'a str| {
        if rest.is_empty() {
            found.values.push(value);
        } else if let Some(inner) = json::fields(value) {
            collect(&inner, rest, found);
        } else {
            found.has_gap = true;
        }
    };
    if !each {
        return visit(value);
    }
    let mut elements = json::elements(value).into_iter().flatten().peekable();
    let is_empty = elements.peek().is_none();
    elements.for_each(visit);
    found.has_gap |= is_empty;
}
