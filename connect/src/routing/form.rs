//! Converts the body of an HTML form to JSON.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::event::Event;

const MEDIA_TYPE: &[u8] = b"application/x-www-form-urlencoded";

/// Returns true if an event says that it is a form, and looks like one. Tools such as curl send JSON with that type.
pub(super) fn is_form(event: &Event, data: &[u8]) -> bool {
    let media_type =
        event.header("content-type").and_then(|it| it.split(|byte| *byte == b';').next());
    media_type.is_some_and(|it| it.trim_ascii().eq_ignore_ascii_case(MEDIA_TYPE))
        && data.contains(&b'=')
        && !matches!(data.trim_ascii_start().first(), Some(b'{' | b'[' | b'"'))
}

/// Returns an object with a string for each field, or a list of strings for a repeated field.
///
/// With `unwrap`, a form whose only field `payload` has JSON gives that JSON. GitHub and Slack send their events so.
pub(super) fn to_json(data: &[u8], unwrap: bool) -> Result<String, String> {
    const NOT_TEXT: &str = "is not UTF-8; to decode it in the action, set format to bytes";
    let decode = |text: &str| {
        percent_decode_str(&text.replace('+', " ")).decode_utf8().map(String::from).ok()
    };
    let text = str::from_utf8(data).map_err(|_| format!("the form {NOT_TEXT}"))?;
    let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for field in text.split('&').filter(|it| !it.is_empty()) {
        let (name, value) = field.split_once('=').unwrap_or((field, ""));
        let decoded = decode(name).zip(decode(value));
        let (name, value) =
            decoded.ok_or_else(|| format!("the form field {name:.100} {NOT_TEXT}"))?;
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
