//! Reads parts of JSON text without building a tree. Values stay slices of the text, so numbers keep all digits.

use std::{borrow::Cow, fmt};

use bytes::Bytes;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// The names and the JSON values of an object's fields.
pub(crate) type Fields<'a> = Vec<(Cow<'a, str>, &'a str)>;

/// Calls `visit` for each field. Returns `None` if the text is not a valid object.
pub(crate) fn visit_fields<'a>(
    text: &'a str,
    visit: impl FnMut(Cow<'a, str>, &'a str),
) -> Option<()> {
    let mut reader = serde_json::Deserializer::from_str(text);
    reader.deserialize_map(FieldVisitor(visit)).ok()?;
    reader.end().ok()
}

pub(crate) fn fields(text: &str) -> Option<Fields<'_>> {
    let mut fields = Vec::with_capacity(16);
    visit_fields(text, |name, value| fields.push((name, value)))?;
    Some(fields)
}

pub(crate) fn elements(text: &str) -> Option<impl Iterator<Item = &str>> {
    let elements: Vec<&RawValue> = serde_json::from_str(text).ok()?;
    Some(elements.into_iter().map(RawValue::get))
}

/// Checks the syntax, and removes surrounding white space.
pub(crate) fn validate(text: &[u8]) -> serde_json::Result<&str> {
    serde_json::from_slice(text).map(RawValue::get)
}

/// Decodes a valid JSON string. Unpaired surrogates, which JavaScript can write, become replacement characters.
pub(crate) fn unquote(text: &str) -> Cow<'_, str> {
    if !text.as_bytes().contains(&b'\\') {
        return Cow::Borrowed(&text[1..text.len() - 1]);
    }
    let bytes: Bytes = serde_json::from_str(text).unwrap_or_default();
    Cow::Owned(String::from_utf8_lossy(&bytes).into_owned())
}

pub(crate) fn quote(text: &str) -> String {
    serde_json::to_string(text).unwrap_or_default()
}

/// Writes an object whose values are JSON text already.
pub(crate) fn object(
    fields: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>,
) -> String {
    let mut out = String::from("{");
    for (name, value) in fields {
        let comma = if out.len() > 1 { "," } else { "" };
        out.extend([comma, &quote(name.as_ref()), ":", value.as_ref()]);
    }
    out + "}"
}

struct FieldVisitor<F>(F);

impl<'a, F: FnMut(Cow<'a, str>, &'a str)> Visitor<'a> for FieldVisitor<F> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(mut self, mut map: A) -> Result<(), A::Error> {
        while let Some((name, value)) = map.next_entry::<&RawValue, &RawValue>()? {
            self.0(unquote(name.get()), value.get());
        }
        Ok(())
    }
}
