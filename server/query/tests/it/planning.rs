//! The choice of an index, and how much a query reads.

use callboard_query::{Request, StateSchema};
use callboard_types::{
    ErrorKind::{
        IndexNotReady, IndexRequired, InvalidArgument, PayloadTooLarge, ScanBudgetExceeded,
    },
    limits::INDEXES_MAX,
    queries::Build,
};
use serde_json::json;

use crate::store::{Actor, Store, decode, fails, keys};

fn large(indexes: &[&str]) -> Store {
    let mut store = Store::new(indexes);
    store.fill(
        (0..1_000).map(|n| {
            (format!("k{n:03}"), Actor::json(json!({"s": n % 4, "p": n, "l": [n % 7, 9]})))
        }),
    );
    store
}

#[test]
fn each_page_reads_only_about_its_own_rows() {
    let store = large(&["s, p desc", "p", "s", "l[], p"]);
    for (sql, reads_max) in [
        ("SELECT *", 11),
        ("WHERE _key < 'k500' ORDER BY _key DESC", 11),
        ("WHERE _key IN ('k001', 'k900') AND s = 1", 2),
        ("WHERE s = 1 AND _key STARTS WITH 'k9'", 11),
        ("WHERE s = 1 AND p > 500 ORDER BY p", 11),
        ("WHERE s = 1 ORDER BY p DESC", 11),
        ("ORDER BY s DESC", 11),
        ("ORDER BY s DESC, p", 11),
        ("WHERE s = 1 OR s = 2 OR s = 3 ORDER BY p", 24),
        ("WHERE s IN (1, 2) ORDER BY s DESC, p DESC", 11),
        ("WHERE l CONTAINS 3 ORDER BY p DESC", 11),
        ("SELECT MIN(p), MAX(p) WHERE s = 2", 2),
        ("SELECT MAX(p)", 1),
        ("WHERE s = 1 OR l CONTAINS 3 ORDER BY p DESC", 22),
        ("WHERE s = 1 OR p = 7 OR _key = 'k500'", 30),
        ("WHERE s = 2 ORDER BY p NULLS LAST", 11),
    ] {
        let mut argument = json!({"sql": sql, "pageSize": 10});
        for _ in 0..4 {
            let page = store.page(&argument).unwrap();
            assert!((1..=reads_max).contains(&page.scanned()), "{sql} read {}", page.scanned());
            argument["cursor"] = decode(&page)["nextCursor"].take();
        }
    }
}

#[test]
fn a_missing_index_is_named() {
    for (encrypted, sql, index) in [
        (false, "WHERE p > 1 AND s = 1 ORDER BY t DESC", "s, t desc"),
        (false, "WHERE l CONTAINS 1 AND `a b` > 1", "l[], `a b`"),
        (false, "WHERE title LIKE '%x%'", "title"),
        (true, "WHERE s = 1 ORDER BY p", "s, p plaintext"),
        (true, "WHERE other > 1", "other plaintext"),
    ] {
        let mut store = Store::with(StateSchema::default(), encrypted, &["other"]);
        assert_eq!(fails(store.sql(sql), IndexRequired, index).metadata["index"], index);
        fails(store.declared(sql, &json!({}), false), IndexRequired, "query \"find\"");
        store.add_indexes(&[index]).unwrap();
        store.declared(sql, &json!({}), false).unwrap();
    }
}

#[test]
fn a_decimal_parameter_reads_only_its_ranges() {
    let store = large(&["s, p desc"]);
    for order in ["p", "p DESC", "_key"] {
        let sql = format!("SELECT _key WHERE s = 1 AND p BETWEEN :a AND :b ORDER BY {order}");
        let argument = json!({"sql": sql, "parameters": {"a": "500.5", "b": "510"}, "pageSize": 2});
        assert!(store.page(&argument).unwrap().scanned() <= 3, "{sql}");
        let expected = if order == "p DESC" { "k509k505k501" } else { "k501k505k509" };
        assert_eq!(keys(&store.all(argument).unwrap().into()), expected);
    }
}

#[test]
fn a_type_without_room_for_an_index_is_told_to_replace_one() {
    let fields: Vec<_> = (0..INDEXES_MAX).map(|n| format!("f{n}")).collect();
    let store = Store::new(&fields.iter().map(String::as_str).collect::<Vec<_>>());
    fails(store.sql("WHERE v = 1"), IndexRequired, "replace one with the fields \"v\"");
}

