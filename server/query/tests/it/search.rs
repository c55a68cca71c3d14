//! Text search, and indexes that ignore case.

use callboard_query::StateSchema;
use callboard_types::ErrorKind::{IndexRequired, InvalidArgument, InvalidQuery};
use serde_json::{Value, json};

use crate::store::{Actor, Store, fails, keys};

fn store(encrypted: bool, texts: &[&str]) -> Store {
    let mut store = Store::with(StateSchema::default(), encrypted, &["t words, u words", "s"]);
    store.fill(('a'..).zip(texts).map(|(key, text)| (key, Actor::json(json!({ "t": text })))));
    store
}

fn search(text: &str) -> Value {
    json!({"sql": "SELECT _key WHERE SEARCH(t, u, :text) ORDER BY _key", "parameters": {"text": text}})
}

#[test]
fn words_prefixes_and_phrases_are_found_in_any_spelling() {
    let texts = [
        "Paper jam in the Café",
        "jammed paper, STRASSE 5",
        "mail ada@example.com about Łódź",
        "東京都のプリンター故障",
        "🔥 👍🏽 🇩🇪 İstanbul",
        "프린터가 हिन्दी",
    ];
    for encrypted in [false, true] {
        let store = store(encrypted, &texts);
        for (text, expected) in [
            ("paper jam", "ab"),
            (" jam  paper ", "a"),
            ("\"paper jam\"", "a"),
            ("“jam”", "a"),
            ("\"jammed pa", "b"),
            ("p", "ab"),
            ("p++", ""),
            ("cafe\u{301}", "a"),
            ("ＣＡＦＥ", "a"),
            ("straße", "b"),
            ("lodz", "c"),
            ("example", "c"),
            ("ada@exam", "c"),
            ("example@ada", ""),
            ("-paper ja*", "ab"),
            ("jam OR mail", ""),
            ("京", "d"),
            ("障", "d"),
            ("京都", "d"),
            ("都京", ""),
            ("ﾌﾟﾘﾝﾀｰ", "d"),
            ("フリンター", ""),
            ("故障、東京", "d"),
            ("👍 istanbul", "e"),
            ("🇩🇪", "e"),
            ("🇪🇩", ""),
            ("프린터", "f"),
            ("हिन्द", "f"),
            ("", ""),
            ("?!\"'%_\\", ""),
        ] {
            assert_eq!(keys(&store.reply(&search(text)).expect(text)["rows"]), expected, "{text}");
        }
    }
}

#[test]
fn the_best_match_comes_first() {
    let mut store =
        store(false, &["jam jam", "jam today", "jammed today", "jam on a much longer title"]);
    store.fill([("e", Actor::json(r#"{"u":["jam today"]}"#))]);
    assert_eq!(store.keys("WHERE SEARCH(t, u, 'jam')"), "abdce");
    assert_eq!(store.keys("WHERE SEARCH(u, t, 'jam') LIMIT 1"), "e");
    assert_eq!(store.keys("WHERE SEARCH(t, 'today') AND NOT SEARCH(t, '\"jam\"')"), "c");
    assert_eq!(store.keys("WHERE SEARCH(u, 'jam') OR _key = 'a'"), "ea");
}

#[test]
fn the_rarest_word_or_condition_is_read() {
    for encrypted in [false, true] {
        let mut store = store(encrypted, &["printer ox"]);
        store.fill((0..600).map(|n| (n, Actor::json(json!({"t": "printer", "s": n})))));
        for sql in
            ["SEARCH(t, 'printer ox')", "SEARCH(t, 'ox print')", "SEARCH(t, 'printer') AND s = 7"]
        {
            assert_eq!(store.explain(&format!("WHERE {sql}"))["scanned"], 1, "{sql}");
        }
        let ranked =
            store.reply(&json!({"sql": "WHERE SEARCH(t, 'printer')", "scanBudget": 150})).unwrap();
        assert!(ranked["partial"] == true && ranked["rows"].as_array().unwrap().len() == 100);
        assert_eq!(store.text("SELECT COUNT(*) WHERE SEARCH(t, 'pr')"), r#"[{"count":601}]"#);
    }
}

#[test]
fn huge_texts_are_searched_exactly_and_huge_searches_are_refused() {
    let many = Vec::from_iter((0..9_000).map(|n| format!("w{n}"))).join(" ");
    let long = "x".repeat(100);
    let store = store(false, &[&many, &format!("{long}a"), &format!("{long}b w1")]);
    assert_eq!(store.table().entries(Actor::json(json!({ "t": many })).document("k")).len(), 2);
    for (text, expected) in
        [("w8999", "a"), ("\"w1\"", "ac"), (&format!("{long}b"), "c"), (&long, "bc")]
    {
        assert_eq!(keys(&store.reply(&search(text)).unwrap()["rows"]), expected);
    }
    fails(
        store.reply(&search(&"a ".repeat(3_000))),
        InvalidArgument,
        "3000 words, but a search may have 256",
    );
    fails(store.reply(&search(&many)), InvalidArgument, "may have 16384");
}

#[test]
fn a_search_names_the_index_that_it_needs() {
    let store = store(false, &[]);
    fails(store.sql("WHERE SEARCH(t, v, 'x')"), IndexRequired, "\"t words, v words\"");
    fails(store.sql("WHERE SEARCH(t, 'x') OR n = 1"), IndexRequired, "\"n\"");
    let optional = "WHERE :text IS NULL OR SEARCH(t, :text)";
    assert_eq!(store.declared(optional, &json!({}), false).unwrap(), "");
}

#[test]
fn nocase_ignores_case_but_not_accents() {
    let store =
        Store::of_values("v nocase", &[r#""b""#, r#""Straße""#, r#""A""#, r#""É""#, r#""a""#]);
    assert_eq!(store.keys("ORDER BY v"), "ceabd");
    assert_eq!(store.keys("WHERE v IN ('STRASSE', 'e\u{301}', 'e') ORDER BY _key"), "bd");
    assert_eq!(store.keys("WHERE v LIKE 'sTr%E'"), "b");
    assert_eq!(store.text("SELECT v WHERE v = 'a'"), r#"[{"v":"A"},{"v":"a"}]"#);
}

#[test]
fn nocase_cannot_widen_a_comparison_with_the_caller() {
    let store = Store::of_values("v nocase", &[r#""Ann""#]);
    for test in ["= :subject", "IN (:principal)", "STARTS WITH :claim.tenant"] {
        let declared = store.declared(&format!("SELECT _key WHERE v {test}"), &json!({}), false);
        fails(declared, InvalidQuery, "must be compared exactly");
    }
}
