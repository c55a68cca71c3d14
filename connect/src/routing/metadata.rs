//! Converts an event's origin and headers into the metadata of a call.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard::Metadata;

use super::{BRIDGE, Rejection};
use crate::event::{Event, ID, KEY};

/// The entry with the name of the source.
pub(crate) const SOURCE: &str = "event-source";
const SUBJECT: &str = "event-subject";
const TIME: &str = "event-time";
// Nodes accept 64 entries and 8 KiB. The rest is for the principal and the trace context, which they add.
const ENTRIES_MAX: usize = 61;
const BYTES_MAX: usize = 7 << 10;

/// Returns an entry. A value that is not text is encoded as base64, and marked with gRPC's suffix.
fn entry(name: String, value: &[u8]) -> (String, String) {
    match str::from_utf8(value) {
        Ok(text) if !text.contains('\0') => (name, text.to_owned()),
        _ => (format!("{name}-bin"), BASE64_STANDARD.encode(value)),
    }
}

/// Returns the entries that say where an event came from.
pub(crate) fn origin(source: &str, event: &Event) -> Metadata {
    let key = event.key.as_ref().or_else(|| event.header(KEY));
    let entries = [
        Some((SOURCE.into(), source.into())),
        event.id.clone().map(|id| (ID.into(), id)),
        key.map(|key| entry(KEY.into(), key)),
        (!event.subject.is_empty()).then(|| (SUBJECT.into(), event.subject.clone())),
        event.time_ms.map(|time| (TIME.into(), time.to_string())),
    ];
    entries.into_iter().flatten().collect()
}

pub(super) fn of(source: &str, event: &Event, bridge: Option<&str>) -> Result<Metadata, Rejection> {
    let mut metadata = origin(source, event);
    for header in &event.headers {
        let (mut name, value) = entry(header.name.to_ascii_lowercase(), &header.value);
        // A producer must not be able to set the entries that an action trusts.
        if name.starts_with("callboard-")
            || [SOURCE, ID, KEY, SUBJECT, TIME].contains(&name.trim_end_matches("-bin"))
        {
            if metadata.get(&name) == Some(&value) {
                continue;
            }
            name = format!("header-{name}");
        }
        if name == "traceparent" {
            // Each instrumented hop of a Kafka record may append one, and a list would be invalid.
            metadata.remove(&name);
        }
        metadata.entry(name).and_modify(|list| list.extend([", ", &value])).or_insert(value);
    }
    if let Some(bridge) = bridge {
        metadata.entry(BRIDGE.into()).or_insert_with(|| bridge.into());
    }
    let bytes: usize = metadata.iter().map(|(name, value)| name.len() + value.len()).sum();
    if metadata.len() > ENTRIES_MAX || bytes > BYTES_MAX {
        return Err(Rejection::too_large(format!(
            "the headers need {} metadata entries and {bytes} bytes, but the limits are {ENTRIES_MAX} and {BYTES_MAX}",
            metadata.len()
        )));
    }
    Ok(metadata)
}
