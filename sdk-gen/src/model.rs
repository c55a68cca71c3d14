//! The intermediate representation that the back ends read. A front end builds it once and [`crate::validate`] checks
//! it. It is immutable after that.
//!
//! All data is owned and kept in declaration order, so that output is reproducible. Types are referred to by full name
//! (`acme.v1.Counter.Part`, no leading dot) and looked up with [`Model::message`], [`Model::enumeration`] and
//! [`Model::file_of`].

mod build;
mod comments;
mod descriptor;
mod features;
mod options;
mod service;
mod source;
mod workflow;

use std::collections::{BTreeMap, BTreeSet};

use crate::error::Position;

pub(crate) use build::build;
pub use service::{
    ActorKind, ActorSettings, Durability, Idempotency, Method, Service, ServiceKind,
};
pub(crate) use source::Source;
pub use workflow::Workflow;

/// All files of one generator run: the targets and all their imports.
#[derive(Debug, Clone, Default)]
pub struct Model {
    files: Vec<File>,
    types: BTreeMap<String, TypeLocation>,
}

/// The location of a message or enum in the model: the index of its file, and then one index into `messages` for each
/// level of nesting. For an enum, the last index is into `enums`.
#[derive(Debug, Clone)]
struct TypeLocation {
    file: usize,
    path: Vec<usize>,
    is_enum: bool,
}

impl Model {
    /// Returns all files in dependency order, imports first.
    pub fn files(&self) -> &[File] {
        &self.files
    }

    /// Returns the files to generate, in dependency order.
    pub fn targets(&self) -> impl Iterator<Item = &File> {
        self.files.iter().filter(|file| file.generate)
    }

    /// Marks every file that the targets import, directly or indirectly, for generation. Skips files whose code ships
    /// with the protobuf runtime or the SDK.
    #[must_use]
    pub fn with_imports(mut self) -> Model {
        // Files are in dependency order, so one reverse pass reaches all indirect imports.
        for index in (0..self.files.len()).rev() {
            if self.files[index].generate {
                let imports = self.files[index].descriptor_dependencies.clone();
                let is_needed = |file: &File| imports.contains(&file.path) && !file.is_provided();
                self.files
                    .iter_mut()
                    .filter(|file| is_needed(file))
                    .for_each(|f| f.generate = true);
            }
        }
        self
    }

    /// Returns the imported files that have no generated code. A target imports them, but they are not targets
    /// themselves, and no runtime or SDK provides their code.
    pub fn missing_imports(&self) -> impl Iterator<Item = &File> {
        let imports: BTreeSet<&String> =
            self.targets().flat_map(|file| &file.descriptor_dependencies).collect();
        let is_left_out = |file: &&File| !file.generate && !file.is_provided();
        self.files.iter().filter(is_left_out).filter(move |file| imports.contains(&file.path))
    }

    /// Returns the file with this import path.
    pub fn file(&self, path: &str) -> Option<&File> {
        self.files.iter().find(|file| file.path == path)
    }

    /// Returns the file that declares the message or enum with this full name.
    pub fn file_of(&self, full_name: &str) -> Option<&File> {
        self.types.get(full_name).map(|location| &self.files[location.file])
    }

    /// Returns the message with this full name. Map entries are not represented as messages; see [`Shape::Map`].
    pub fn message(&self, full_name: &str) -> Option<&Message> {
        let location = self.types.get(full_name).filter(|location| !location.is_enum)?;
        let (first, rest) = location.path.split_first()?;
        let mut message = &self.files[location.file].messages[*first];
        for index in rest {
            message = &message.messages[*index];
        }
        Some(message)
    }

    /// Returns the enum with this full name.
    pub fn enumeration(&self, full_name: &str) -> Option<&Enum> {
        let location = self.types.get(full_name).filter(|location| location.is_enum)?;
        let (last, outer) = location.path.split_last()?;
        let file = &self.files[location.file];
        let Some((first, rest)) = outer.split_first() else {
            return file.enums.get(*last);
        };
        let mut message = &file.messages[*first];
        for index in rest {
            message = &message.messages[*index];
        }
        message.enums.get(*last)
    }
}

