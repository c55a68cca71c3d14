//! The Rust back end. It prints actor code for the messages that prost generates.
//!
//! For `shop/cart.proto` it writes two files:
//!
//! - `shop/cart.actor.rs` is included in the module of the proto's package, beside prost's output.
//! - `shop/cart.descriptors.rs` holds the descriptors that a host registers. A build script can also pass them to
//!   prost-build, which then needs neither protoc nor Callboard's protos.

mod actor;
mod naming;

use std::collections::BTreeSet;

use super::{Language, Options, OutputFile, header};
use crate::{
    error::{Diagnostic, Error, Position},
    model::{File, Model, Shape, Syntax, ValueType},
    printer::{CommentStyle, Printer},
};

/// The number of descriptor bytes on one line of output.
const LINE_BYTES: usize = 48;

/// The Rust back end.
#[derive(Debug, Clone, Copy)]
pub struct Rust;

impl Language for Rust {
    fn name(&self) -> &'static str {
        "rust"
    }

    fn action_name(&self, rpc: &str) -> String {
        naming::snake(rpc)
    }

    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)] {
        &[("new", "the constructor of references"), ("into_actor_type", "the type's definition")]
    }

    fn field_name(&self, field: &str) -> String {
        naming::snake(field)
    }

    fn type_name(&self, outer: &[String], name: &str) -> String {
        let modules = outer.iter().map(|outer| naming::snake(outer));
        modules.chain([naming::pascal(name)]).collect::<Vec<_>>().join("::")
    }

    fn service_names(&self, service: &str) -> Vec<String> {
        naming::service_names(service).into()
    }

    fn generate(&self, model: &Model, options: &Options) -> Result<Vec<OutputFile>, Error> {
        let mut files = Vec::new();
        for file in model.targets() {
            let has_actors = options.layer.has_actors() && file.types().next().is_some();
            if has_actors || options.layer.has_messages() {
                let needed = with_imports(model, file);
                reject_editions(&needed)?;
                files.push(output(file, "descriptors", |printer| descriptors(printer, &needed)));
            }
            if has_actors {
                files.push(output(file, "actor", |printer| actor::print(printer, model, file)));
            }
        }
        Ok(files)
    }
}

fn output(file: &File, suffix: &str, body: impl FnOnce(&mut Printer)) -> OutputFile {
    let mut printer = Printer::new("    ");
    body(printer.comment(CommentStyle::Slashes, &header(&file.path)).blank());
    OutputFile { path: format!("{}.{suffix}.rs", file.stem()), content: printer.finish() }
}

/// Returns a file after all of its imports. The files that the SDK has built in are listed only if a field uses one of
/// their messages, because prost then needs them.
fn with_imports<'a>(model: &'a Model, target: &'a File) -> Vec<&'a File> {
    let mut imported = BTreeSet::from([&target.path]);
    let mut used = BTreeSet::new();
    let mut files = Vec::new();
    for file in model.files().iter().rev() {
        let required = if file.is_well_known() || file.is_callboard() { &used } else { &imported };
        if required.contains(&file.path) {
            imported.extend(&file.descriptor_dependencies);
            used.extend(field_messages(file).filter_map(|name| Some(&model.file_of(name)?.path)));
            files.push(file);
        }
    }
    files.reverse();
    files
}

fn field_messages(file: &File) -> impl Iterator<Item = &String> {
    file.all_messages().into_iter().flat_map(|message| &message.fields).filter_map(|field| {
        let (Shape::Singular(value) | Shape::Repeated(value) | Shape::Map(_, value)) = &field.shape;
        if let ValueType::Message(name) = value { Some(name) } else { None }
    })
}

fn reject_editions(files: &[&File]) -> Result<(), Error> {
    let editions = files.iter().filter(|file| file.syntax == Syntax::Edition2023).map(|file| {
        let position = Position::file(&file.path);
        Diagnostic::new(
            position,
            "prost does not support editions",
            "use proto3 or proto2 for Rust",
        )
    });
    Error::from_diagnostics(editions.collect())
}

/// Prints an expression of the type `&[&[u8]]`.
fn descriptors(printer: &mut Printer, files: &[&File]) {
    printer.block("&[", "]", |printer| {
        for file in files {
            // A line continuation would swallow a space at the start of the next line.
            let escape = |bytes: &[u8]| bytes.escape_ascii().to_string().replace(' ', "\\x20");
            let lines: Vec<_> = file.descriptor.chunks(LINE_BYTES).map(escape).collect();
            printer.line(format!("// {}\nb\"{}\",", file.path, lines.join("\\\n  ")));
        }
    });
}

#[cfg(test)]
mod tests;
