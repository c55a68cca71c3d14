//! Joins by key.

use callboard_types::ErrorKind::InvalidQuery;
use serde_json::json;

use crate::store::{Actor, Store, fails};

fn desk(assignees: &[&str]) -> Store {
    let mut agents = Store::new(&[]);
    agents.fill([
        ("ada", Actor::json(r#"{"name":"Ada","boss":"7"}"#)),
        ("7", Actor::json(r#"{"name":"Seven"}"#)),
        ("hidden", Actor::json(r#"{"name":"Secret","boss":"ada"}"#)),
    ]);
    let mut store = Store::of_values("n", assignees);
    store.other = Some(Box::new(agents));
    store.read_rows_max = Some(1);
    store
}

#[test]
fn a_missing_forbidden_or_unusable_key_gives_nulls() {
    let store =
        desk(&[r#""ada""#, "7", r#""bob""#, r#""hidden""#, "null", "{}", r#""\u0000""#, r#""""#]);
    let sql = "SELECT t._key, Agent.name, boss.name AS boss FROM AuctionLot t \
        JOIN Agent ON Agent._key = t.v JOIN Agent boss ON Agent.boss";
    let mut expected = vec![
        json!({"key": "a", "name": "Ada", "boss": "Seven"}),
        json!({"key": "b", "name": "Seven", "boss": null}),
    ];
    expected.extend(('c'..='h').map(|key| json!({"key": key, "name": null, "boss": null})));
    assert_eq!(store.all(json!({"sql": sql, "pageSize": 3})).unwrap(), expected);
}

#[test]
fn a_list_of_keys_gives_a_list_and_a_group_gives_one_actor() {
    let store = desk(&[r#"["ada","hidden",7,null,"ada"]"#, "[]"]);
    assert_eq!(
        store
            .text("SELECT Agent.name, b._key AS boss JOIN Agent ON v[] JOIN Agent b ON Agent.boss"),
        r#"[{"name":["Ada",null,"Seven",null,"Ada"],"boss":["7",null,null,null,"7"]},{"name":[],"boss":[]}]"#
    );
    let grouped = "SELECT Agent.name, COUNT(*) JOIN Agent ON v[] GROUP BY v[], Agent.name";
    assert_eq!(
        store.text(grouped),
        r#"[{"name":"Seven","count":1},{"name":"Ada","count":1},{"name":null,"count":1}]"#
    );
}

#[test]
fn large_looked_up_fields_shorten_the_page_and_lose_no_row() {
    let mut store = desk(&[r#""big""#; 5]);
    store
        .other
        .as_mut()
        .unwrap()
        .fill([("big", Actor::json(json!({"name": "x".repeat(400_000)})))]);
    for order in ["", "ORDER BY n"] {
        let argument = json!({"sql": format!("SELECT _key, Agent.name JOIN Agent ON v {order}")});
        assert_eq!(store.reply(&argument).unwrap()["rows"].as_array().unwrap().len(), 2);
        assert_eq!(crate::store::keys(&store.all(argument).unwrap().into()), "abcde");
    }
}

#[test]
fn a_join_that_would_silently_give_other_rows_is_an_error() {
    let mut store = desk(&[r#""007""#]);
    store.add_indexes(&["v number"]).unwrap();
    for (sql, message) in [
        ("SELECT Agent.name JOIN Agent ON v ORDER BY name", "can only be selected"),
        ("SELECT Agent.name JOIN Agent AS a ON v", "select a field as a.FIELD"),
        ("SELECT Agent.name, COUNT(*) JOIN Agent ON v GROUP BY v", "grouped as a number"),
    ] {
        fails(store.sql(sql), InvalidQuery, message);
    }
}
