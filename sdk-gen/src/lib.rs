//! Callboard's code generator. Turns `.proto` files into typed clients, abstract actor classes and registration
//! constants.
//!
//! ```text
//! front ends (frontend)        model           back ends (lang)
//!   .proto files   ─┐                        ┌─ TypeScript
//!   plugin stdin   ─┼─► Model ─► validate ──►┼─ Python        ─► OutputFile ─► output
//!   descriptor set ─┘                        └─ Java, Go, Rust
//! ```
//!
//! A front end builds a [`model::Model`]. A back end implements [`lang::Language`] and only reads the model.
//! `protoc-gen-callboard` and `callboard gen` ([`cli`]) are two entry points to the same code, and write identical
//! files.

pub mod cli;
pub mod declarations;
pub mod error;
pub mod frontend;
pub mod imports;
pub mod lang;
pub mod model;
pub mod names;
pub mod output;
pub mod printer;
pub mod validate;

use crate::{
    error::Error,
    lang::{Language, Options, OutputFile},
    model::Model,
};

/// Validates `model` for `language` and generates its files, sorted by path. Nothing is written to disk.
///
/// # Errors
/// [`Error::Protos`] with every violation of the language's naming rules or Callboard's rules, [`Error::Usage`] for a
/// parameter that the language does not support.
pub fn generate(
    model: &Model,
    language: &dyn Language,
    options: &Options,
) -> Result<Vec<OutputFile>, Error> {
    options.check(language)?;
    validate::check(model, language)?;
    let mut files = language.generate(model, options)?;
    files.sort_by(|a, b| a.path.cmp(&b.path));
    if let Some(pair) = files.windows(2).find(|pair| pair[0].path == pair[1].path) {
        return Err(Error::Usage(format!(
            "two proto files would both be generated to {}; rename one of them",
            pair[0].path
        )));
    }
    Ok(files)
}
