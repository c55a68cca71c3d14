//! The stored form of layouts and entries.

use callboard_query::StateSchema;
use serde_json::json;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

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
    let words =
        Actor { created: 1_700_000_000_000, ..Actor::json(r#"{"s":"Café 東京","n":1}"#) };
    let newer = ["n, s words, _key words, _created desc", "s nocase, _updated"];
    for (schema, encrypted, actor, indexes) in [
        (StateSchema::default(), false, &state, &json[..]),
        (StateSchema::default(), true, &state, &["s, n plaintext", "n plaintext, s"]),
        (schema(), false, &full_lot(), &protobuf),
        (StateSchema::default(), false, &words, &newer),
        (StateSchema::default(), true, &words, &newer),
    ] {
        for index in indexes {
            let store = Store::with(schema.clone(), encrypted, &[index]);
            text += &format!("{index}: {}\n", hex(&store.metadata.indexes[0].layout));
            for entry in store.table().entries(actor.document("k")) {
                let topics = store.table().topics(actor.document("k"));
                let is_list = index.contains("[]");
                // A list has the topic of each element. Otherwise the first topic is that of the first field.
                let topic = topics
                    .iter()
                    .find(|it| !is_list || **it == xxh3_64_with_seed(&entry.value, entry.index));
                text += &format!("  {} topic {:x}\n", hex(&entry.value), topic.unwrap());
            }
        }
    }
    assert!(text == include_str!("entries.txt"), "the bytes are now:\n{text}");
}

/// An update of a Unicode crate can change the words of stored texts. Commits could then not remove their old entries, and
/// searches would miss them. If this test fails, keep the crate's version, or add a layout version.
#[test]
fn the_words_of_every_character_keep_their_bytes() {
    let table = Store::new(&["s words", "l[] nocase"]).table();
    let mut hash = Xxh3::new();
    // The planes in between have only ideographs, or nothing.
    let characters = Vec::from_iter(
        ('\0'..='\u{1ffff}').chain('\u{2f800}'..='\u{2faff}').chain('\u{e0000}'..='\u{e01ff}'),
    );
    for chunk in characters.chunks(1_000) {
        let each = Vec::from_iter(chunk.iter().map(|it| format!("a{it}b")));
        let actor = Actor::json(json!({"s": each.join(" "), "l": each}));
        table.entries(actor.document("k")).iter().for_each(|it| hash.update(&it.value));
    }
    assert_eq!(format!("{:x}", hash.digest()), "3b37ee63d750a1db");
}

#[test]
fn an_entry_from_descriptors_without_an_enum_value_is_removed() {
    let table = Store::with(schema(), false, &["status, price"]).table();
    let [unknown, known] =
        ["NEWER", "OPEN"].map(|it| Actor::json(json!({"status": it, "price": 1})));
    let stored = table.entries(unknown.document("k")).remove(0);
    assert!(table.entry_changes(Some(known.document("k")), None).contains(&(stored, false)));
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
