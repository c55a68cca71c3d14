//! The compiler plugin for protoc and buf. Reads a `CodeGeneratorRequest` from stdin and writes a
//! `CodeGeneratorResponse` to stdout.

use std::collections::BTreeSet;

use callboard_schema::editions::EDITION_2023;
use prost::Message;

use super::descriptor_set;
use crate::{
    error::Error,
    lang::{Options, OutputFile},
    model::{self, Model},
};

/// `google.protobuf.compiler.CodeGeneratorRequest`, with its files kept as bytes. prost's own type would drop custom
/// options, including the option that marks a service as an actor.
#[derive(Clone, PartialEq, Message)]
pub struct Request {
    /// Import paths of the files to generate.
    #[prost(string, repeated, tag = "1")]
    pub file_to_generate: Vec<String>,
    /// The text of `--callboard_opt` or `opt:`.
    #[prost(string, optional, tag = "2")]
    pub parameter: Option<String>,
    /// Serialised descriptors of the files to generate and all their imports.
    #[prost(bytes = "vec", repeated, tag = "15")]
    pub proto_file: Vec<Vec<u8>>,
}

/// `google.protobuf.compiler.CodeGeneratorResponse`.
#[derive(Clone, PartialEq, Message)]
pub struct Response {
    /// Errors in the user's protos. The plugin protocol requires exit code 0 even when this is set.
    #[prost(string, optional, tag = "1")]
    pub error: Option<String>,
    /// A bit set: 1 is proto3 `optional`, 2 is editions.
    #[prost(uint64, optional, tag = "2")]
    pub supported_features: Option<u64>,
    /// The earliest edition that the plugin supports.
    #[prost(int32, optional, tag = "3")]
    pub minimum_edition: Option<i32>,
    /// The latest edition that the plugin supports.
    #[prost(int32, optional, tag = "4")]
    pub maximum_edition: Option<i32>,
    /// The generated files.
    #[prost(message, repeated, tag = "15")]
    pub file: Vec<ResponseFile>,
}

/// One generated file.
#[derive(Clone, PartialEq, Message)]
pub struct ResponseFile {
    /// The path relative to the output directory.
    #[prost(string, optional, tag = "1")]
    pub name: Option<String>,
    /// The file's content.
    #[prost(string, optional, tag = "15")]
    pub content: Option<String>,
}

const FEATURE_PROTO3_OPTIONAL: u64 = 1;
const FEATURE_SUPPORTS_EDITIONS: u64 = 2;
const EDITION_PROTO2: i32 = 998;

/// Handles one request and returns the encoded response. Errors in protos and parameters are reported in
/// [`Response::error`].
///
/// # Errors
/// [`Error::Descriptors`] if the bytes are not a valid request. In that case the caller is not a protobuf compiler, and
/// the plugin must exit with a failure instead of responding.
pub fn respond(request: &[u8]) -> Result<Vec<u8>, Error> {
    let request = Request::decode(request).map_err(|error| {
        Error::Descriptors(format!("stdin is not a CodeGeneratorRequest: {error}"))
    })?;
    let mut response = Response {
        supported_features: Some(FEATURE_PROTO3_OPTIONAL | FEATURE_SUPPORTS_EDITIONS),
        minimum_edition: Some(EDITION_PROTO2),
        maximum_edition: Some(EDITION_2023),
        ..Response::default()
    };
    match generate(&request) {
        Ok(files) => {
            response.file = files
                .into_iter()
                .map(|file| ResponseFile { name: Some(file.path), content: Some(file.content) })
                .collect();
        }
        Err(error) => response.error = Some(error.to_string()),
    }
    Ok(response.encode_to_vec())
}

fn generate(request: &Request) -> Result<Vec<OutputFile>, Error> {
    let (language, options) = Options::parse(request.parameter.as_deref().unwrap_or_default())?;
    let model = read(request)?;
    crate::generate(&model, language, &options)
}

fn read(request: &Request) -> Result<Model, Error> {
    let pool = descriptor_set::pool(&request.proto_file)?;
    let targets: BTreeSet<String> = request.file_to_generate.iter().cloned().collect();
    model::build(pool, &targets)
}
