//! Resolves the path of a field against the schema of a state.
//!
//! [`Location`] and [`Cast`] are stored in index layouts. Variants may be appended, but not changed or reordered.

use callboard_schema::json::WellKnown;
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde::{Deserialize, Serialize};

use crate::{
    error::excerpt,
    syntax::{KEY, Path, STATE, Segment, TAGS},
    value::{Type, Value},
    wire::{Hop, Leaf, WirePath},
};

/// The number of a message's fields that an error lists.
const FIELDS_SHOWN_MAX: usize = 30;

/// The declared form of a type's states.
#[derive(Clone, Debug, Default)]
pub struct StateSchema {
    /// The type's descriptors. The pool may be empty.
    pub pool: DescriptorPool,
    /// The full name of the state message, or empty for JSON.
    pub message: String,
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
}

/// A resolved field. Equal fields have equal values in every document.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub location: Location,
    pub cast: Option<Cast>,
    /// The type before the cast.
    pub stored_type: Type,
}

impl PartialEq for Field {
    fn eq(&self, other: &Self) -> bool {
        self.location == other.location && self.cast == other.cast
    }
}

impl StateSchema {
    pub(crate) fn descriptor(&self) -> Option<MessageDescriptor> {
        self.pool.get_message_by_name(&self.message)
    }

    pub(crate) fn resolve(&self, path: &Path) -> Result<Field, String> {
        let make_field = |location, stored_type| Ok(Field { location, cast: None, stored_type });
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
            // `_state.price` must be the same field as `price`, so that it uses the same indexes.
            [(STATE, false), (name, _), ..] if ![KEY, STATE, TAGS].contains(&name) => {
                self.resolve(&Path { segments: path.segments[1..].to_vec(), at: path.at })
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
        }
    }

    pub(crate) fn target(self) -> Type {
        match self {
            Self::Number => Type::Number,
            Self::Timestamp => Type::Time,
            Self::String => Type::Text,
        }
    }
}

impl Field {
    pub(crate) const KEY: Self =
        Self { location: Location::Key, cast: None, stored_type: Type::Text };

    pub(crate) fn in_json(steps: Vec<Step>) -> Self {
        Self { location: Location::State { steps, wire: None }, cast: None, stored_type: Type::Any }
    }

    pub(crate) fn in_message(message: &MessageDescriptor, path: &Path) -> Result<Self, String> {
        let mut resolver = Resolver {
            hops: Vec::new(),
            kind: Kind::Message(message.clone()),
            collection: None,
            has_default: false,
        };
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
        Ok(Self { location: Location::State { steps, wire: Some(wire) }, cast: None, stored_type })
    }

    /// Restores a field of a stored layout. Only the names of enum values come from the schema.
    pub(crate) fn restore(location: Location, cast: Option<Cast>, schema: &StateSchema) -> Self {
        let mut field = Self { location, cast, stored_type: Type::Any };
        if let Some(wire) = field.wire() {
            field.stored_type = match schema.resolve(&field.path()) {
                Ok(current) if current.location == field.location => current.stored_type,
                _ => leaf_type(wire.leaf),
            };
        }
        field
    }

    pub(crate) fn value_type(&self) -> Type {
        self.cast.map_or_else(|| self.stored_type.clone(), Cast::target)
    }

    pub(crate) fn wire(&self) -> Option<&WirePath> {
        match &self.location {
            Location::State { wire, .. } => wire.as_ref(),
            _ => None,
        }
    }

    /// Returns true if the field can have several values.
    pub(crate) fn is_list(&self) -> bool {
        matches!(&self.location, Location::State { steps, .. } if steps.iter().any(|it| it.each))
    }