#[test]
fn a_building_index_reports_its_progress() {
    let mut store = Store::of_values("v", &["1"]);
    store.metadata.indexes[0].build = Some(Build { done: 3, total: 9, ..Build::default() });
    fails(store.declared("WHERE v = 1", &json!({}), false), IndexNotReady, "3 of 9");
    let reply = store.reply(&json!({"sql": "WHERE v = 1", "allowScan": true})).unwrap();
    assert!(reply["index"].is_null() && keys(&reply["rows"]) == "a");
}

#[test]
fn the_newest_type_wins_and_encrypted_layouts_are_preferred() {
    let mut store = Store::of_values("v", &["\"1\""]);
    store.add_indexes(&["w, v number"]).unwrap();
    fails(store.sql("WHERE v = 1"), IndexRequired, "v number");
    store.add_indexes(&["w, v number", "v"]).unwrap();
    assert_eq!(store.keys("WHERE v = 1"), "a");
    store.encrypted = true;
    store.add_indexes(&["v decimal, x"]).unwrap();
    assert_eq!(store.sql("WHERE v = 1").unwrap()["index"], "v decimal, x");
}

#[test]
fn the_budget_gives_a_partial_page_or_an_error() {
    let store = large(&["s"]);
    let argument = |sql: &str, budget: u32| json!({"sql": sql, "scanBudget": budget});
    for sql in ["WHERE s = 1 AND p > 990", "WHERE s = 1 AND p > 990 ORDER BY _key"] {
        assert_eq!(store.reply(&argument(sql, 50)).unwrap()["partial"], true);
        assert_eq!(keys(&store.all(argument(sql, 50)).unwrap().into()), "k993k997");
    }
    fails(
        store.reply(&argument("WHERE s = 1 ORDER BY p DESC", 50)),
        ScanBudgetExceeded,
        "\"s, p desc\"",
    );
    fails(store.reply(&argument("SELECT COUNT(p)", 999)), ScanBudgetExceeded, "fields \"p\"");
    fails(store.reply(&argument("SELECT COUNT(*)", 9)), ScanBudgetExceeded, "aggregate");
    assert_eq!(store.reply(&argument("SELECT COUNT(*)", 10)).unwrap()["rows"][0]["count"], 1_000);
    assert_eq!(
        store.text("SELECT s GROUP BY s ORDER BY SUM(p) DESC LIMIT 2"),
        r#"[{"s":3},{"s":2}]"#
    );
}

#[test]
fn an_or_without_the_order_is_sorted_if_it_is_small_and_otherwise_follows_the_order() {
    let mut store = large(&["s", "p", "q"]);
    assert_eq!(store.explain("WHERE p = 3 OR q = 1 ORDER BY s")["scanned"], 1);
    store.fill((0..11_000).map(|n| (format!("m{n}"), Actor::json(json!({"s": 0, "q": 1})))));
    let plan = store.explain("WHERE p = 3 OR q = 1 ORDER BY s");
    assert!(plan["sorts"] == false && plan["scanned"].as_u64() < Some(1_000), "{plan}");
}

#[test]
fn a_live_query_is_told_apart_by_all_its_equal_fields() {
    let store = Store::new(&["s, p, _created"]);
    let request =
        Request::ad_hoc(br#"{"sql": "WHERE s = 1 AND p = 2 ORDER BY _created"}"#).unwrap();
    let is_told = |request: &Request, state: &str| {
        let topics = store.table().topics(Actor::json(state).document("k"));
        store.execute(request).unwrap().interest().topics.iter().any(|it| topics[..2].contains(it))
    };
    assert!(is_told(&request, r#"{"s":1,"p":2}"#) && !is_told(&request, r#"{"s":1,"p":3}"#));
    let mut beside_old_nodes = request;
    beside_old_nodes.has_old_nodes = true;
    assert!(is_told(&beside_old_nodes, r#"{"s":1,"p":3}"#));
}

#[test]
fn a_list_is_one_long_page_or_an_error() {
    let mut store = large(&["p"]);
    store.fill(
        (0..1_500)
            .map(|n| (format!("m{n}"), Actor::json(json!({"p": -1, "text": "x".repeat(3_000)})))),
    );
    let list = |sql: &str, size: u32| store.reply(&json!({"sql": sql, "listSize": size}));
    for (size, rows, has_more) in
        [(2_499, 2_499, true), (2_500, 2_500, false), (20_000, 2_500, false)]
    {
        let reply = list("SELECT _key ORDER BY p", size).unwrap();
        assert_eq!(
            (reply["rows"].as_array().unwrap().len(), reply["nextCursor"].is_string()),
            (rows, has_more)
        );
    }
    fails(list("ORDER BY p", 1_500), PayloadTooLarge, "a list may have");
    fails(list("ORDER BY p", 20_001), InvalidArgument, "at most 20000");
}
