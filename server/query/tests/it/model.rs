//! Compares planned, paged queries with a naive evaluation that shares no code with the engine.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, BTreeSet},
};

use callboard_query::{Execution, Request, StateSchema};
use callboard_types::{ErrorKind, Millis};
use rand::prelude::*;
use serde_json::{Value, json};

use crate::store::{Actor, Store, decode, seeds};

const SCALARS: [&str; 3] = ["a", "b", "n"];
type Actors = BTreeMap<String, Value>;
type Predicate = Box<dyn Fn(&str, &Value) -> bool>;

fn pick<T: Clone>(random: &mut StdRng, items: &[T]) -> T {
    items.choose(random).unwrap().clone()
}

fn value(random: &mut StdRng, field: &str) -> Value {
    match (field, random.random_range(0..10)) {
        ("_key", _) => json!(format!("k{}", random.random_range(0..50))),
        ("n", _) => json!(random.random_range(-2..3)),
        (_, 0) => json!(random.random_bool(0.5)),
        (_, 1..4) => {
            pick(random, &[json!(-10), json!(-1.5), json!(0), json!(1), json!(1.25), json!(100)])
        }
        (_, 4..7) => json!(pick(random, &["", "x", "x\0", "é'"])),
        _ => {
            json!("x".repeat(pick(random, &[1_017, 1_022, 2_200])) + pick(random, &["", "a", "b"]))
        }
    }
}

fn state(random: &mut StdRng) -> Value {
    let mut list: Vec<_> = (0..random.random_range(0..4)).map(|_| value(random, "l")).collect();
    if random.random_ratio(1, 4) {
        list.push(Value::Null);
    }
    if random.random_ratio(1, 60) {
        list.extend(vec![json!(true); 1_025]);
    }
    let mut state = json!({ "l": list });
    for field in SCALARS {
        match random.random_range(0..10) {
            0 => {}
            1 => state[field] = Value::Null,
            _ => state[field] = value(random, field),
        }
    }
    state
}

fn read(field: &str, key: &str, state: &Value) -> Vec<Value> {
    match field {
        "_key" => vec![json!(key)],
        "l[]" if state["l"] == json!([]) => vec![Value::Null],
        "l[]" => state["l"].as_array().unwrap().clone(),
        _ => vec![state[field].clone()],
    }
}

fn kind(value: &Value) -> [bool; 3] {
    [value.is_string(), value.is_number(), value.is_boolean()]
}

fn compare(a: &Value, b: &Value) -> Ordering {
    let [a, b] = [a, b].map(|it| (kind(it), it.as_bool(), it.as_f64(), it.as_str()));
    a.partial_cmp(&b).unwrap()
}

fn literal(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |it| format!("'{}'", it.replace('\'', "''")))
}

