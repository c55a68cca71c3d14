//! Declared, ad-hoc and live queries, and projections.

use std::{collections::BTreeMap, time::Duration};

use callboard::{Change, LogRead, Page, Query, Result, Row, Source};
use futures::TryStreamExt;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};

use super::{
    link::{Link, next},
    *,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Lot {
    seller: String,
    price: u64,
    fee: String,
    ends_at: String,
}

type Lots = Page<Row<Lot>>;

const PUT: Action<Lot, ()> = Action::json("Lot", "put");
const DELETE: Action<(), ()> = Action::json("Lot", "delete");
const CHEAPER: Action<(), Vec<String>> = Action::json("Lot", "cheaper");

fn lots() -> HostBuilder {
    let lot = ActorType::json("Lot")
        .index("by_price", "price")
        .index("by_fee", "fee decimal")
        .index("by_end", "ends_at timestamp")
        .query("below", "SELECT * WHERE price < :max ORDER BY price")
        .query("fee_below", "SELECT * WHERE fee < :max")
        .query("ends_before", "SELECT * WHERE ends_at < :max")
        .action(PUT, async |ctx: &mut Context<Lot>, lot| {
            ctx.state = lot;
            Ok(())
        })
        .action(DELETE, async |ctx: &mut Context<Lot>, ()| {
            ctx.delete();
            Ok(())
        })
        .read_only(CHEAPER, async |ctx: &Context<Lot>, ()| {
            Ok(keys(ctx.query(below(ctx.state.price)).await?.rows))
        });
    Host::builder().actor(lot)
}

fn below(max: u64) -> Query<Lots> {
    Query::json("Lot", "below", &json!({ "max": max }))
}

fn keys(rows: Vec<Row<Lot>>) -> Vec<String> {
    rows.into_iter().map(|row| row.key).collect()
}

async fn put(node: &TestNode, seller: &str, prices: &[(&str, u64)]) {
    for &(key, price) in prices {
        let lot = Lot { seller: seller.into(), price, ..Lot::default() };
        node.client().call(PUT.to(key, &lot)).await.unwrap();
    }
}

#[tokio::test]
async fn clients_and_turns_page_through_a_declared_query() -> Result<()> {
    let node = start(lots().system("shop")).await;
    put(&node, "ann", &[("d", 1), ("c", 2), ("b", 3), ("a", 4)]).await;
    let client = node.client();
    let query = below(4).page_size(2);
    let first = client.query(query.clone()).await?;
    assert_eq!(first.rows[1].state.as_ref().unwrap().price, 2);
    let last = client.query(query.clone().cursor(&first.next_cursor.unwrap())).await?;
    assert_eq!((keys(last.rows), last.next_cursor), (vec!["b".into()], None));
    assert_eq!(keys(client.query_all(query.page_size(1)).try_collect().await?), ["d", "c", "b"]);
    assert_eq!(client.call(CHEAPER.to("b", &())).await?, ["d", "c"]);
    assert_eq!(client.query(below(4).cursor("x")).await.unwrap_err().reason(), "INVALID_CURSOR");
    Ok(())
}

#[tokio::test]
async fn parameters_keep_their_exact_values() -> Result<()> {
    let node = start(lots()).await;
    for (key, price, fee, ends_at) in [
        ("a", u64::MAX - 1, "9.00000000000000000001", "2030-01-01T12:00:00+02:00"),
        ("b", u64::MAX, "9.00000000000000000002", "2030-01-01T11:00:00Z"),
    ] {
        let lot = Lot { price, fee: fee.into(), ends_at: ends_at.into(), ..Lot::default() };
        node.client().call(PUT.to(key, &lot)).await?;
    }
    for (name, max) in [
        ("below", "18446744073709551615"),
        ("fee_below", "9.00000000000000000002"),
        ("ends_before", r#""2030-01-01T10:30:00Z""#),
    ] {
        let parameters = BTreeMap::from([("max", RawValue::from_string(max.into()).unwrap())]);
        let page = node.client().query(Query::json("Lot", name, &parameters).page_size(5)).await?;
        assert_eq!(keys(page.rows), ["a"], "{name}");
    }
    Ok(())
}

#[tokio::test]
async fn an_ad_hoc_query_scans_only_if_it_is_allowed_to() -> Result<()> {
    let node = start(lots()).await;
    put(&node, "o'neil", &[("a", 1), ("b", 2), ("c", 3)]).await;
    let text = "SELECT SUM(price) AS total FROM Lot WHERE seller = :seller";
    let query: Query<Page<Value>> = Query::sql(text, &json!({ "seller": "o'neil" }));
    let page = node.client().query(query.clone().allow_scan()).await?;
    assert_eq!((page.rows, page.columns), (vec![json!({ "total": 6 })], vec!["total".into()]));
    for (query, reason) in [
        (query.clone(), "INDEX_REQUIRED"),
        (query.allow_scan().scan_budget(1), "SCAN_BUDGET_EXCEEDED"),
        (Query::sql("SELECT FROM", &()), "INVALID_QUERY"),
        (Query::sql(text, &[1]), "INVALID_ARGUMENT"),
    ] {
        assert_eq!(node.client().query(query).await.unwrap_err().reason(), reason);
    }
    Ok(())
}

#[tokio::test]
async fn a_live_query_yields_whole_pages_and_reconnects() -> Result<()> {
    let node = start(lots()).await;
    let link = Link::to(&node).await;
    put(&node, "ann", &[("a", 10), ("b", 20), ("c", 30), ("d", 40)]).await;
    let mut pages =
        link.client.watch(below(99).page_size(4).timeout(Duration::from_mins(1))).await?;
    assert_eq!(keys(next(&mut pages).await.rows), ["a", "b", "c", "d"]);
    for (step, change) in [("a", 35), ("e", 1), ("b", 100), ("c", 100)].into_iter().enumerate() {
        match step {
            2 => link.while_broken(put(&node, "ann", &[change])).await,
            _ => put(&node, "ann", &[change]).await,
        }
        let page = next(&mut pages).await;
        assert_eq!(page.rows, node.client().query(below(99).page_size(4)).await?.rows);
        assert!(step != 1 || page.next_cursor.is_some());
    }
    let incomplete = link.client.watch(Query::<Lots>::json("Lot", "below", &())).await;
    assert!(incomplete.err().unwrap().message().contains("max"));
    Ok(())
}

#[tokio::test]
async fn a_projection_follows_changes_moves_and_deletions() -> Result<()> {
    const TOTAL: Action<(), u64> = Action::json("Seller", "total");
    async fn on_lot(ctx: &mut Context<u64>, change: Change<Lot>) -> ActionResult {
        assert_eq!(change.source.actor_type, "Lot");
        ctx.state += change.after.map_or(0, |lot| lot.price);
        ctx.state -= change.before.map_or(0, |lot| lot.price);
        Ok(())
    }
    let seller = ActorType::json("Seller")
        .source(Source::new("Lot", "on_lot").key("seller").fields(&["price"]))
        .action("on_lot", on_lot)
        .read_only(TOTAL, async |ctx: &Context<u64>, ()| Ok(ctx.state));
    let node = start(lots().actor(seller)).await;
    put(&node, "ann", &[("a", 1), ("b", 2), ("c", 4), ("a", 8)]).await;
    put(&node, "bob", &[("b", 16)]).await;
    node.client().call(DELETE.to("c", &())).await?;
    node.settle().await?;
    for (seller, total) in [("ann", 8), ("bob", 16)] {
        assert_eq!(node.client().call(TOTAL.to(seller, &())).await?, total);
    }
    Ok(())
}

#[tokio::test]
async fn a_system_time_is_a_parameter() -> Result<()> {
    let node = start(lots()).await;
    let lot = Lot { ends_at: "1970-01-01T00:00:01.5Z".into(), ..Lot::default() };
    node.client().call(PUT.to("a", &lot)).await?;
    for (millis, found) in [(1_500, 0), (1_501, 1)] {
        let max = std::time::UNIX_EPOCH + Duration::from_millis(millis);
        let declared = Query::<Lots>::json("Lot", "ends_before", &json!({"max": max}));
        assert_eq!(node.client().query(declared).await?.rows.len(), found);
        let list = BTreeMap::from([("times", [max])]);
        let ad_hoc = Query::<Lots>::sql("SELECT * FROM Lot WHERE ends_at IN :times", &list);
        assert_eq!(node.client().query(ad_hoc).await?.rows.len(), 1 - found);
    }
    Ok(())
}

#[tokio::test]
async fn a_live_list_is_extended_and_a_follower_learns_of_a_deletion() -> Result<()> {
    let node = start(lots()).await;
    put(&node, "ann", &[("a", 1), ("b", 2), ("c", 3)]).await;
    for (size, rows, has_more) in [(2, 2, true), (5_000, 3, false)] {
        let list = next(&mut node.client().watch(below(99).list_size(size)).await?).await;
        assert_eq!((list.rows.len(), list.next_cursor.is_some()), (rows, has_more));
    }
    let read = LogRead::default().with_deletions();
    let mut pages = node.client().follow_log_pages("Lot", "a", read).await?;
    assert_eq!(next(&mut pages).await.exists, Some(true));
    node.client().call(DELETE.to("a", &())).await?;
    let page = next(&mut pages).await;
    assert_eq!((page.exists, page.first_position), (Some(false), Some(1)));
    Ok(())
}
