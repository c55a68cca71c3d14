//! Converts an event's origin and headers into the metadata of a call.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use callboard::Metadata;
use serde::Deserialize;

use super::rejection::Rejection;
use crate::{
    event::{BRIDGE, Event, ID, KEY},
    settings::Names,
};

/// The entry with the name of the source.
const SOURCE: &str = "event-source";
const SUBJECT: &str = "event-subject";
const TIME: &str = "event-time";
pub(super) const TOMBSTONE: &str = "event-tombstone";
/// The headers that are kept without being listed, so that a trace continues.
const TRACE_HEADERS: [&str; 2] = ["traceparent", "tracestate"];
// Nodes accept 64 entries and 8 KiB. The rest is for the principal and the trace context, which they add.
const ENTRIES_MAX: usize = 61;
const BYTES_MAX: usize = 7 << 10;

/// The headers that become metadata, in lower case. A final `*` stands for any text.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Names")]
pub(crate) struct HeaderNames(Vec<String>);

impl TryFrom<Names> for HeaderNames {
    type Error = String;

    fn try_from(Names(names): Names) -> Result<Self, String> {
        match names
            .iter()
            .find(|it| it.is_empty() || it.strip_suffix('*').unwrap_or(it).contains(['*', ',']))
        {
            Some(name) => {
                Err(format!("{name:?} is not a header name, or the start of one with a final *"))
            }
            None => Ok(Self(names.iter().map(|it| it.to_ascii_lowercase()).collect())),
        }
    }
}

impl HeaderNames {
    /// Returns true if the list has exactly this name, which is in lower case.
    pub(crate) fn names(&self, name: &str) -> bool {
        self.0.iter().any(|it| it == name)
    }

    pub(crate) fn keeps(&self, name: &str) -> bool {
        self.names(name)
            || TRACE_HEADERS.contains(&name)
            || self
                .0
                .iter()
                .filter_map(|it| it.strip_suffix('*'))
                .any(|start| name.starts_with(start))
    }
}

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

pub(super) fn for_event(
    source: &str,
    event: &Event,
    bridge: Option<&str>,
    kept: Option<&HeaderNames>,
) -> Result<Metadata, Rejection> {
    let mut metadata = origin(source, event);
    for header in &event.headers {
        let name = header.name.to_ascii_lowercase();
        if kept.is_some_and(|kept| !kept.keeps(&name)) {
            continue;
        }
        let (mut name, value) = entry(name, &header.value);
        // A producer must not be able to set the entries that an action trusts.
        if name.starts_with("callboard-")
            || [SOURCE, ID, KEY, SUBJECT, TIME, TOMBSTONE].contains(&name.trim_end_matches("-bin"))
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
            "the headers need {} metadata entries and {bytes} bytes, but the limits are {ENTRIES_MAX} and {BYTES_MAX}; \
             list the needed ones in `headers`",
            metadata.len()
        )));
    }
    Ok(metadata)
}
