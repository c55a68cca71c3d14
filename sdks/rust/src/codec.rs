//! Converts values to payloads and back, as JSON with serde or as protobuf with prost.

mod lossless;
mod read_back;

use serde::{Serialize, de::DeserializeOwned};

pub(crate) use self::read_back::Reader;
use crate::{Code, Error, Payload, Result, tree::Tree};

const JSON: &str = "application/json";
const PROTOBUF: &str = "application/protobuf";

/// Serde's error and its path. It may quote a value, so it must not reach a caller.
pub(crate) type Located = serde_path_to_error::Error<serde_json::Error>;

/// The encoding of an argument, a reply or a state.
#[derive(Debug)]
pub struct Codec<T> {
    pub(crate) encoder: Encoder<T>,
    pub(crate) decoder: Decoder<T>,
}

// In both halves, `message` is the full name of the protobuf message, or empty for JSON. The functions take the name of
// the value, such as "state", which starts the path in their errors.
#[derive(Debug)]
pub(crate) struct Encoder<T: ?Sized> {
    pub(crate) message: &'static str,
    pub(crate) write: fn(&str, &T) -> Result<Vec<u8>>,
    /// Fails if the written value would be read back as another one. Without `Deserialize`, it accepts everything.
    pub(crate) read_back: fn(&str, &[u8], Reader) -> Result<()>,
}

#[derive(Debug)]
pub(crate) struct Decoder<T> {
    message: &'static str,
    pub(crate) read: fn(&str, &[u8]) -> Result<T>,
    /// Returns where and why JSON cannot be read.
    pub(crate) locate: fn(&[u8]) -> Option<Located>,
}

/// Implements `Copy` without the bounds on the type parameters that `derive` would add.
macro_rules! always_copy {
    ($($name:ident<$($parameter:ident),+>),+) => {$(
        impl<$($parameter),+> Copy for $name<$($parameter),+> {}
        impl<$($parameter),+> Clone for $name<$($parameter),+> {
            fn clone(&self) -> Self {
                *self
            }
        }
    )+};
}
pub(crate) use always_copy;

always_copy!(Codec<T>, Encoder<T>, Decoder<T>);

impl<T: Serialize + DeserializeOwned> Codec<T> {
    /// Encodes values as JSON. `()` is "no value".
    pub const fn json() -> Self {
        let encoder = Encoder { read_back: read_back::check::<T>, ..Encoder::JSON };
        Self { encoder, decoder: Decoder::JSON }
    }
}

impl<T: prost::Message + Default> Codec<T> {
    /// Encodes values as the protobuf message with this full name, such as `shop.v1.Cart`.
    pub const fn protobuf(message: &'static str) -> Self {
        let encoder = Encoder {
            message,
            write: |_, value: &T| Ok(value.encode_to_vec()),
            read_back: |_, _, _| Ok(()),
        };
        Self { encoder, decoder: Decoder { message, read: read_protobuf, locate: |_| None } }
    }
}

impl<T> Codec<T> {
    /// Encodes a value. Fails if the format cannot represent it, such as NaN in JSON, or if it would be read back changed.
    pub fn encode(&self, value: &T) -> Result<Payload> {
        self.encoder.encode("value", value)
    }

    /// Decodes a payload. Fails if it has another format or message type.
    pub fn decode(&self, payload: &Payload) -> Result<T> {
        self.decoder.decode("value", payload)
    }
}

impl<T: Serialize + ?Sized> Encoder<T> {
    pub(crate) const JSON: Self =
        Self { message: "", write: write_json, read_back: |_, _, _| Ok(()) };
}

impl<T: ?Sized> Encoder<T> {
    pub(crate) fn encode(&self, what: &str, value: &T) -> Result<Payload> {
        let data = self.write_checked(what, value, Reader::Any)?;
        let is_unit = size_of_val(value) == 0 && data == b"null";
        Ok(if is_unit { Payload::default() } else { self.payload(data) })
    }

    pub(crate) fn write_checked(&self, what: &str, value: &T, reader: Reader) -> Result<Vec<u8>> {
        let data = (self.write)(what, value)?;
        (self.read_back)(what, &data, reader)?;
        Ok(data)
    }

    pub(crate) fn payload(&self, data: Vec<u8>) -> Payload {
        let content_type = content_type(self.message).to_owned();
        Payload { content_type, type_url: self.message.to_owned(), data: data.into() }
    }
}

impl<T: DeserializeOwned> Decoder<T> {
    pub(crate) const JSON: Self =
        Self { message: "", read: read_json, locate: |data| read_located::<T>(data).err() };
}

