//! Protobuf states, requests and replies.

use std::sync::LazyLock;

use callboard_query::{Encoded, Request, StateSchema};
use callboard_types::{
    CallError,
    ErrorKind::{
        IndexRequired, InvalidArgument, InvalidQuery, PayloadTooLarge, ScanBudgetExceeded,
    },
    queries::DeclaredQuery,
};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor};
use serde_json::{Value, json};

use crate::store::{Actor, JSON, Store, fails};

static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut compiler = protox::Compiler::new(["tests/it", "../../proto"]).unwrap();
    compiler.open_file("lots.proto").unwrap().descriptor_pool()
});

pub(crate) fn schema() -> StateSchema {
    StateSchema { pool: POOL.clone(), message: "test.Lot".into(), embedded: None }
}

pub(crate) fn descriptor(name: &str) -> MessageDescriptor {
    POOL.get_message_by_name(&format!("test.{name}")).unwrap()
}

pub(crate) fn message(name: &str, json: Value) -> Actor {
    let state = DynamicMessage::deserialize(descriptor(name), json).unwrap().encode_to_vec();
    Actor {
        content_type: "application/protobuf",
        type_url: format!("test.{name}"),
        state,
        ..Actor::default()
    }
}

pub(crate) fn decoded(encoded: Encoded) -> Value {
    match POOL.get_message_by_name(&encoded.type_url) {
        Some(message) => json!(DynamicMessage::decode(message, encoded.data).unwrap()),
        None => serde_json::from_slice(&encoded.data).unwrap(),
    }
}

pub(crate) fn full_lot() -> Actor {
    let state = json!({
        "title": "Vase", "status": "OPEN", "price": "9007199254740993", "endsAt": "2026-01-02T00:00:00.5Z",
        "length": "1.5s", "reserve": 0, "digest": "+/8=", "stock": {"a": "18446744073709551615"},
        "items": [{"sku": "s", "count": 2}, {"sku": "t", "count": 3}], "sizes": [-3, 4], "labels": ["x"],
        "best": {"count": -1}, "weight": 0.1, "paid": false, "extra": {"a": {"b": [1, "z"]}},
        "slots": {"0": {"sku": "u"}}, "offset": -5,
    });
    message("Lot", state)
}

fn declaration(sql: &str, reply: &str) -> DeclaredQuery {
    DeclaredQuery {
        sql: sql.into(),
        input_type: "test.Find".into(),
        output_type: format!("test.{reply}"),
        ..DeclaredQuery::default()
    }
}

fn call(
    store: &Store,
    sql: &str,
    reply: &str,
    argument: Value,
    metadata: &[(&str, &str)],
) -> Result<Value, CallError> {
    let query = store.table().declare("Find", &declaration(sql, reply))?;
    let argument = message("Find", argument);
    let metadata = metadata.iter().map(|it| (it.0.into(), it.1.into())).collect();
    let request =
        Request::declared(&query, argument.content_type, &argument.state, &metadata, false)?;
    Ok(decoded(store.run(&request)?.encode()))
}

/// Returns three lots, of which two are stored in an earlier form.
fn lots() -> Store {
    let mut store = Store::with(schema(), false, &["status, price", "price"]);
    store.fill([
        ("a", message("Lot", json!({"status": "CLOSED", "price": 1}))),
        ("b", message("OldLot", json!({"status": "OPEN", "price": 2}))),
        ("c", Actor::json(json!({"status": "OPEN", "price": 6, "removed": true}))),
    ]);
    store
}

