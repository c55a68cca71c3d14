//! Tests of keys, filters, formats and metadata.

use bytes::Bytes;
use serde_json::{Value, json};

use super::*;
use crate::event::Header;

fn router(mut settings: Value) -> Router {
    settings["type"] = "Order".into();
    settings["action"] = "place".into();
    Router {
        source: "in".into(),
        settings: serde_json::from_value(settings).unwrap(),
        is_keyed: true,
        ..Router::default()
    }
}

fn protobuf_router(settings: Value) -> Router {
    let folder = tempfile::tempdir().unwrap();
    let source = r#"syntax = "proto3"; enum Kind { NONE = 0; PAID = 1; } message Buyer { uint64 buyer_id = 1; }
        message Order { Buyer buyer = 1; Kind kind = 2; }"#;
    std::fs::write(folder.path().join("a.proto"), source).unwrap();
    let files = protox::compile(["a.proto"], [folder.path()]).unwrap();
    let input = prost_reflect::DescriptorPool::from_file_descriptor_set(files)
        .unwrap()
        .get_message_by_name("Order");
    Router { input, ..router(settings) }
}

fn event(payload: impl AsRef<[u8]>) -> Event {
    Event {
        id: Some("7".into()),
        key: Some("k".into()),
        subject: "orders.eu.42".into(),
        headers: vec![Header::new("Type", "paid")],
        payload: Some(Bytes::copy_from_slice(payload.as_ref())),
        time_ms: None,
    }
}

/// Returns the call, or the reason for which there is none.
fn route(router: &Router, mut event: Event) -> Result<Effect, &'static str> {
    match router.route(&mut event, &Schemas::default()).map_err(|rejection| rejection.reason)? {
        Some(Output::Call(call)) => Ok(call),
        _ => Err("filtered"),
    }
}

fn key(router: &Router, event: Event) -> String {
    route(router, event).map_or_else(str::to_owned, |call| call.target.unwrap().key)
}

#[test]
fn the_key_comes_from_the_selected_part() {
    let payload =
        r#"{"a": {"id": 9007199254740993123456}, "list": ["x"], "a.b": true, "empty": ""}"#;
    for (selector, expected) in [
        (json!("message_key"), "k"),
        (json!("subject"), "orders.eu.42"),
        (json!({"subject_token": 3}), "42"),
        (json!({"header": "TYPE"}), "paid"),
        (json!({"field": "$.a.id"}), "9007199254740993123456"),
        (json!({"field": "list[0]"}), "x"),
        (json!({"field": ["a.b"]}), "true"),
        (json!({"field": "a"}), "EVENT_WITHOUT_KEY"),
        (json!({"field": "empty"}), "EVENT_WITHOUT_KEY"),
        (json!({"constant": "x".repeat(513)}), "EVENT_WITHOUT_KEY"),
    ] {
        assert_eq!(key(&router(json!({"key": selector})), event(payload)), expected, "{selector}");
    }
    for (format, expected) in
        [("text", "EVENT_WITHOUT_KEY"), ("integer", "258"), ("hex", "00000102")]
    {
        let binary = Event { key: Some(vec![0, 0, 1, 2].into()), ..event("1") };
        assert_eq!(key(&router(json!({"key_format": format})), binary), expected);
    }
}

