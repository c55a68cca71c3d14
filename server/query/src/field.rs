//! Resolves the path of a field against the schema of a state.
//!
//! [`Location`] and [`Cast`] are stored in index layouts. Variants may be appended, but not changed or reordered.

mod resolver;

use callboard_schema::json::WellKnown;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde::{Deserialize, Serialize};

use crate::{
    error::excerpt,
    syntax::{CREATED, KEY, Path, SCORE, STATE, Segment, TAGS, UPDATED},
    value::{Type, Value, calendar::Buckets},
    wire::{Leaf, WirePath},
};
use resolver::Resolver;

/// The number of a message's fields that an error lists.
const FIELDS_SHOWN_MAX: usize = 30;

/// The declared form of a type's states.
#[derive(Clone, Debug, Default)]
pub struct StateSchema {
    /// The type's descriptors. The pool may be empty.
    pub pool: DescriptorPool,
    /// The full name of the state message, or empty for JSON.
    pub message: String,
    /// The name of a JSON state's field that holds a message as ProtoJSON, and that message.
    pub embedded: Option<(&'static str, MessageDescriptor)>,
}

/// Where the values of a field are found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Location {
    Key,
    Tag(String),
    AllTags,
    /// A field of the state. States that are not the message of `wire` are read by `steps`.
    State {
        steps: Vec<Step>,
        wire: Option<WirePath>,
    },
    Created,
    Updated,
    /// The distinct words of these fields, as a list. Only indexes have this location.
    Words(Vec<Location>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Step {
    pub name: String,
    /// The JSON name of a protobuf field, and otherwise equal to `name`.
    pub json_name: String,
    pub each: bool,
}

/// A type that an index declares for a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Cast {
    Number,
    Timestamp,
    String,
    Nocase,
}

/// How a query computes a value that is not simply stored in the actor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Derived {
    /// The relevance of a search result. The field's location has no meaning.
    Score,
    /// The start of the bucket that contains the field's value.
    Bucket(Buckets),
    /// The field belongs to the actors that the join at this position finds. With `is_list`, there can be several.
    Lookup { join: usize, is_list: bool },
}

/// A resolved field. Equal fields have equal values in every document.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub location: Location,
    pub cast: Option<Cast>,
    /// The type before the cast.
    pub stored_type: Type,
    pub derived: Option<Derived>,
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.location == other.location && self.cast == other.cast && self.derived == other.derived
    }
}

impl StateSchema {
    pub(crate) fn descriptor(&self) -> Option<MessageDescriptor> {
        self.pool.get_message_by_name(&self.message)
    }

    /// Returns true if the state is a message with this field.
    pub(crate) fn has_field(&self, name: &str) -> bool {
        self.descriptor().is_some_and(|it| field_named(&it, name).is_some())
    }

    /// Fails if a path of a JSON state starts with an unquoted `_`, and is none of the node's names. Such a name is
    /// probably a mistake, which would otherwise be null for every actor.
    pub(crate) fn check_name(&self, path: &Path, field: &Field) -> Result<(), String> {
        let is_in_state = matches!(field.location, Location::State { .. });
        if !is_in_state || path.is_quoted || !path.has_underscore() || !self.message.is_empty() {
            return Ok(());
        }
        let name = excerpt(path.first_name());
        if name == SCORE {
            return Err(format!("{path} exists only in the result of a search"));
        }
        Err(format!(
            "{path} is unknown; the names that start with _ are _key, _state, _tags, _created, _updated and \
             _score. If the state has such a field, write `{name}` in backticks"
        ))
    }

    pub(crate) fn resolve(&self, path: &Path) -> Result<Field, String> {
        let make_field = |location, stored_type| Ok(Field::at(location, stored_type));
        let segments: Vec<_> = path.segments.iter().map(|it| (it.name.as_str(), it.each)).collect();
        match segments[..] {
            [(KEY, false)] => Ok(Field::KEY),
            [(TAGS, false)] => make_field(Location::AllTags, Type::Composite),
            [(TAGS, false), (name, false)] => {
                make_field(Location::Tag(name.to_owned()), Type::Text)
            }
            [(KEY | TAGS, _), ..] => {
                Err("_key and _tags.NAME are strings without fields or elements; \
                 if a tag's name has a dot, put the name in `backticks`"
                    .to_owned())
            }
            [(name @ (CREATED | UPDATED), false)] if !path.is_quoted && !self.has_field(name) => {
                let location = if name == CREATED { Location::Created } else { Location::Updated };
                make_field(location, Type::Time)
            }
            // `_state.price` must be the same field as `price`, so that it uses the same indexes.
            [(STATE, false), (name, _), ..] if ![KEY, STATE, TAGS].contains(&name) => {
                self.resolve(&Path {
                    segments: path.segments[1..].to_vec(),
                    at: path.at,
                    is_quoted: true,
                })
            }
            [(name, false), _, ..]
                if let Some((_, message)) = self.embedded.as_ref().filter(|it| it.0 == name) =>
            {
                Field::in_embedded(message, path)
            }
            _ if self.message.is_empty() => {
                Ok(Field::in_json(path.segments.iter().map(Step::verbatim).collect()))
            }
            _ => match self.descriptor() {
                Some(message) => Field::in_message(&message, path),
                None => Err(format!(
                    "the state message {} is not among the registered descriptors",
                    self.message
                )),
            },
        }
    }
}

