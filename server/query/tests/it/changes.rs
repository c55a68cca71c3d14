//! The changes that projections receive.

use callboard_query::{ChangeFormat, StateSchema};
use callboard_types::{
    ErrorKind::{InvalidActorKey, InvalidQuery, ProjectionFailed},
    queries::Source,
};
use serde_json::json;

use crate::{
    protobuf::{decoded, descriptor, full_lot, message, schema},
    store::{Actor, fails},
};

fn source(key: &str, fields: &[&str]) -> Source {
    Source {
        actor_type: "Lot".into(),
        key: key.into(),
        fields: fields.iter().map(|it| it.to_string()).collect(),
        ..Source::default()
    }
}

#[test]
fn a_json_change_has_the_included_fields_with_all_digits() {
    let format =
        ChangeFormat::new(&source("by.id", &["price"]), &StateSchema::default(), None).unwrap();
    let [a, b, c] = [r#"{"price":1.10,"n":1}"#, r#"{"n":2,"price":1.10}"#, "{}"].map(Actor::json);
    assert!(format.is_unchanged(a.document("k"), b.document("k")));
    assert!(!format.is_unchanged(a.document("k"), c.document("k")));
    assert_eq!(
        format.encode("k", 7, "bid", None, Some(a.document("k"))).unwrap().data,
        r#"{"source":{"type":"Lot","key":"k"},"revision":7,"action":"bid","before":null,"after":{"price":1.10}}"#
    );
    let key = |id: &str| {
        format
            .target_keys(Actor::json(format!("{{\"by\":{{\"id\":{id}}}}}")).document("k"))
            .pop()
            .transpose()
    };
    for (id, expected) in [
        ("\"x\"", Some("x")),
        ("1.0e2", Some("100")),
        ("true", Some("true")),
        ("\"\"", None),
        ("null", None),
    ] {
        assert_eq!(key(id).unwrap().as_deref(), expected);
    }
    fails(key("[]"), InvalidActorKey, "by.id");
}

#[test]
fn a_list_has_one_key_for_each_distinct_element() {
    let format = ChangeFormat::new(&source("l[]", &[]), &StateSchema::default(), None).unwrap();
    let keys = |list| format.target_keys(Actor::json(json!({ "l": list })).document("k"));
    assert_eq!(keys(json!(["b", 1, "1", "", null, "b"])), ["1", "b"].map(|it| Ok(it.to_owned())));
    assert_eq!(keys(json!(Vec::from_iter(0..1_024))).len(), 1_024);
    fails(keys(json!(Vec::from_iter(0..1_025))).remove(0), InvalidActorKey, "at most 1024");
}

#[test]
fn a_protobuf_change_is_spliced_or_converted_by_name() {
    let lot = message("Lot", json!({"price": 5, "status": "OPEN"}));
    for schema in [schema(), StateSchema::default()] {
        let format =
            ChangeFormat::new(&source("status", &["price"]), &schema, Some(descriptor("Change")))
                .unwrap();
        assert_eq!(format.target_keys(lot.document("k")), [Ok("OPEN".to_owned())]);
        assert!(
            format
                .is_unchanged(lot.document("k"), message("Lot", json!({"price": 5})).document("k"))
        );
        let change =
            format.encode("k", 7, "Bid", Some(lot.document("k")), Some(lot.document("k"))).unwrap();
        let expected = json!({
            "key": "k", "sourceType": "Lot", "revision": "7", "action": "Bid",
            "before": {"price": 5}, "after": {"price": "5"},
        });
        assert_eq!(decoded(change), expected);
        fails(
            format.encode("k", 8, "Bid", Some(full_lot().document("k")), None),
            ProjectionFailed,
            "32-bit",
        );
    }
    fails(ChangeFormat::new(&source("labels", &[]), &schema(), None), InvalidQuery, "labels[]");
    fails(ChangeFormat::new(&source("", &["prize"]), &schema(), None), InvalidQuery, "prize");
    fails(
        ChangeFormat::new(&source("", &[]), &schema(), Some(descriptor("Lot"))),
        InvalidQuery,
        "state_only",
    );
}

#[test]
fn unknown_fields_survive() {
    let mut lot = full_lot();
    prost::encoding::bool::encode(99, &true, &mut lot.state);
    for (state_only, input) in [(false, Some("Change")), (true, Some("Lot")), (true, None)] {
        let format = ChangeFormat::new(
            &Source { state_only, ..source("", &[]) },
            &StateSchema::default(),
            input.map(descriptor),
        );
        let change = format.unwrap().encode("k", 1, "Bid", None, Some(lot.document("k"))).unwrap();
        assert!(change.data.ends_with(&lot.state));
    }
}