#[test]
fn every_kind_of_field_can_be_indexed_and_selected() {
    for (field, literal, column) in [
        ("status", "'OPEN'", "\"OPEN\""),
        ("price", "9007199254740993", "9007199254740993"),
        ("endsAt", "'2026-01-02T01:00:00.5+01:00'", "\"2026-01-02T00:00:00.5Z\""),
        ("length", "'1.500s'", "\"1.5s\""),
        ("reserve", "0", "0"),
        ("digest", "'-_8'", "\"+/8=\""),
        ("stock.a", "18446744073709551615", "18446744073709551615"),
        ("items[].sku", "'t'", "[\"s\",\"t\"]"),
        ("sizes[]", "-3", "[-3,4]"),
        ("best.sku", "''", "\"\""),
        ("best.count", "-1", "-1"),
        ("weight", "0.1", "0.1"),
        ("paid", "false", "false"),
        ("extra.a.b[]", "'z'", "[1,\"z\"]"),
        ("slots.`0`.sku", "'u'", "\"u\""),
        ("offset", "-5", "-5"),
    ] {
        let mut store = Store::with(schema(), false, &[field]);
        store.fill([("a", full_lot()), ("b", message("Lot", json!({})))]);
        assert_eq!(
            store.text(&format!("SELECT {field} AS v WHERE {field} = {literal}")),
            format!("[{{\"v\":{column}}}]")
        );
    }
}

#[test]
fn defaults_special_floats_and_mistakes() {
    let mut store = Store::with(schema(), false, &["weight", "ends_at"]);
    store.fill(('a'..).zip(
        ["NaN", "Infinity", "0", "-Infinity"].map(|it| message("Lot", json!({"weight": it}))),
    ));
    assert_eq!(store.keys("ORDER BY weight"), "dcba");
    assert_eq!(store.keys("WHERE weight >= 0"), "cb");
    assert_eq!(store.keys("WHERE endsAt IS NULL AND best IS NULL AND status = 'UNKNOWN'"), "abcd");
    for (sql, cause) in [
        ("SELECT SUM(weight)", "finite"),
        ("SELECT prize", "no field \"prize\""),
        ("WHERE status = 'open'", "enum test.Status"),
        ("WHERE items.sku = 'a'", "items[].sku"),
        ("WHERE title CONTAINS 'a'", "LIKE"),
        ("ORDER BY best", "is a message"),
    ] {
        fails(store.sql(sql), InvalidQuery, cause);
    }
}

#[test]
fn indexes_outlive_their_descriptors_but_never_serve_another_field() {
    let mut store = lots();
    let lot = full_lot();
    assert_eq!(store.keys("ORDER BY status, price"), "bca");
    assert!(store.table().is_stable(lot.document("k")));
    assert!(!store.table().is_stable(message("OldLot", json!({})).document("k")));
    let entries = store.table().entries(lot.document("k"));
    for schema in
        [StateSchema { message: "test.OldLot".into(), ..schema() }, StateSchema::default()]
    {
        store.schema = schema;
        assert_eq!(store.table().entries(lot.document("k")), entries);
        fails(store.sql("WHERE price = 1"), IndexRequired, "price");
    }
}

#[test]
fn replies_are_filled_by_name() {
    let mut store = lots();
    for (sql, reply, expected) in [
        (
            "FROM lot WHERE price = 6",
            "Lots",
            json!({"lots": [{"id": "c", "status": "OPEN", "price": "6"}]}),
        ),
        ("WHERE _key = 'a'", "Lot", json!({"id": "a", "status": "CLOSED", "price": "1"})),
        ("WHERE price = 2", "Summaries", json!({"rows": [{"key": "b", "price": 2}]})),
        (
            "LIMIT 1",
            "WrappedLots",
            json!({"rows": [{"key": "a", "lot": {"status": "CLOSED", "price": "1"}}]}),
        ),
        ("SELECT _key", "Keys", json!({"keys": ["a", "b", "c"]})),
        (
            "SELECT COUNT(*), AVG(price), SUM(price)",
            "Totals",
            json!({"count": "3", "avg": 3.0, "price": "9"}),
        ),
        (
            "SELECT status, SUM(price) GROUP BY status LIMIT 1",
            "Lots",
            json!({"lots": [{"status": "OPEN", "price": "8"}]}),
        ),
    ] {
        assert_eq!(call(&store, sql, reply, json!({}), &[]).expect(sql), expected);
    }
    for (sql, reply, cause) in [
        ("SELECT title", "Summaries", "no field \"title\""),
        ("SELECT title AS price", "Summaries", "its column is a string"),
        ("SELECT AVG(price) AS count", "Totals", "fraction"),
        ("SELECT *", "Items", "cannot fill test.Item.sku"),
        ("SELECT *", "Keys", "exactly one column"),
        ("SELECT price", "Totals", "no repeated field"),
        ("WHERE price = :cost", "Lots", "no field \"cost\""),
        ("WHERE price = :prices", "Lots", "is a list"),
        ("WHERE price = :paid", "Lots", "must be a number"),
    ] {
        fails(store.table().declare("Find", &declaration(sql, reply)), InvalidQuery, cause);
    }
    store.fill([("d", full_lot())]);
    fails(call(&store, "SELECT *", "Summaries", json!({}), &[]), InvalidQuery, "32-bit");
    fails(
        call(&store, "SELECT MAX(price) AS avg", "Totals", json!({}), &[]),
        InvalidQuery,
        "exactly",
    );
}

