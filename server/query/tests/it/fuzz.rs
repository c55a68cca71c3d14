//! Feeds mutated and random text to the parsers, and damaged states to the indexes.

use std::{collections::BTreeSet, ops::Range};

use callboard_query::{Query, StateSchema, index_layouts};
use callboard_types::{CallError, ErrorKind};
use rand::prelude::*;
use serde_json::{Map, Value, json};

use crate::{
    protobuf::{full_lot, schema},
    store::{Actor, Store, seeds},
};

const SAMPLES: &[&str] = &[
    "SELECT * FROM auction_lot WHERE status = 'OPEN' AND price <= :max ORDER BY ends_at DESC LIMIT 10 ;",
    "SELECT title , COUNT ( * ) AS n , AVG ( price ) GROUP BY title ORDER BY n DESC LIMIT :n",
    "WHERE ( :p IS NULL OR items[].sku IN ( 'a' , 'it''s' ) ) AND NOT title LIKE 'a%_é%' -- note",
    "SELECT _key , `title` WHERE labels CONTAINS 'x' OR price BETWEEN -1.5e3 AND :now /* c */",
    "SELECT MIN ( price ) WHERE _key STARTS WITH 'a'",
    "SELECT _key , _score , _created WHERE SEARCH ( title , labels[] , :q ) OR SEARCH ( _key , '\"a b\" 東' ) ORDER BY _score DESC NULLS FIRST",
    "SELECT title , a.price , b._key FROM auction_lot AS l LEFT JOIN Lot AS a ON l.title = a._key JOIN Lot b ON a.labels[]",
    "SELECT DATE_TRUNC ( 'day' , ends_at , 'Asia/Tokyo' ) AS d , items[].sku , COUNT ( DISTINCT price ) , SUM ( items[].count ) GROUP BY d , items[].sku HAVING count > 0 OR MAX ( ends_at ) < :now",
    "WHERE _updated < DATE_TRUNC ( 'week' , :now - INTERVAL '1 day' ) + INTERVAL :n HOURS",
    "title words , labels[] words plaintext , _created desc , id nocase",
    "status , price timestamp desc plaintext , items[].sku string , _tags.region",
];
const ODD: &[&str] = &[
    "'",
    "\"",
    "`",
    "\0",
    "\r\n",
    "\u{feff}",
    "’",
    "😀",
    "1e999",
    "1e-99999999999",
    ".",
    "[",
    "\\",
    "_state",
    "_tags",
    "''",
];

