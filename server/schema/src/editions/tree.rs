//! Accessors for descriptors that are decoded as dynamic messages, the only representation that preserves both features
//! and custom options. The decoder has already limited their depth.

use prost_reflect::{DynamicMessage, Value};
use prost_types::field_descriptor_proto::{Label, Type};

use super::Features;

/// Returns the declarations in the repeated field `list` of `node`. Empty if there is no such field.
pub(super) fn children<'a>(
    node: &'a mut DynamicMessage,
    list: &str,
) -> impl Iterator<Item = &'a mut DynamicMessage> {
    let items = node.get_field_by_name_mut(list).and_then(Value::as_list_mut);
    items.into_iter().flatten().filter_map(Value::as_message_mut)
}

pub(super) fn text(node: &DynamicMessage, field: &str) -> String {
    node.get_field_by_name(field)
        .and_then(|value| value.as_str().map(str::to_owned))
        .unwrap_or_default()
}

fn number(node: &DynamicMessage, field: &str) -> Option<i32> {
    node.get_field_by_name(field).filter(|_| node.has_field_by_name(field))?.as_enum_number()
}

/// Returns a field's type. A field that has only a type name is treated as a message.
pub(super) fn type_of(field: &DynamicMessage) -> Type {
    number(field, "type").and_then(|number| Type::try_from(number).ok()).unwrap_or(Type::Message)
}

pub(super) fn is_repeated(field: &DynamicMessage) -> bool {
    number(field, "label") == Some(Label::Repeated.into())
}

pub(super) fn is_map_entry(node: &DynamicMessage) -> bool {
    let options = node.get_field_by_name("options");
    options.and_then(|options| options.as_message()?.get_field_by_name("map_entry")?.as_bool())
        == Some(true)
}

pub(super) fn features_of(node: &DynamicMessage, inherited: Features) -> Features {
    let options = node.get_field_by_name("options");
    options.as_deref().and_then(Value::as_message).map_or(inherited, |own| inherited.with(own))
}
