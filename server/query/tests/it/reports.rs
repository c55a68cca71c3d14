//! Aggregates that read only an index, time buckets, and groups of list elements.

use callboard_query::StateSchema;
use callboard_types::ErrorKind::InvalidQuery;
use serde_json::json;

use crate::{
    protobuf::{message, schema},
    store::{Actor, Store, fails},
};

#[test]
fn an_aggregate_reads_no_actor_if_an_index_has_its_fields() {
    for encrypted in [false, true] {
        let mut store = Store::with(StateSchema::default(), encrypted, &["s, p plaintext", "l[]"]);
        store.sees_all = true;
        let state =
            |n: u32| json!({"s": n % 2, "p": n % 10, "l": [n % 2, 2], "text": "x".repeat(3_000)});
        store.fill((0..1_000).map(|n| (n, Actor::json(state(n)))));
        for (sql, method, rows) in [
            ("SELECT COUNT(*)", "count", r#"[{"count":1000}]"#),
            ("SELECT COUNT(*) WHERE s = 1 AND p > 4", "count", r#"[{"count":300}]"#),
            ("SELECT COUNT(*) WHERE l CONTAINS 1", "count", r#"[{"count":500}]"#),
            ("SELECT COUNT(*) WHERE s = 1 AND p != 1", "entries", r#"[{"count":400}]"#),
            ("SELECT s, AVG(p) GROUP BY s", "entries", r#"[{"s":0,"avg":4},{"s":1,"avg":5}]"#),
            ("SELECT l[] AS l GROUP BY l HAVING COUNT(*) > 500", "entries", r#"[{"l":2}]"#),
        ] {
            let plan = store.explain(sql);
            assert!(
                plan["method"] == method && plan["scanned"].as_u64() < Some(25),
                "{sql}: {plan}"
            );
            assert_eq!(store.text(sql), rows);
        }
    }
}

#[test]
fn an_actor_whose_list_is_too_long_for_the_index_counts_once_in_each_group() {
    let store = Store::of_values("v[]", &[&json!(Vec::from_iter(0..1_100)).to_string(), "[0,0]"]);
    assert_eq!(store.text("SELECT COUNT(*) GROUP BY v[] LIMIT 2"), r#"[{"count":2},{"count":1}]"#);
}

#[test]
fn buckets_follow_daylight_saving_time() {
    for (unit, zone, time, start) in [
        ("day", "Europe/Berlin", "2027-03-28T21:59:59Z", "2027-03-28T00:00:00+01:00"),
        ("day", "Europe/Berlin", "2027-03-28T22:00:00Z", "2027-03-29T00:00:00+02:00"),
        ("hour", "europe/berlin", "2027-10-31T00:30:00Z", "2027-10-31T02:00:00+02:00"),
        ("hour", "Europe/Berlin", "2027-10-31T01:30:00Z", "2027-10-31T02:00:00+01:00"),
        ("day", "America/Sao_Paulo", "2018-11-04T12:00:00Z", "2018-11-04T01:00:00-02:00"),
        ("hour", "+05:30", "2027-01-01T00:00:00Z", "2027-01-01T05:00:00+05:30"),
        ("WEEK", "UTC", "2027-01-03T23:00:00Z", "2026-12-28T00:00:00Z"),
        ("quarter", "America/New_York", "2027-04-01T03:00:00Z", "2027-01-01T00:00:00-05:00"),
        ("year", "", "9999-12-31T23:00:00Z", "9999-01-01T00:00:00Z"),
    ] {
        let store = Store::of_values("v", &[&format!("{time:?}"), "true"]);
        let sql = format!(
            "SELECT DATE_TRUNC('{unit}', v, '{zone}') AS t GROUP BY t ORDER BY t NULLS LAST"
        );
        assert_eq!(store.sql(&sql).unwrap()["rows"], json!([{"t": start}, {"t": null}]), "{sql}");
    }
}

#[test]
fn times_are_moved_by_intervals() {
    let mut store = Store::new(&["_created"]);
    const DAY: i64 = 86_400_000;
    store.now = 60 * DAY + 5_000;
    store.fill(
        [("a", 31), ("b", 53), ("c", 54), ("d", 60), ("e", 0)]
            .map(|(key, day)| (key, Actor { created: day * DAY, ..Actor::json("{}") })),
    );
    for (time, expected) in [
        (":now - INTERVAL '7 days'", "cd"),
        (":now-INTERVAL 1 week", "cd"),
        (":now - INTERVAL 'P8D' + INTERVAL '23h 59m 55s'", "bcd"),
        ("DATE_TRUNC('day', :now - INTERVAL 7 DAYS)", "bcd"),
        ("DATE_TRUNC('month', :now) - INTERVAL '1 Month'", "abcd"),
    ] {
        assert_eq!(store.keys(&format!("WHERE _created >= {time}")), expected, "{time}");
    }
    assert_eq!(store.keys("WHERE _created IS NULL"), "e");
}

#[test]
fn an_aggregate_of_the_grouped_list_reads_only_the_elements_of_its_group() {
    let orders = [
        json!({"price": 10, "items": [{"sku": "s", "count": 1}, {"sku": "t", "count": 2}, {"sku": "s", "count": 4}]}),
        json!({"price": 20, "items": [{"sku": "t", "count": 8}]}),
        json!({"price": 40}),
    ];
    for (schema, encode) in
        [(StateSchema::default(), Actor::json as fn(_) -> _), (schema(), |it| message("Lot", it))]
    {
        let mut store = Store::with(schema, false, &[]);
        store.fill(('a'..).zip(orders.clone().map(encode)));
        assert_eq!(
            store.text(
                "SELECT items[].sku, COUNT(*), SUM(items[].count), MAX(price) GROUP BY items[].sku"
            ),
            r#"[{"sku":"s","count":1,"sum":5,"max":10},{"sku":"t","count":2,"sum":10,"max":20}]"#
        );
    }
}

#[test]
fn a_live_sum_is_marked_while_it_leaves_out_a_value() {
    let mut store = Store::of_values("v", &["1", r#""n/a""#, "2"]);
    fails(store.sql("SELECT SUM(v)"), InvalidQuery, "of actor \"b\"");
    store.is_live = true;
    let marked = store.sql("SELECT SUM(v)").unwrap();
    assert!(
        marked["rows"][0]["sum"] == 3
            && marked["partial"] == true
            && marked["incomplete"] == "not a number"
    );
    store.fill([("b", Actor::json(r#"{"v":4}"#))]);
    assert_eq!(store.sql("SELECT SUM(v)").unwrap()["partial"], false);
}
