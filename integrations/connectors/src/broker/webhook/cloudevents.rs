//! Decodes the three HTTP modes of CloudEvents into one form: the data as the payload, and `ce-*` headers.

use std::collections::BTreeMap;

use base64::Engine as _;
use bytes::Bytes;
use percent_encoding::percent_decode;
use serde_json::value::RawValue;

use super::{headers::media_type, standard::BASE64};
use crate::event::{Event, Header, without_bom};

const BATCH_EVENTS_MAX: usize = 1000;
const ATTRIBUTES_MAX: usize = 100;

pub(super) fn binary(mut request: Event) -> Result<Event, String> {
    for header in request.headers.iter_mut().filter(|header| header.name.starts_with("ce-")) {
        // Some SDKs do not percent-encode, so a value that does not decode to text stays as it was sent.
        if let Ok(decoded) = percent_decode(&header.value).decode_utf8() {
            header.value = decoded.into_owned().into();
        }
    }
    apply_attributes(request)
}

pub(super) fn batch(request: &Event, body: &[u8]) -> Result<Vec<Event>, String> {
    let items: Vec<&RawValue> =
        serde_json::from_slice(without_bom(body)).map_err(|_| "a batch must be a JSON array")?;
    if items.len() > BATCH_EVENTS_MAX {
        return Err(format!("a batch may have at most {BATCH_EVENTS_MAX} events"));
    }
    let events = items.iter().enumerate().map(|(index, item)| {
        structured(request, item.get().as_bytes())
            .map_err(|cause| format!("at index {index}, {cause}"))
    });
    events.collect()
}

pub(super) fn structured(request: &Event, body: &[u8]) -> Result<Event, String> {
    let mut fields: BTreeMap<String, &RawValue> =
        serde_json::from_slice(without_bom(body)).map_err(|_| "an event must be a JSON object")?;
    fields.retain(|name, value| name == "data" || value.get() != "null");
    let declared = fields.remove("datacontenttype").map(plain_text);
    let is_json = declared
        .as_deref()
        .map(media_type)
        .is_none_or(|it| it.ends_with("/json") || it.ends_with("+json"));
    let (payload, implied) = match (fields.remove("data"), fields.remove("data_base64")) {
        (Some(data), Some(_)) if data.get() != "null" => {
            return Err("it has both data and data_base64".into());
        }
        (_, Some(data)) => {
            (BASE64.decode(plain_text(data)).map_err(|_| "data_base64 is not base64")?, None)
        }
        (Some(data), None) if is_json => (data.get().into(), Some("application/json".to_owned())),
        (Some(data), None) if data.get() != "null" => (plain_text(data).into(), None),
        (_, None) => (Vec::new(), None),
    };
    if fields.len() > ATTRIBUTES_MAX {
        return Err(format!("it has more than {ATTRIBUTES_MAX} attributes"));
    }
    let mut headers = request.headers.clone();
    headers.retain(|header| header.name != "content-type" && !header.name.starts_with("ce-"));
    headers.extend(declared.or(implied).map(|value| Header::new("content-type", value)));
    headers.extend(
        fields.iter().map(|(name, value)| Header::new(format!("ce-{name}"), plain_text(value))),
    );
    apply_attributes(Event { headers, payload: Some(payload.into()), ..Event::default() })
}

/// Returns the content of a JSON string, and the JSON text of any other value.
fn plain_text(value: &RawValue) -> String {
    serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned())
}

/// Derives the id, key, subject, time and trace context from the `ce-*` headers.
fn apply_attributes(event: Event) -> Result<Event, String> {
    let attribute = |name: &str| {
        let value = event.header(&format!("ce-{name}")).filter(|value| !value.is_empty())?;
        String::from_utf8(value.to_vec()).ok()
    };
    let required = |name| {
        attribute(name).ok_or_else(|| format!("the attribute {name} is missing or not UTF-8"))
    };
    if required("specversion")? != "1.0" {
        return Err("specversion must be 1.0".into());
    }
    // The first space separates the source from the id, so that different pairs cannot give the same text.
    let id = Some(format!("{} {}", required("source")?.replace(' ', "%20"), required("id")?));
    let key = attribute("partitionkey").or_else(|| attribute("subject")).map(Bytes::from);
    let time_ms = attribute("time").and_then(|time| unix_ms(&time));
    let parent = attribute("traceparent");
    let state = attribute("tracestate");
    let mut event = Event { id, key, time_ms, subject: required("type")?, ..event };
    if let Some(parent) = parent {
        event
            .headers
            .retain(|header| !["traceparent", "tracestate"].contains(&header.name.as_str()));
        event.headers.push(Header::new("traceparent", parent));
        event.headers.extend(state.map(|state| Header::new("tracestate", state)));
    }
    Ok(event)
}

/// Parses an RFC 3339 time.
fn unix_ms(time: &str) -> Option<i64> {
    time.parse::<jiff::Timestamp>().ok().map(|time| time.as_millisecond())
}