#[test]
fn an_empty_value_is_not_replaced_by_the_key() {
    let mut store =
        Store::with(StateSchema { message: "test.Summary".into(), ..schema() }, false, &[]);
    store.fill([("a", message("Summary", json!({})))]);
    for (store, sql) in [(store, "SELECT *"), (lots(), "SELECT title AS key LIMIT 1")] {
        assert_eq!(call(&store, sql, "Summaries", json!({}), &[]).unwrap(), json!({"rows": [{}]}));
    }
}

#[test]
fn requests_carry_parameters_and_paging() {
    let store = lots();
    let sql = "SELECT _key WHERE (status = :status OR :status IS NULL) AND price IN :prices";
    let mut argument = json!({"status": "OPEN", "prices": [1, 2, 6], "pageSize": 1});
    argument["pageToken"] =
        call(&store, sql, "Lots", argument.clone(), &[]).unwrap()["nextPageToken"].take();
    assert_eq!(call(&store, sql, "Lots", argument, &[]).unwrap(), json!({"lots": [{"id": "c"}]}));
    let numbered = call(
        &store,
        sql,
        "Keys",
        json!({"prices": [1, 2, 6]}),
        &[("page", "2"), ("page_size", "2")],
    );
    assert_eq!(numbered.unwrap(), json!({"keys": ["c"]}));
    let query = store.table().declare("Find", &declaration(sql, "Keys")).unwrap();
    let from_url = Request::declared(
        &query,
        JSON,
        br#"{"status":"1","prices":"2","paid":"true"}"#,
        &[].into(),
        true,
    );
    assert_eq!(decoded(store.run(&from_url.unwrap()).unwrap().encode()), json!({"keys": ["b"]}));
}

#[test]
fn a_reply_that_cannot_continue_never_loses_rows() {
    let mut store = Store::with(schema(), false, &["price"]);
    store.fill((0..1_001).map(|key| (key, Actor::default())));
    fails(call(&store, "SELECT _key", "Keys", json!({}), &[]), PayloadTooLarge, "page_token");
    fails(
        call(&store, "SELECT _key", "Keys", json!({"pageSize": 2_000}), &[]),
        InvalidArgument,
        "at most 1000",
    );
    // Zeroed memory is cheap, and these states use up the budget.
    store.fill((0..200).map(|key| (key, Actor { state: vec![0; 2 << 20], ..Actor::default() })));
    let sql = "SELECT _key WHERE _key LIKE '%x'";
    fails(call(&store, sql, "Keys", json!({}), &[]), ScanBudgetExceeded, "partial page needs");
    assert_eq!(call(&store, sql, "Lots", json!({}), &[]).unwrap()["partial"], true);
}

#[test]
fn a_repeated_field_is_null_if_any_element_lacks_the_field() {
    let schema = StateSchema { message: "test.Lots".into(), ..schema() };
    let mut store = Store::with(schema, false, &["lots[].ends_at", "lots[].paid"]);
    let full = json!({"endsAt": "2026-01-02T00:00:00Z", "paid": false});
    let states = [("a", json!([full, full])), ("b", json!([full, {}])), ("c", json!([]))];
    store.fill(states.map(|(key, lots)| (key, message("Lots", json!({ "lots": lots })))));
    for field in ["ends_at", "paid"] {
        assert_eq!(store.keys(&format!("WHERE lots[].{field} IS NULL")), "bc");
        assert_eq!(store.keys(&format!("WHERE lots[].{field} IS NOT NULL")), "a");
    }
}
