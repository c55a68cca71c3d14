//! The back end trait and the list of back ends.
//!
//! Every back end follows these rules:
//!
//! - Each output file is generated from one proto file and is named after it. buf runs the plugin once per directory,
//!   so an output file that covered several protos would be written several times.
//! - The back end does not repeat the checks of [`crate::validate`].
//! - The output does not depend on the machine, the time or the front end.

pub mod go;
pub mod java;
pub mod python;
pub mod rust;
pub mod typescript;

use std::{collections::BTreeMap, fmt, path::Path, str::FromStr};

use crate::{
    error::Error,
    model::{File, Model},
};

/// A generated file, not yet written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputFile {
    /// The path relative to the output directory, with `/` as the separator on every platform.
    pub path: String,
    /// The file's content. Begins with [`header`] and ends with a newline.
    pub content: String,
}

/// A back end that generates code for one language.
pub trait Language: Sync {
    /// Returns the language's name for `lang=` and `--lang`.
    fn name(&self) -> &'static str;

    /// Returns the parameters that the back end accepts in addition to `lang` and `layer`.
    fn parameters(&self) -> &'static [Parameter] {
        &[]
    }

    /// Returns the method name for an rpc, with keywords escaped. [`crate::validate`] checks that no two rpcs of an
    /// actor service get the same name.
    fn action_name(&self, rpc: &str) -> String;

    /// Returns the names that the SDK's base classes use, each with a short description. Validation rejects an rpc if
    /// [`Language::action_name`] maps it to one of these names.
    fn reserved_action_names(&self) -> &'static [(&'static str, &'static str)];

    /// Returns the generated name of a field. No two fields of a message may get the same name.
    fn field_name(&self, field: &str) -> String;

    /// Returns the name of the constant that is generated for a field, so that validation can detect collisions.
    /// Returns `None` if the language has no such constants, or does not need them to be unique.
    fn field_constant(&self, _field: &str) -> Option<String> {
        None
    }

    /// Returns the generated name of a message or enum, given its enclosing messages. No two types of a file may get
    /// the same name.
    fn type_name(&self, outer: &[String], name: &str) -> String;

    /// Returns the top-level names generated for an actor service, such as its client and base class. They must not
    /// collide with type names of the same file if the language puts both in one scope.
    fn service_names(&self, service: &str) -> Vec<String>;

    /// Returns the path, without extension, of the file that contains a proto's messages, if this back end writes one.
    fn messages_path(&self, _file: &File) -> Option<String> {
        None
    }

    /// Generates the output files for the model's targets.
    ///
    /// # Errors
    /// [`Error::Protos`] for declarations that this language cannot express, [`Error::Usage`] for conflicting
    /// parameters.
    fn generate(&self, model: &Model, options: &Options) -> Result<Vec<OutputFile>, Error>;

    /// Sets omitted parameters from the project around the output directory. Only `callboard gen` calls this.
    ///
    /// # Errors
    /// [`Error::Usage`] if a required parameter cannot be derived.
    fn infer_parameters(&self, _out: &Path, _options: &mut Options) -> Result<(), Error> {
        Ok(())
    }

    /// Runs the language's official protobuf plugins and returns their files. Only `callboard gen` calls this, because
    /// protoc and buf run those plugins themselves.
    ///
    /// # Errors
    /// [`Error::Usage`] if a plugin cannot run or rejects the protos.
    fn run_plugins(
        &self,
        _model: &Model,
        _options: &Options,
        _out: &Path,
    ) -> Result<Vec<OutputFile>, Error> {
        Ok(Vec::new())
    }
}

/// A parameter of a back end: `name=value` in the plugin's options and in `--plugin-opt`.
#[derive(Debug, Clone, Copy)]
pub struct Parameter {
    /// The name.
    pub name: &'static str,
    /// The allowed values. If empty, any text is allowed.
    pub values: &'static [&'static str],
    /// A one-line description.
    pub help: &'static str,
}

/// Returns all back ends.
pub fn languages() -> [&'static dyn Language; 5] {
    [&typescript::TypeScript, &python::Python, &java::Java, &go::Go, &rust::Rust]
}

