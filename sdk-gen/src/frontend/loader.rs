//! Loads proto files and their imports into a descriptor pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Component, Path, PathBuf},
};

use prost::Message as _;
use prost_reflect::DescriptorError;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use protox::file::{File, FileResolver, GoogleFileResolver};

use super::{
    edition,
    embedded::EmbeddedFiles,
    pool::{self, Pool},
    resolve::Resolver,
    scope::Names,
    text,
};
use crate::{
    error::{Diagnostic, Position},
    model::Source,
};

/// Loads files by import path.
pub(super) struct Loader<'a> {
    includes: &'a [PathBuf],
    google: GoogleFileResolver,
    pub(super) pool: Pool,
    /// The names declared by each file in the pool.
    names: BTreeMap<String, Names>,
    /// The files that have errors or import a file with errors.
    broken: BTreeSet<String>,
    pub(super) diagnostics: Vec<Diagnostic>,
}

impl<'a> Loader<'a> {
    pub(super) fn new(includes: &'a [PathBuf]) -> Self {
        Loader {
            includes,
            google: GoogleFileResolver::new(),
            pool: Pool::default(),
            names: BTreeMap::new(),
            broken: BTreeSet::new(),
            diagnostics: Vec::new(),
        }
    }

    /// Adds the file and its imports to the pool, or records their errors. Returns false if the file does not exist.
    pub(super) fn load(&mut self, name: &str) -> bool {
        self.load_within(name, &mut Vec::new())
    }

    /// Implements `load`. `importers` is the chain of files whose imports led to this one.
    fn load_within(&mut self, name: &str, importers: &mut Vec<String>) -> bool {
        if self.names.contains_key(name) || self.broken.contains(name) {
            return true;
        }
        let file = match self.open(name) {
            None => return false,
            Some(Ok(file)) => file,
            Some(Err(fault)) => {
                self.diagnostics.push(fault);
                self.broken.insert(name.to_owned());
                return true;
            }
        };
        importers.push(name.to_owned());
        let before = self.diagnostics.len();
        self.imports(&file, importers);
        importers.pop();
        let has_all_imports = file.dependency.iter().all(|import| self.names.contains_key(import));
        if has_all_imports && self.diagnostics.len() == before {
            self.add(file);
        }
        if !self.names.contains_key(name) {
            self.broken.insert(name.to_owned());
        }
        true
    }

    fn imports(&mut self, file: &FileDescriptorProto, importers: &mut Vec<String>) {
        let source = Source::new(file);
        let mut seen = BTreeSet::new();
        for (index, import) in file.dependency.iter().enumerate() {
            let position = source.position(&[3, i32::try_from(index).unwrap_or(i32::MAX)]);
            let fault = if !seen.insert(import) {
                Some((format!("import '{import}' appears twice"), "remove one of them".to_owned()))
            } else if importers.contains(import) {
                let circle = [importers.join(" imports "), import.clone()].join(" imports ");
                let help = "move the shared declarations into a separate file";
                Some((format!("files import each other: {circle}"), help.to_owned()))
            } else if !self.load_within(import, importers) {
                let searched = list(self.includes);
                let help =
                    format!("add the directory that contains it with -I (searched: {searched})");
                Some((format!("import '{import}' not found"), help))
            } else {
                None
            };
            self.diagnostics
                .extend(fault.map(|(text, help)| Diagnostic::new(position, text, help)));
        }
    }

    /// Finds and parses a file, searching the include directories and then the built-in files. If a `google/protobuf`
    /// file cannot be parsed, for example because it comes from a newer protobuf release, the built-in version is used
    /// instead.
    fn open(&self, name: &str) -> Option<Result<FileDescriptorProto, Diagnostic>> {
        let built_in = || {
            let embedded = EmbeddedFiles.open_file(name).or_else(|_| self.google.open_file(name));
            embedded.ok().map(FileDescriptorProto::from)
        };
        for include in self.includes {
            let opened = match fs::read(include.join(name)) {
                Ok(bytes) => parse(name, &bytes),
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => {
                    let text = format!("the file cannot be read: {error}");
                    Err(Diagnostic::new(Position::file(name), text, ""))
                }
            };
            let official = name.starts_with("google/protobuf/") && opened.is_err();
            return Some(built_in().filter(|_| official).map_or(opened, Ok));
        }
        built_in().map(Ok)
    }

    fn add(&mut self, mut file: FileDescriptorProto) {
        let name = file.name().to_owned();
        self.names.insert(name.clone(), Names::of(&file));
        let visible = self.visible(&file);
        let all_names: Vec<&Names> = self.names.values().collect();
        let source = Source::new(&file);
        let diagnostics = Vec::new();
        let mut resolver = Resolver { visible: &visible, all: &all_names, source, diagnostics };
        resolver.file(&mut file);
        let mut diagnostics = resolver.diagnostics;
        if diagnostics.is_empty()
            && let Err(error) = self.pool.add(&file, &file.encode_to_vec())
        {
            diagnostics.push(pool_diagnostic(&file, &error));
        }
        if !diagnostics.is_empty() {
            self.names.remove(&name);
            self.diagnostics.extend(diagnostics);
        }
    }

