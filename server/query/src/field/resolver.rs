//! Finds the field numbers of a path in a protobuf message.

use callboard_schema::json::WellKnown;
use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::{Step, field_named, kind_type, leaf, leaf_type, unknown_field};
use crate::{
    error::excerpt,
    syntax::Segment,
    value::{Type, Value},
    wire::{Hop, Leaf, WirePath},
};

/// Follows a path through message descriptors.
pub(super) struct Resolver {
    hops: Vec<Hop>,
    kind: Kind,
    /// The current field, if it is a map or a list without `[]`.
    collection: Option<FieldDescriptor>,
    has_default: bool,
}

impl Resolver {
    pub(super) fn new(root: &MessageDescriptor) -> Self {
        let kind = Kind::Message(root.clone());
        Self { hops: Vec::new(), kind, collection: None, has_default: false }
    }

    /// Moves to the message field or map entry that `segment` names. Returns the step that finds the same value in JSON.
    pub(super) fn enter(&mut self, segment: &Segment) -> Result<Step, String> {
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

    pub(super) fn enter_elements(&mut self, name: &str) -> Result<(), String> {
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

    pub(super) fn finish(mut self, root: &MessageDescriptor) -> (WirePath, Type) {
        self.enter_well_known(WellKnown::Wrapper, "value");
        let leaf = if self.collection.is_some() { Leaf::Composite } else { leaf(&self.kind) };
        let stored_type =
            if self.collection.is_some() { Type::Composite } else { kind_type(&self.kind) };
        let message = root.full_name().to_owned();
        (WirePath { message, hops: self.hops, leaf, has_default: self.has_default }, stored_type)
    }
}
