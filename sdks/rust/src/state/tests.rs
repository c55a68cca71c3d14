use std::collections::{BTreeMap, HashMap, HashSet};

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::*;
use crate::JsonState;

/// Runs a turn that changes the state, and returns the stored bytes or the error's text.
fn turn<S: Default>(
    codec: &StateCodec<S>,
    stored: Vec<u8>,
    change: impl FnOnce(&mut S),
) -> Result<Bytes, String> {
    let (mut state, stored) =
        codec.load(Some(codec.codec.encoder.payload(stored))).map_err(|e| e.to_string())?;
    let baseline = codec.baseline(&state, stored).unwrap();
    change(&mut state);
    Ok(codec.save(&baseline, &state).map_err(|error| error.to_string())?.unwrap().data)
}

fn check<S: Default>(codec: &StateCodec<S>, stored: Vec<u8>) -> Result<(), String> {
    let (state, stored) = codec.load(Some(codec.codec.encoder.payload(stored))).unwrap();
    codec.check(&codec.baseline(&state, stored).unwrap()).map_err(|error| error.to_string())
}

fn edit<S: JsonState>(stored: &Value, change: impl FnOnce(&mut S)) -> Result<Value, String> {
    let data = turn(&StateCodec::new(Codec::json()), stored.to_string().into(), change)?;
    Ok(serde_json::from_slice(&data).unwrap())
}

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize, Message)]
struct Line {
    #[prost(string, tag = 1)]
    product: String,
    #[prost(int32, tag = 2)]
    count: i32,
}

fn line(product: &str, count: i32, note: &str) -> Value {
    json!({"product": product, "count": count, "note": note})
}

#[test]
fn unknown_fields_follow_elements_that_are_edited_and_reordered() {
    let stored = json!([line("tea", 1, "green"), line("jam", 1, "plum"), line("oil", 1, "olive")]);
    let after = edit(&stored, |lines: &mut Vec<Line>| {
        lines.swap_remove(0);
        lines[0].count = 2;
    });
    assert_eq!(after.unwrap(), json!([line("oil", 2, "olive"), line("jam", 1, "plum")]));
}

#[test]
fn a_list_whose_elements_cannot_be_recognized_is_not_written() {
    let stored = json!([line("tea", 1, "green"), line("tea", 1, "black")]);
    let changes: [fn(&mut Vec<Line>); 2] =
        [|lines| drop(lines.remove(0)), |lines| lines[0].count = 2];
    for change in changes {
        let error = edit(&stored, change).unwrap_err();
        assert!(error.starts_with("STATE_UNREADABLE") && error.contains("no unique id"), "{error}");
    }
    assert_eq!(edit(&stored, Vec::<Line>::clear).unwrap(), json!([]));
}

#[test]
fn the_elements_of_a_set_keep_their_own_fields() {
    let stored = (0..20).map(|n| line("tea", n, &n.to_string())).collect();
    let after = edit(&stored, |set: &mut HashSet<Line>| set.retain(|it| it.count > 0)).unwrap();
    let mut after = after.as_array().unwrap().clone();
    after.sort_by_key(|line| line["count"].as_i64());
    assert_eq!(after, stored.as_array().unwrap()[1..]);
}

#[derive(Default, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Order {
    #[default]
    New,
    Open {
        #[serde(alias = "sum")]
        total: i32,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        tags: Vec<String>,
    },
    Closed {
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
}

#[test]
fn aliased_and_omitted_fields_are_not_mistaken_for_unknown_fields() {
    let stored = json!({"kind": "Open", "sum": 1, "tags": [], "note": "kept"});
    let after = edit(&stored, |order| *order = Order::Open { total: 2, tags: Vec::new() });
    assert_eq!(after.unwrap(), json!({"kind": "Open", "total": 2, "note": "kept"}));
    let error = check(&StateCodec::<Order>::new(Codec::json()), stored.to_string().into());
    assert!(error.unwrap_err().contains("does not read: note;"));
}