impl Step {
    fn verbatim(segment: &Segment) -> Self {
        Self { name: segment.name.clone(), json_name: segment.name.clone(), each: segment.each }
    }

    pub(crate) fn of(field: &FieldDescriptor, each: bool) -> Self {
        Self { name: field.name().to_owned(), json_name: field.json_name().to_owned(), each }
    }

    pub(crate) fn is_named(&self, name: &str) -> bool {
        self.name == name || self.json_name == name
    }
}

impl Cast {
    pub(crate) fn keyword(self) -> &'static str {
        match self {
            Self::Number => "number",
            Self::Timestamp => "timestamp",
            Self::String => "string",
            Self::Nocase => "nocase",
        }
    }

    pub(crate) fn noun(self) -> &'static str {
        if self == Self::Nocase { "case-insensitive string" } else { self.keyword() }
    }

    pub(crate) fn target(self) -> Type {
        match self {
            Self::Number => Type::Number,
            Self::Timestamp => Type::Time,
            Self::String => Type::Text,
            Self::Nocase => Type::FoldedText,
        }
    }
}

impl Location {
    /// Returns the fields that are read for this location.
    pub(crate) fn sources(&self) -> &[Self] {
        match self {
            Self::Words(fields) => fields,
            other => std::slice::from_ref(other),
        }
    }

    /// Returns the names that lead to a field of the state, and nothing for other locations.
    pub(crate) fn steps(&self) -> &[Step] {
        match self {
            Self::State { steps, .. } => steps,
            _ => &[],
        }
    }

    /// Returns the path that resolves to this location. For words, it is that of their first field.
    pub(crate) fn path(&self) -> Path {
        match self {
            Self::Key => Path::of([KEY]),
            Self::Tag(name) => Path::of([TAGS, name]),
            Self::AllTags => Path::of([TAGS]),
            Self::Created => Path { is_quoted: false, ..Path::of([CREATED]) },
            Self::Updated => Path { is_quoted: false, ..Path::of([UPDATED]) },
            Self::Words(fields) => fields.first().unwrap_or(&Self::Key).path(),
            Self::State { steps, .. } => {
                let segments =
                    steps.iter().map(|it| Segment { name: it.name.clone(), each: it.each });
                Path { segments: segments.collect(), at: 0, is_quoted: true }
            }
        }
    }
}

impl Field {
    pub(crate) const KEY: Self = Self::at(Location::Key, Type::Text);

    pub(crate) const fn at(location: Location, stored_type: Type) -> Self {
        Self { location, cast: None, stored_type, derived: None }
    }

    pub(crate) fn score() -> Self {
        Self { derived: Some(Derived::Score), ..Self::at(Location::Key, Type::Number) }
    }

    pub(crate) fn in_json(steps: Vec<Step>) -> Self {
        Self::at(Location::State { steps, wire: None }, Type::Any)
    }

    pub(crate) fn in_message(message: &MessageDescriptor, path: &Path) -> Result<Self, String> {
        let mut resolver = Resolver::new(message);
        let steps = path.segments.iter().enumerate().map(|(position, segment)| {
            let is_root = position == 0 && segment.name == STATE;
            let step = if is_root { Step::verbatim(segment) } else { resolver.enter(segment)? };
            if segment.each {
                resolver.enter_elements(&segment.name)?;
            }
            Ok(step)
        });
        let steps = steps.collect::<Result<_, String>>()?;
        let (wire, stored_type) = resolver.finish(message);
        Ok(Self::at(Location::State { steps, wire: Some(wire) }, stored_type))
    }

    /// Resolves a path whose first segment leads to the ProtoJSON of `message`.
    fn in_embedded(message: &MessageDescriptor, path: &Path) -> Result<Self, String> {
        let rest = Path { segments: path.segments[1..].to_vec(), at: path.at, is_quoted: true };
        let inner = Self::in_message(message, &rest)?;
        let steps = [&[Step::verbatim(&path.segments[0])], inner.location.steps()].concat();
        Ok(Self { stored_type: inner.stored_type, ..Self::in_json(steps) })
    }

    /// Restores a field of a stored layout. Only the names of enum values come from the schema.
    pub(crate) fn restore(location: Location, cast: Option<Cast>, schema: &StateSchema) -> Self {
        let mut field = Self { cast, ..Self::at(location, Type::Any) };
        if let Some(wire) = field.wire() {
            field.stored_type = match schema.resolve(&field.path()) {
                Ok(current) if current.location == field.location => current.stored_type,
                _ => leaf_type(wire.leaf),
            };
        }
        field
    }

