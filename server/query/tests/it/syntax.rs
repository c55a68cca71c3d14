//! The spellings that the parser accepts, and its errors.

use callboard_query::Query;
use callboard_types::ErrorKind::InvalidQuery;
use serde_json::json;

use crate::store::{Actor, Store, fails, keys};

#[test]
fn ordinary_spellings_are_accepted() {
    let mut store = Store::new(&[]);
    let state = json!({
        "count": 1, "order": 1, "desc": 1, "timestamp": 1, "from": 1,
        "größe": 1, "मूल्य": 1, "a b": "it's", "ok": true,
    });
    store.fill([("a", Actor::json(state)), ("b", Actor::json("{}"))]);
    for sql in [
        "\u{feff}select *\r\nfrom auction_lot -- all\r\nwhere\u{a0}count == 1 /* one */;\n",
        "WHERE order = 1 AND timestamp=+1 ORDER BY desc DESC, order",
        "SELECT _key, count, from FROM \"AuctionLot\" WHERE from > .5",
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
        ("FROM A JOIN B", "JOIN is not"),
        ("FROM A a JOIN B b", "JOIN is not"),
        ("LIMIT 1 OFFSET 2", "cursor"),
        ("LIMIT -1", "whole number"),
        ("SELECT a GROUP BY a HAVING a > 1", "HAVING is not"),
        ("SELECT DISTINCT a", "DISTINCT is not"),
        ("SELECT COUNT(DISTINCT a)", "DISTINCT is not"),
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
        (&["a,b,c,d,e,f,g,h,i"], "at most 8"),
    ] {
        fails(Store::new(&[]).add_indexes(indexes), InvalidQuery, cause);
    }
}