fn text(random: &mut StdRng, words: &[&'static str]) -> String {
    let mut tokens: Vec<_> = SAMPLES.choose(random).unwrap().split(' ').collect();
    for _ in 0..*[0, 1, 1, 2, 30].choose(random).unwrap() {
        let at = random.random_range(0..=tokens.len());
        let count = random.random_range(0..3);
        tokens.splice(at..tokens.len().min(at + 1), words.sample(random, count).copied());
    }
    let mut chars: Vec<_> = tokens.join(" ").chars().collect();
    match random.random_range(0..6) {
        0 => chars.truncate(random.random_range(0..=chars.len())),
        1 => chars.retain(|_| random.random_ratio(9, 10)),
        2 => chars.insert(random.random_range(0..=chars.len()), random.random()),
        _ => {}
    }
    chars.into_iter().collect()
}

/// Returns a store with JSON states and one with encrypted protobuf states. The indexes are declared together.
fn store(is_protobuf: bool, advised: &[String]) -> Result<Store, CallError> {
    let schema = if is_protobuf { schema() } else { StateSchema::default() };
    let mut store = Store::with(schema, is_protobuf, &[]);
    let own = if is_protobuf { "status" } else { "price" };
    store.add_indexes(&advised.iter().map(String::as_str).chain([own]).collect::<Vec<_>>())?;
    store.fill([("a", full_lot()), ("b", Actor::json(r#"{"price":1,"title":"aéé"}"#))]);
    Ok(store)
}

fn argument(random: &mut StdRng, text: &str, query: &Query) -> Value {
    let values =
        [json!(null), json!(3), json!(3), json!("3"), json!("a"), json!([1, "b"]), json!({})];
    let parameters = query.parameters().into_iter();
    let parameters: Map<_, _> =
        parameters.map(|it| (it, values.choose(random).unwrap().clone())).collect();
    json!({"sql": text, "parameters": parameters, "allowScan": true})
}

#[track_caller]
fn assert_has_position(text: &str, error: &CallError) {
    assert_eq!(error.kind, ErrorKind::InvalidQuery, "{text:?}: {error}");
    let [line, column] = ["line", "column"].map(|it| {
        error
            .metadata
            .get(it)
            .unwrap_or_else(|| panic!("{text:?}: {error}"))
            .parse::<usize>()
            .unwrap()
            - 1
    });
    assert!(column <= text.split('\n').nth(line).unwrap().chars().count(), "{text:?}: {error}");
}

fn words() -> Vec<&'static str> {
    SAMPLES.iter().flat_map(|it| it.split(' ')).chain(ODD.iter().copied()).collect()
}

#[test]
fn any_text_is_run_or_refused_with_its_position_or_parameter() {
    let words = words();
    let stores = [false, true].map(|is_protobuf| store(is_protobuf, &[]).unwrap());
    let mut ran = BTreeSet::new();
    let mut refused = BTreeSet::new();
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        for _ in 0..1_000 {
            let text = text(random, &words);
            let store = stores.choose(random).unwrap();
            let index = index_layouts(&[("i".into(), text.clone())], &store.schema, false);
            index.err().inspect(|error| assert_has_position(&text, error));
            let query = Query::parse(&text);
            match query.and_then(|query| store.reply(&argument(random, &text, &query))) {
                Ok(_) => ran.insert(text),
                Err(error) if error.kind == ErrorKind::InvalidArgument => {
                    assert!(text.contains(&error.metadata["field"]), "{text:?}: {error}");
                    refused.insert(text)
                }
                Err(error) if error.message.contains("of actor") => refused.insert(text),
                Err(error) => {
                    assert_has_position(&text, &error);
                    refused.insert(text)
                }
            };
        }
    }
    // The mutations must keep reaching the executor as well as the errors.
    for sample in &SAMPLES[..SAMPLES.len() - 2] {
        assert!(ran.contains(*sample), "{sample} never ran");
    }
    assert!(ran.len() > 10 * seeds().count(), "only {} different queries ran", ran.len());
    assert!(refused.len() > 100 * seeds().count(), "only {} texts were refused", refused.len());
}

/// Returns a valid query whose fields and values are unusual.
fn unusual_query(random: &mut StdRng) -> String {
    let fields = [
        "_key",
        "_tags.region",
        "_state",
        "price",
        "title",
        "ends_at",
        "status",
        "labels[]",
        "items[].sku",
        "stock.a",
        "best",
        "`a b`",
        "`desc`",
        "`number`",
        "`null`",
        "`not`",
        "`7`",
        "_created",
        "`_id`",
    ];
    let tests = [
        "= 'OPEN'",
        "= 1",
        "> 5",
        "> 'OPEN'",
        "< :now",
        "!= 1",
        "IN (1, 2)",
        "IS NULL",
        "IS NOT NULL",
        "STARTS WITH 'a'",
        "LIKE '%a'",
    ];
    let mut terms = |count: Range<usize>, endings: &[&str], separator: &str| {
        let count = random.random_range(count);
        let term =
            |_| format!("{} {}", fields.choose(random).unwrap(), endings.choose(random).unwrap());
        (0..count).map(term).collect::<Vec<_>>().join(separator)
    };
    let filter = terms(1..4, &tests, " AND ");
    let order = terms(0..3, &["ASC", "DESC"], ", ");
    format!("SELECT _key WHERE {filter} {}{order}", if order.is_empty() { "" } else { "ORDER BY " })
}

/// Returns the index that an error advises.
fn advice(error: &CallError) -> Option<String> {
    let quoted = || error.message.split_once("index the field as \"")?.1.split('"').next();
    error.metadata.get("index").map(String::as_str).or_else(quoted).map(str::to_owned)
}

#[test]
fn every_advised_index_is_accepted_and_ends_the_error() {
    let mut followed = 0;
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        for _ in 0..100 {
            let sql = unusual_query(random);
            let is_protobuf = random.random();
            let mut advised = Vec::new();
            loop {
                let store = store(is_protobuf, &advised);
                let store = store.unwrap_or_else(|error| panic!("{sql}: {advised:?}: {error}"));
                let Some(next) = store.sql(&sql).err().as_ref().and_then(advice) else { break };
                assert!(!advised.contains(&next), "{sql}: {next} is advised again");
                advised.push(next);
            }
            followed += advised.len();
        }
    }
    assert!(followed > 20 * seeds().count(), "only {followed} indexes were advised");
}

#[test]
fn same_entries_is_never_wrong_about_damaged_states() {
    let indexes = ["price, ends_at", "items[].sku", "best.sku, stock.a", "sizes[], reserve"];
    let tables = [Store::new(&indexes).table(), Store::with(schema(), false, &indexes).table()];
    let json = r#"{"title":"abc","price":12,"endsAt":1,"items":[{"sku":"s"}],"best":{"sku":"t","count":1234}}"#;
    let actors = [full_lot(), Actor::json(json)];
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        for _ in 0..200 {
            let table = tables.choose(random).unwrap();
            let intact = actors.choose(random).unwrap();
            let mut damaged = intact.clone();
            *damaged.state.choose_mut(random).unwrap() ^= 1 << random.random_range(0..8);
            let a = intact.document("k");
            let b = damaged.document("k");
            assert!(
                table.entries(a) == table.entries(b) || !table.same_entries(a, b),
                "{damaged:?}"
            );
        }
    }
}
