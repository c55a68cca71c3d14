//! The spellings that the parser accepts, and its errors.

use callboard_query::Query;
use callboard_types::{ErrorKind::InvalidQuery, queries::DeclaredQuery};
use serde_json::json;

use crate::store::{Actor, Store, fails, keys};

#[test]
fn ordinary_spellings_are_accepted() {
    let mut store = Store::new(&[]);
    let state = json!({
        "count": 1, "order": 1, "desc": 1, "timestamp": 1, "from": 1,
        "größe": 1, "मूल्य": 1, "a b": "it's", "ok": true,
        "join": 1, "having": 1, "nulls": 1, "search": 1, "interval": 1, "distinct": 1, "left": 1, "_id": 1,
    });
    store.fill([("a", Actor::json(state)), ("b", Actor::json("{}"))]);
    for sql in [
        "\u{feff}select *\r\nfrom auction_lot -- all\r\nwhere\u{a0}count == 1 /* one */;\n",
        "WHERE order = 1 AND timestamp=+1 ORDER BY desc DESC, order",
        "SELECT _key, count, from FROM \"AuctionLot\" WHERE from > .5",
        "SELECT _key, join, left, having WHERE search = 1 AND interval = 1 AND having = 1 ORDER BY nulls NULLS LAST",
        "WHERE `_id` = 1 AND _state._id = 1 AND _key IS NOT NULL",
        "WHERE größe = 1.0 AND मूल्य = 1e0",
        "WHERE \"a b\" = 'it''s' AND `a b` LIKE 'i_%s'",
        "WHERE ok AND 0 < count AND ok IS NOT FALSE AND count NOT IN ()",
    ] {
        assert_eq!(
            keys(&store.reply(&json!({"sql": sql, "allowScan": true})).expect(sql)["rows"]),
            "a",
            "{sql}"
        );
    }
    for name in ["shop.order-v2", "Order", "2fa", "a-1.x", "Group"] {
        assert_eq!(
            Query::parse(&format!("FROM {name} ORDER BY a")).unwrap().from_type(),
            Some(name)
        );
    }
    store.add_indexes(&["desc DESC, timestamp Plaintext timestamp, `a b`"]).unwrap();
}

#[test]
fn errors_name_their_cause() {
    for (sql, cause) in [
        ("", "expected SELECT"),
        ("WHERE a = \"open\"", "as in 'open'"),
        ("WHERE a = open", "single quotes"),
        ("WHERE a = ‘open’", "typographic"),
        ("WHERE a = 'open", "closing '"),
        ("WHERE a = NULL", "IS NULL"),
        ("WHERE a = ?", ":name"),
        ("WHERE a = 1e99999", "exponent"),
        ("FROM A JOIN B ON b", "list of columns"),
        ("SELECT a FROM A a INNER JOIN B b", "only JOIN and LEFT JOIN"),
        ("SELECT a JOIN B ON a = B.name", "by their key"),
        ("SELECT a JOIN B ON a JOIN B ON b", "used twice"),
        ("SELECT a JOIN B ON C.b JOIN C ON a", "must come first"),
        ("SELECT a JOIN B ON a WHERE B.b = 1", "use a projection"),
        ("SELECT B.b, COUNT(*) JOIN B ON a GROUP BY B.b", "a must be listed"),
        ("SELECT a, B.* JOIN B ON a", "_state instead of *"),
        ("SELECT *, a", "_key and _state"),
        ("SELECT _craeted", "_created, _updated"),
        ("SELECT _score", "needs a SEARCH"),
        ("WHERE SEARCH(a, 'x') AND _score > 1", "only be selected and ordered"),
        ("WHERE SEARCH('x')", "fields to search"),
        ("WHERE SEARCH(a)", "search text"),
        ("WHERE _key IS NULL", "never null"),
        ("WHERE a BETWEEN 2 AND 1", "lower end first"),
        ("WHERE a BETWEEN 1 AND 'z'", "different kinds"),
        ("WHERE a > :now - INTERVAL 7", "a unit such as"),
        ("WHERE a > :now - INTERVAL 'soon'", "an interval such as"),
        ("WHERE a > :now + INTERVAL 19000 YEARS", "outside the years"),
        ("WHERE a > :now - 7", "INTERVAL"),
        ("WHERE DATE_TRUNC('day', a) = 1", "start of a bucket"),
        ("SELECT DATE_TRUNC('decade', a)", "'quarter' or 'year'"),
        ("SELECT DATE_TRUNC('day', a, 'Mars/Base')", "a time zone"),
        ("SELECT COUNT(*) GROUP BY a[], b[]", "one list"),
        ("ORDER BY a NULLS", "FIRST or LAST"),
        ("LIMIT 1 OFFSET 2", "cursor"),
        ("LIMIT -1", "whole number"),
        ("SELECT a HAVING a > 1", "HAVING filters groups"),
        ("SELECT a GROUP BY a HAVING b > 1", "b must be listed"),
        ("SELECT DISTINCT a", "only in COUNT"),
        ("SELECT SUM(DISTINCT a)", "only in COUNT"),
        ("WHERE a IN (SELECT b)", "subqueries"),
        ("FROM (SELECT b)", "subqueries"),
        ("WHERE lower(a) = 'x'", "function lower"),
        ("WHERE a < NOW()", ":now"),
        ("SELECT *; DROP TABLE actor", "read-only"),
        ("SELECT a, FROM AuctionLot", "expected a field name, found FROM"),
        ("SELECT a, COUNT(*)", "GROUP BY"),
        ("SELECT SUM(a), SUM(b)", "rename one with AS"),
        ("FROM Other", "runs on the type"),
        (&format!("WHERE {}", "(".repeat(60_000)), "nested at most"),
        (&format!("WHERE {}a", "NOT ".repeat(10_000)), "nested at most"),
        (&format!("WHERE {}a", "a OR ".repeat(300)), "at most 256"),
        (&format!("WHERE {}a", "a.".repeat(300)), "at most 32"),
        (&format!("WHERE a IN ({}1)", "1,".repeat(1_000)), "at most 1000"),
        (&"x".repeat(70_000), "limit is 65536"),
    ] {
        let error = fails(Store::new(&[]).sql(sql), InvalidQuery, cause);
        assert!(error.message.contains("line 1, column") && error.message.len() < 400, "{error}");
    }
}

