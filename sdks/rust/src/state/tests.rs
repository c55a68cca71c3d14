use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};

use super::*;
use crate::{
    JsonState,
    formats::{Decimal, IsoDuration},
};

mod added;
mod preserved;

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
fn an_unknown_field_never_blocks_a_list_or_moves_to_another_element() {
    fn new(product: &str, count: i32) -> Line {
        Line { product: product.into(), count }
    }
    let [tea, jam] = [line("tea", 1, "green"), line("jam", 2, "plum")];
    let check = |stored: Value, change: fn(&mut Vec<Line>), expected: Value| {
        assert_eq!(edit(&stored, change).unwrap(), expected);
    };
    let capped = |lines: &mut Vec<Line>| *lines = vec![lines[1].clone(), new("tea", 3)];
    check(json!([tea, jam]), capped, json!([jam, new("tea", 3)]));
    let newest_first = |lines: &mut Vec<Line>| *lines = vec![new("jam", 3), lines[0].clone()];
    check(json!([tea, jam]), newest_first, json!([new("jam", 3), tea]));
    check(json!([tea, jam]), |lines| lines[0] = new("oil", 1), json!([new("oil", 1), jam]));
    check(json!([tea, jam]), |lines| lines.reverse(), json!([jam, tea]));
    let black = line("tea", 1, "black");
    check(json!([tea, jam, black]), |lines| drop(lines.remove(0)), json!([jam, black]));
    check(json!([tea, black]), |lines| drop(lines.remove(0)), json!([new("tea", 1)]));
    check(json!([tea, black]), Vec::clear, json!([]));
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

/// Like `edit`, with the exact text of the states.
fn edit_text<S: JsonState>(stored: &str, change: impl FnOnce(&mut S)) -> Result<String, String> {
    let data = turn(&StateCodec::new(Codec::json()), stored.into(), change)?;
    Ok(String::from_utf8(data.into()).unwrap())
}

#[test]
fn the_order_of_maps_is_stored_beside_unknown_fields() {
    #[derive(Default, Serialize, Deserialize)]
    struct Board {
        ordered: Option<Box<RawValue>>,
        sorted: BTreeMap<String, i32>,
    }
    let stored = r#"{"ordered":{"b":1,"a":1,"c":1},"sorted":{"y":1,"x":1},"new":{"q":1,"p":1}}"#;
    let reordered = r#"{"c":1,"b":1,"a":1}"#;
    let after = edit_text(stored, |board: &mut Board| {
        board.ordered = RawValue::from_string(reordered.into()).ok();
    });
    assert_eq!(after.unwrap(), stored.replace(r#"{"b":1,"a":1,"c":1}"#, reordered));
}

#[test]
fn a_migration_keeps_the_order_of_the_maps_that_it_moves_or_edits() {
    let stored = br#"{"old":{"b":1,"a":1},"same":[{"z":1,"y":1}],"scaled":{"d":1,"c":2}}"#;
    let edited =
        br#"{"in":{"new":{"a":1,"b":1}},"same":[{"x":1,"y":1,"z":1}],"to":{"c":20,"d":10}}"#;
    let expected =
        r#"{"same":[{"z":1,"y":1,"x":1}],"in":{"new":{"b":1,"a":1}},"to":{"d":10,"c":20}}"#;
    assert_eq!(restore_order(stored, edited).unwrap(), expected.as_bytes());
}

#[test]
fn untouched_values_keep_their_stored_form() {
    #[derive(Default, Serialize, Deserialize)]
    struct Forms {
        price: Decimal,
        spans: Vec<IsoDuration>,
        set: BTreeSet<IsoDuration>,
    }
    let stored = r#"{"price":1.50,"spans":["P2W","P1D"],"set":[]}"#;
    let after = edit_text(stored, |forms: &mut Forms| forms.spans[1].0 *= 2);
    assert_eq!(after.unwrap(), stored.replace("P1D", "PT48H"));
    let stored = r#"{"price":"1","spans":[],"set":["P2D","P1D"]}"#;
    let after = edit_text(stored, |forms: &mut Forms| _ = forms.set.pop_last());
    assert_eq!(after.unwrap(), r#"{"price":"1","spans":[],"set":["PT24H"]}"#);
}

#[test]
fn a_missing_map_is_empty_and_another_missing_field_is_explained() {
    #[derive(Default, Serialize, Deserialize)]
    struct Shelf {
        name: String,
        counts: BTreeMap<String, i32>,
        inner: Vec<Shelf>,
    }
    let shelves = |shelf: Value| json!(vec![shelf; 100]);
    let stored = json!({"name": "}\"{", "inner": shelves(json!({"name": "", "inner": []}))});
    let after = edit(&stored, |shelf: &mut Shelf| _ = shelf.inner[99].counts.insert("a".into(), 1));
    assert_eq!(after.unwrap()["inner"][99]["counts"], json!({"a": 1}));
    let error =
        edit(&json!({"name": "", "inner": [{"name": ""}]}), |_: &mut Shelf| {}).unwrap_err();
    assert!(error.contains("state.inner[0]: missing field `inner`"), "{error}");
    assert!(error.contains("#[serde(default)]"), "{error}");
}

#[test]
fn a_cleared_field_that_would_return_with_its_default_is_rejected() {
    #[derive(Serialize, Deserialize)]
    #[serde(default)]
    struct Account {
        #[serde(skip_serializing_if = "Option::is_none")]
        credit: Option<i32>,
    }
    impl Default for Account {
        fn default() -> Self {
            Self { credit: Some(100) }
        }
    }
    let error = edit(&json!({"credit": 1}), |account: &mut Account| account.credit = None);
    assert!(error.unwrap_err().contains("state.credit is omitted"));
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
    let lines = [line("tea", 1, "green"), line("jam", 1, "plum")];
    let saved = line("oil", 1, "x");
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
