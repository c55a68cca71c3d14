//! Replaces the names in a parsed file with fully qualified names, so that later steps need no lookups.

use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    ServiceDescriptorProto, UninterpretedOption,
};

use super::scope::{self, LookupKind, Names};
use crate::{
    error::{Diagnostic, Position},
    model::Source,
};

// A field number from descriptor.proto. Source location paths consist of these numbers.
const UNINTERPRETED: i32 = 999;

/// Resolves the names in one file and collects the errors.
pub(super) struct Resolver<'a> {
    /// The names declared by the file and its imports.
    pub(super) visible: &'a [&'a Names],
    /// The names of all loaded files, used to suggest a missing import.
    pub(super) all: &'a [&'a Names],
    pub(super) source: Source,
    pub(super) diagnostics: Vec<Diagnostic>,
}

fn extend(path: &[i32], more: &[i32]) -> Vec<i32> {
    path.iter().chain(more).copied().collect()
}

fn at(path: &[i32], kind: i32, index: usize) -> Vec<i32> {
    extend(path, &[kind, i32::try_from(index).unwrap_or(i32::MAX)])
}

impl Resolver<'_> {
    pub(super) fn file(&mut self, file: &mut FileDescriptorProto) {
        let package = file.package().to_owned();
        if let Some(options) = &mut file.options {
            self.options(&mut options.uninterpreted_option, &package, "the file", &[8]);
        }
        for (index, message) in file.message_type.iter_mut().enumerate() {
            self.message(message, &package, &at(&[], 4, index));
        }
        for (index, item) in file.enum_type.iter_mut().enumerate() {
            self.enumeration(item, &package, &at(&[], 5, index));
        }
        for (index, service) in file.service.iter_mut().enumerate() {
            self.service(service, &package, &at(&[], 6, index));
        }
        for (index, extension) in file.extension.iter_mut().enumerate() {
            let label = format!("extension '{}'", extension.name());
            self.field(extension, &package, &label, &at(&[], 7, index));
        }
    }

    /// The numbers in the source paths are field numbers in descriptor.proto, such as 7 for the options of a message.
    fn message(&mut self, message: &mut DescriptorProto, outer: &str, path: &[i32]) {
        let name = message.name().to_owned();
        let scope = scope::join(outer, &name);
        if let Some(options) = &mut message.options {
            let label = format!("message {name}");
            self.options(&mut options.uninterpreted_option, outer, &label, &extend(path, &[7]));
        }
        for (index, field) in message.field.iter_mut().enumerate() {
            let label = format!("field '{}' of message {name}", field.name());
            self.field(field, &scope, &label, &at(path, 2, index));
        }
        for (index, extension) in message.extension.iter_mut().enumerate() {
            let label = format!("extension '{}' in message {name}", extension.name());
            self.field(extension, &scope, &label, &at(path, 6, index));
        }
        for (index, oneof) in message.oneof_decl.iter_mut().enumerate() {
            let label = format!("oneof '{}' of message {name}", oneof.name());
            let path = extend(&at(path, 8, index), &[2]);
            if let Some(options) = &mut oneof.options {
                self.options(&mut options.uninterpreted_option, &scope, &label, &path);
            }
        }
        for (index, inner) in message.nested_type.iter_mut().enumerate() {
            self.message(inner, &scope, &at(path, 3, index));
        }
        for (index, item) in message.enum_type.iter_mut().enumerate() {
            self.enumeration(item, &scope, &at(path, 4, index));
        }
    }

    fn field(&mut self, field: &mut FieldDescriptorProto, scope: &str, what: &str, path: &[i32]) {
        if let Some(name) = &mut field.type_name {
            self.name(name, scope, what, "has the type", &extend(path, &[6]));
        }
        if let Some(name) = &mut field.extendee {
            self.name(name, scope, what, "extends", &extend(path, &[2]));
        }
        if let Some(options) = &mut field.options {
            self.options(&mut options.uninterpreted_option, scope, what, &extend(path, &[8]));
        }
    }

    fn enumeration(&mut self, item: &mut EnumDescriptorProto, outer: &str, path: &[i32]) {
        let name = item.name().to_owned();
        if let Some(options) = &mut item.options {
            let label = format!("enum {name}");
            self.options(&mut options.uninterpreted_option, outer, &label, &extend(path, &[3]));
        }
        for (index, value) in item.value.iter_mut().enumerate() {
            let label = format!("value {} of enum {name}", value.name());
            if let Some(options) = &mut value.options {
                let path = extend(&at(path, 2, index), &[3]);
                self.options(&mut options.uninterpreted_option, outer, &label, &path);
            }
        }
    }

    fn service(&mut self, service: &mut ServiceDescriptorProto, package: &str, path: &[i32]) {
        let name = service.name().to_owned();
        let scope = scope::join(package, &name);
        if let Some(options) = &mut service.options {
            let label = format!("service {name}");
            self.options(&mut options.uninterpreted_option, package, &label, &extend(path, &[3]));
        }
        for (index, method) in service.method.iter_mut().enumerate() {
            let label = format!("rpc {} of service {name}", method.name());
            let path = at(path, 2, index);
            if let Some(name) = &mut method.input_type {
                self.name(name, &scope, &label, "takes", &extend(&path, &[2]));
            }
            if let Some(name) = &mut method.output_type {
                self.name(name, &scope, &label, "returns", &extend(&path, &[3]));
            }
            if let Some(options) = &mut method.options {
                let path = extend(&path, &[4]);
                self.options(&mut options.uninterpreted_option, &scope, &label, &path);
            }
        }
    }

    fn options(
        &mut self,
        options: &mut [UninterpretedOption],
        scope: &str,
        what: &str,
        path: &[i32],
    ) {
        for (index, option) in options.iter_mut().enumerate() {
            for part in option.name.iter_mut().filter(|part| part.is_extension) {
                match scope::find(self.visible, scope, &part.name_part, LookupKind::Anything) {
                    Some(full_name) => part.name_part = format!(".{full_name}"),
                    None => {
                        let message = format!(
                            "{what} has the option ({}), which is not declared",
                            part.name_part
                        );
                        let position = self.position(&at(path, UNINTERPRETED, index));
                        let help = self.help(scope, &part.name_part);
                        self.diagnostics.push(Diagnostic::new(position, message, help));
                    }
                }
            }
        }
    }

    fn name(&mut self, name: &mut String, scope: &str, what: &str, verb: &str, path: &[i32]) {
        match scope::find(self.visible, scope, name, LookupKind::Type) {
            Some(full_name) => *name = format!(".{full_name}"),
            None => {
                let message = format!("{what} {verb} {name}, which is not declared");
                let help = self.help(scope, name);
                self.diagnostics.push(Diagnostic::new(self.position(path), message, help));
            }
        }
    }

    fn help(&self, scope: &str, name: &str) -> String {
        match scope::declaring_file(self.all, scope, name) {
            Some(file) => format!("{file} declares it: import \"{file}\";"),
            None => "correct the name, or import the file that declares it".to_owned(),
        }
    }

    /// Returns the position of the innermost declaration on `path` that has a source location.
    fn position(&self, path: &[i32]) -> Position {
        let around = (1..=path.len()).rev().map(|length| self.source.position(&path[..length]));
        around
            .into_iter()
            .find(|position| position.line != 0)
            .unwrap_or_else(|| self.source.position(&[]))
    }
}
