//! Protobuf editions, for a reflection library that knows proto2 and proto3 only, and panics on anything else.
//!
//! A file of edition 2023 becomes proto3 if proto3 can say all of it, and proto2 otherwise. A file that needs both (a
//! default beside an open enum, say) keeps its encoding, but its enums read as closed and all its fields as having presence.
//! The library takes unknown numbers for any enum, so only presence shows: in which zeros JSON and the wire have.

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

/// The supported edition, as `google.protobuf.Edition` numbers it.
pub const EDITION_2023: i32 = 1000;

/// Why descriptors cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bytes are no descriptors.
    #[error("the descriptors do not decode: {0}")]
    Malformed(#[from] prost::DecodeError),
    /// A file is neither proto2, proto3 nor of edition 2023.
    #[error("{file}: {dialect} is not supported; use edition 2023, proto3 or proto2")]
    Dialect {
        /// Its import path.
        file: String,
        /// What it is written in, such as `edition 2024`.
        dialect: String,
    },
    /// A field is encoded like a group.
    #[error(
        "{file}: field '{field}' has message_encoding = DELIMITED, which is not supported; use LENGTH_PREFIXED"
    )]
    Delimited {
        /// The import path of its file.
        file: String,
        /// Its name.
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

/// What a `FileDescriptorProto` is written in. prost's own type has no edition.
#[derive(Clone, PartialEq, Message)]
struct Head {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, optional, tag = "12")]
    syntax: Option<String>,
    #[prost(int32, tag = "14")]
    edition: i32,
}

/// Whether a serialised `FileDescriptorProto` is of edition 2023, and not proto2 or proto3.
///
/// # Errors
/// [`Error::Dialect`] if it is none of the three, [`Error::Malformed`] if it does not decode.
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

/// A serialised `FileDescriptorSet` with its files of edition 2023 as proto2 or proto3. Their comments and custom options
/// stay, other files keep their bytes, and a set without editions is handed back.
///
/// # Errors
/// [`Error`] names what is not supported, and where.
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
