//! Converts the body of an HTML form to JSON.

use std::collections::BTreeMap;

use encoding_rs::{Encoding, UTF_8};
use percent_encoding::percent_decode;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::event::{Event, without_bom};

const MEDIA_TYPE: &[u8] = b"application/x-www-form-urlencoded";

/// Returns true if an event says that it is a form, and looks like one. Tools such as curl send JSON and XML with that type.
pub(super) fn is_form(event: &Event, data: &[u8]) -> bool {
    let data = without_bom(data);
    let media_type =
        event.header("content-type").and_then(|it| it.split(|byte| *byte == b';').next());
    media_type.is_some_and(|it| it.trim_ascii().eq_ignore_ascii_case(MEDIA_TYPE))
        && data.contains(&b'=')
        && !matches!(data.trim_ascii_start().first(), Some(b'{' | b'[' | b'"' | b'<'))
}

/// Returns the `charset` of the event's content type, or UTF-8.
fn charset(event: &Event) -> &'static Encoding {
    let content_type = event.header("content-type").and_then(|it| str::from_utf8(it).ok());
    let content_type = content_type.unwrap_or_default().to_ascii_lowercase();
    let label = content_type.split(';').find_map(|it| it.trim().strip_prefix("charset="));
    let encoding = label.and_then(|it| Encoding::for_label(it.trim_matches('"').as_bytes()));
    encoding.map_or(UTF_8, Encoding::output_encoding)
}

/// Returns an object with a string for each field, or a list of strings for a repeated field.
///
/// With `unwrap`, a form whose only field `payload` has JSON gives that JSON. GitHub and Slack send their events so.
pub(super) fn to_json(event: &Event, data: &[u8], unwrap: bool) -> Result<String, String> {
    let charset = charset(event);
    let decode = |text: &[u8]| {
        let spaced: Vec<_> = text.iter().map(|&it| if it == b'+' { b' ' } else { it }).collect();
        let bytes: Vec<_> = percent_decode(&spaced).collect();
        charset.decode_without_bom_handling_and_without_replacement(&bytes).map(String::from)
    };
    let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for field in data.split(|it| *it == b'&').filter(|it| !it.is_empty()) {
        let mut parts = field.splitn(2, |it| *it == b'=');
        let name = parts.next().unwrap_or_default();
        let value = parts.next().unwrap_or_default();
        let (name, value) = decode(name).zip(decode(value)).ok_or_else(|| {
            format!(
                "the form field {:.100} is not {}; to decode it in the action, set format to bytes",
                String::from_utf8_lossy(name),
                charset.name()
            )
        })?;
        fields.entry(name).or_default().push(value);
    }
    if let Some([json]) =
        fields.get("payload").filter(|_| unwrap && fields.len() == 1).map(Vec::as_slice)
        && serde_json::from_str::<IgnoredAny>(json).is_ok()
    {
        return Ok(json.clone());
    }
    let fields = fields.into_iter().map(|(name, mut values)| match values.len() {
        1 => (name, Value::from(values.remove(0))),
        _ => (name, values.into()),
    });
    Ok(fields.collect::<Value>().to_string())
}
