//! Resolves the edition 2023 features of a declaration, and checks that they are set only where allowed.
//!
//! protoc makes the same check, but it is not involved when `callboard gen` compiles source files. Without the check
//! here, the user would see the mistake only when a protobuf runtime rejects the generated code.

use callboard_schema::editions::{Features, Presence};
use prost_reflect::{
    DynamicMessage, EnumDescriptor, ExtensionDescriptor, FieldDescriptor, FileDescriptor, Kind,
    MessageDescriptor,
};
use prost_types::{FieldDescriptorProto, field_descriptor_proto::Label};

use super::{Source, Syntax};
use crate::{
    error::Diagnostic,
    frontend::pool::{Pool, original_name},
};

const OF_FIELDS: [&str; 4] =
    ["field_presence", "repeated_field_encoding", "utf8_validation", "message_encoding"];
const OF_ENUMS: [&str; 2] = ["enum_type", "json_format"];

/// Returns the features of a field, extension or enum, from the file's options and the declaration's own options.
/// Enclosing messages and oneofs are ignored, because none of the relevant features can be set on them.
fn resolve(file: &FileDescriptor, options: &DynamicMessage) -> Features {
    Features::EDITION_2023.with(&file.options()).with(options)
}

/// Returns the presence of a field in any syntax or edition.
pub(super) fn presence(pool: &Pool, field: &FieldDescriptor) -> Presence {
    let file = field.parent_file();
    if field.is_required() {
        Presence::Required
    } else if !field.supports_presence() {
        Presence::Implicit
    } else if pool.syntax(&file) != Syntax::Edition2023 || field.containing_oneof().is_some() {
        Presence::Explicit
    } else {
        match resolve(&file, &field.options()).presence {
            Presence::Implicit if field.kind().as_message().is_some() => Presence::Explicit,
            other => other,
        }
    }
}

/// Returns true if the enum is closed, meaning that it does not accept unknown numbers.
pub(super) fn is_closed(pool: &Pool, item: &EnumDescriptor) -> bool {
    let file = item.parent_file();
    match pool.syntax(&file) {
        Syntax::Edition2023 => resolve(&file, &item.options()).closed,
        other => other == Syntax::Proto2,
    }
}

/// Returns true if the message is guaranteed to have a JSON representation.
pub(super) fn has_json(pool: &Pool, message: &MessageDescriptor) -> bool {
    fn of(message: &MessageDescriptor) -> Features {
        match message.parent_message() {
            Some(outer) => of(&outer).with(&message.options()),
            None => resolve(&message.parent_file(), &message.options()),
        }
    }
    match pool.syntax(&message.parent_file()) {
        Syntax::Edition2023 => !of(message).legacy_json,
        other => other == Syntax::Proto3,
    }
}

/// Returns the errors in a file's features.
pub(super) fn check(pool: &Pool, file: &FileDescriptor, source: &Source) -> Vec<Diagnostic> {
    if pool.syntax(file) != Syntax::Edition2023 {
        return Vec::new();
    }
    let mut checker = Checker { pool, file, source, diagnostics: Vec::new() };
    if Features::EDITION_2023.with(&file.options()).presence == Presence::Required {
        checker.report(
            &[8],
            "features.field_presence = LEGACY_REQUIRED cannot be set for a whole file",
            "set the feature on each required field instead",
        );
    }
    file.messages().for_each(|message| checker.message(&message));
    file.enums().for_each(|item| checker.enumeration(&item));
    file.extensions().for_each(|extension| checker.extension(&extension));
    for service in file.services() {
        checker.allow_only(&[], &service.options(), service.path());
        service
            .methods()
            .for_each(|method| checker.allow_only(&[], &method.options(), method.path()));
    }
    checker.diagnostics
}

/// Returns the names of the features that are set directly on a declaration.
fn explicit_features(options: &DynamicMessage) -> Vec<String> {
    let features = options.get_field_by_name("features");
    let set =
        features.iter().filter_map(|value| value.as_message()).flat_map(DynamicMessage::fields);
    set.map(|(feature, _)| feature.name().to_owned()).collect()
}

