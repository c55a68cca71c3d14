//! The stored form of layouts and entries.

use callboard_query::StateSchema;
use serde_json::json;

use crate::{
    protobuf::{full_lot, message, schema},
    store::{Actor, Store},
};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|it| format!("{it:02x}")).collect()
}

/// Existing stores contain these bytes. If this test fails, add a layout version instead of changing the file.
#[test]
fn layouts_and_entries_keep_their_bytes() {
    let state =
        Actor::json(r#"{"s":"a\u0000é","n":-12.5,"t":"2026-01-02","l":[true,false,0,1e3,{}]}"#);
    let json = ["s desc, n", "n string desc", "t timestamp", "l[]", "_tags.x number, _key"];
    let protobuf = [
        "status",
        "price",
        "ends_at",
        "length",
        "reserve",
        "digest",
        "stock.a",
        "items[].sku",
        "sizes[]",
        "weight",
        "paid",
        "extra.a",
        "offset",
    ];
    let mut text = String::new();
    for (schema, encrypted, actor, indexes) in [
        (StateSchema::default(), false, &state, &json[..]),
        (StateSchema::default(), true, &state, &["s, n plaintext", "n plaintext, s"]),
        (schema(), false, &full_lot(), &protobuf),
    ] {
        for index in indexes {
            let store = Store::with(schema.clone(), encrypted, &[index]);
            text += &format!("{index}: {}\n", hex(&store.metadata.indexes[0].layout));
            for entry in store.table().entries(actor.document("k")) {
                text += &format!("  {} topic {:x}\n", hex(&entry.value), entry.topic);
            }
        }
    }
    assert!(text == include_str!("entries.txt"), "the bytes are now:\n{text}");
}

#[test]
fn unrelated_changes_are_recognised() {
    let table = Store::with(schema(), false, &["price, best.sku"]).table();
    for encode in [Actor::json, |json| message("Lot", json)] {
        let lot = |title: &str, sku: &str| {
            encode(json!({"title": title, "price": 1, "best": {"sku": sku, "count": title.len()}}))
        };
        assert!(table.same_entries(lot("a", "s").document("k"), lot("bb", "s").document("k")));
        assert!(!table.same_entries(lot("a", "s").document("k"), lot("a", "t").document("k")));
    }
}

#[test]
fn entries_are_bounded() {
    let table = Store::new(&["l[], s"]).table();
    let entries = |count: u32| {
        table.entries(
            Actor::json(json!({"l": Vec::from_iter(0..count), "s": "x".repeat(5_000)}))
                .document("k"),
        )
    };
    assert_eq!([0, 1_024, 1_025].map(|count| entries(count).len()), [0, 1_024, 1]);
    assert_eq!(entries(1)[0].value.len(), 1_024);
}
