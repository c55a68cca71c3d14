//! The Go back end. Generates actions, actor interfaces and clients in the package of protoc-gen-go's messages.

mod actors;
mod packages;
mod plugins;
mod queries;
mod workflows;

use std::{collections::BTreeMap, path::Path};

use super::{Language, Options, OutputFile, Parameter};
use crate::{
    error::{Diagnostic, Error},
    model::{File, Model, Workflow},
};
use packages::Layout;

/// The module path of the SDK. The top-level domain `invalid` is reserved, so the path never resolves to other code.
const SDK: &str = "callboard.invalid/callboard";

/// The Go back end.
#[derive(Debug, Clone, Copy)]
pub struct Go;

impl Language for Go {
    fn name(&self) -> &'static str {
        "go"
    }

    fn parameters(&self) -> &'static [Parameter] {
        &[
            Parameter {
                name: "module",
                values: &[],
                help: "The import path of the output directory.",
            },
            Parameter {
                name: "grpc",
                values: &["true", "false"],
                help: "Also run protoc-gen-go-grpc.",
            },
        ]
    }

    fn action_name(&self, rpc: &str) -> String {
        exported(rpc)
    }

    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    fn field_name(&self, field: &str) -> String {
        // protoc-gen-go resolves collisions between fields itself.
        field.to_owned()
    }

    fn type_name(&self, outer: &[String], name: &str) -> String {
        exported(&outer.iter().map(String::as_str).chain([name]).collect::<Vec<_>>().join("."))
    }

    fn service_names(&self, _service: &str) -> Vec<String> {
        // A Go scope spans files, so `check_names` covers these names.
        Vec::new()
    }

    fn generate(&self, model: &Model, options: &Options) -> Result<Vec<OutputFile>, Error> {
        if !options.layer.has_actors() {
            return Ok(Vec::new());
        }
        let layout = Layout::new(options);
        check_names(model, layout)?;
        let with_actors = model.targets().filter(|file| file.types().next().is_some());
        with_actors.map(|file| actors::file(model, layout, file)).collect()
    }

    fn infer_parameters(&self, out: &Path, options: &mut Options) -> Result<(), Error> {
        if !options.parameters.contains_key("module") {
            options.parameters.insert("module".to_owned(), plugins::enclosing_module(out)?.1);
        }
        Ok(())
    }

    fn run_plugins(
        &self,
        model: &Model,
        options: &Options,
        out: &Path,
    ) -> Result<Vec<OutputFile>, Error> {
        if options.layer.has_messages() {
            plugins::run(model, options, out)
        } else {
            Ok(Vec::new())
        }
    }
}

/// Reports generated names that another declaration of the same Go package also has.
fn check_names(model: &Model, layout: Layout<'_>) -> Result<(), Error> {
    let mut owners = BTreeMap::new();
    for file in model.files() {
        let Ok(package) = layout.package(file) else { continue };
        owners.extend(type_names(file).map(|(name, owner)| ((package.path.clone(), name), owner)));
    }
    let mut diagnostics = Vec::new();
    for file in model.targets() {
        for (service, settings) in file.types() {
            let package = layout.package(file)?.path;
            let names = match Workflow::of(service, settings) {
                Some(workflow) => workflows::declared_names(&workflow),
                None => actors::declared_names(service),
            };
            for name in names {
                if let Some(other) =
                    owners.insert((package.clone(), name.clone()), &service.full_name)
                {
                    let text = format!(
                        "service {} and {other} would both declare {name} in go",
                        service.name
                    );
                    diagnostics.push(Diagnostic::new(
                        &service.position,
                        text,
                        "rename one of them",
                    ));
                }
            }
        }
    }
    Error::from_diagnostics(diagnostics)
}

/// Returns the Go name and the full proto name of each message and enum.
fn type_names(file: &File) -> impl Iterator<Item = (String, &String)> {
    let messages = file.all_messages().into_iter().map(|it| (&it.outer, &it.name, &it.full_name));
    let enums = file.all_enums().into_iter().map(|it| (&it.outer, &it.name, &it.full_name));
    messages.chain(enums).map(|(outer, name, full_name)| (Go.type_name(outer, name), full_name))
}

/// Returns the identifier that protoc-gen-go uses for a name that is relative to its proto package.
fn exported(name: &str) -> String {
    let mut result = String::new();
    let mut previous = '.';
    for (index, letter) in name.char_indices() {
        let joins_word = name[index..].chars().nth(1).is_some_and(|next| next.is_ascii_lowercase());
        match letter {
            '_' if previous == '.' => result.push('X'),
            '_' | '.' if joins_word => {}
            '.' => result.push('_'),
            _ if previous.is_ascii_alphabetic() => result.push(letter),
            _ => result.push(letter.to_ascii_uppercase()),
        }
        previous = letter;
    }
    result
}

#[cfg(test)]
mod tests {
    #[test]
    fn identifiers_match_those_of_the_official_plugin() {
        let names = ["set_name", "Outer.Inner", "Outer.inner", "_x", "v2add", "A_B"];
        let expected = ["SetName", "Outer_Inner", "OuterInner", "XX", "V2Add", "A_B"];
        assert_eq!(names.map(super::exported), expected);
    }
}
