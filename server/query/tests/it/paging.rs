//! Cursors and the size of pages.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard_query::Request;
use callboard_types::{
    ErrorKind::{InvalidCursor, PayloadTooLarge},
    access::Principal,
};
use serde_json::{Value, json};

use crate::store::{Actor, Store, decode, fails, keys};

fn second_page(store: &Store, sql: &str, parameters: &Value) -> Value {
    let mut argument = json!({"sql": sql, "parameters": parameters, "pageSize": 1});
    argument["cursor"] = store.reply(&argument).unwrap()["nextCursor"].take();
    argument
}

#[test]
fn forged_and_foreign_cursors_are_refused() {
    let mut store = Store::of_values("v", &["\"secret1\"", "\"secret2\""]);
    let caller = |name: &str| Some(Principal { name: name.into(), ..Principal::default() });
    store.caller = caller("jwt:alice");
    let valid = second_page(&store, "WHERE v > :p AND v != :subject", &json!({"p": "a"}));
    assert_eq!(keys(&store.reply(&valid).unwrap()["rows"]), "b");
    let cursor = valid["cursor"].as_str().unwrap();
    assert!(
        !String::from_utf8_lossy(&URL_SAFE_NO_PAD.decode(&cursor[1..]).unwrap()).contains("secret")
    );
    let mut changes = vec![
        ("parameters", json!({"p": "b"})),
        ("sql", json!("WHERE v >= :p AND v != :subject")),
        ("cursor", json!(5)),
        ("cursor", json!("c".repeat(100_000))),
    ];
    for at in 1..cursor.len() {
        let other = if &cursor[at..=at] == "A" { "B" } else { "A" };
        changes.push(("cursor", json!([&cursor[..at], other, &cursor[at + 1..]].concat())));
        changes.push(("cursor", json!(cursor[..at])));
    }
    for (name, value) in changes {
        let mut forged = valid.clone();
        forged[name] = value;
        fails(store.reply(&forged), InvalidCursor, "without a cursor");
    }
    store.caller = caller("jwt:bob");
    fails(store.reply(&valid), InvalidCursor, "another caller");
    store.caller = caller("jwt:alice");
    store.metadata.secret.0[0] ^= 1;
    fails(store.reply(&valid), InvalidCursor, "damaged");
}

#[test]
fn cursors_work_in_both_directions_with_release_0_1_0() {
    const RELEASED: &str =
        "cZBSVZp_NUwljpvk5z5EsBr3Ir5GVNXyUlGOaBsJkrfQgWzrPWvJX139p3jUPwms7GrcjsZOK4KIhNuBVq7jybg";
    let store = Store::of_values("v", &["1", "2"]);
    let first = json!({"sql": "ORDER BY v", "pageSize": 1});
    let mut request = Request::ad_hoc(first.to_string().as_bytes()).unwrap();
    request.has_old_nodes = true;
    assert_eq!(decode(&store.run(&request).unwrap())["nextCursor"], RELEASED);
    assert_ne!(store.reply(&first).unwrap()["nextCursor"], RELEASED);
    let second = store.reply(&json!({"sql": "ORDER BY v", "cursor": RELEASED})).unwrap();
    assert_eq!(keys(&second["rows"]), "b");
}

#[test]
fn a_cursor_keeps_its_index_and_time_until_it_is_stale() {
    let mut store = Store::of_values("v timestamp, w", &["10", "20"]);
    let argument = second_page(&store, "WHERE v > :now", &json!({}));
    let first =
        |store: &Store| store.page(&json!({"sql": argument["sql"], "pageSize": 1})).unwrap();
    let earlier = first(&store);
    store.now = 5;
    assert_eq!(first(&store), earlier);
    store.now = 99;
    store.add_indexes(&["v timestamp desc"]).unwrap();
    assert_eq!(keys(&store.reply(&argument).unwrap()["rows"]), "b");
    store.metadata.indexes.remove(0);
    fails(store.reply(&argument), InvalidCursor, "removed");
    store.add_indexes(&["v number"]).unwrap();
    fails(store.reply(&argument), InvalidCursor, "type of a field");
}

#[test]
fn very_long_strings_keep_their_order_and_end_pages_early() {
    let values = ["c", "a", "d", "b"].map(|end| format!("\"{}{end}\"", "x".repeat(400_000)));
    let mut store = Store::of_values("v", &values.each_ref().map(String::as_str));
    assert_eq!(store.keys("ORDER BY v DESC"), "cadb");
    let reply = store.sql("ORDER BY v").unwrap();
    assert_eq!((keys(&reply["rows"]), &reply["partial"]), ("bd".into(), &json!(false)));
    assert!(reply["nextCursor"].as_str().unwrap().len() < 200);
    let columns: Vec<_> = (0..11).map(|n| format!("v AS v{n}")).collect();
    fails(
        store.sql(&format!("SELECT {} LIMIT 1", columns.join(","))),
        PayloadTooLarge,
        "fewer columns",
    );
    store.fill([("d", Actor::json("{}"))]);
    fails(
        store.reply(&json!({"sql": "ORDER BY v", "cursor": reply["nextCursor"]})),
        InvalidCursor,
        "has changed",
    );
}
