//! Converts between events and SQS messages, which restrict their characters and their number of attributes.

use std::collections::HashMap;

use aws_sdk_sqs::types::{
    Message, MessageAttributeValue,
    MessageSystemAttributeName::{MessageGroupId, SentTimestamp},
};
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine as _};
use ring::digest::{SHA256, digest};

use crate::event::{self, Event, Header, Outgoing};

const ATTRIBUTES_MAX: usize = 10;
const ATTRIBUTE_NAME_BYTES_MAX: usize = 256;
const IDENTIFIER_BYTES_MAX: usize = 128;
/// The attribute that marks an encoded body, and its value.
const ENCODING: &str = "content-transfer-encoding";
const BASE64: &str = "base64";

/// Returns a valid group or deduplication id: the text itself if SQS allows it, and otherwise its hash.
pub(super) fn identifier(text: &[u8]) -> String {
    if (1..=IDENTIFIER_BYTES_MAX).contains(&text.len()) && text.iter().all(u8::is_ascii_graphic) {
        return String::from_utf8_lossy(text).into_owned();
    }
    format!("sha256:{}", BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, text)))
}

pub(super) fn to_event(message: Message, queue: &str, is_fifo: bool) -> Event {
    let mut system = message.attributes.unwrap_or_default();
    let headers = message.message_attributes.into_iter().flatten().map(|(name, value)| {
        let binary = value.binary_value.map(|blob| blob.into_inner());
        Header::new(name, value.string_value.map(String::into_bytes).or(binary).unwrap_or_default())
    });
    let mut event = Event {
        id: message.message_id,
        subject: queue.to_owned(),
        headers: headers.collect(),
        time_ms: system.get(&SentTimestamp).and_then(|time| time.parse().ok()),
        ..Event::default()
    };
    event.headers.sort_by(|a, b| a.name.cmp(&b.name));
    event.key = system.remove(&MessageGroupId).map(|group| {
        // In a standard queue, the group names a tenant, and does not order its messages.
        let original = event.header(event::KEY).filter(|key| !is_fifo || identifier(key) == group);
        original.cloned().unwrap_or_else(|| group.into())
    });
    let mut body = message.body.unwrap_or_default().into_bytes();
    if event.header(ENCODING).is_some_and(|value| value.eq_ignore_ascii_case(BASE64.as_bytes()))
        && let Ok(decoded) = BASE64_STANDARD.decode(&body)
    {
        body = decoded;
        event.headers.retain(|header| !header.name.eq_ignore_ascii_case(ENCODING));
    }
    Event { payload: Some(body.into()), ..event }
}

/// Returns a message's body, or the reason why SQS cannot carry the payload.
pub(super) fn body(payload: &[u8], base64: bool) -> Result<String, String> {
    match str::from_utf8(payload) {
        Ok("") => Err("SQS does not accept an empty payload; emit a value".into()),
        _ if base64 => Ok(BASE64_STANDARD.encode(payload)),
        Ok(text) if is_allowed_text(text) => Ok(text.to_owned()),
        _ => Err("the payload is not text that SQS accepts; set `base64: true` on the sink".into()),
    }
}

/// Returns a message's attributes, or the reason why SQS cannot carry them.
pub(super) fn attributes(
    event: &Outgoing,
    group: Option<&str>,
    base64: bool,
) -> Result<HashMap<String, MessageAttributeValue>, String> {
    let sink_attributes = [
        (event::ID, event.id.as_str()),
        (event::KEY, if group == Some(&event.key) { "" } else { &event.key }),
        ("content-type", &event.content_type),
        (ENCODING, if base64 { BASE64 } else { "" }),
    ];
    let attributes = (event.headers.iter())
        .map(|(name, value)| (name.as_str(), value.as_str()))
        .chain(sink_attributes.into_iter().filter(|(_, value)| !value.is_empty()))
        .map(|(name, value)| Ok((name.to_owned(), attribute(name, value)?)))
        .collect::<Result<HashMap<_, _>, String>>()?;
    match attributes.len() {
        ..=ATTRIBUTES_MAX => Ok(attributes),
        count => Err(format!(
            "the event needs {count} attributes, and SQS allows {ATTRIBUTES_MAX}; move metadata into the payload"
        )),
    }
}

fn attribute(name: &str, value: &str) -> Result<MessageAttributeValue, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    if name.len() > ATTRIBUTE_NAME_BYTES_MAX
        || name.split('.').any(|part| part.is_empty() || !part.chars().all(is_plain))
        || ["aws.", "amazon."].iter().any(|prefix| name.to_lowercase().starts_with(prefix))
    {
        return Err(format!("SQS does not allow the attribute name {name:?}; rename the metadata"));
    }
    let builder = MessageAttributeValue::builder();
    let builder = match value {
        "" => return Err(format!("SQS does not allow the empty value of the metadata {name:?}")),
        _ if is_allowed_text(value) => builder.data_type("String").string_value(value),
        _ => builder.data_type("Binary").binary_value(value.as_bytes().into()),
    };
    builder.build().map_err(|error| error.to_string())
}

/// SQS allows the characters of XML.
fn is_allowed_text(text: &str) -> bool {
    text.chars().all(|c| matches!(c, '\t' | '\n' | '\r' | ' '..='\u{fffd}' | '\u{10000}'..))
}
