//! The time for which a live query with `:now` sleeps.

use callboard_query::{Page, Request};
use rand::prelude::*;
use serde_json::json;

use crate::store::{Actor, Store, seeds};

const DAY: i64 = 86_400_000;

/// Returns the page, and the milliseconds after which it may change.
fn run(store: &Store, sql: &str) -> (Page, Option<i64>) {
    let argument = json!({"sql": sql, "allowScan": true, "pageSize": 3});
    let execution =
        store.execute(&Request::ad_hoc(argument.to_string().as_bytes()).unwrap()).unwrap();
    let delay = execution.changes_in_ms();
    (execution.finish().unwrap(), delay)
}

#[test]
fn a_result_never_changes_before_the_announced_time() {
    let indexes = ["t timestamp", "s, t timestamp desc", "t number desc, s", "s", "l[] timestamp"];
    let columns = ["_key", "COUNT(*)", "MIN(t)", "MAX(t)"];
    let filters = [
        "t < :now",
        "t >= :now AND s = 1",
        "s IN (0, 1) AND t <= :now + INTERVAL 2 DAYS AND t > :now - INTERVAL 1 DAY",
        "t < :now AND t > 5184000000",
        "s = 1 OR t < :now - INTERVAL 1 MONTH",
        "NOT t < :now",
        "l[] < :now",
        "t < DATE_TRUNC('day', :now, 'Asia/Tokyo')",
    ];
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut store = Store::new(&[indexes[seed as usize % indexes.len()]]);
        (store.is_live, store.sees_all) = (true, true);
        let mut time = || random.random_range(20 * DAY..100 * DAY);
        store
            .fill((0..12).map(|n| {
                (n, Actor::json(json!({"s": n % 3, "t": time(), "l": [time(), time()]})))
            }));
        for filter in filters {
            let column = columns.choose(random).unwrap();
            let order = if *column == "_key" {
                ["", "ORDER BY t", "ORDER BY t DESC"].choose(random).unwrap()
            } else {
                ""
            };
            let sql = format!("SELECT {column} WHERE {filter} {order}");
            store.now = random.random_range(55 * DAY..92 * DAY);
            let (page, delay) = run(&store, &sql);
            let start = store.now;
            for part in 1..=4 {
                store.now = start + (delay.unwrap_or(999 * DAY) - 2).max(0) * part / 4;
                assert!(run(&store, &sql).0 == page, "seed {seed}: {sql}");
            }
        }
    }
}

#[test]
fn a_query_sleeps_until_the_next_actor_is_reached() {
    let mut store = Store::of_values("v timestamp", &["1000", "5000", "9000"]);
    store.is_live = true;
    for (now, sql, delay) in [
        (2_000, "WHERE v < :now", Some(3_001)),
        (2_000, "WHERE v > :now + INTERVAL '4s'", Some(3_001)),
        (9_001, "WHERE v < :now", None),
        (2_000, "WHERE v < DATE_TRUNC('minute', :now)", Some(58_000)),
        (2_000, "WHERE v > 0", None),
    ] {
        store.now = now;
        assert_eq!(run(&store, sql).1, delay, "{sql}");
    }
}