fn test(random: &mut StdRng) -> (String, Predicate) {
    let field = pick(random, &["a", "a", "b", "n", "n", "l[]", "_key"]);
    let operator = pick(
        random,
        &[
            "=",
            "=",
            "IN",
            "IN",
            "IN",
            "<",
            "<=",
            ">",
            ">=",
            "!=",
            "BETWEEN",
            "STARTS WITH",
            "IS NULL",
            "IS NOT NULL",
            "> :one",
            "<= :one",
        ],
    );
    let mut operands: Vec<_> = (0..6).map(|_| value(random, field)).collect();
    // The node refuses these as comparisons that can never match.
    let operator = if field == "_key" && operator.ends_with("NULL") { "=" } else { operator };
    if operator == "BETWEEN" && kind(&operands[0]) != kind(&operands[1]) {
        operands[1] = operands[0].clone();
    }
    operands[..2].sort_by(compare);
    let prefix = operands[0].as_str().unwrap_or("x").to_owned();
    let right = match operator {
        "IN" => format!("({})", operands.iter().map(literal).collect::<Vec<_>>().join(", ")),
        "BETWEEN" => format!("{} AND {}", literal(&operands[0]), literal(&operands[1])),
        "STARTS WITH" => literal(&json!(prefix)),
        "IS NULL" | "IS NOT NULL" | "> :one" | "<= :one" => String::new(),
        _ => literal(&operands[0]),
    };
    let passes = move |it: &Value| {
        let is = |at: usize, wanted: fn(Ordering) -> bool| {
            kind(it) == kind(&operands[at]) && wanted(compare(it, &operands[at]))
        };
        match operator {
            "=" | "!=" => *it == operands[0],
            "IN" => operands.contains(it),
            "<" => is(0, Ordering::is_lt),
            "<=" => is(0, Ordering::is_le),
            ">" => is(0, Ordering::is_gt),
            ">=" => is(0, Ordering::is_ge),
            "BETWEEN" => is(0, Ordering::is_ge) && is(1, Ordering::is_le),
            "STARTS WITH" => it.as_str().is_some_and(|it| it.starts_with(&prefix)),
            "> :one" => it.as_f64().is_some_and(|it| it > 1.0) || it.as_str() > Some("1"),
            "<= :one" => {
                it.as_f64().is_some_and(|it| it <= 1.0) || it.as_str().is_some_and(|it| it <= "1")
            }
            _ => it.is_null(),
        }
    };
    let is_negated = matches!(operator, "!=" | "IS NOT NULL");
    (
        format!("{field} {operator} {right}"),
        Box::new(move |key, state| read(field, key, state).iter().any(&passes) != is_negated),
    )
}

fn condition(random: &mut StdRng, depth: u32) -> (String, Predicate) {
    if depth == 0 || random.random_bool(0.5) {
        return test(random);
    }
    let (left, a) = condition(random, depth - 1);
    let (right, b) = condition(random, depth - 1);
    match random.random_range(0..10) {
        0 => (format!("NOT ({left})"), Box::new(move |key, state| !a(key, state))),
        1 | 3 | 4 => (
            format!("({left} OR {right})"),
            Box::new(move |key, state| a(key, state) || b(key, state)),
        ),
        2 => ("1 = 1".to_owned(), Box::new(|_, _| true)),
        _ => (
            format!("{left} AND {right}"),
            Box::new(move |key, state| a(key, state) && b(key, state)),
        ),
    }
}