    pub(crate) fn path(&self) -> Path {
        match &self.location {
            Location::Key => Path::of([KEY]),
            Location::Tag(name) => Path::of([TAGS, name]),
            Location::AllTags => Path::of([TAGS]),
            Location::State { steps, .. } => {
                let segments =
                    steps.iter().map(|it| Segment { name: it.name.clone(), each: it.each });
                Path { segments: segments.collect(), at: 0 }
            }
        }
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

/// Follows a path through message descriptors.
struct Resolver {
    hops: Vec<Hop>,
    kind: Kind,
    /// The current field, if it is a map or a list without `[]`.
    collection: Option<FieldDescriptor>,
    has_default: bool,
}

impl Resolver {
    /// Moves to the message field or map entry that `segment` names. Returns the step that finds the same value in JSON.
    fn enter(&mut self, segment: &Segment) -> Result<Step, String> {
        let name = &segment.name;
        self.enter_well_known(WellKnown::Value, "struct_value");
        self.enter_well_known(WellKnown::Struct, "fields");
        let step = match (self.collection.take(), self.kind.clone()) {
            (Some(map), Kind::Message(entry)) if map.is_map() => {
                let key_leaf = leaf(&entry.map_entry_key_field().kind());
                // Keys are compared as text. A round trip through the key's type validates and normalizes it: "007" is 7.
                let typed_key = leaf_type(key_leaf).convert(Value::Text(name.clone()));
                let Some(Value::Text(key)) = typed_key.and_then(|it| Type::Text.convert(it)) else {
                    return Err(format!(
                        "{:?} cannot be a key of the map {}",
                        excerpt(name),
                        map.name()
                    ));
                };
                // The last hop leads to the whole map. Replace it with a hop to one entry.
                self.hops.pop();
                self.hops.push(Hop::Entry { number: map.number(), key_leaf, key });
                self.enter_field(&entry.map_entry_value_field());
                self.has_default = true;
                Step::verbatim(segment)
            }
            (Some(list), _) => {
                return Err(format!("{0} is a list; write {0}[].{1}", list.name(), excerpt(name)));
            }
            (None, Kind::Message(message)) => {
                let field =
                    field_named(&message, name).ok_or_else(|| unknown_field(&message, name))?;
                self.enter_field(&field);
                Step::of(&field, segment.each)
            }
            (None, _) => {
                return Err(format!(
                    "the field before {:?} is not a message or a map",
                    excerpt(name)
                ));
            }
        };
        Ok(step)
    }

    fn enter_elements(&mut self, name: &str) -> Result<(), String> {
        self.enter_well_known(WellKnown::Value, "list_value");
        self.enter_well_known(WellKnown::ListValue, "values");
        let list = self.collection.take().filter(FieldDescriptor::is_list);
        let list = list.ok_or_else(|| {
            format!("{} is not a list; to search within a string, use LIKE", excerpt(name))
        })?;
        self.hops.pop();
        self.hops.push(Hop::Each(list.number()));
        Ok(())
    }

    fn enter_field(&mut self, field: &FieldDescriptor) {
        self.hops.push(Hop::Field(field.number()));
        self.kind = field.kind();
        self.collection = (field.is_list() || field.is_map()).then(|| field.clone());
        self.has_default = !field.supports_presence();
    }

    /// Enters a field that ProtoJSON does not show, if the current message has this type.
    fn enter_well_known(&mut self, expected: WellKnown, name: &str) {
        let message = self.kind.as_message().filter(|it| WellKnown::of(it) == Some(expected));
        if self.collection.is_none()
            && let Some(field) = message.and_then(|it| it.get_field_by_name(name))
        {
            self.enter_field(&field);
        }
    }

    fn finish(mut self, root: &MessageDescriptor) -> (WirePath, Type) {
        self.enter_well_known(WellKnown::Wrapper, "value");
        let leaf = if self.collection.is_some() { Leaf::Composite } else { leaf(&self.kind) };
        let stored_type =
            if self.collection.is_some() { Type::Composite } else { kind_type(&self.kind) };
        let message = root.full_name().to_owned();
        (WirePath { message, hops: self.hops, leaf, has_default: self.has_default }, stored_type)
    }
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
