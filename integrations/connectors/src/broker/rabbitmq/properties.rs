//! Converts between AMQP messages and events.

use bytes::Bytes;
use lapin::{
    BasicProperties,
    message::Delivery,
    types::{AMQPValue, FieldTable, ShortString},
};
use serde_json::{Value, json};

use crate::{
    error::SendError,
    event::{self, Event, Header, Outgoing},
};

const PERSISTENT: u8 = 2;
const CORRELATION_ID: &str = "amqp-correlation-id";
const TYPE: &str = "amqp-type";
const USER_ID: &str = "amqp-user-id";
/// The headers that are not passed on. The first two differ between deliveries. The broker verifies the property for the
/// user, so a header must not imitate it.
const OMITTED: [&str; 3] = ["x-delivery-count", "x-acquired-count", USER_ID];

pub(super) fn to_event(Delivery { properties, routing_key, data, .. }: Delivery) -> Event {
    let table = properties.headers().iter().flatten();
    let table =
        table.filter(|(name, _)| !OMITTED.iter().any(|it| name.as_str().eq_ignore_ascii_case(it)));
    let mut headers: Vec<_> =
        table.map(|(name, value)| Header::new(name.as_str(), header_value(value))).collect();
    for (name, value) in [
        ("content-type", properties.content_type()),
        ("content-encoding", properties.content_encoding()),
        (CORRELATION_ID, properties.correlation_id()),
        (TYPE, properties.kind()),
        (USER_ID, properties.user_id()),
        ("amqp-reply-to", properties.reply_to()),
        ("amqp-expiration", properties.expiration()),
        ("amqp-app-id", properties.app_id()),
    ] {
        headers.extend(value.as_ref().map(|value| Header::new(name, value.to_string())));
    }
    headers.extend(properties.priority().map(|it| Header::new("amqp-priority", it.to_string())));
    // Some publishers send milliseconds instead of seconds. Such a time is left out.
    let seconds = properties.timestamp().and_then(|it| u32::try_from(it).ok());
    Event {
        id: properties.message_id().clone().filter(|id| !id.is_empty()).map(Into::into),
        key: None,
        subject: routing_key.into(),
        headers,
        payload: Some(data.into()),
        time_ms: seconds.map(|it| i64::from(it) * 1000),
    }
}

/// Returns strings and byte arrays unchanged, and other values as JSON.
fn header_value(value: &AMQPValue) -> Bytes {
    match value {
        AMQPValue::LongString(text) => Bytes::copy_from_slice(text.as_bytes()),
        AMQPValue::ByteArray(bytes) => Bytes::copy_from_slice(bytes.as_slice()),
        value => match to_json(value) {
            Value::String(text) => text.into(),
            value => value.to_string().into(),
        },
    }
}

fn to_json(value: &AMQPValue) -> Value {
    let text = |bytes| std::str::from_utf8(bytes).map_or_else(|_| json!(bytes), Value::from);
    let float = |it: f64| if it.is_finite() { json!(it) } else { json!(it.to_string()) };
    match value {
        AMQPValue::Void => Value::Null,
        AMQPValue::Boolean(it) => json!(it),
        AMQPValue::ShortShortInt(it) => json!(it),
        AMQPValue::ShortShortUInt(it) => json!(it),
        AMQPValue::ShortInt(it) => json!(it),
        AMQPValue::ShortUInt(it) => json!(it),
        AMQPValue::LongInt(it) => json!(it),
        AMQPValue::LongUInt(it) => json!(it),
        AMQPValue::LongLongInt(it) => json!(it),
        AMQPValue::Timestamp(it) => json!(it),
        AMQPValue::Float(it) => float((*it).into()),
        AMQPValue::Double(it) => float(*it),
        // The client reads the digits as unsigned, but publishers send them with a sign.
        AMQPValue::DecimalValue(it) => decimal(it.scale.into(), it.value.cast_signed()).into(),
        AMQPValue::ShortString(it) => it.as_str().into(),
        AMQPValue::LongString(it) => text(it.as_bytes()),
        AMQPValue::ByteArray(it) => text(it.as_slice()),
        AMQPValue::FieldArray(items) => items.into_iter().map(to_json).collect(),
        AMQPValue::FieldTable(table) => {
            table.into_iter().map(|(name, it)| (name.as_str(), to_json(it))).collect()
        }
    }
}

fn decimal(scale: usize, unscaled: i32) -> String {
    let mut digits = format!("{:01$}", unscaled.unsigned_abs(), scale + 1);
    if scale > 0 {
        digits.insert(digits.len() - scale, '.');
    }
    if unscaled < 0 { format!("-{digits}") } else { digits }
}

/// Returns the properties of a persistent message.
pub(super) fn of_event(event: &Outgoing) -> Result<BasicProperties, SendError> {
    let mut properties = BasicProperties::default()
        .with_delivery_mode(PERSISTENT)
        .with_message_id(short("id", &event.id)?)
        .with_headers(table(event)?);
    if !event.content_type.is_empty() {
        properties = properties.with_content_type(short("content type", &event.content_type)?);
    }
    if let Some(id) = event.headers.get(CORRELATION_ID) {
        properties = properties.with_correlation_id(short(CORRELATION_ID, id)?);
    }
    if let Some(name) = event.headers.get(TYPE) {
        properties = properties.with_type(short(TYPE, name)?);
    }
    Ok(properties)
}

fn table(event: &Outgoing) -> Result<FieldTable, SendError> {
    let sink_headers = [(event::ID, &event.id), (event::KEY, &event.key)]
        .into_iter()
        .filter(|(_, value)| !value.is_empty());
    let mut table = FieldTable::default();
    for (name, value) in
        event.headers.iter().map(|(name, value)| (name.as_str(), value)).chain(sink_headers)
    {
        table.insert(short("header name", name)?, AMQPValue::LongString(value.as_str().into()));
    }
    Ok(table)
}

pub(super) fn short(field: &str, text: &str) -> Result<ShortString, SendError> {
    ShortString::try_new(text).map_err(|_| {
        SendError::Rejected(format!("RabbitMQ allows at most 255 bytes for the {field}"))
    })
}
