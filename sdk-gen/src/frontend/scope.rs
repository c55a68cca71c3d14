//! Resolves names in a proto file as protoc does, from the innermost scope outwards. Only the file itself, its imports
//! and their public imports are searched.

use std::collections::BTreeMap;

use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

/// The kind of a declaration. Kinds that name lookup treats alike share a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Symbol {
    /// A message or enum.
    Type,
    /// A package or service, which can only be a prefix of a type name.
    Scope,
    /// A field, enum value, oneof, method or extension.
    Member,
}

/// The names that a file declares, by full name.
#[derive(Debug, Default)]
pub(super) struct Names {
    file: String,
    package: String,
    symbols: BTreeMap<String, Symbol>,
}

pub(super) fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}

impl Names {
    pub(super) fn of(file: &FileDescriptorProto) -> Self {
        let package = file.package().to_owned();
        let mut names =
            Names { file: file.name().to_owned(), package, symbols: BTreeMap::default() };
        let package = names.package.clone();
        for message in &file.message_type {
            names.message(&package, message);
        }
        for item in &file.enum_type {
            names.enumeration(&package, item);
        }
        for extension in &file.extension {
            names.add(&package, extension.name(), Symbol::Member);
        }
        for service in &file.service {
            let scope = names.add(&package, service.name(), Symbol::Scope);
            for method in &service.method {
                names.add(&scope, method.name(), Symbol::Member);
            }
        }
        names
    }

    fn add(&mut self, scope: &str, name: &str, symbol: Symbol) -> String {
        let full_name = join(scope, name);
        self.symbols.insert(full_name.clone(), symbol);
        full_name
    }

    fn message(&mut self, scope: &str, message: &DescriptorProto) {
        let scope = self.add(scope, message.name(), Symbol::Type);
        for field in message.field.iter().chain(&message.extension) {
            self.add(&scope, field.name(), Symbol::Member);
        }
        for oneof in &message.oneof_decl {
            self.add(&scope, oneof.name(), Symbol::Member);
        }
        for inner in &message.nested_type {
            self.message(&scope, inner);
        }
        for item in &message.enum_type {
            self.enumeration(&scope, item);
        }
    }

    /// Adds an enum. Its values belong to the enclosing scope, not to the enum's own scope.
    fn enumeration(&mut self, scope: &str, item: &EnumDescriptorProto) {
        self.add(scope, item.name(), Symbol::Type);
        for value in &item.value {
            self.add(scope, value.name(), Symbol::Member);
        }
    }

    fn find(&self, full_name: &str) -> Option<Symbol> {
        let is_package = self.package.strip_prefix(full_name).is_some_and(|rest| {
            !full_name.is_empty() && (rest.is_empty() || rest.starts_with('.'))
        });
        let symbol = self.symbols.get(full_name).copied();
        symbol.or(is_package.then_some(Symbol::Scope))
    }
}

/// The kinds of declarations that a lookup may match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum LookupKind {
    /// Only messages and enums. Other declarations with the same name are skipped.
    Type,
    /// Declarations of any kind. The lookup stops at the first declaration with the name.
    Anything,
}

/// Resolves `name` within `scope` to a full name, if a file in `visible` declares it.
pub(super) fn find(
    visible: &[&Names],
    scope: &str,
    name: &str,
    wanted: LookupKind,
) -> Option<String> {
    let look = |name: &str| visible.iter().find_map(|names| names.find(name));
    if let Some(full_name) = name.strip_prefix('.') {
        return look(full_name).map(|_| full_name.to_owned());
    }
    let first = name.split('.').next().unwrap_or_default();
    let outwards = std::iter::successors(Some(scope), |scope| {
        (!scope.is_empty()).then(|| scope.rsplit_once('.').map_or("", |(outer, _)| outer))
    });
    for scope in outwards {
        match look(&join(scope, first)) {
            Some(Symbol::Type) if first == name => return Some(join(scope, name)),
            Some(_) if first == name && wanted == LookupKind::Anything => {
                return Some(join(scope, name));
            }
            // For a dotted name such as `a.B`, the innermost `a` hides any `a` in an outer scope. The search therefore
            // stops here, even if this `a` contains no `B`.
            Some(Symbol::Type | Symbol::Scope) if first != name => {
                let full_name = join(scope, name);
                return look(&full_name).map(|_| full_name);
            }
            _ => {}
        }
    }
    None
}

/// Returns the file that declares `name` in `scope` or an enclosing scope, even if the file is not imported. Used to
/// suggest a missing import.
pub(super) fn declaring_file<'a>(all: &[&'a Names], scope: &str, name: &str) -> Option<&'a str> {
    let full_name = find(all, scope, name, LookupKind::Type)?;
    all.iter().find(|names| names.symbols.contains_key(&full_name)).map(|names| names.file.as_str())
}
