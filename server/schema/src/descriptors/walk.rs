//! Iterates over all declarations in a file.

use prost::Message as _;

use super::raw::{Enum, Field, File, Message, Method, Oneof, Service, Value};

/// One declaration.
pub(super) struct Element<'a> {
    /// The full name. Enum values are named `Enum.VALUE`.
    pub(super) name: String,
    /// The path within the file, in the format of `SourceCodeInfo`.
    pub(super) path: Vec<i32>,
    pub(super) part: Part<'a>,
}

#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    Message(&'a Message),
    /// A field or an extension, with its oneof.
    Field(&'a Field, Option<&'a Oneof>),
    Oneof(&'a Oneof),
    Enum(&'a Enum),
    Value(&'a Value),
    Service(&'a Service),
    Method(&'a Method),
}

/// Child declarations, each with its path relative to the parent: a field number and an index.
type Members<'a> = Vec<([i32; 2], Part<'a>)>;

/// Returns the elements of a file, each before its members. Names are built lazily, so that a check can stop at the
/// first name that is too long.
pub(super) fn elements(file: &File) -> impl Iterator<Item = Element<'_>> {
    let members = [
        listed(4, &file.message_type, Part::Message),
        listed(5, &file.enum_type, Part::Enum),
        listed(6, &file.service, Part::Service),
        listed(7, &file.extension, |field| Part::Field(field, None)),
    ];
    let mut open = vec![(file.package().to_owned(), Vec::new(), members.concat().into_iter())];
    std::iter::from_fn(move || {
        loop {
            let (scope, path, members) = open.last_mut()?;
            let Some((steps, part)) = members.next() else {
                open.pop();
                continue;
            };
            let name = full_name(scope, part.name());
            let path: Vec<i32> = path.iter().copied().chain(steps).collect();
            open.push((name.clone(), path.clone(), part.members().into_iter()));
            return Some(Element { name, path, part });
        }
    })
}

pub(super) fn full_name(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

fn listed<'a, T>(tag: i32, list: &'a [T], part: impl Fn(&'a T) -> Part<'a>) -> Members<'a> {
    (0..).zip(list).map(|(at, item)| ([tag, at], part(item))).collect()
}

impl<'a> Part<'a> {
    pub(super) fn name(self) -> &'a str {
        match self {
            Self::Message(message) => message.name(),
            Self::Field(field, _) => field.name(),
            Self::Oneof(oneof) => oneof.name(),
            Self::Enum(enumeration) => enumeration.name(),
            Self::Value(value) => value.name(),
            Self::Service(service) => service.name(),
            Self::Method(method) => method.name(),
        }
    }

    /// Returns the name of the options message and the encoded options.
    pub(super) fn options(self) -> (&'static str, &'a [u8]) {
        match self {
            Self::Message(message) => ("google.protobuf.MessageOptions", message.options()),
            Self::Field(field, _) => ("google.protobuf.FieldOptions", field.options()),
            Self::Oneof(oneof) => ("google.protobuf.OneofOptions", oneof.options()),
            Self::Enum(enumeration) => ("google.protobuf.EnumOptions", enumeration.options()),
            Self::Value(value) => ("google.protobuf.EnumValueOptions", value.options()),
            Self::Service(service) => ("google.protobuf.ServiceOptions", service.options()),
            Self::Method(method) => ("google.protobuf.MethodOptions", method.options()),
        }
    }

    /// Returns a canonical encoding of the declaration without its members. It is the same whether or not default
    /// values are written explicitly.
    pub(super) fn own_bytes(self) -> Vec<u8> {
        let encoded = match self {
            Self::Field(field, oneof) => {
                let mut canonical = field.clone();
                (canonical.options, canonical.oneof_index) = (None, None);
                canonical.proto3_optional = Some(field.proto3_optional());
                [canonical.encode_to_vec(), oneof.map_or("", Oneof::name).into()].concat()
            }
            Self::Value(value) => value.number().to_le_bytes().into(),
            Self::Method(method) => {
                let streams = [method.client_streaming(), method.server_streaming()].map(u8::from);
                [method.input_type().as_bytes(), &streams, method.output_type().as_bytes()].concat()
            }
            Self::Message(_) | Self::Oneof(_) | Self::Enum(_) | Self::Service(_) => Vec::new(),
        };
        let (kind, options) = self.options();
        [kind.as_bytes(), &encoded, options].concat()
    }

    fn members(self) -> Members<'a> {
        match self {
            Self::Message(message) => [
                listed(2, &message.field, |field| Self::Field(field, message.oneof_of(field))),
                listed(3, &message.nested_type, Self::Message),
                listed(4, &message.enum_type, Self::Enum),
                listed(6, &message.extension, |field| Self::Field(field, None)),
                listed(8, &message.oneof_decl, Self::Oneof),
            ]
            .concat(),
            Self::Enum(enumeration) => listed(2, &enumeration.value, Self::Value),
            Self::Service(service) => listed(2, &service.method, Self::Method),
            Self::Field(..) | Self::Oneof(_) | Self::Value(_) | Self::Method(_) => Vec::new(),
        }
    }
}
