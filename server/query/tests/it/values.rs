//! The meaning of stored values, literals and parameters.

use std::sync::Arc;

use callboard_types::{
    ErrorKind::{InvalidArgument, InvalidQuery, PermissionDenied, Unauthenticated},
    access::{Claim, Claims, Principal},
};
use serde_json::json;

use crate::store::{Actor, Store, fails};

#[test]
fn missing_null_and_wrongly_typed_fields() {
    let mut store = Store::of_values("v", &["{}", "\"1\"", "1", "true", "null", "1,broken"]);
    let opaque = Actor { content_type: "text/plain", ..Actor::json(r#"{"v":1}"#) };
    store.fill([("g", Actor::json("{}")), ("h", Actor::default()), ("i", opaque)]);
    assert_eq!(store.keys("ORDER BY v"), "efghidcba");
    assert_eq!(store.keys("WHERE v >= 0"), "c");
    assert_eq!(store.keys("WHERE v != 1"), "abdefghi");
    assert_eq!(store.text("WHERE _key = 'f'"), r#"[{"key":"f","state":null,"tags":{}}]"#);
    assert_eq!(store.text("SELECT COUNT(v)"), r#"[{"count":4}]"#);
    fails(store.sql("SELECT SUM(v)"), InvalidQuery, "v of actor \"d\"");
}

#[test]
fn a_number_is_not_the_bound_of_a_string_field() {
    let store = Store::of_values("v string", &["\"9.50\"", "\"10.50\""]);
    assert_eq!(store.keys("WHERE v > '10.6'"), "a");
    fails(store.sql("WHERE v > 10"), InvalidQuery, "\"v decimal\"");
    let argument = json!({"sql": "WHERE v BETWEEN '1' AND :most", "parameters": {"most": 10}});
    fails(store.reply(&argument), InvalidArgument, ":most is a number");
}

#[test]
fn the_advice_for_a_number_as_a_bound_fits_the_field() {
    let mut store = Store::of_values("v string", &["\"9.50\""]);
    let of_key = fails(store.sql("WHERE _key > 5"), InvalidQuery, "A key is always a string");
    assert!(!of_key.message.contains("decimal"), "{of_key}");
    fails(store.sql("WHERE v > 5"), InvalidQuery, "replace \"v string\" with \"v decimal\"");
    fails(store.sql("WHERE _tags.n > 5"), InvalidQuery, "index the field as \"_tags.n decimal\"");
    store.add_indexes(&["v string", "_tags.n decimal"]).unwrap();
    store.sql("WHERE _tags.n > 5").unwrap();
}

#[test]
fn a_decimal_parameter_arrives_as_a_string_and_still_matches_numbers() {
    let store =
        Store::of_values("v", &["250", "99.5", "100", "\"250\"", "\"100\"", "\"x\"", "true"]);
    for (condition, parameter, keys) in [
        ("v > :p", json!("100"), "adf"),
        ("v <= :p", json!("1E+2"), "bce"),
        ("v = :p", json!("100.00"), "c"),
        ("v != :p", json!("100"), "gbadf"),
        ("v IN :p", json!(["99.50", "x"]), "bf"),
        ("v BETWEEN :p AND 300", json!("100"), "ca"),
        ("v > :p AND v < 'w'", json!("100"), "d"),
        ("v = :p", json!("0100"), ""),
        ("v = :p", json!(" 100"), ""),
        ("v = :p", json!("true"), ""),
        ("v = :p", json!(100), "c"),
        ("v = 100 AND :p > 99", json!("100"), "c"),
    ] {
        let sql = format!("WHERE {condition} ORDER BY v");
        assert_eq!(store.declared(&sql, &json!({"p": parameter}), false).unwrap(), keys, "{sql}");
    }
    assert_eq!(store.keys("WHERE v = '100'"), "e", "a literal has the kind that it is written in");
}

#[test]
fn a_list_is_null_if_any_element_is() {
    let lists = [
        r#"[{"at":1},{"at":2}]"#,
        r#"[{"at":1},{"at":null}]"#,
        r#"[{"at":1},{}]"#,
        r#"[{"at":1},7]"#,
        r#"[{"at":null}]"#,
        "[]",
        "null",
        r#"[{"at":1},{"at":"soon"}]"#,
    ];
    let store = Store::of_values("v[].at", &lists);
    assert_eq!(store.keys("WHERE v[].at IS NULL"), "bcdefg");
    assert_eq!(store.keys("WHERE v[].at IS NOT NULL ORDER BY _key"), "ah");
    assert_eq!(store.keys("WHERE v[].at = 1 AND v[].at IS NULL"), "bcd");
    assert_eq!(store.keys("WHERE v[].at = 2 OR v[].at IS NULL"), "abcdefg");
    assert_eq!(Store::of_values("v[].at number", &lists).keys("WHERE v[].at IS NULL"), "bcdefgh");
    let nested = Store::of_values("v[].w[]", &[r#"[{"w":[1]}]"#, r#"[{"w":[1]},{"w":[]}]"#]);
    assert_eq!(nested.keys("WHERE v[].w[] IS NULL"), "b");
}

#[test]
fn numbers_are_exact() {
    let values = [
        "9007199254740993",
        "9007199254740992",
        "18446744073709551616",
        "0.1",
        "\"0.20\"",
        "1.0",
        "10e-1",
        "-0.0",
    ];
    let mut store = Store::of_values("v decimal", &values);
    assert_eq!(store.keys("ORDER BY v"), "hdefgbac");
    assert_eq!(store.keys("WHERE v = 9007199254740993"), "a");
    assert_eq!(store.keys("WHERE v = '1'"), "fg");
    assert_eq!(store.text("SELECT SUM(v)"), r#"[{"sum":18464758472219033603.3}]"#);
    assert_eq!(
        store.text("SELECT AVG(v) WHERE v BETWEEN 0.2 AND 1"),
        r#"[{"avg":0.733333333333333}]"#
    );
    assert_eq!(store.text("SELECT v WHERE v = 0.2"), r#"[{"v":"0.20"}]"#);
    store.fill([("x", Actor::json(r#"{"v":1e999999999}"#)), ("y", Actor::json(r#"{"v":"n/a"}"#))]);
    assert_eq!(store.keys("WHERE v IS NULL"), "xy");
    fails(store.sql("WHERE v = 'ten'"), InvalidQuery, "must be a number");
}

#[test]
fn timestamps_compare_as_instants() {
    let values = [
        "\"2026-01-02T01:00+01:00[Europe/Paris]\"",
        "\"2026-01-02\"",
        "\"2026-01-02 00:00:00\"",
        "1767312000000",
        "\"2026-01-02T00:00:00.000000001999Z\"",
        "\"9999-12-31T23:59:59.9999999Z\"",
        "\"0001-01-01T00:00:00Z\"",
        "\"2026-02-30\"",
    ];
    let store = Store::of_values("v timestamp", &values);
    assert_eq!(store.keys("ORDER BY v"), "hgabcdef");
    assert_eq!(store.keys("WHERE v = '2026-01-01T19:00:00-05:00'"), "abcd");
    assert_eq!(store.text("SELECT MIN(v)"), r#"[{"min":"0001-01-01T00:00:00Z"}]"#);
    fails(
        store.declared("WHERE v > :t", &json!({"t": "soon"}), false),
        InvalidArgument,
        ":t must be a timestamp",
    );
    let untyped = Store::of_values("v", &values);
    assert_eq!(untyped.keys("WHERE v < :now ORDER BY v"), "g");
    assert_eq!(untyped.sql("WHERE v < :now").unwrap_err().metadata["index"], "v timestamp");
}

#[test]
fn strings_sort_by_code_point_and_are_never_code() {
    let store = Store::of_values(
        "v",
        &[
            r#""\ud83d\ude00""#,
            r#""\uffff""#,
            r#""é""#,
            r#""e\u0301""#,
            r#""Z\ud83d""#,
            r#""5% a_b""#,
            r#""' OR 1=1; --""#,
        ],
    );
    assert_eq!(store.keys("ORDER BY v"), "gfedcba");
    assert_eq!(store.declared("WHERE v = :v", &json!({"v": "' OR 1=1; --"}), false).unwrap(), "g");
    for (pattern, keys) in [
        ("_", "abc"),
        ("😀", "a"),
        ("%\\%%", "f"),
        ("%1_1%-", "g"),
        ("Z%", "e"),
        ("é%é", ""),
        ("%%", "abcdefg"),
    ] {
        assert_eq!(store.keys(&format!("WHERE v LIKE '{pattern}'")), keys, "{pattern}");
    }
}

#[test]
fn bare_states_tags_and_versions() {
    let mut store = Store::new(&["_state", "_state[]", "_tags.region", "v"]);
    let tags = postcard::to_vec(&vec![("region", "eu")]).unwrap();
    let tagged = Actor { tags, content_type: "application/json; version=2", ..Actor::json(" 7\n") };
    let deep = format!("{{\"v\":1,\"w\":{}{}}}", "[".repeat(50_000), "]".repeat(50_000));
    store.fill([("a", tagged), ("b", Actor::json("[7]")), ("c", Actor::json(deep))]);
    assert_eq!(store.text("SELECT _state WHERE _state > 1"), r#"[{"state":7}]"#);
    assert_eq!(store.keys("WHERE _state CONTAINS 7"), "b");
    assert_eq!(store.keys("WHERE _state.v = 1"), "c");
    assert_eq!(
        store.text("WHERE _tags.region = 'eu'"),
        r#"[{"key":"a","state":7,"tags":{"region":"eu"},"stateVersion":2}]"#
    );
    assert!(
        !store
            .table()
            .same_entries(Actor::json("{}").document("k"), Actor::json(r#"{"x":1}"#).document("k"))
    );
}

#[test]
fn parameters() {
    let store = Store::of_values("v", &["42", "\"42\"", "100", "null"]);
    let optional = "WHERE (:p IS NULL OR v = :p)";
    for (sql, argument, is_text, keys) in [
        ("WHERE v = :p", json!({"p": "42"}), false, "ab"),
        ("WHERE v = :p", json!({"p": "42"}), true, "ab"),
        ("WHERE v = :p", json!({"p": "042"}), true, ""),
        ("WHERE v = :p", json!({"p": null}), false, ""),
        (
            "WHERE v > :p LIMIT :n",
            json!({"p": "50", "n": "5", "pageSize": "2", "cursor": ""}),
            true,
            "c",
        ),
        ("WHERE v IN :p", json!({"p": [100, null, 42]}), false, "ac"),
        ("WHERE v IN :p", json!({"p": []}), false, ""),
        (optional, json!({"p": 100}), false, "c"),
        (optional, json!({"p": null, "cursor": null}), false, "abcd"),
        (optional, json!({}), true, "abcd"),
        (optional, json!({}), false, "abcd"),
        (optional, json!([]), false, "abcd"),
    ] {
        assert_eq!(store.declared(sql, &argument, is_text).unwrap(), keys, "{sql} {argument}");
    }
    fails(store.declared("WHERE v = :p", &json!({}), false), InvalidArgument, "\"p\" is missing");
    for (argument, cause) in [
        (json!({"p": 1, "q": 1}), "\"q\" is unknown"),
        (json!({"p": 1, "subject": "bob"}), "set by the node"),
        (json!({"p": [1]}), "is a list"),
        (json!({"p": {"$ne": 1}}), "must be a string"),
        (json!({"p": 1, "pageSize": -1}), "pageSize"),
        (json!([1]), "JSON object"),
    ] {
        fails(store.declared(optional, &argument, false), InvalidArgument, cause);
    }
}

#[test]
fn the_caller_is_bound_or_the_query_fails() {
    let mut store = Store::of_values("v", &["\"07\"", "\"jwt:07\"", "\"red\"", "7", "null"]);
    fails(store.sql("WHERE :subject IS NULL OR v = :subject"), Unauthenticated, ":subject");
    let claims = [
        ("teams".into(), Claim::Texts(vec!["red".into(), "07".into()])),
        ("org".into(), Claim::Integers(vec!["7".into()])),
    ];
    store.caller = Some(Principal {
        name: "jwt:07".into(),
        claims: Arc::new(Claims(claims.into())),
        ..Principal::default()
    });
    for (name, keys) in
        [("subject", "a"), ("principal", "b"), ("claim.teams", "ac"), ("claim.org", "d")]
    {
        assert_eq!(store.keys(&format!("WHERE v = :{name}")), keys);
    }
    assert_eq!(store.keys("WHERE 'red' IN :claim.teams OR v = :subject"), "abcde");
    fails(store.sql("WHERE v != :claim.other"), PermissionDenied, ":claim.other");
    store.add_indexes(&["v number"]).unwrap();
    fails(store.sql("WHERE v = :subject"), InvalidArgument, ":subject");
}

#[test]
fn invisible_rows_cause_no_errors_and_no_further_page() {
    let mut store = Store::of_values("v", &["1"]);
    store.fill([("hidden", Actor::json(r#"{"v":"secret"}"#))]);
    assert_eq!(store.text("SELECT SUM(v), MAX(v), COUNT(*)"), r#"[{"sum":1,"max":1,"count":1}]"#);
    assert!(
        store.reply(&json!({"sql": "ORDER BY v", "pageSize": 1})).unwrap()["nextCursor"].is_null()
    );
}
