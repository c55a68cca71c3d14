//! Converts files that use protobuf editions to proto2 or proto3. The reflection library supports only those two, and
//! panics on anything else.
//!
//! A file of edition 2023 becomes proto3 if proto3 can express all of it, and proto2 otherwise.
//!
//! Some files need features of both, such as a default value (proto2) and an open enum (proto3). Such a file becomes
//! proto2 and keeps its wire encoding, with two inaccuracies:
//!
//! * Its enums appear closed. This has no effect, because the library accepts unknown numbers for any enum.
//! * All its fields appear to have presence. This changes which zero values are written to JSON and to the wire.

mod dialect;
mod features;
mod rewrite;
mod tree;

use std::borrow::Cow;

use prost::Message;
use prost_reflect::{DynamicMessage, ReflectMessage};
use prost_types::FileDescriptorProto;

pub use features::{Features, Presence};

/// The `syntax` of a file that has an edition.
pub const SYNTAX: &str = "editions";

/// The number of the supported edition in `google.protobuf.Edition`.
pub const EDITION_2023: i32 = 1000;

/// An error from converting descriptors.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bytes are not valid descriptors.
    #[error("failed to decode the descriptors: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A file is neither proto2, proto3 nor of edition 2023.
    #[error("{file}: {dialect} is not supported; use edition 2023, proto3 or proto2")]
    Dialect {
        /// The import path of the file.
        file: String,
        /// The file's syntax or edition, such as `edition 2024`.
        dialect: String,
    },
    /// A field uses the delimited (group) encoding.
    #[error(
        "{file}: field '{field}' has message_encoding = DELIMITED, which is not supported; use LENGTH_PREFIXED"
    )]
    Delimited {
        /// The import path of the field's file.
        file: String,
        /// The name of the field.
        field: String,
    },
}

/// A `FileDescriptorSet` with its files as bytes: decoding them with prost's own types would drop custom options.
#[derive(Clone, PartialEq, Message)]
pub struct RawSet {
    /// Serialised `FileDescriptorProto`s.
    #[prost(bytes = "vec", repeated, tag = "1")]
    pub file: Vec<Vec<u8>>,
}

/// The name, syntax and edition of a `FileDescriptorProto`. prost's own type lacks the edition field.
#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, optional, tag = "12")]
    syntax: Option<String>,
    #[prost(int32, tag = "14")]
    edition: i32,
}

/// Returns true if a serialised `FileDescriptorProto` uses edition 2023, and false if it uses proto2 or proto3.
///
/// # Errors
/// Returns [`Error::Dialect`] for any other syntax or edition, and [`Error::Malformed`] if the file cannot be decoded.
pub fn has_edition(file: &[u8]) -> Result<bool, Error> {
    let head = Head::decode(file)?;
    let dialect = match (head.syntax.as_deref(), head.edition) {
        (None | Some("proto2" | "proto3"), _) => return Ok(false),
        (Some(SYNTAX), EDITION_2023) => return Ok(true),
        (Some(SYNTAX), 1001) => "edition 2024".to_owned(),
        (Some(SYNTAX), number) => format!("edition number {number}"),
        (Some(other), _) => format!("syntax \"{other:.32}\""),
    };
    Err(Error::Dialect { file: head.name, dialect })
}

/// Converts the edition 2023 files in a serialised `FileDescriptorSet` to proto2 or proto3, keeping their comments and
/// custom options. Other files are not changed. A set without editions is returned as it is.
///
/// # Errors
/// Returns an [`Error`] that names the unsupported feature and its file.
pub fn lower(set: &[u8]) -> Result<Cow<'_, [u8]>, Error> {
    let mut raw = RawSet::decode(set)?;
    let mut files = Vec::new();
    for (index, bytes) in raw.file.iter().enumerate() {
        if has_edition(bytes)? {
            let descriptor = FileDescriptorProto::default().descriptor();
            files.push((index, DynamicMessage::decode(descriptor, bytes.as_slice())?));
        }
    }
    if files.is_empty() {
        return Ok(Cow::Borrowed(set));
    }
    let dialects = dialect::choose(&raw, &mut files)?;
    for (index, mut file) in files {
        rewrite::file(&mut file, dialects[index]);
        raw.file[index] = file.encode_to_vec();
    }
    Ok(Cow::Owned(raw.encode_to_vec()))
}
