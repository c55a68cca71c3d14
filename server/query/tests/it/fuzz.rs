//! Feeds mutated and random text to the parsers, and damaged states to the indexes.

use callboard_query::Query;
use rand::prelude::*;
use serde_json::{Map, json};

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
        let (at, count) = (random.random_range(0..=tokens.len()), random.random_range(0..3));
        tokens.splice(at..tokens.len().min(at + 1), words.choose_multiple(random, count).copied());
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

#[test]
fn any_text_is_run_or_refused_with_a_position() {
    let words: Vec<_> =
        SAMPLES.iter().flat_map(|it| it.split(' ')).chain(ODD.iter().copied()).collect();
    let mut stores = [Store::new(&["price"]), Store::with(schema(), true, &["status"])];
    for store in &mut stores {
        store.fill([("a", full_lot()), ("b", Actor::json(r#"{"price":1,"title":"aéé"}"#))]);
    }
    let mut ran = 0;
    for seed in seeds() {
        let random = &mut StdRng::seed_from_u64(seed);
        for _ in 0..500 {
            let (text, store) = (text(random, &words), stores.choose(random).unwrap());
            let index =
                callboard_query::index_layouts(&[("i".into(), text.clone())], &store.schema, false);
            let query = Query::parse(&text);
            for error in index.as_ref().err().into_iter().chain(query.as_ref().err()) {
                let [line, column] =
                    ["line", "column"].map(|it| error.metadata[it].parse::<usize>().unwrap() - 1);
                assert!(
                    column <= text.split('\n').nth(line).unwrap().chars().count(),
                    "{text:?}: {error}"
                );
            }
            let Ok(query) = query else { continue };
            let values = [json!(null), json!(3), json!("a"), json!([1, "b"]), json!({})];
            let parameters: Map<_, _> = query
                .parameters()
                .into_iter()
                .map(|it| (it, values.choose(random).unwrap().clone()))
                .collect();
            ran += usize::from(
                store
                    .reply(&json!({"sql": text, "parameters": parameters, "allowScan": true}))
                    .is_ok(),
            );
        }
    }
    assert!(ran > 0);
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
            let (table, intact) = (tables.choose(random).unwrap(), actors.choose(random).unwrap());
            let mut damaged = intact.clone();
            *damaged.state.choose_mut(random).unwrap() ^= 1 << random.random_range(0..8);
            let (a, b) = (intact.document("k"), damaged.document("k"));
            assert!(
                table.entries(a) == table.entries(b) || !table.same_entries(a, b),
                "{damaged:?}"
            );
        }
    }
}