/// Returns a query, its expected rows, and whether their order is defined.
fn query(random: &mut StdRng, actors: &Actors, sees_all: bool) -> (String, Vec<Value>, bool) {
    let (filter, passes) = condition(random, 2);
    let mut rows: Vec<_> = actors
        .iter()
        .filter(|it| (sees_all || !it.0.ends_with("hidden")) && passes(it.0, it.1))
        .collect();
    let field = pick(random, &SCALARS);
    let mut values: Vec<_> = rows.iter().map(|it| it.1[field].clone()).collect();
    values.sort_by(compare);
    values.dedup();
    let keys = |rows: &[(&String, &Value)]| rows.iter().map(|it| json!({"key": it.0})).collect();
    match random.random_range(0..11) {
        7 | 8 => {
            (format!("SELECT COUNT(*) WHERE {filter}"), vec![json!({"count": rows.len()})], true)
        }
        9 => {
            let mut elements = Vec::from_iter(rows.iter().flat_map(|it| read("l[]", it.0, it.1)));
            elements.sort_by(compare);
            elements.dedup();
            let count = |element| {
                rows.iter().filter(|it| read("l[]", it.0, it.1).contains(element)).count()
            };
            let groups = elements
                .iter()
                .filter(|it| !it.is_null())
                .map(|it| json!({"l": it, "count": count(it)}));
            (format!("SELECT l[], COUNT(*) WHERE {filter} GROUP BY l[]"), groups.collect(), true)
        }
        10 => {
            let count = values.iter().filter(|it| !it.is_null()).count();
            let expected = Vec::from_iter((count > 1).then(|| json!({"count": count})));
            let sql = format!("SELECT COUNT(DISTINCT {field}) WHERE {filter} HAVING count > 1");
            (sql, expected, true)
        }
        0 => {
            values.retain(|it| !it.is_null());
            (
                format!("SELECT MIN({field}), MAX({field}) WHERE {filter}"),
                vec![json!({"min": values.first(), "max": values.last()})],
                true,
            )
        }
        1 => {
            let groups = values.iter().map(|value| {
                let members = rows.iter().filter(|it| it.1[field] == *value);
                let sum = members.clone().filter_map(|it| it.1["n"].as_i64()).reduce(|a, b| a + b);
                json!({"g": value, "count": members.count(), "sum": sum})
            });
            let mut groups: Vec<_> = groups.collect();
            groups.sort_by(|a, b| compare(&b["count"], &a["count"]));
            (
                format!(
                    "SELECT {field} AS g, COUNT(*), SUM(n) WHERE {filter} GROUP BY g ORDER BY count DESC"
                ),
                groups,
                true,
            )
        }
        2 => (format!("SELECT _key WHERE {filter}"), keys(&rows), false),
        _ => {
            let count = pick(random, &[1, 1, 2, 3]);
            let limit = pick(random, &[0, 1, 7, 99, 99, 99, 99]);
            let fields: Vec<_> = ["a", "b", "n", "_key"].sample(random, count).collect();
            let mut order: Vec<_> = fields
                .into_iter()
                .map(|it| {
                    (*it, pick(random, &["ASC", "DESC", "ASC NULLS LAST", "DESC NULLS FIRST"]))
                })
                .collect();
            let terms =
                order.iter().map(|it| format!("{} {}", it.0, it.1)).collect::<Vec<_>>().join(", ");
            order.push(("_key", order[count - 1].1));
            for (field, direction) in order.into_iter().rev() {
                rows.sort_by(|a, b| {
                    let [a, b] = [a, b].map(|it| read(field, it.0, it.1).remove(0));
                    let is_moved = |it: &Value| it.is_null() && direction.contains("NULLS");
                    let ordering = is_moved(&a).cmp(&is_moved(&b)).then(compare(&a, &b));
                    if direction.starts_with("DESC") { ordering.reverse() } else { ordering }
                });
            }
            rows.truncate(limit);
            (
                format!("SELECT _key WHERE {filter} ORDER BY {terms} LIMIT {limit}"),
                keys(&rows),
                true,
            )
        }
    }
}

/// Returns the parameters of a query. `:one` is a decimal as an SDK sends it.
fn parameters(sql: &str) -> Value {
    if sql.contains(":one") { json!({"one": "1"}) } else { json!({}) }
}

fn random_store(random: &mut StdRng) -> (Store, Actors) {
    let mut store = Store::with(StateSchema::default(), random.random_bool(0.4), &[]);
    store.read_rows_max = pick(random, &[None, Some(1), Some(3)]);
    store.sees_all = random.random();
    for _ in 0..pick(random, &[3, 8]) {
        let count = random.random_range(1..4);
        let fields: Vec<_> = ["a", "b", "n", "l[]", "_key"].sample(random, count).collect();
        let fields = fields.iter().map(|it| {
            format!("{it} {}", pick(random, &["", "desc", "plaintext", "desc plaintext"]))
        });
        store.add_indexes(&[&fields.collect::<Vec<_>>().join(",")]).unwrap();
    }
    let writes: Vec<_> = (0..50).map(|_| write(random)).collect();
    store.fill(writes.iter().map(|(key, state)| (key, Actor::json(state))));
    (store, writes.into_iter().collect())
}

fn write(random: &mut StdRng) -> (String, Value) {
    let suffix = if random.random_ratio(1, 10) { "hidden" } else { "" };
    (format!("k{}{suffix}", random.random_range(0..50)), state(random))
}