/// One proto file.
#[derive(Debug, Clone)]
pub struct File {
    /// The import path, for example `acme/v1/counter.proto`.
    pub path: String,
    /// The package, or empty if the file has none.
    pub package: String,
    /// True if the file is a target, which means that code is generated for it. False if it is only imported.
    pub generate: bool,
    /// True for the built-in `google.api` files, whose code ships with the SDKs.
    pub is_google_api: bool,
    /// The syntax or edition.
    pub syntax: Syntax,
    /// Import paths in declaration order, including public imports.
    pub dependencies: Vec<String>,
    /// The imports that are `import public`.
    pub public_dependencies: Vec<String>,
    /// Top-level messages.
    pub messages: Vec<Message>,
    /// Top-level enums.
    pub enums: Vec<Enum>,
    /// Top-level extensions, in declaration order.
    pub extensions: Vec<Extension>,
    /// Services.
    pub services: Vec<Service>,
    /// The comment above `syntax` or `package`.
    pub comments: Comments,
    /// `java_package`, `java_outer_classname` and `java_multiple_files`.
    pub java: JavaOptions,
    /// `go_package`, if set.
    pub go_package: Option<String>,
    /// The positions and comments of the declarations, which `descriptor` omits.
    pub source_info: Option<prost_types::SourceCodeInfo>,
    /// The file as a serialised `google.protobuf.FileDescriptorProto`, in a canonical form that does not depend on the
    /// compiler. Source information and default JSON names are removed, custom options are kept, and Spawn options are
    /// translated to their Callboard equivalents.
    pub descriptor: Vec<u8>,
    /// The imports of `descriptor`. Differs from `dependencies` only for files that use the options of Spawn.
    pub descriptor_dependencies: Vec<String>,
}

impl File {
    /// Returns the path without `.proto`, for example `acme/v1/counter`.
    pub fn stem(&self) -> &str {
        self.path.strip_suffix(".proto").unwrap_or(&self.path)
    }

    /// Returns true for the `google.protobuf` files, whose code ships with every protobuf runtime.
    pub fn is_well_known(&self) -> bool {
        self.path.starts_with("google/protobuf/")
    }

    /// Returns true for Callboard's own files, whose code ships with every Callboard SDK.
    pub fn is_callboard(&self) -> bool {
        ["type", "options", "gateway", "host", "control"]
            .iter()
            .any(|part| self.path.starts_with(&format!("callboard/{part}/v1/")))
    }

    /// Returns true if the file's code ships with a runtime or SDK, so users need not generate it.
    pub fn is_provided(&self) -> bool {
        self.is_well_known() || self.is_callboard() || self.is_google_api
    }

    /// Returns the actor services that are not workflows.
    pub fn actors(&self) -> impl Iterator<Item = (&Service, &ActorSettings)> {
        self.types().filter(|(_, settings)| settings.run_retention_ms.is_none())
    }

    /// Returns the services of actors and workflows with their settings, in declaration order.
    pub fn types(&self) -> impl Iterator<Item = (&Service, &ActorSettings)> {
        self.services.iter().filter_map(|service| match &service.kind {
            ServiceKind::Actor(settings) => Some((service, settings)),
            ServiceKind::Plain => None,
        })
    }

    /// Returns all messages, each followed by its nested messages.
    pub fn all_messages(&self) -> Vec<&Message> {
        fn add<'a>(messages: &'a [Message], all: &mut Vec<&'a Message>) {
            for message in messages {
                all.push(message);
                add(&message.messages, all);
            }
        }
        let mut messages = Vec::new();
        add(&self.messages, &mut messages);
        messages
    }

    /// Returns all enums: top-level enums first, then nested enums.
    pub fn all_enums(&self) -> Vec<&Enum> {
        let nested = self.all_messages().into_iter().flat_map(|message| &message.enums);
        self.enums.iter().chain(nested).collect()
    }
}

/// The syntax or edition of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    /// `proto2`, the default for a file without a syntax line.
    Proto2,
    /// `proto3`.
    Proto3,
    /// `edition = "2023"`.
    Edition2023,
}

/// The file options that determine Java names.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JavaOptions {
    /// `java_package`, or the proto package.
    pub package: String,
    /// `java_outer_classname`, if set. protoc derives one from the file name otherwise.
    pub outer_classname: Option<String>,
    /// `java_multiple_files`.
    pub multiple_files: bool,
}

/// The comments on a declaration, in protoc's format: no comment markers, lines separated by `\n`, and usually one
/// leading space per line.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Comments {
    /// The comment directly above the declaration.
    pub leading: String,
    /// The comment directly after or below the declaration.
    pub trailing: String,
}

impl Comments {
    /// Returns the lines to show in documentation: the leading comment, or the trailing comment if there is no leading
    /// one. Removes the leading space of each line, and blank lines at both ends.
    pub fn lines(&self) -> Vec<String> {
        let text = if self.leading.trim().is_empty() { &self.trailing } else { &self.leading };
        let mut lines: Vec<String> = text
            .lines()
            .map(|line| line.strip_prefix(' ').unwrap_or(line).trim_end().to_owned())
            .collect();
        while lines.last().is_some_and(String::is_empty) {
            lines.pop();
        }
        let first = lines.iter().position(|line| !line.is_empty()).unwrap_or(lines.len());
        lines.drain(..first);
        lines
    }
}