#[test]
fn filters_on_the_envelope_apply_before_decoding() {
    for (condition, payload, expected) in [
        (json!({"header": "type", "equals": "created"}), "<xml/>", "filtered"),
        (json!({"header": "type", "equals": ["created", "paid"]}), "<xml/>", "EVENT_NOT_DECODABLE"),
        (json!({"header": "absent", "not_equals": "x"}), "1", "k"),
        (json!({"part": "subject", "prefix": "orders.us"}), "1", "filtered"),
        (json!({"field": "n", "equals": 5}), r#"{"n": 5}"#, "k"),
        (json!({"field": "n", "exists": true}), r#"{"n": {}}"#, "k"),
        (json!({"field": "n", "exists": true}), r#"{"n": null}"#, "filtered"),
    ] {
        assert_eq!(
            key(&router(json!({"filter": [condition]})), event(payload)),
            expected,
            "{condition}"
        );
    }
    let tombstone = Event { payload: None, ..event("") };
    assert_eq!(key(&router(json!({})), tombstone.clone()), "EVENT_IS_TOMBSTONE");
    assert_eq!(key(&router(json!({"skip_tombstones": true})), tombstone), "filtered");
}

#[test]
fn a_payload_keeps_its_bytes() {
    for (format, sent, received) in [
        ("auto", "{ \"b\": 1.10, \"a\": 1e2 }\r\n", "{ \"b\": 1.10, \"a\": 1e2 }\r\n"),
        ("auto", "\u{feff}[1]", "[1]"),
        ("json", "\0\0\0\0\x07{}", "{}"),
        ("text", "a,\"b\"", r#""a,\"b\"""#),
        ("bytes", "\0\x01", r#""AAE=""#),
    ] {
        let call = route(&router(json!({"format": format})), event(sent)).unwrap();
        assert_eq!(call.payload.unwrap().data, received);
    }
}

#[test]
fn a_protobuf_action_takes_binary_messages_and_json() {
    let router = protobuf_router(
        json!({"key": {"field": "buyer.buyerId"}, "filter": [{"field": "kind", "equals": "PAID"}]}),
    );
    let order = "\x0a\x02\x08\x05\x10\x01";
    for sent in [
        order,
        &format!("\0\0\0\0\x07\x02\x02{order}"),
        r#"{"buyer": {"buyer_id": "5"}, "kind": 1}"#,
    ] {
        let call = route(&router, event(sent)).unwrap();
        assert_eq!(
            (call.target.unwrap().key, call.payload.unwrap().data),
            ("5".into(), order.into())
        );
    }
    assert_eq!(key(&router, event("\x10\x01")), "EVENT_WITHOUT_KEY");
    assert_eq!(key(&router, event("\x0a\x7f")), "EVENT_NOT_DECODABLE");
    assert_eq!(key(&router, event(r#"{"kind": "PAID", "new": 1}"#)), "EVENT_NOT_DECODABLE");
    assert_eq!(key(&router, event(r#"{"another": "schema"}"#)), "filtered");
}

#[test]
fn headers_cannot_replace_the_origin() {
    let mut event = event("1");
    let headers =
        [("Event-Source", "bank"), ("Callboard-Timer", "t"), ("type", "again"), ("raw", "\0")];
    event.headers.extend(headers.map(|(name, value)| Header::new(name, value)));
    let expected = json!({
        "event-source": "in", "event-id": "7", "event-key": "k", "event-subject": "orders.eu.42",
        "header-event-source": "bank", "header-callboard-timer": "t", "type": "paid, again", "raw-bin": "AA==",
    });
    assert_eq!(json!(route(&router(json!({})), event.clone()).unwrap().metadata), expected);
    event.headers.push(Header::new("long", "x".repeat(8_000)));
    assert_eq!(key(&router(json!({})), event), "EVENT_TOO_LARGE");
}

#[test]
fn an_unset_protobuf_field_is_not_an_id() {
    let router = protobuf_router(json!({"id": {"field": "buyer.buyer_id"}}));
    let id = |payload| route(&router, event(payload)).unwrap().metadata["event-id"].clone();
    assert_eq!([id("\x0a\x02\x08\x05"), id("\x0a\x00")], ["5", "7"]);
}

#[test]
fn the_first_part_with_a_value_gives_the_key() {
    let fallbacks = json!([{"key_field": "id"}, {"field": "after.id"}, {"field": "before.id"}]);
    let router =
        router(json!({"key": fallbacks, "format": "connect_json", "deliver_tombstones": true}));
    for (message_key, payload, expected) in [
        (Some(r#"{"id": 1}"#), Some(r#"{"after": {"id": 2}}"#), "1"),
        (Some(r#"{"schema": {}, "payload": {"id": 1}}"#), None, "1"),
        (Some("\0\0\0\0\x07{\"id\": 1}"), Some(r#"{"schema": null, "payload": null}"#), "1"),
        (Some("text"), Some(r#"{"schema": {}, "payload": {"after": {"id": 2}}}"#), "2"),
        (None, Some(r#"{"after": null, "before": {"id": 3}}"#), "3"),
        (Some(r#"{"id": [1]}"#), Some(r#"{"after": {"id": 2}}"#), "EVENT_WITHOUT_KEY"),
        (None, None, "EVENT_WITHOUT_KEY"),
    ] {
        let event = Event {
            key: message_key.map(Into::into),
            payload: payload.map(Into::into),
            ..event("")
        };
        assert_eq!(key(&router, event), expected, "{message_key:?} {payload:?}");
    }
}

#[test]
fn a_schema_id_is_removed_only_from_a_key_that_is_certainly_json() {
    for (format, message_key, expected) in [
        ("text", "\0\0\0\0\x07\"ada\"", "ada"),
        ("text", "\0\0\0\0\x07{\"b\": 1, \"a\": 2}", r#"{"a":2,"b":1}"#),
        ("text", "\0\0\0\0\x0742", "EVENT_WITHOUT_KEY"),
        ("json", "\0\0\0\0\x0742", "42"),
        ("text", "\"ada\"", "\"ada\""),
        ("json", "\"ada\"", "ada"),
        ("json", r#"{"schema": {}, "payload": {"b": 1, "a": 2}}"#, r#"{"a":2,"b":1}"#),
    ] {
        let event = Event { key: Some(message_key.into()), ..event("1") };
        assert_eq!(key(&router(json!({"key_format": format})), event), expected, "{message_key:?}");
    }
}

#[test]
fn only_a_boolean_equals_other_spellings() {
    let router = router(json!({"filter": [{"field": "a", "equals": "True"}]}));
    let keys = [r#"{"a": true}"#, r#"{"a": "True"}"#, r#"{"a": "true"}"#]
        .map(|it| key(&router, event(it)));
    assert_eq!(keys, ["k", "k", "filtered"]);
}

#[test]
fn avro_that_json_cannot_express_is_refused_with_its_path() {
    let nested = |kind: Value| {
        let schema = json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": {"type": "array", "items": kind}}]});
        AvroSchema::parse(1, &schema.to_string(), &[]).unwrap()
    };
    let time = json!({"type": "long", "logicalType": "timestamp-millis"});
    for (kind, data, cause) in [
        (json!("float"), &b"\x02\0\0\xc0\x7f\0"[..], "value.a.0 is NaN"),
        (time, b"\x02\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01\0", "value.a.0 is not in the years"),
        (json!("int"), b"\0\0", "1 bytes remain"),
        (json!("null"), b"\xfe\xff\xff\xff\x07\0", "does not fit"),
    ] {
        let error = nested(kind).to_json(&[b"\0\0\0\0\x01", data].concat()).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
    let list =
        r#"{"type": "record", "name": "L", "fields": [{"name": "next", "type": ["null", "L"]}]}"#;
    let deep = [&b"\0\0\0\0\x01"[..], &[2; 100_000], b"\0"].concat();
    let error = AvroSchema::parse(1, list, &[]).unwrap().to_json(&deep).unwrap_err();
    assert!(error.contains("nested more than"), "{error}");
}

#[test]
fn avro_is_read_as_confluents_serializers_write_it() {
    let inner = json!({"type": "record", "name": "In", "fields": [{"name": "n", "type": "int"}]});
    let fields = json!([{"name": "a", "type": inner}, {"name": "b", "type": "my-db.shop.In"}]);
    let named = json!({"type": "error", "name": "R", "namespace": "my-db.shop", "fields": fields});
    for (schema, expected) in
        [(json!("bytes"), r#""AgQ=""#), (named, r#"{"a":{"n":1},"b":{"n":2}}"#)]
    {
        let schema = AvroSchema::parse(1, &schema.to_string(), &[]).unwrap();
        assert_eq!(schema.to_json(b"\0\0\0\0\x01\x02\x04").unwrap(), expected);
    }
}

#[test]
fn a_form_is_read_in_its_charset_and_other_text_is_no_form() {
    let router = router(json!({"key": {"field": "a"}}));
    for (parameters, payload, expected) in [
        ("", "a=J%C3%B6rg+M", "Jörg M"),
        ("; Charset=\"ISO-8859-1\"", "a=J%F6rg", "Jörg"),
        ("", "a=J%F6rg", "EVENT_NOT_DECODABLE"),
        ("", "\u{feff}{\"a\": \"b=c\"}", "b=c"),
        ("", "<a b=\"c\"/>", "EVENT_NOT_DECODABLE"),
    ] {
        let content_type = format!("application/x-www-form-urlencoded{parameters}");
        let headers = vec![Header::new("content-type", content_type)];
        assert_eq!(key(&router, Event { headers, ..event(payload) }), expected, "{payload}");
    }
}