    pub(crate) fn value_type(&self) -> Type {
        match self.derived {
            Some(Derived::Bucket(_)) => Type::Time,
            _ => self.cast.map_or_else(|| self.stored_type.clone(), Cast::target),
        }
    }

    /// Converts one of the field's values to the form that callers see.
    pub(crate) fn present(&self, value: Value) -> Value {
        match &self.derived {
            Some(Derived::Bucket(buckets)) => buckets.present(value),
            _ => self.value_type().present(value),
        }
    }

    /// Returns the position of the join that the field belongs to.
    pub(crate) fn join(&self) -> Option<usize> {
        match self.derived {
            Some(Derived::Lookup { join, .. }) => Some(join),
            _ => None,
        }
    }

    /// Returns true if the values of `stored` are this field's values, or are all that is needed to compute them.
    pub(crate) fn is_read_from(&self, stored: &Self) -> bool {
        matches!(self.derived, None | Some(Derived::Bucket(_)))
            && self.location == stored.location
            && self.cast == stored.cast
    }

    pub(crate) fn is_words(&self) -> bool {
        matches!(self.location, Location::Words(_))
    }

    pub(crate) fn wire(&self) -> Option<&WirePath> {
        match &self.location {
            Location::State { wire, .. } => wire.as_ref(),
            _ => None,
        }
    }

    /// Returns true if the field can have several values.
    pub(crate) fn is_list(&self) -> bool {
        self.is_words()
            || self.location.steps().iter().any(|it| it.each)
            || matches!(self.derived, Some(Derived::Lookup { is_list: true, .. }))
    }

    pub(crate) fn path(&self) -> Path {
        self.location.path()
    }

    /// Fails if the field cannot contain words.
    pub(crate) fn require_text(&self) -> Result<(), String> {
        self.require_comparable()?;
        if matches!(self.stored_type, Type::Any | Type::Text) {
            return Ok(());
        }
        Err(format!("{} is {}, which has no words", self.path(), self.stored_type.describe()))
    }

    /// Fails if the field's values have no order.
    pub(crate) fn require_comparable(&self) -> Result<(), String> {
        if self.stored_type != Type::Composite {
            return Ok(());
        }
        let path = self.path();
        Err(format!(
            "{path} is a message, a map or a list; name one of its fields, or write {path}[] for a list's elements"
        ))
    }
}

pub(crate) fn field_named(message: &MessageDescriptor, name: &str) -> Option<FieldDescriptor> {
    message.get_field_by_name(name).or_else(|| message.get_field_by_json_name(name))
}

pub(crate) fn unknown_field(message: &MessageDescriptor, name: &str) -> String {
    let names: Vec<_> =
        message.fields().take(FIELDS_SHOWN_MAX).map(|it| it.name().to_owned()).collect();
    format!(
        "{} has no field {:?}; its fields are [{}]",
        message.full_name(),
        excerpt(name),
        names.join(", ")
    )
}

/// Returns the kind of a wrapper's value, and any other kind unchanged.
pub(crate) fn unwrapped(kind: &Kind) -> Kind {
    let wrapper = kind.as_message().filter(|it| WellKnown::of(it) == Some(WellKnown::Wrapper));
    wrapper.and_then(|it| it.get_field(1)).map_or_else(|| kind.clone(), |it| it.kind())
}

pub(crate) fn kind_type(kind: &Kind) -> Type {
    match kind {
        Kind::Enum(names) => Type::Enum(names.clone()),
        other => leaf_type(leaf(other)),
    }
}

fn leaf(kind: &Kind) -> Leaf {
    match kind {
        Kind::Bool => Leaf::Bool,
        Kind::Int32 => Leaf::Int32,
        Kind::Int64 => Leaf::Int64,
        Kind::Uint32 | Kind::Uint64 => Leaf::Unsigned,
        Kind::Sint32 | Kind::Sint64 => Leaf::ZigZag,
        Kind::Fixed32 => Leaf::Fixed32,
        Kind::Fixed64 => Leaf::Fixed64,
        Kind::Sfixed32 => Leaf::SignedFixed32,
        Kind::Sfixed64 => Leaf::SignedFixed64,
        Kind::Float => Leaf::Float,
        Kind::Double => Leaf::Double,
        Kind::Enum(_) => Leaf::Enum,
        Kind::String => Leaf::String,
        Kind::Bytes => Leaf::Bytes,
        Kind::Message(message) => match WellKnown::of(message) {
            Some(WellKnown::Timestamp) => Leaf::Timestamp,
            Some(WellKnown::Duration) => Leaf::Duration,
            Some(WellKnown::Value) => Leaf::Dynamic,
            _ => Leaf::Composite,
        },
    }
}

fn leaf_type(leaf: Leaf) -> Type {
    match leaf {
        Leaf::Bool => Type::Bool,
        Leaf::String => Type::Text,
        Leaf::Bytes => Type::Bytes,
        Leaf::Timestamp => Type::Time,
        Leaf::Duration => Type::Duration,
        Leaf::Dynamic => Type::Any,
        Leaf::Composite => Type::Composite,
        _ => Type::Number,
    }
}