/// Returns the back end with this name. `ts` and `py` are aliases for `typescript` and `python`.
///
/// # Errors
/// [`Error::Usage`], listing the known languages, if the name is unknown.
pub fn language(name: &str) -> Result<&'static dyn Language, Error> {
    let long = match name {
        "ts" => "typescript",
        "py" => "python",
        other => other,
    };
    languages().into_iter().find(|language| language.name() == long).ok_or_else(|| {
        let choices = languages().map(|language| language.name()).join(", ");
        Error::Usage(format!("unknown language \"{name}\"; use one of: {choices}"))
    })
}

/// The part of the code to generate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Layer {
    /// Messages and enums, and the method names and types of services. The SDKs use this layer to generate their code
    /// for Callboard's own protocol.
    Messages,
    /// The code that users import for actor services: client, base class and registration constants.
    Actor,
    /// Both messages and actors.
    #[default]
    All,
}

impl Layer {
    /// Returns true if the layer includes messages.
    pub fn has_messages(self) -> bool {
        self != Layer::Actor
    }

    /// Returns true if the layer includes actors.
    pub fn has_actors(self) -> bool {
        self != Layer::Messages
    }
}

impl FromStr for Layer {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text {
            "messages" => Ok(Layer::Messages),
            "actor" => Ok(Layer::Actor),
            "all" => Ok(Layer::All),
            _ => Err(Error::Usage(format!(
                "unknown layer \"{text}\"; use one of: messages, actor, all"
            ))),
        }
    }
}

impl fmt::Display for Layer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Layer::Messages => "messages",
            Layer::Actor => "actor",
            Layer::All => "all",
        })
    }
}

/// Generator options.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The part of the code to generate.
    pub layer: Layer,
    /// The parameters of the language, by name.
    pub parameters: BTreeMap<String, String>,
}

impl Options {
    /// Parses the plugin's parameter string, such as `lang=python,layer=all,name=value`.
    ///
    /// # Errors
    /// [`Error::Usage`] if `lang` is missing, or if a parameter is unknown or given twice.
    pub fn parse(text: &str) -> Result<(&'static dyn Language, Options), Error> {
        let mut parameters = BTreeMap::new();
        for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, "true"));
            let name = name.trim().to_owned();
            let value = value.trim().to_owned();
            if parameters.insert(name.clone(), value).is_some() {
                return Err(Error::Usage(format!("parameter \"{name}\" is given twice")));
            }
        }
        let Some(name) = parameters.remove("lang") else {
            let choices = languages().map(|language| language.name()).join(", ");
            return Err(Error::Usage(format!(
                "parameter \"lang\" is missing; add lang=NAME with one of: {choices}"
            )));
        };
        let layer = parameters.remove("layer").map_or(Ok(Layer::All), |layer| layer.parse())?;
        let language = language(&name)?;
        let options = Options { layer, parameters };
        options.check(language)?;
        Ok((language, options))
    }

    /// Returns the value of a parameter, or `default` if it is not set.
    pub fn get<'a>(&'a self, name: &str, default: &'a str) -> &'a str {
        self.parameters.get(name).map_or(default, String::as_str)
    }

    /// Rejects parameters and values that `language` does not support.
    ///
    /// # Errors
    /// [`Error::Usage`], listing the supported parameters or values.
    pub fn check(&self, language: &dyn Language) -> Result<(), Error> {
        for (name, value) in &self.parameters {
            let supported = language.parameters();
            let Some(parameter) = supported.iter().find(|parameter| parameter.name == name) else {
                let names: Vec<&str> =
                    ["lang", "layer"].into_iter().chain(supported.iter().map(|p| p.name)).collect();
                return Err(Error::Usage(format!(
                    "{} has no parameter \"{name}\"; use one of: {}",
                    language.name(),
                    names.join(", ")
                )));
            };
            if !parameter.values.is_empty() && !parameter.values.contains(&value.as_str()) {
                return Err(Error::Usage(format!(
                    "parameter \"{name}\" cannot be \"{value}\"; use one of: {}",
                    parameter.values.join(", ")
                )));
            }
        }
        Ok(())
    }
}

/// The text that precedes the proto's path in the header of a generated file.
pub(crate) const HEADER_FROM: &str = "@generated by callboard gen from ";

/// Returns the first lines of every generated file, without comment markers. Back ends print them as a comment,
/// followed by a blank line. [`crate::output`] deletes a file only if it has this header.
pub fn header(proto: &str) -> [String; 2] {
    [
        format!("{HEADER_FROM}{proto}."),
        "Do not edit: change the proto file and generate again.".to_owned(),
    ]
}
