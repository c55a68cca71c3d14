//! Computes the paths of generated modules and the imports between them.

use std::collections::BTreeSet;

use super::{
    escaped, is_keyword,
    messages::{number_constant, value_name},
};
use crate::{
    imports::{Imported, Imports},
    model::{File, Model},
    printer::Printer,
};

/// The Python SDK package that contains the modules for Callboard's protos and the built-in `google.api` protos.
const SDK_ROOT: &str = "callboard.protocol";

/// Returns the name of the module that googleapis-common-protos or another Google package may provide for this file.
pub(super) fn official(file: &File) -> Option<String> {
    let is_official = file.path.starts_with("google/") && !file.is_well_known();
    is_official.then(|| format!("{}_pb2", module_path(file).replace('/', ".")))
}

/// Returns the import statements that re-export the names of publicly imported files.
pub(super) fn reexports(file: &File, model: &Model) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut lines = Vec::new();
    let mut add = |module: &str, name: String| {
        lines.push(format!("from {module} import {name} as {name}"));
    };
    let mut waiting: Vec<&str> = file.public_dependencies.iter().map(String::as_str).collect();
    while let Some(path) = waiting.pop() {
        let Some(imported) = model.file(path).filter(|_| seen.insert(path)) else {
            continue;
        };
        waiting.extend(imported.public_dependencies.iter().map(String::as_str));
        let module = import(file, imported, "pb2").qualified();
        for name in imported.messages.iter().map(|message| &message.name) {
            add(&module, escaped(name));
        }
        for item in &imported.enums {
            add(&module, escaped(&item.name));
            // Do not re-export the values of `google.protobuf` enums. Their stubs come from protoc, which does not
            // escape names as this generator does.
            if !imported.is_well_known() {
                item.values.iter().for_each(|value| add(&module, value_name(&value.name)));
            }
        }
        for extension in &imported.extensions {
            add(&module, escaped(&extension.name));
            add(&module, number_constant(&extension.name));
        }
    }
    lines.sort();
    lines
}

/// Returns the path of a file's modules without a suffix: `acme/v1/my_counter` for `acme/v1/my-counter.proto`.
pub(super) fn module_path(file: &File) -> String {
    file.stem().replace('-', "_")
}

/// Returns true if a path component is valid in a module name.
pub(super) fn is_importable(part: &str) -> bool {
    let mut characters = part.chars();
    let starts = characters.next().is_some_and(|first| first == '_' || first.is_alphabetic());
    starts && !is_keyword(part) && characters.all(|c| c == '_' || c.is_alphanumeric())
}

/// The parts of the statement `from {from} import {module} as {alias}`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ModuleImport {
    /// The package. Relative if both files are generated together.
    pub(super) from: String,
    /// The module within the package.
    pub(super) module: String,
    /// The module's name in the importing file. It contains the full path, which makes it unique. It starts with an
    /// underscore, so that it does not collide with names from the proto file.
    pub(super) alias: String,
}

impl ModuleImport {
    /// Returns the import statement.
    pub(super) fn statement(&self) -> String {
        format!("from {} import {} as {}", self.from, self.module, self.alias)
    }

    /// Returns the qualified module name for use after `from`, such as `.counter_pb2` or `..v1.counter_pb2`.
    pub(super) fn qualified(&self) -> String {
        if self.from.ends_with('.') {
            format!("{}{}", self.from, self.module)
        } else {
            format!("{}.{}", self.from, self.module)
        }
    }
}

/// Returns the import by which `importer` refers to the `_{ending}` module of `imported`.
pub(super) fn import(importer: &File, imported: &File, ending: &str) -> ModuleImport {
    let path = format!("{}_{ending}", module_path(imported));
    let (folder, module) = path.rsplit_once('/').unwrap_or(("", &path));
    let package = folder.replace('/', ".");
    let from = if imported.is_well_known() {
        package
    } else if (imported.is_callboard() && !importer.is_callboard())
        || (imported.is_google_api && !imported.generate)
    {
        format!("{SDK_ROOT}.{package}")
    } else {
        relative(importer, folder)
    };
    ModuleImport { from, module: module.to_owned(), alias: format!("_{}", path.replace('/', "_")) }
}

/// Returns a directory as a package path relative to `importer`, such as `.`, `..v2` or `...type.v1`.
fn relative(importer: &File, folder: &str) -> String {
    let path = module_path(importer);
    let source: Vec<&str> = path.split('/').collect();
    let source = &source[..source.len() - 1];
    let target: Vec<&str> = folder.split('/').filter(|part| !part.is_empty()).collect();
    let shared = source.iter().zip(&target).take_while(|(left, right)| left == right).count();
    let dots = ".".repeat(source.len() - shared + 1);
    format!("{dots}{}", target[shared..].join("."))
}

/// Prints the import statements for the symbols that `wanted` selects: absolute imports first, then relative imports.
pub(super) fn print_imports(
    p: &mut Printer,
    imports: &Imports,
    wanted: impl Fn(&Imported<'_>) -> bool,
) {
    for relative in [false, true] {
        for (module, symbols) in imports.modules() {
            let names: Vec<String> = symbols
                .iter()
                .filter(|symbol| wanted(symbol))
                .map(|symbol| {
                    if symbol.symbol == symbol.local {
                        symbol.symbol.to_owned()
                    } else {
                        format!("{} as {}", symbol.symbol, symbol.local)
                    }
                })
                .collect();
            match names.as_slice() {
                _ if module.starts_with('.') != relative => {}
                [] => {}
                [name] => {
                    p.line(format!("from {module} import {name}"));
                }
                names => {
                    p.block(format!("from {module} import ("), ")", |p| {
                        p.lines(names.iter().map(|name| format!("{name},")));
                    });
                }
            }
        }
        p.blank();
    }
}