#[test]
fn every_query_equals_a_naive_scan() {
    let mut plans = BTreeSet::new();
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut store, actors) = random_store(random);
        for _ in 0..25 {
            let (sql, expected, is_ordered) = query(random, &actors, store.sees_all);
            let context = format!("seed {seed}: {}", sql.replace(&"x".repeat(1_000), "..."));
            let size = pick(random, &[1, 3, 8, 100]);
            let scan = random.random_ratio(1, 5);
            let mut argument = json!({"sql": sql, "parameters": parameters(&sql), "pageSize": size, "allowScan": scan});
            // The index that the error names must make the query work.
            if let Err(error) = store.reply(&argument) {
                assert_eq!(error.kind, ErrorKind::IndexRequired, "{context}: {error}");
                store.add_indexes(&[&error.metadata["index"]]).expect(&context);
            }
            let request = Request::ad_hoc(argument.to_string().as_bytes()).unwrap();
            let plan: Value =
                serde_json::from_str(&store.execute(&request).unwrap().explain()).unwrap();
            plans.insert(format!("{} {}", plan["method"], plan["reads"][1].is_object()));
            for budget in [0, random.random_range(1..30)] {
                argument["scanBudget"] = json!(budget);
                let mut rows = match store.all(argument.clone()) {
                    Err(error)
                        if error.kind == ErrorKind::ScanBudgetExceeded
                            && budget > 0
                            && is_ordered =>
                    {
                        continue;
                    }
                    rows => rows.expect(&context),
                };
                if !is_ordered {
                    rows.sort_by(|a, b| compare(&a["key"], &b["key"]));
                }
                assert_eq!(rows, expected, "{context}, budget {budget}");
            }
        }
    }
    assert_eq!(plans.len(), 4, "a kind of plan was never used: {plans:?}");
}

#[test]
fn a_live_query_is_told_of_every_change_and_its_splices_give_the_new_page() {
    let mut splices = 0;
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        let (mut store, mut actors) = random_store(random);
        let sql = query(random, &actors, store.sees_all).0;
        let argument =
            json!({"sql": sql, "parameters": parameters(&sql), "allowScan": true, "pageSize": 10});
        let table = store.table();
        let request = Request::ad_hoc(argument.to_string().as_bytes()).unwrap();
        let interest = Execution::new(&table, &request, None, Millis(0)).unwrap().interest();
        let first = store.run(&request).unwrap();
        let mut earlier = first.clone();
        for _ in 0..20 {
            let (key, state) = write(random);
            store.fill([(&key, Actor::json(&state))]);
            let states = actors.insert(key.clone(), state.clone()).into_iter().chain([state]);
            let mut topics = states.flat_map(|it| table.topics(Actor::json(it).document(&key)));
            let is_told = interest.is_whole_type
                || interest.keys.contains(&key)
                || topics.any(|it| interest.topics.contains(&it));
            let page = store.run(&request).unwrap();
            assert!(
                page == earlier || (is_told && (store.sees_all || !key.ends_with("hidden"))),
                "seed {seed}"
            );
            let message: Value = serde_json::from_slice(&page.changes_since(&first).data).unwrap();
            let mut rows =
                message.get("rows").unwrap_or(&decode(&first)["rows"]).as_array().unwrap().clone();
            for change in message["changes"].as_array().into_iter().flatten() {
                let [index, remove] =
                    ["index", "remove"].map(|it| change[it].as_u64().unwrap() as usize);
                rows.splice(index..index + remove, change["insert"].as_array().unwrap().clone());
                splices += 1;
            }
            let whole = decode(&page);
            assert_eq!(
                (&json!(rows), &message["nextCursor"]),
                (&whole["rows"], &whole["nextCursor"]),
                "seed {seed}"
            );
            earlier = page;
        }
    }
    assert!(splices > 0);
}
