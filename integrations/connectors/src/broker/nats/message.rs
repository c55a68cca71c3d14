//! Converts between NATS messages and events.

use async_nats::{HeaderMap, HeaderName, Message};

use crate::{
    error::SendError,
    event::{self, Event, Header, Outgoing},
    template::Template,
};

pub(super) const MESSAGE_ID: &str = "Nats-Msg-Id";
/// By default, a server disconnects a client whose protocol line exceeds 4,096 bytes.
const SUBJECT_BYTES_MAX: usize = 3800;

pub(super) fn to_event(message: Message) -> Event {
    let mut headers = Vec::new();
    for (name, values) in message.headers.iter().flat_map(HeaderMap::iter) {
        headers.extend(values.iter().map(|value| Header::new(name.to_string(), value.to_string())));
    }
    // The client's order is random. Names that differ only in case must have the same order in every delivery.
    headers.sort_by(|a, b| a.name.cmp(&b.name));
    Event {
        subject: message.subject.to_string(),
        headers,
        payload: Some(message.payload),
        ..Event::default()
    }
}

/// Parses a stored header block, which the server has not validated.
pub(super) fn parse_headers(block: &[u8]) -> Vec<Header> {
    let lines = block.split(|byte| *byte == b'\n').skip(1);
    let parsed = lines.filter_map(|line| {
        let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        Some(Header::new(String::from_utf8_lossy(name), value[1..].trim_ascii().to_vec()))
    });
    let mut headers: Vec<_> = parsed.collect();
    headers.sort_by(|a, b| a.name.cmp(&b.name));
    headers
}

pub(super) fn subject(template: &Template, event: &Outgoing) -> Result<String, SendError> {
    let subject = template.render(event)?;
    if subject.len() > SUBJECT_BYTES_MAX {
        return Err(SendError::Rejected(format!(
            "the NATS subject is longer than {SUBJECT_BYTES_MAX} bytes"
        )));
    }
    Ok(subject)
}

pub(super) fn headers(event: &Outgoing) -> Result<HeaderMap, SendError> {
    let rejected =
        |name: &str, cause: &str| SendError::Rejected(format!("the NATS header {name:?} {cause}"));
    let metadata = event.headers.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    // An actor that forwards an event's metadata must not forward its id.
    let metadata = metadata.filter(|(name, _)| !name.eq_ignore_ascii_case(MESSAGE_ID));
    if let Some((name, _)) = metadata.clone().find(|(name, _)| name.starts_with("Nats-")) {
        // The server acts on these headers. For example, Nats-Rollup deletes the other messages of a stream.
        return Err(rejected(name, "is reserved for the server; rename the metadata entry"));
    }
    let (key, encoding) = event.key_headers(is_valid);
    let sink_headers = [
        (MESSAGE_ID, event.id.as_str()),
        (event::ID, &event.id),
        (event::KEY, &key),
        (event::KEY_ENCODING, encoding),
        ("Content-Type", &event.content_type),
    ];
    let mut headers = HeaderMap::new();
    for (name, value) in
        metadata.chain(sink_headers.into_iter().filter(|(_, value)| !value.is_empty()))
    {
        let parsed = name.parse::<HeaderName>().ok().filter(|_| !name.is_empty());
        let parsed = parsed
            .ok_or_else(|| rejected(name, "needs an ASCII name without spaces and colons"))?;
        if !is_valid(value) {
            return Err(rejected(
                name,
                "cannot contain a line break, or start or end with a space",
            ));
        }
        headers.insert(parsed, value);
    }
    Ok(headers)
}

/// Returns true if NATS passes a header's value on unchanged.
fn is_valid(value: &str) -> bool {
    !value.contains(['\r', '\n']) && value.trim() == value
}