#[test]
fn positions_count_characters() {
    fails(
        Query::parse("SELECT *\r\nWHERE größe # 1\r\n"),
        InvalidQuery,
        "line 2, column 13, in `WHERE größe # 1`",
    );
}

#[test]
fn bad_indexes_are_refused() {
    for (indexes, cause) in [
        (&["a number", "b, a timestamp"][..], "but a number in index"),
        (&["a[], b[]"], "one list"),
        (&["a, a"], "twice"),
        (&["a asc desc"], "two directions"),
        (&["a date"], "found date"),
        (&["_key number"], "cannot be indexed"),
        (&["_craeted"], "backticks"),
        (&["a words, b, c words"], "must be adjacent"),
        (&["a words, a words"], "twice"),
        (&["a words desc"], "only with `plaintext`"),
        (&["_created words"], "has no words"),
        (&["a,b,c,d,e,f,g,h,i"], "at most 8"),
    ] {
        fails(Store::new(&[]).add_indexes(indexes), InvalidQuery, cause);
    }
}

#[test]
fn a_comparison_that_does_not_fit_the_indexed_shape_is_refused() {
    let store = Store::new(&["labels[]", "title"]);
    fails(store.sql("WHERE labels = 'rare'"), InvalidQuery, "labels CONTAINS");
    fails(store.sql("WHERE title CONTAINS 'vase'"), InvalidQuery, "use SEARCH or LIKE");
    let proto = Store::with(crate::protobuf::schema(), false, &["price"]);
    fails(proto.sql("WHERE price = 1.5"), InvalidQuery, "is an integer");
}

#[test]
fn declarations_of_earlier_releases_keep_their_meaning() {
    let mut store = Store::new(&["`_id`", "`_created`"]);
    let layouts = Vec::from_iter(store.metadata.indexes.iter().map(|it| it.layout.clone()));
    store.add_indexes(&["_id", "_created"]).unwrap();
    assert!(store.metadata.indexes[2..].iter().map(|it| &it.layout).eq(&layouts));
    store.fill([(
        "a",
        Actor { created: 5, ..Actor::json(r#"{"_id":7,"_created":"x","_updated":9}"#) },
    )]);
    assert_eq!(
        store.text("SELECT _id, _created, _updated WHERE _id = 7"),
        r#"[{"_id":7,"_created":"x","_updated":9}]"#
    );
    let query = DeclaredQuery {
        sql: "SELECT _other WHERE _id BETWEEN 2 AND 1".into(),
        ..DeclaredQuery::default()
    };
    fails(store.table().declare("find", &query), InvalidQuery, "_other is unknown");
    store.table().load("find", &query).unwrap();
}