struct Checker<'a> {
    pool: &'a Pool,
    file: &'a FileDescriptor,
    source: &'a Source,
    diagnostics: Vec<Diagnostic>,
}

impl Checker<'_> {
    fn report(&mut self, path: &[i32], message: &str, help: &str) {
        self.diagnostics.push(Diagnostic::new(self.source.position(path), message, help));
    }

    fn allow_only(&mut self, allowed: &[&str], options: &DynamicMessage, path: &[i32]) {
        for name in
            explicit_features(options).iter().filter(|name| !allowed.contains(&name.as_str()))
        {
            let message = format!("features.{name} cannot be set here");
            self.report(
                path,
                &message,
                "set the feature on the file, or on a kind of declaration that supports the feature",
            );
        }
    }

    fn message(&mut self, message: &MessageDescriptor) {
        if message.is_map_entry() {
            return;
        }
        self.allow_only(&["json_format"], &message.options(), message.path());
        message.oneofs().for_each(|oneof| self.allow_only(&[], &oneof.options(), oneof.path()));
        for field in message.fields() {
            self.field(
                field.field_descriptor_proto(),
                &field.kind(),
                &field.options(),
                field.path(),
            );
        }
        message.child_messages().for_each(|inner| self.message(&inner));
        message.child_enums().for_each(|item| self.enumeration(&item));
        message.child_extensions().for_each(|extension| self.extension(&extension));
    }

    fn enumeration(&mut self, item: &EnumDescriptor) {
        self.allow_only(&OF_ENUMS, &item.options(), item.path());
        item.values().for_each(|value| self.allow_only(&[], &value.options(), value.path()));
        let first = item.enum_descriptor_proto().value.first();
        if !is_closed(self.pool, item) && first.is_some_and(|value| value.number() != 0) {
            let message = format!("the open enum {} must have 0 as its first value", item.name());
            self.report(
                item.path(),
                &message,
                "add a first value with the number 0, or set features.enum_type = CLOSED",
            );
        }
    }

    fn extension(&mut self, item: &ExtensionDescriptor) {
        self.field(item.field_descriptor_proto(), &item.kind(), &item.options(), item.path());
    }

    /// Reports the features that do not apply to a field, and the first setting that is unsupported or contradictory.
    fn field(
        &mut self,
        raw: &FieldDescriptorProto,
        kind: &Kind,
        options: &DynamicMessage,
        path: &[i32],
    ) {
        let features = resolve(self.file, options);
        let is_repeated = raw.label() == Label::Repeated;
        let is_map = kind.as_message().is_some_and(MessageDescriptor::is_map_entry);
        let is_message = kind.as_message().is_some() && !is_map;
        let is_packable = !matches!(kind, Kind::String | Kind::Bytes | Kind::Message(_));
        let chooses_presence = !is_repeated && raw.oneof_index.is_none() && raw.extendee.is_none();
        let is_implicit = chooses_presence && features.presence == Presence::Implicit;
        let applies = |feature: &&str| match *feature {
            "field_presence" => chooses_presence && !(is_message && is_implicit),
            "repeated_field_encoding" => is_repeated && (is_packable || !features.packed),
            "utf8_validation" => is_map || *kind == Kind::String,
            _ => is_message,
        };
        self.allow_only(&OF_FIELDS.into_iter().filter(applies).collect::<Vec<_>>(), options, path);
        let explicit = "add [features.field_presence = EXPLICIT] to the field";
        let (what, help) = if is_message && features.delimited {
            ("message_encoding = DELIMITED, which is not supported", "use LENGTH_PREFIXED")
        } else if options.has_field_by_name("packed") {
            (
                "the option packed, which editions do not allow",
                "use features.repeated_field_encoding",
            )
        } else if is_implicit && raw.default_value.is_some() {
            ("a default value, which implicit presence does not allow", explicit)
        } else if is_implicit && kind.as_enum().is_some_and(|item| is_closed(self.pool, item)) {
            ("a closed enum type, which implicit presence does not allow", explicit)
        } else {
            return;
        };
        self.report(path, &format!("field '{}' has {what}", original_name(raw.name())), help);
    }
}