    /// Returns the names visible in a file: its own, those of its imports, and those of their public imports.
    fn visible(&self, file: &FileDescriptorProto) -> Vec<&Names> {
        let mut seen: BTreeSet<String> = BTreeSet::from([file.name().to_owned()]);
        let mut waiting = file.dependency.clone();
        while let Some(name) = waiting.pop() {
            if let Some(imported) = self.pool.descriptors().get_file_by_name(&name)
                && seen.insert(name)
            {
                waiting.extend(imported.public_dependencies().map(|file| file.name().to_owned()));
            }
        }
        seen.iter().filter_map(|name| self.names.get(name)).collect()
    }
}

pub(super) fn list(folders: &[PathBuf]) -> String {
    let folders: Vec<String> = folders.iter().map(|path| path.display().to_string()).collect();
    folders.join(", ")
}

fn parse(name: &str, bytes: &[u8]) -> Result<FileDescriptorProto, Diagnostic> {
    let text = text::decode(bytes).map_err(|unreadable| {
        let position = Position { file: name.to_owned(), line: unreadable.line, column: 0 };
        Diagnostic::new(position, unreadable.message, text::SAVE_AS_UTF8)
    })?;
    let text = text::without_range_options(&text);
    let parser = |text: &str| {
        File::from_source(name, text)
            .map(FileDescriptorProto::from)
            .map_err(|error| parse_diagnostic(name, &error))
    };
    let mut file = edition::parse(name, &text, parser)?;
    let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
    for (method, _) in methods.zip(text::rpc_blocks(&text)).filter(|(_, has_block)| *has_block) {
        method.options.get_or_insert_default();
    }
    Ok(file)
}

/// Converts a parser error to a diagnostic. The position is extracted from the error's debug form,
/// `file:line:column: message`, because the display form has only the message.
fn parse_diagnostic(name: &str, error: &protox::Error) -> Diagnostic {
    let message = error.to_string();
    let debug_text = format!("{error:?}");
    let mut position = Position::file(name);
    let numbers = debug_text
        .strip_prefix(name)
        .and_then(|rest| rest.strip_prefix(':'))
        .and_then(|rest| rest.strip_suffix(&message));
    if let Some(numbers) = numbers {
        let mut numbers = numbers.split(':').map(|number| number.trim().parse().unwrap_or(0));
        position.line = numbers.next().unwrap_or(0);
        position.column = numbers.next().unwrap_or(0);
    }
    Diagnostic::new(position, message, "")
}

/// Converts a descriptor pool error to a diagnostic that names the affected declaration.
fn pool_diagnostic(file: &FileDescriptorProto, error: &DescriptorError) -> Diagnostic {
    let number = |found: Option<usize>| found.map_or(0, |n| u32::try_from(n + 1).unwrap_or(0));
    let position = Position {
        file: error.file().unwrap_or(file.name()).to_owned(),
        line: number(error.line()),
        column: number(error.column()),
    };
    let message = error.to_string();
    let declaration = error.path().and_then(|path| describe_declaration(file, path));
    let message = match declaration {
        Some(declaration) if error.file() == Some(file.name()) => {
            format!("{declaration}: {message}")
        }
        _ => message,
    };
    Diagnostic::new(position, message, "")
}

/// Describes the innermost declaration on a descriptor path, such as a field or an enum.
fn describe_declaration(file: &FileDescriptorProto, path: &[i32]) -> Option<String> {
    let [kind, index, rest @ ..] = path else {
        return None;
    };
    let index = usize::try_from(*index).ok()?;
    match kind {
        4 => describe_in_message(file.message_type.get(index)?, rest),
        5 => Some(format!("enum {}", file.enum_type.get(index)?.name())),
        6 => Some(format!("service {}", file.service.get(index)?.name())),
        7 => Some(format!("extension '{}'", file.extension.get(index)?.name())),
        _ => None,
    }
}

fn describe_in_message(message: &DescriptorProto, path: &[i32]) -> Option<String> {
    let name = message.name();
    let field = |kind: &str, field: &FieldDescriptorProto| {
        Some(format!("{kind} '{}' of message {name}", pool::original_name(field.name())))
    };
    if let [kind, index, rest @ ..] = path {
        let index = usize::try_from(*index).ok()?;
        match kind {
            2 => return field("field", message.field.get(index)?),
            3 => return describe_in_message(message.nested_type.get(index)?, rest),
            4 => return Some(format!("enum {}", message.enum_type.get(index)?.name())),
            6 => return field("extension", message.extension.get(index)?),
            _ => {}
        }
    }
    Some(format!("message {name}"))
}

/// Returns the import path of a file on disk, if the file is inside an include directory. Paths are first compared as
/// written, so that a symbolic link keeps the name that the user gave, and then in canonical form.
pub(super) fn import_path(proto: &Path, includes: &[PathBuf]) -> Option<String> {
    let normalize = |path: &Path| -> PathBuf {
        path.components().filter(|part| *part != Component::CurDir).collect()
    };
    includes.iter().find_map(|include| {
        relative_path(&normalize(proto), &normalize(include)).or_else(|| {
            relative_path(&fs::canonicalize(proto).ok()?, &fs::canonicalize(include).ok()?)
        })
    })
}

fn relative_path(proto: &Path, include: &Path) -> Option<String> {
    let parts = proto.strip_prefix(include).ok()?.components().map(|part| match part {
        Component::Normal(name) => name.to_str(),
        _ => None,
    });
    let parts: Vec<&str> = parts.collect::<Option<_>>()?;
    (!parts.is_empty()).then(|| parts.join("/"))
}
