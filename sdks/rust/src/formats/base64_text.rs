//! Bytes as base64 text.

use std::fmt;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{
    Deserialize, Deserializer,
    de::{Error, SeqAccess, Visitor, value::SeqAccessDeserializer},
};

use super::{Base64, Format};

const EXPECTED: &str = "base64 with the standard alphabet and padding";

impl<T: AsRef<[u8]> + TryFrom<Vec<u8>>> Format<Base64> for T {
    fn write(&self) -> Result<String, String> {
        Ok(BASE64_STANDARD.encode(self))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let bytes = from.deserialize_any(BytesVisitor)?;
        let length = bytes.len();
        bytes.try_into().map_err(|_| Error::custom(format!("the type cannot hold {length} bytes")))
    }
}

struct BytesVisitor;

impl<'de> Visitor<'de> for BytesVisitor {
    type Value = Vec<u8>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(EXPECTED)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Vec<u8>, E> {
        BASE64_STANDARD.decode(text).map_err(|_| E::custom(format_args!("expected {EXPECTED}")))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Vec<u8>, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }
}