#[test]
fn an_unknown_field_never_becomes_the_value_of_a_known_one() {
    let stored = json!({"kind": "Open", "total": 1, "note": "other meaning"});
    let error = edit(&stored, |order| *order = Order::Closed { note: None }).unwrap_err();
    assert!(error.contains(r#"["note"] conflict"#), "{error}");
}

#[test]
fn a_removed_entry_or_replaced_object_does_not_pass_on_its_fields() {
    #[derive(Serialize, Deserialize)]
    struct User {
        id: u32,
    }
    let stored = json!({"a": {"id": 1, "x": 1}, "b": {"id": 2, "x": 2}, "c": {"id": 3, "x": 3}});
    let after = edit(&stored, |users: &mut HashMap<String, User>| {
        users.remove("a");
        users.insert("b".into(), User { id: 9 });
    });
    assert_eq!(after.unwrap(), json!({"b": {"id": 9}, "c": {"id": 3, "x": 3}}));
}

#[test]
fn numbers_that_a_turn_does_not_touch_keep_their_digits() {
    let floats: Vec<_> = (1..500).map(|n| f64::from(n).sqrt() / 7.0).collect();
    let stored =
        format!(r#"{{"big":123456789012345678901234567890,"floats":{},"n":1}}"#, json!(floats));
    let change = |state: &mut Value| state["n"] = 2.into();
    let after = turn(&StateCodec::new(Codec::json()), stored.clone().into(), change);
    assert_eq!(after.unwrap(), stored.replace(r#""n":1"#, r#""n":2"#));
}

#[test]
fn a_state_that_cannot_be_read_back_is_rejected() {
    let nest = |state: &mut Value| *state = (0..200).fold(json!(1), |inner, _| json!([inner]));
    assert!(edit(&json!(1), nest).unwrap_err().contains("cannot be read back"));
    let error = edit(&json!({}), |state: &mut BTreeMap<String, Vec<Option<f32>>>| {
        state.insert("a/b".into(), vec![None, Some(f32::INFINITY)]);
    });
    assert!(error.unwrap_err().contains(r#"state["a/b"][1] cannot be written"#));
}

#[test]
fn a_decoding_error_names_the_field_but_not_its_value() {
    let error = edit(&json!([{"product": "", "count": "secret"}]), Vec::<Line>::clear).unwrap_err();
    assert!(error.contains("state[0].count: expected i32") && !error.contains("secret"), "{error}");
}

#[derive(Message)]
struct Cart {
    #[prost(message, repeated, tag = 1)]
    lines: Vec<Line>,
    #[prost(map = "string, message", tag = 2)]
    saved: HashMap<String, Line>,
}

/// Returns the descriptor of `Cart`, with additional declarations in both of its messages.
fn cart_descriptor(extra: &str) -> MessageDescriptor {
    let source = format!(
        "syntax = 'proto3'; message Line {{ string product = 1; int32 count = 2; {extra} }}
        message Cart {{ repeated Line lines = 1; map<string, Line> saved = 2; {extra} }}"
    );
    let mut pool = DescriptorPool::new();
    let file = protox::file::File::from_source("cart.proto", &source).unwrap();
    pool.add_file_descriptor_proto(file.into()).unwrap();
    pool.get_message_by_name("Cart").unwrap()
}

#[test]
fn unknown_protobuf_fields_are_preserved_at_any_depth_unless_they_are_reserved() {
    let newer = cart_descriptor("string note = 3; string removed = 4;");
    let mut codec = StateCodec::<Cart>::new(Codec::protobuf("Cart"));
    codec.descriptor = Some(cart_descriptor("reserved 4;"));
    let (lines, saved) = ([line("tea", 1, "green"), line("jam", 1, "plum")], line("oil", 1, "x"));
    let stored = json!({"note": "top", "removed": "x", "lines": lines, "saved": {"a": saved}});
    let stored = DynamicMessage::deserialize(newer.clone(), stored).unwrap().encode_to_vec();
    let after = turn(&codec, stored.clone(), |cart| {
        cart.lines.remove(0);
        cart.lines[0].count = 2;
    });
    let after = json!(DynamicMessage::decode(newer, after.unwrap()).unwrap());
    assert_eq!(
        after,
        json!({"note": "top", "lines": [line("jam", 2, "plum")], "saved": {"a": saved}})
    );
    assert!(check(&codec, stored).unwrap_err().contains(": number 3 of Cart, number 3 of Line;"));
}
