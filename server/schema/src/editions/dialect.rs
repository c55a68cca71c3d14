//! Decides whether each file that uses an edition is converted to proto3 or to proto2.

use std::{
    collections::{HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use prost::Message;
use prost_reflect::{DynamicMessage, Syntax};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, field_descriptor_proto::Type,
};

use super::{
    Error, Features, Presence, RawSet, SYNTAX,
    tree::{children, features_of, is_map_entry, is_repeated, text, type_of},
};

/// Returns the target syntax of each file in the set. `editions` lists the files that use an edition, with their
/// indexes in the set.
pub(super) fn choose(
    set: &RawSet,
    editions: &mut [(usize, DynamicMessage)],
) -> Result<Vec<Syntax>, Error> {
    let mut declared = Vec::new();
    let mut proto2 = Vec::new();
    for (index, bytes) in set.file.iter().enumerate() {
        let file = FileDescriptorProto::decode(bytes.as_slice())?;
        if !matches!(file.syntax(), "proto3" | SYNTAX) {
            proto2.push(index);
        }
        let mut enums = Vec::new();
        add_enums(Name::ROOT.join(file.package()), &file.enum_type, &file.message_type, &mut enums);
        declared.push(enums);
    }
    let mut users: HashMap<Name, Vec<usize>> = HashMap::new();
    for (index, file) in editions {
        let mut usage = FileUsage::default();
        usage.scope(file, Features::EDITION_2023);
        if let Some(field) = usage.delimited {
            return Err(Error::Delimited { file: text(file, "name"), field });
        }
        proto2.extend(usage.needs_proto2.then_some(*index));
        usage.enums.into_iter().for_each(|name| users.entry(name).or_default().push(*index));
    }
    // A proto3 file may not use a proto2 enum, so every file that uses one becomes proto2 too.
    let mut dialects = vec![Syntax::Proto3; set.file.len()];
    while let Some(index) = proto2.pop() {
        dialects[index] = Syntax::Proto2;
        proto2.extend(declared[index].drain(..).filter_map(|name| users.remove(&name)).flatten());
    }
    Ok(dialects)
}

/// The hash of a full name. Storing text would copy a long package name for each of its enums. A collision is harmless:
/// it only makes a file proto2 unnecessarily.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Name(u64);

impl Name {
    const ROOT: Name = Name(0);

    fn join(self, path: &str) -> Name {
        path.split('.').filter(|part| !part.is_empty()).fold(self, |scope, part| {
            let mut hasher = DefaultHasher::new();
            (scope, part).hash(&mut hasher);
            Name(hasher.finish())
        })
    }
}

fn add_enums(
    scope: Name,
    enums: &[EnumDescriptorProto],
    messages: &[DescriptorProto],
    found: &mut Vec<Name>,
) {
    found.extend(enums.iter().map(|item| scope.join(item.name())));
    for message in messages {
        add_enums(scope.join(message.name()), &message.enum_type, &message.nested_type, found);
    }
}

/// The features and enums that one file uses.
#[derive(Default)]
struct FileUsage {
    needs_proto2: bool,
    enums: HashSet<Name>,
    /// The name of a field that uses the delimited (group) encoding.
    delimited: Option<String>,
}

impl FileUsage {
    /// Records the features that a file or message uses, recursively.
    fn scope(&mut self, node: &mut DynamicMessage, inherited: Features) {
        let features = features_of(node, inherited);
        self.needs_proto2 |= features.legacy_json || node.has_field_by_name("extension_range");
        for item in children(node, "enum_type") {
            let item_features = features_of(item, features);
            self.needs_proto2 |= item_features.closed || item_features.legacy_json;
        }
        let mut entries = HashSet::new();
        for list in ["message_type", "nested_type"] {
            for inner in children(node, list) {
                entries.extend(is_map_entry(inner).then(|| text(inner, "name")));
                self.scope(inner, features);
            }
        }
        let is_entry = is_map_entry(node);
        let mut names = HashSet::new();
        for field in children(node, "field") {
            // In proto3, the reflection library rejects field names that differ only in case and underscores.
            self.needs_proto2 |=
                !names.insert(text(field, "name").replace('_', "").to_ascii_lowercase());
            let type_name = text(field, "type_name");
            let is_map = is_repeated(field)
                && type_name.rsplit('.').next().is_some_and(|name| entries.contains(name));
            self.field(field, features, is_entry || is_map);
        }
        for extension in children(node, "extension") {
            let extendee = text(extension, "extendee");
            self.needs_proto2 |=
                !(extendee.starts_with(".google.protobuf.") && extendee.ends_with("Options"));
            self.field(extension, features, false);
        }
    }

    fn field(&mut self, field: &DynamicMessage, inherited: Features, of_map: bool) {
        let features = features_of(field, inherited);
        self.needs_proto2 |=
            features.presence == Presence::Required || field.has_field_by_name("default_value");
        match type_of(field) {
            Type::Enum => {
                self.enums.insert(Name::ROOT.join(&text(field, "type_name")));
            }
            // Maps are always length-prefixed, regardless of the file's features.
            Type::Message | Type::Group if features.delimited && !of_map => {
                self.delimited = Some(text(field, "name"));
            }
            _ => {}
        }
    }
}
