//! Generates `_pb2.pyi`, the message stubs for type checkers and editors.

use std::collections::BTreeSet;

use super::{
    begin, doc, escaped, is_keyword, literal,
    messages::{number_constant, value_name},
    modules,
};
use crate::{
    model::{Enum, Extension, Field, File, Message, Model, Scalar, Shape, ValueType},
    names,
    printer::Printer,
};

pub(super) fn print(file: &File, model: &Model) -> String {
    let mut stub = Stub::new(file, model);
    let mut body = Printer::new("    ");
    if !file.all_enums().is_empty() {
        body.blanks(2).lines(ENUM_API.lines());
    }
    for item in &file.enums {
        body.blanks(2);
        stub.enumeration(&mut body, item);
        for value in &item.values {
            let name = value_name(&value.name);
            let owner = escaped(&item.name);
            body.line(format!("{name}: _typing.Final = {owner}.{name}"));
        }
    }
    for message in &file.messages {
        body.blanks(2);
        stub.message(&mut body, message);
    }
    for extension in &file.extensions {
        body.blank();
        stub.extension(&mut body, extension, false);
    }
    let mut p = begin(file, &format!("Messages and enums of {}.", file.path));
    p.line("# ruff: noqa").blank();
    stub.imports(&mut p);
    p.blank().line("DESCRIPTOR: _descriptor.FileDescriptor");
    p.blanks(2).append(&body);
    for name in &stub.aliases {
        p.line(format!("_Global_{name}: _typing.TypeAlias = {name}"));
    }
    p.finish()
}

/// The API that `_with_api` adds at run time. It is declared as a metaclass, so that type checkers see the methods on
/// the enum and not on its values.
const ENUM_API: &str = "\
class _EnumType(_enum.EnumMeta):
    DESCRIPTOR: _descriptor.EnumDescriptor
    def Name(self, number: _builtins.int) -> _builtins.str: ...
    def Value(self, name: _builtins.str) -> _builtins.int: ...
    def keys(self) -> _builtins.list[_builtins.str]: ...
    def values(self) -> _builtins.list[_builtins.int]: ...
    def items(self) -> _builtins.list[_builtins.tuple[_builtins.str, _builtins.int]]: ...";

struct Stub<'a> {
    file: &'a File,
    model: &'a Model,
    imports: BTreeSet<modules::ModuleImport>,
    /// Names that are declared inside classes, such as fields and nested types, and so can shadow top-level names.
    shadowed: BTreeSet<&'a str>,
    /// Top-level types that need an alias because their name is shadowed.
    aliases: BTreeSet<String>,
}

impl<'a> Stub<'a> {
    fn new(file: &'a File, model: &'a Model) -> Self {
        let mut shadowed = BTreeSet::new();
        for message in file.all_messages() {
            shadowed.extend(message.fields.iter().map(|field| field.name.as_str()));
            shadowed.extend(message.messages.iter().map(|inner| inner.name.as_str()));
            shadowed.extend(message.enums.iter().map(|inner| inner.name.as_str()));
            let values = message.enums.iter().flat_map(|inner| &inner.values);
            shadowed.extend(values.map(|value| value.name.as_str()));
            shadowed.extend(message.extensions.iter().map(|inner| inner.name.as_str()));
        }
        Stub { file, model, imports: BTreeSet::new(), shadowed, aliases: BTreeSet::new() }
    }

    fn imports(&self, p: &mut Printer) {
        p.line("import builtins as _builtins");
        p.line("import collections.abc as _abc");
        p.line("import enum as _enum");
        p.line("import typing as _typing").blank();
        p.line("from google.protobuf import descriptor as _descriptor");
        p.line("from google.protobuf import message as _message");
        p.line("from google.protobuf.internal import containers as _containers");
        if has_extensions(self.file) {
            p.line("from google.protobuf.internal import extension_dict as _extension_dict");
        }
        for import in &self.imports {
            p.line(import.statement());
        }
        p.lines(modules::reexports(self.file, self.model));
    }

    fn enumeration(&mut self, p: &mut Printer, item: &Enum) {
        p.line(format!("class {}(_enum.IntEnum, metaclass=_EnumType):", escaped(&item.name)));
        p.indent(|p| {
            doc(p, &item.comments, item.deprecated, "");
            for value in &item.values {
                p.line(format!("{} = {}", value_name(&value.name), value.number));
                doc(p, &value.comments, value.deprecated, "");
            }
        });
    }

