//! A pool of descriptors that takes every file that protoc takes.
//!
//! The reflection library is stricter than protoc in two places: it refuses fields that differ in upper and lower case
//! only, and it does not follow public imports over more than one file. Both are given to it in a form that it takes, and
//! [`plain`] and [`Pool::imports`] say what was really written. It knows no editions either: it gets them as proto2, which
//! allows all that they declare, with their features left in the options, and [`Pool::syntax`] knows better.

use std::collections::{BTreeMap, BTreeSet};

use callboard_schema::editions;
use prost::Message as _;
use prost_reflect::{
    DescriptorError, DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage, Value,
};
use prost_types::{DescriptorProto, FileDescriptorProto};

use super::embedded;
use crate::{error::Error, model::Syntax};

/// Ends names that are given to the library in another form. No name in a proto file can hold it.
const MARK: char = '\'';

/// All files of one run.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    descriptors: DescriptorPool,
    /// How many imports a file really has, for those that were given more.
    imports: BTreeMap<String, usize>,
    /// The files of edition 2023.
    editions: BTreeSet<String>,
}

/// The name as it was written.
pub(crate) fn plain(name: &str) -> &str {
    name.trim_end_matches(MARK)
}

impl Pool {
    /// What the reflection library knows.
    pub(crate) fn descriptors(&self) -> &DescriptorPool {
        &self.descriptors
    }

    /// True if the file was added.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.descriptors.get_file_by_name(name).is_some()
    }

    /// How many of the file's dependencies are imports that it has.
    pub(crate) fn imports(&self, file: &FileDescriptor) -> usize {
        let all = file.file_descriptor_proto().dependency.len();
        self.imports.get(file.name()).copied().unwrap_or(all)
    }

    /// What the file is written in.
    pub(crate) fn syntax(&self, file: &FileDescriptor) -> Syntax {
        match file.syntax() {
            _ if self.editions.contains(file.name()) => Syntax::Edition2023,
            prost_reflect::Syntax::Proto2 => Syntax::Proto2,
            prost_reflect::Syntax::Proto3 => Syntax::Proto3,
        }
    }

    /// Adds a file whose imports are there already. `bytes` are those of `file`, with the custom options that its type
    /// cannot hold.
    pub(crate) fn add(
        &mut self,
        file: &FileDescriptorProto,
        bytes: &[u8],
    ) -> Result<(), DescriptorError> {
        let mut bytes = bytes.to_vec();
        if file.syntax() == editions::SYNTAX {
            self.editions.insert(file.name().to_owned());
            // Of a field that comes twice the last counts.
            let proto2 =
                FileDescriptorProto { syntax: Some("proto2".to_owned()), ..Default::default() };
            bytes.extend(proto2.encode_to_vec());
        }
        let bytes = bytes.as_slice();
        let hidden = self.hidden_imports(file);
        if hidden.is_empty() && !file.message_type.iter().any(has_alike) {
            return self.descriptors.decode_file_descriptor_proto(bytes);
        }
        let descriptor = FileDescriptorProto::default().descriptor();
        let Ok(mut message) = DynamicMessage::decode(descriptor, bytes) else {
            return self.descriptors.decode_file_descriptor_proto(bytes);
        };
        each(&mut message, "message_type", &mut tell_apart);
        let imports = file.dependency.iter().chain(&hidden).cloned().map(Value::String);
        message.set_field_by_name("dependency", Value::List(imports.collect()));
        self.descriptors.decode_file_descriptor_proto(message.encode_to_vec().as_slice())?;
        self.imports.insert(file.name().to_owned(), file.dependency.len());
        Ok(())
    }

    /// Adds Callboard's options if any file uses those of Spawn, which become Callboard's.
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

    /// What the file sees through public imports of public imports, and does not import itself.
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

fn has_alike(message: &DescriptorProto) -> bool {
    let mut seen = BTreeSet::new();
    message.field.iter().any(|field| !seen.insert(folded(field.name())))
        || message.nested_type.iter().any(has_alike)
}

/// Calls `change` for each message in a list of messages.
fn each(message: &mut DynamicMessage, field: &str, change: &mut dyn FnMut(&mut DynamicMessage)) {
    if let Some(Value::List(items)) = message.get_field_by_name_mut(field) {
        for item in items {
            if let Value::Message(item) = item {
                change(item);
            }
        }
    }
}

/// Marks fields that are like an earlier one. Those with the very same name stay, for the library to refuse.
fn tell_apart(message: &mut DynamicMessage) {
    let (mut names, mut seen) = (BTreeSet::new(), BTreeSet::new());
    each(message, "field", &mut |field| {
        let text = |name: &str| {
            field.get_field_by_name(name).and_then(|value| value.as_str().map(str::to_owned))
        };
        let (name, json_name) = (text("name").unwrap_or_default(), text("json_name"));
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
    each(message, "nested_type", &mut tell_apart);
}
