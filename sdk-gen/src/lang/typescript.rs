//! The TypeScript back end. Generates protobuf-es messages, clients, actor classes and definitions.
//!
//! `acme/v1/shop.proto` becomes `acme/v1/shop_pb.ts` and, if it has actor services, `acme/v1/shop_actor.ts`. The first
//! file contains the messages, enums and service descriptors. It is equivalent to the output of protoc-gen-es
//! (protobuf-es v2), so the actor file works with the output of either generator. The output uses only erasable syntax:
//! no `enum` and no parameter properties.

mod actors;
mod embedded;
mod messages;
mod naming;

use super::{Language, Options, OutputFile, Parameter, header};
use crate::{
    error::Error,
    imports::Imports,
    model::{File, Model},
    names,
    printer::{CommentStyle, Printer},
};

/// The SDK's package name.
pub(crate) const SDK: &str = "@callboard/sdk";
/// The protobuf runtime's package name.
pub(crate) const PROTOBUF: &str = "@bufbuild/protobuf";
/// The separator between an imported name and the number that makes it unique.
const SEPARATOR: &str = "$";

/// The TypeScript back end.
#[derive(Debug, Clone, Copy)]
pub struct TypeScript;

impl Language for TypeScript {
    fn name(&self) -> &'static str {
        "typescript"
    }

    fn parameters(&self) -> &'static [Parameter] {
        &[Parameter {
            name: "import_extension",
            values: &["js", "ts", "none"],
            help: "file extension in imports of generated files; use ts for type stripping (default: js)",
        }]
    }

    fn action_name(&self, rpc: &str) -> String {
        naming::action(rpc)
    }

    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)] {
        &[
            ("initial", "the method that creates an actor's initial state"),
            ("then", "the method that JavaScript calls to await a promise"),
        ]
    }

    fn field_name(&self, field: &str) -> String {
        naming::property(&names::proto_camel(field))
    }

    fn type_name(&self, outer: &[String], name: &str) -> String {
        naming::type_name(outer, name)
    }

    fn service_names(&self, service: &str) -> Vec<String> {
        ["Client", "Ref", "Actor", "Def", "Ctx", "ReadCtx"]
            .map(|suffix| format!("{service}{suffix}"))
            .to_vec()
    }

    fn messages_path(&self, file: &File) -> Option<String> {
        Some(format!("{}_pb", file.stem()))
    }

    fn generate(&self, model: &Model, options: &Options) -> Result<Vec<OutputFile>, Error> {
        let extension = match options.get("import_extension", "js") {
            "none" => String::new(),
            other => format!(".{other}"),
        };
        let modules = Modules { extension };
        let mut outputs = Vec::new();
        for file in model.targets() {
            if options.layer.has_messages() {
                outputs.push(messages::print(model, &modules, file));
            }
            if options.layer.has_actors() && file.types().next().is_some() {
                outputs.push(actors::print(model, &modules, file));
            }
        }
        Ok(outputs)
    }
}

/// Maps proto files to the modules that their code is imported from.
struct Modules {
    /// The file extension for imports, including the dot, or empty.
    extension: String,
}

impl Modules {
    /// Returns the module that contains the messages of `file`, as imported from the output of `from`.
    fn messages(&self, from: &File, file: &File) -> String {
        if !file.generate && file.is_well_known() {
            return format!("{PROTOBUF}/wkt");
        }
        if !file.generate && file.is_provided() {
            return format!("{SDK}/gen/{}_pb.js", file.stem());
        }
        let path = names::relative_path(from.stem(), &format!("{}_pb", file.stem()));
        path + &self.extension
    }
}

/// Combines the header, import lines and body into an output file.
fn assemble(file: &File, suffix: &str, imports: &Imports, body: &Printer) -> OutputFile {
    let mut out = Printer::new("  ");
    out.comment(CommentStyle::Slashes, &header(&file.path));
    out.blank();
    for (module, symbols) in imports.modules() {
        for type_only in [true, false] {
            let names: Vec<String> = symbols
                .iter()
                .filter(|symbol| symbol.type_only == type_only)
                .map(|symbol| match symbol.local == symbol.symbol {
                    true => symbol.symbol.to_owned(),
                    false => format!("{} as {}", symbol.symbol, symbol.local),
                })
                .collect();
            if !names.is_empty() {
                let keyword = if type_only { "import type" } else { "import" };
                out.line(format!("{keyword} {{ {} }} from \"{module}\";", names.join(", ")));
            }
        }
    }
    out.blank().append(body);
    OutputFile { path: format!("{}{suffix}.ts", file.stem()), content: out.finish() }
}

/// Returns a TypeScript string literal.
fn quoted(text: &str) -> String {
    let mut literal = String::with_capacity(text.len() + 2);
    literal.push('"');
    for character in text.chars() {
        match character {
            '"' => literal.push_str("\\\""),
            '\\' => literal.push_str("\\\\"),
            '\n' => literal.push_str("\\n"),
            '\r' => literal.push_str("\\r"),
            other => literal.push(other),
        }
    }
    literal.push('"');
    literal
}

#[cfg(test)]
mod tests;