    fn message(&mut self, p: &mut Printer, message: &Message) {
        p.line(format!("class {}(_message.Message):", escaped(&message.name)));
        p.indent(|p| {
            doc(p, &message.comments, message.deprecated, "");
            p.line("DESCRIPTOR: _descriptor.Descriptor");
            for item in &message.enums {
                p.blank();
                self.enumeration(p, item);
            }
            for value in message.enums.iter().flat_map(|item| &item.values) {
                if !is_keyword(&value.name) {
                    p.line(format!("{}: _typing.ClassVar[_builtins.int]", value.name));
                }
            }
            for inner in &message.messages {
                p.blank();
                self.message(p, inner);
            }
            for extension in &message.extensions {
                self.extension(p, extension, true);
            }
            let mut constants = BTreeSet::new();
            for field in &message.fields {
                let name = number_constant(&field.name);
                // Declare each constant only once. Fields whose names differ only in case have the same constant name.
                if constants.insert(name.clone()) {
                    p.line(format!("{name}: _typing.Literal[{}]", field.number));
                }
            }
            for field in &message.fields {
                self.field(p, field);
            }
            self.constructor(p, message);
            self.presence(p, message);
        });
    }

    fn extension(&mut self, p: &mut Printer, extension: &Extension, is_nested: bool) {
        let value = match &extension.shape {
            Shape::Repeated(ValueType::Message(name)) => {
                format!("_containers.RepeatedCompositeFieldContainer[{}]", self.type_of(name))
            }
            Shape::Repeated(value) => {
                format!("_containers.RepeatedScalarFieldContainer[{}]", self.value(value))
            }
            Shape::Singular(value) | Shape::Map(_, value) => self.value(value),
        };
        let extendee = self.type_of(&extension.extendee);
        let mut kind = format!("_extension_dict._ExtensionFieldDescriptor[{extendee}, {value}]");
        if is_nested {
            kind = format!("_typing.ClassVar[{kind}]");
            if is_keyword(&extension.name) {
                return;
            }
        }
        p.line(format!("{}: {kind}", escaped(&extension.name)));
        doc(p, &extension.comments, extension.deprecated, "");
        p.line(format!(
            "{}: _typing.Literal[{}]",
            number_constant(&extension.name),
            extension.number
        ));
    }

    fn field(&mut self, p: &mut Printer, field: &Field) {
        if is_keyword(&field.name) {
            p.line(format!(
                "# Field {0} is a Python keyword: use getattr and setattr with \"{0}\".",
                field.name
            ));
            return;
        }
        let property_type = match &field.shape {
            Shape::Singular(ValueType::Message(name)) => Some(self.type_of(name)),
            Shape::Singular(_) => None,
            Shape::Repeated(ValueType::Message(name)) => {
                let item = self.type_of(name);
                Some(format!("_containers.RepeatedCompositeFieldContainer[{item}]"))
            }
            Shape::Repeated(value) => {
                let item = self.value(value);
                Some(format!("_containers.RepeatedScalarFieldContainer[{item}]"))
            }
            Shape::Map(key, ValueType::Message(name)) => {
                let item = self.type_of(name);
                Some(format!("_containers.MessageMap[{}, {item}]", scalar(*key)))
            }
            Shape::Map(key, value) => {
                let item = self.value(value);
                Some(format!("_containers.ScalarMap[{}, {item}]", scalar(*key)))
            }
        };
        match (property_type, &field.shape) {
            (Some(property_type), _) => {
                p.line("@_builtins.property");
                p.line(format!("def {}(self) -> {property_type}:", field.name));
                p.indent(|p| {
                    doc(p, &field.comments, field.deprecated, "");
                    p.line("...");
                });
            }
            (None, Shape::Singular(value)) => {
                let value = self.value(value);
                p.line(format!("{}: {value}", field.name));
                doc(p, &field.comments, field.deprecated, "");
            }
            (None, _) => {}
        }
    }

