//! Rewrites a file's edition features as the equivalent proto2 or proto3 labels and options.

use std::collections::HashSet;

use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage, Syntax, Value};
use prost_types::{
    OneofDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

use super::{
    Features, Presence,
    tree::{children, features_of, is_map_entry, is_repeated, text, type_of},
};

pub(super) fn file(file: &mut DynamicMessage, syntax: Syntax) {
    file.clear_field_by_name("edition");
    match syntax {
        Syntax::Proto2 => file.clear_field_by_name("syntax"),
        Syntax::Proto3 => file.set_field_by_name("syntax", Value::String("proto3".to_owned())),
    }
    scope(file, Features::EDITION_2023, syntax);
    remove_features(file);
}

/// Rewrites a file or message.
fn scope(node: &mut DynamicMessage, inherited: Features, syntax: Syntax) {
    if is_map_entry(node) {
        return;
    }
    let features = features_of(node, inherited);
    for list in ["message_type", "nested_type"] {
        children(node, list).for_each(|inner| scope(inner, features, syntax));
    }
    for list in ["field", "extension"] {
        children(node, list).for_each(|item| field(item, features, syntax));
    }
    if syntax == Syntax::Proto3 {
        mark_optional(node, features);
    }
}

fn field(field: &mut DynamicMessage, inherited: Features, syntax: Syntax) {
    let features = features_of(field, inherited);
    if is_repeated(field) {
        let packable =
            !matches!(type_of(field), Type::String | Type::Bytes | Type::Message | Type::Group);
        if packable
            && features.packed != (syntax == Syntax::Proto3)
            && let Some(Value::Message(options)) = field.get_field_by_name_mut("options")
        {
            options.set_field_by_name("packed", Value::Bool(features.packed));
        }
    } else if features.presence == Presence::Required {
        field.set_field_by_name("label", Value::EnumNumber(Label::Required.into()));
    }
}

/// Expresses explicit presence in proto3: marks each such field `optional` and adds its synthetic oneof after the real
/// oneofs.
fn mark_optional(message: &mut DynamicMessage, inherited: Features) {
    let mut used_names = HashSet::new();
    for list in ["field", "extension", "oneof_decl", "nested_type", "enum_type"] {
        for item in children(message, list) {
            used_names.insert(text(item, "name"));
            used_names.extend(children(item, "value").map(|value| text(value, "name")));
        }
    }
    let real = children(message, "oneof_decl").count();
    let mut oneofs = Vec::new();
    // Use one counter for the whole message. Restarting it for each field would take quadratic time if many names are
    // equal.
    let mut clashes = 0_u64;
    for field in children(message, "field") {
        if is_repeated(field)
            || field.has_field_by_name("oneof_index")
            || type_of(field) == Type::Message
            || features_of(field, inherited).presence != Presence::Explicit
        {
            continue;
        }
        let mut name = format!("_{}", text(field, "name"));
        while !used_names.insert(name.clone()) {
            clashes += 1;
            name = format!("_{clashes}");
        }
        let index = i32::try_from(real + oneofs.len()).unwrap_or(i32::MAX);
        field.set_field_by_name("oneof_index", Value::I32(index));
        field.set_field_by_name("proto3_optional", Value::Bool(true));
        let oneof = OneofDescriptorProto { name: Some(name), options: None };
        oneofs.push(Value::Message(oneof.transcode_to_dynamic()));
    }
    if let Some(Value::List(list)) = message.get_field_by_name_mut("oneof_decl") {
        list.extend(oneofs);
    }
}

/// Removes the `features` options, which compilers reject in files without an edition.
fn remove_features(node: &mut DynamicMessage) {
    let mut emptied = false;
    for (_, value) in node.fields_mut() {
        match value {
            Value::Message(options) if options.has_field_by_name("features") => {
                options.clear_field_by_name("features");
                emptied = options.encoded_len() == 0;
            }
            Value::List(items) => {
                items.iter_mut().filter_map(Value::as_message_mut).for_each(remove_features);
            }
            _ => {}
        }
    }
    if emptied {
        node.clear_field_by_name("options");
    }
}