/// A message type.
#[derive(Debug, Clone)]
pub struct Message {
    /// The unqualified name.
    pub name: String,
    /// The name qualified with the package and enclosing messages.
    pub full_name: String,
    /// The names of the enclosing messages, outermost first.
    pub outer: Vec<String>,
    /// The index path in the descriptor: the top-level message's index, then the nested messages' indexes. Map entries
    /// are counted, as in descriptors.
    pub index: Vec<usize>,
    /// Fields in declaration order, including oneof members.
    pub fields: Vec<Field>,
    /// Declared oneofs, without the synthetic oneofs of proto3 `optional`.
    pub oneofs: Vec<Oneof>,
    /// Nested messages without map entries.
    pub messages: Vec<Message>,
    /// Nested enums.
    pub enums: Vec<Enum>,
    /// Nested extensions.
    pub extensions: Vec<Extension>,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

impl Message {
    /// Returns the fields of `oneofs[index]`.
    pub fn oneof_fields(&self, index: usize) -> impl Iterator<Item = &Field> {
        self.fields.iter().filter(move |field| field.oneof == Some(index))
    }

    /// Returns the field marked with the `actor_id` option, if any.
    pub fn actor_id_field(&self) -> Option<&Field> {
        self.fields.iter().find(|field| field.actor_id)
    }
}

/// A field.
#[derive(Debug, Clone)]
pub struct Field {
    /// The name as written.
    pub name: String,
    /// The name in ProtoJSON.
    pub json_name: String,
    /// The field number.
    pub number: u32,
    /// The cardinality and value type.
    pub shape: Shape,
    /// True if "not set" differs from "set to the default". This applies to messages, `optional` fields, oneof members,
    /// proto2 fields and edition fields with explicit presence.
    pub has_presence: bool,
    /// True if the field has the `optional` label, in proto2 or proto3.
    pub is_optional: bool,
    /// True if the field has the proto2 label `required`, or the edition feature `LEGACY_REQUIRED`.
    pub is_required: bool,
    /// The index of the field's oneof in [`Message::oneofs`], or `None` if the field is not in a oneof.
    pub oneof: Option<usize>,
    /// The proto2 default value, exactly as it appears in the descriptor.
    pub default: Option<String>,
    /// True if the field is marked with `(callboard.options.v1.actor_id)` or `(spawn.actors.actor_id)`.
    pub actor_id: bool,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

/// The cardinality and value type of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Shape {
    /// One value.
    Singular(ValueType),
    /// A list.
    Repeated(ValueType),
    /// A map from key to value.
    Map(Scalar, ValueType),
}

/// The type of one value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValueType {
    /// A scalar.
    Scalar(Scalar),
    /// A message, by full name.
    Message(String),
    /// An enum, by full name.
    Enum(String),
}

/// The scalar types of protobuf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each is the protobuf type of the same name")]
pub enum Scalar {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
}

/// A declared oneof, as opposed to a synthetic one.
#[derive(Debug, Clone)]
pub struct Oneof {
    /// The name as written.
    pub name: String,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

/// An enum type.
#[derive(Debug, Clone)]
pub struct Enum {
    /// The unqualified name.
    pub name: String,
    /// The name qualified with the package and enclosing messages.
    pub full_name: String,
    /// The names of the enclosing messages, outermost first.
    pub outer: Vec<String>,
    /// The index path in the descriptor: the enclosing messages' indexes, then the enum's index among its sibling
    /// enums.
    pub index: Vec<usize>,
    /// Values in declaration order.
    pub values: Vec<EnumValue>,
    /// `allow_alias = true`: several names may share a number.
    pub allow_alias: bool,
    /// True for a closed enum, which does not accept unknown numbers. Enums are closed in proto2, or through an edition
    /// feature.
    pub closed: bool,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

/// One value of an enum.
#[derive(Debug, Clone)]
pub struct EnumValue {
    /// The name as written.
    pub name: String,
    /// Its number.
    pub number: i32,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}

/// An extension field.
#[derive(Debug, Clone)]
pub struct Extension {
    /// Its name as written.
    pub name: String,
    /// The name qualified with the scope in which the extension is declared.
    pub full_name: String,
    /// Full name of the message that it extends.
    pub extendee: String,
    /// Its field number.
    pub number: u32,
    /// The cardinality and value type. Never a map.
    pub shape: Shape,
    /// `deprecated = true`.
    pub deprecated: bool,
    /// The comments on the declaration.
    pub comments: Comments,
    /// The position of the declaration.
    pub position: Position,
}