    fn constructor(&mut self, p: &mut Printer, message: &Message) {
        let fields: Vec<&Field> =
            message.fields.iter().filter(|field| !is_keyword(&field.name)).collect();
        if fields.is_empty() {
            p.line("def __init__(self) -> None: ...");
            return;
        }
        // A field named `self` would collide with the receiver parameter.
        let receiver =
            if fields.iter().any(|field| field.name == "self") { "_self" } else { "self" };
        p.line("def __init__(");
        p.indent(|p| {
            p.line(format!("{receiver},")).line("*,");
            for field in fields {
                let annotation = match &field.shape {
                    Shape::Singular(value) => self.argument_type(value),
                    Shape::Repeated(value) => {
                        format!("_abc.Iterable[{}]", self.argument_type(value))
                    }
                    Shape::Map(key, value) => {
                        format!("_abc.Mapping[{}, {}]", scalar(*key), self.argument_type(value))
                    }
                };
                p.line(format!("{}: {annotation} | None = ...,", field.name));
            }
        });
        p.line(") -> None: ...");
    }

    fn presence(&mut self, p: &mut Printer, message: &Message) {
        let oneofs = message.oneofs.iter().map(|oneof| oneof.name.as_str());
        let present: Vec<String> = message
            .fields
            .iter()
            .filter(|field| field.has_presence)
            .map(|field| field.name.as_str())
            .chain(oneofs)
            .map(literal)
            .collect();
        if !present.is_empty() {
            p.line(format!(
                "def HasField(self, field_name: _typing.Literal[{}]) -> _builtins.bool: ...",
                present.join(", ")
            ));
        }
        let overloads = message.oneofs.len() > 1;
        for (index, oneof) in message.oneofs.iter().enumerate() {
            let members: Vec<String> =
                message.oneof_fields(index).map(|field| literal(&field.name)).collect();
            if overloads {
                p.line("@_typing.overload");
            }
            p.line(format!(
                "def WhichOneof(self, oneof_group: _typing.Literal[{}]) -> _typing.Literal[{}] | None: ...",
                literal(&oneof.name),
                members.join(", ")
            ));
        }
    }

    /// Returns the Python type that a program gets when it reads a field of this value type.
    fn value(&mut self, value: &ValueType) -> String {
        match value {
            ValueType::Scalar(kind) => scalar(*kind).to_owned(),
            ValueType::Message(name) => self.type_of(name),
            // Enum fields are read as plain integers, and unknown numbers are preserved.
            ValueType::Enum(_) => "_builtins.int".to_owned(),
        }
    }

    /// Returns the type that a constructor accepts for a value.
    fn argument_type(&mut self, value: &ValueType) -> String {
        match value {
            ValueType::Enum(name) => format!("{} | _builtins.int", self.type_of(name)),
            other => self.value(other),
        }
    }

    fn type_of(&mut self, full_name: &str) -> String {
        let (outer, name) = match (self.model.message(full_name), self.model.enumeration(full_name))
        {
            (Some(message), _) => (&message.outer, &message.name),
            (None, Some(item)) => (&item.outer, &item.name),
            (None, None) => return "_typing.Any".to_owned(),
        };
        let path: Vec<String> = outer.iter().chain([name]).map(|part| escaped(part)).collect();
        match self.model.file_of(full_name) {
            Some(other) if other.path != self.file.path => {
                let import = modules::import(self.file, other, "pb2");
                let text = format!("{}.{}", import.alias, path.join("."));
                self.imports.insert(import);
                text
            }
            _ if self.shadowed.contains(path[0].as_str()) => {
                self.aliases.insert(path[0].clone());
                format!("_Global_{}", path.join("."))
            }
            _ => path.join("."),
        }
    }
}

fn has_extensions(file: &File) -> bool {
    !file.extensions.is_empty()
        || file.all_messages().iter().any(|message| !message.extensions.is_empty())
}

fn scalar(kind: Scalar) -> &'static str {
    match kind {
        Scalar::Double | Scalar::Float => "_builtins.float",
        Scalar::Bool => "_builtins.bool",
        Scalar::String => "_builtins.str",
        Scalar::Bytes => "_builtins.bytes",
        _ => "_builtins.int",
    }
}

/// Returns the name of an action's constant, such as `_INCREMENTOR_ADD` for action Add of service Incrementor.
pub(super) fn constant(service: &str, method: &str) -> String {
    format!("_{}_{}", names::screaming(service), names::screaming(method))
}