impl<T> Decoder<T> {
    /// Decodes an argument or a reply. "No value" decodes as `()`, `None`, or a struct or message with its defaults.
    pub(crate) fn decode(&self, what: &str, payload: &Payload) -> Result<T> {
        let read = |data: &[u8]| (self.read)(what, data);
        // A node passes an empty HTTP body as null, and callers often send `{}` to an action without an argument.
        let is_empty = match payload.data.trim_ascii() {
            b"null" => media_type(payload) == JSON,
            b"{}" => media_type(payload) == JSON && size_of::<T>() == 0,
            _ => payload.content_type.is_empty(),
        };
        match (is_empty, self.message) {
            (false, _) => self.decode_exactly(what, payload),
            (true, "") => read(b"null").or_else(|error| read(b"{}").map_err(|_| error)),
            (true, _) => read(b""),
        }
    }

    pub(crate) fn decode_exactly(&self, what: &str, payload: &Payload) -> Result<T> {
        expect_format(what, payload, content_type(self.message))?;
        let name = payload.type_url.rsplit('/').next().unwrap_or_default();
        if !name.is_empty() && !self.message.is_empty() && name != self.message {
            return Err(codec_error(format!("the {what} is a {name}, not a {}", self.message)));
        }
        (self.read)(what, &payload.data)
    }
}

/// Decodes payloads whose type the SDK does not know, such as channel messages and states of older versions.
pub trait PayloadExt {
    /// Decodes JSON.
    fn json<T: DeserializeOwned>(&self) -> Result<T>;

    /// Decodes protobuf, regardless of the message name in the payload.
    fn protobuf<T: prost::Message + Default>(&self) -> Result<T>;
}

impl PayloadExt for Payload {
    fn json<T: DeserializeOwned>(&self) -> Result<T> {
        Decoder::JSON.decode("value", self)
    }

    fn protobuf<T: prost::Message + Default>(&self) -> Result<T> {
        expect_format("value", self, PROTOBUF)?;
        read_protobuf("value", &self.data)
    }
}

fn content_type(message: &str) -> &'static str {
    if message.is_empty() { JSON } else { PROTOBUF }
}

fn media_type(payload: &Payload) -> &str {
    payload.content_type.split(';').next().unwrap_or_default().trim()
}

fn expect_format(what: &str, payload: &Payload, expected: &str) -> Result<()> {
    match media_type(payload) {
        actual if actual.eq_ignore_ascii_case(expected) => Ok(()),
        actual => Err(codec_error(format!("the {what} is {actual:?}, not {expected}"))),
    }
}

pub(crate) const CODEC_ERROR: &str = "CODEC_ERROR";

pub(crate) fn codec_error(message: impl std::fmt::Display) -> Error {
    Error::platform(Code::Internal, CODEC_ERROR, message.to_string())
}

fn read_protobuf<T: prost::Message + Default>(what: &str, data: &[u8]) -> Result<T> {
    T::decode(data).map_err(|error| codec_error(format!("{what}: {error}")))
}

// Tracking the path is slow, so it is done only in a second pass after an error.
fn read_json<T: DeserializeOwned>(what: &str, data: &[u8]) -> Result<T> {
    let data = data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data);
    serde_json::from_slice(data).map_err(|error| {
        let located = read_located::<T>(data).err();
        // Serde quotes the offending value. Callers receive this message, and must not see the contents of a state.
        let problem = error.to_string();
        let problem = problem.rfind(", expected ").map_or(&*problem, |at| &problem[at + 2..]);
        codec_error(format!("{}: {problem}", path(what, located)))
    })
}

fn read_located<T: DeserializeOwned>(data: &[u8]) -> Result<T, Located> {
    serde_path_to_error::deserialize(&mut serde_json::Deserializer::from_slice(data))
}

fn write_json<T: Serialize + ?Sized>(what: &str, value: &T) -> Result<Vec<u8>> {
    let has_repeats = lossless::check(value, || what.to_owned()).map_err(codec_error)?;
    let data = serde_json::to_vec(value).map_err(|error| {
        let writer = &mut serde_json::Serializer::new(std::io::sink());
        let located = serde_path_to_error::serialize(value, writer).err();
        codec_error(format!("{} cannot be written as JSON: {error}", path(what, located)))
    })?;
    if !has_repeats {
        return Ok(data);
    }
    let raw = serde_json::from_slice(&data).map_err(codec_error)?;
    lossless::check_repeats(raw, what, 0).map_err(codec_error)?;
    // Serde and other readers reject a repeated name, so the field is written once.
    Ok(Tree::parse(&data)?.to_string().into_bytes())
}

fn path(root: &str, error: Option<Located>) -> String {
    match error.map(|error| error.path().to_string()).filter(|path| path != "." && path != "?") {
        None => root.to_owned(),
        Some(path) if path.starts_with('[') => format!("{root}{path}"),
        Some(path) => format!("{root}.{path}"),
    }
}

#[cfg(test)]
mod tests;
