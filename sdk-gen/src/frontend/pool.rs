//! A descriptor pool that accepts every file that protoc accepts.
//!
//! The reflection library is stricter than protoc in two ways: it rejects field names that differ only in case, and it
//! does not follow chains of public imports. This module rewrites such files into a form that the library accepts.
//! [`original_name`] and [`Pool::imports`] recover the original form.
//!
//! The library also does not support editions. Edition files are passed to it as proto2, which allows all their
//! declarations, with the features left in the options. [`Pool::syntax`] returns the real syntax.

use std::collections::{BTreeMap, BTreeSet};

use callboard_schema::editions;
use prost::Message as _;
use prost_reflect::{
    DescriptorError, DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage, Value,
};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::embedded;
use crate::{error::Error, model::Syntax};

/// The suffix that is appended to a field name if the reflection library would reject the name as a duplicate. The
/// character is not valid in a proto name, so it can be removed again safely.
const MARK: char = '\'';

/// The descriptors of all proto files that one invocation of the generator reads.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    descriptors: DescriptorPool,
    /// The number of imports that a file itself declares. Recorded only for files to which this pool added imports.
    imports: BTreeMap<String, usize>,
    /// The files of edition 2023.
    editions: BTreeSet<String>,
}

/// Returns the name as written in the proto file, without any [`MARK`] suffix.
pub(crate) fn original_name(name: &str) -> &str {
    name.trim_end_matches(MARK)
}

impl Pool {
    /// Returns the reflection library's pool.
    pub(crate) fn descriptors(&self) -> &DescriptorPool {
        &self.descriptors
    }

    /// Returns true if the file has been added.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.descriptors.get_file_by_name(name).is_some()
    }

    /// Returns the number of imports that the file declares. Any further dependencies were added by this pool.
    pub(crate) fn imports(&self, file: &FileDescriptor) -> usize {
        let total = file.file_descriptor_proto().dependency.len();
        self.imports.get(file.name()).copied().unwrap_or(total)
    }

    /// Returns the file's syntax or edition.
    pub(crate) fn syntax(&self, file: &FileDescriptor) -> Syntax {
        match file.syntax() {
            _ if self.editions.contains(file.name()) => Syntax::Edition2023,
            prost_reflect::Syntax::Proto2 => Syntax::Proto2,
            prost_reflect::Syntax::Proto3 => Syntax::Proto3,
        }
    }

    /// Adds a file whose imports are already in the pool. `bytes` is the encoding of `file`, including the custom
    /// options that `FileDescriptorProto` cannot represent.
    pub(crate) fn add(
        &mut self,
        file: &FileDescriptorProto,
        bytes: &[u8],
    ) -> Result<(), DescriptorError> {
        let mut bytes = bytes.to_vec();
        if file.syntax() == editions::SYNTAX {
            self.editions.insert(file.name().to_owned());
            // Change the syntax to proto2 by appending a second `syntax` field to the encoded file. When a field is
            // encoded twice, decoders use the last value.
            let proto2 =
                FileDescriptorProto { syntax: Some("proto2".to_owned()), ..Default::default() };
            bytes.extend(proto2.encode_to_vec());
        }
        let bytes = bytes.as_slice();
        let hidden = self.hidden_imports(file);
        if hidden.is_empty() && !file.message_type.iter().any(has_similar_field_names) {
            return self.descriptors.decode_file_descriptor_proto(bytes);
        }
        let descriptor = FileDescriptorProto::default().descriptor();
        let Ok(mut message) = DynamicMessage::decode(descriptor, bytes) else {
            return self.descriptors.decode_file_descriptor_proto(bytes);
        };
        each(&mut message, "message_type", &mut disambiguate_fields);
        let imports = file.dependency.iter().chain(&hidden).cloned().map(Value::String);
        message.set_field_by_name("dependency", Value::List(imports.collect()));
        self.descriptors.decode_file_descriptor_proto(message.encode_to_vec().as_slice())?;
        self.imports.insert(file.name().to_owned(), file.dependency.len());
        Ok(())
    }

    /// If any file uses the options of the Spawn actor framework, adds the files that define Callboard's options. The
    /// generator needs those definitions to translate Spawn's options.
    pub(crate) fn complete(&mut self) -> Result<(), Error> {
        if self.descriptors.get_extension_by_name("spawn.actors.actor").is_some() {
            for file in embedded::option_files()? {
                if !self.has(file.name()) {
                    self.add(&file, &file.encode_to_vec())
                        .map_err(|error| Error::Descriptors(format!("{error:?}")))?;
                }
            }
        }
        Ok(())
    }

    /// Returns the files that are visible to `file` only through a chain of two or more public imports.
    fn hidden_imports(&self, file: &FileDescriptorProto) -> Vec<String> {
        let mut seen: BTreeSet<String> = file.dependency.iter().cloned().collect();
        let mut hidden = Vec::new();
        let direct =
            file.dependency.iter().filter_map(|name| self.descriptors.get_file_by_name(name));
        let mut waiting: Vec<(FileDescriptor, bool)> = direct.map(|file| (file, false)).collect();
        while let Some((imported, is_deep)) = waiting.pop() {
            for public in imported.public_dependencies() {
                if seen.insert(public.name().to_owned()) {
                    if is_deep {
                        hidden.push(public.name().to_owned());
                    }
                    waiting.push((public, true));
                }
            }
        }
        hidden.sort();
        hidden
    }
}

fn folded(name: &str) -> String {
    name.replace('_', "").to_ascii_lowercase()
}

fn has_similar_field_names(message: &DescriptorProto) -> bool {
    let mut seen = BTreeSet::new();
    message.field.iter().any(|field| !seen.insert(folded(field.name())))
        || message.nested_type.iter().any(has_similar_field_names)
}

/// Calls `change` for each message in the repeated field `field`.
fn each(message: &mut DynamicMessage, field: &str, change: &mut dyn FnMut(&mut DynamicMessage)) {
    if let Some(Value::List(items)) = message.get_field_by_name_mut(field) {
        for item in items {
            if let Value::Message(item) = item {
                change(item);
            }
        }
    }
}

/// Appends [`MARK`] to field names that differ from an earlier one only in case or underscores. Exact duplicates are
/// left unchanged, so that the library rejects them.
fn disambiguate_fields(message: &mut DynamicMessage) {
    let mut names = BTreeSet::new();
    let mut seen = BTreeSet::new();
    each(message, "field", &mut |field| {
        let text = |name: &str| {
            field.get_field_by_name(name).and_then(|value| value.as_str().map(str::to_owned))
        };
        let name = text("name").unwrap_or_default();
        let json_name = text("json_name");
        if !names.insert(name.clone()) {
            return;
        }
        let mut marks = String::new();
        while !seen.insert(folded(&name) + &marks) {
            marks.push(MARK);
        }
        if !marks.is_empty() {
            field.set_field_by_name("name", Value::String(name + &marks));
            if let Some(json_name) = json_name.filter(|json_name| !json_name.is_empty()) {
                field.set_field_by_name("json_name", Value::String(json_name + &marks));
            }
        }
    });
    each(message, "nested_type", &mut disambiguate_fields);
}
