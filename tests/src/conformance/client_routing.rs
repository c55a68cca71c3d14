//! Routing scenarios. A client sends each call to the node that owns the actor, and falls back to its primary stream.

mod cluster;
mod faults;

use callboard_proto::gateway::v1::TypeRoutes;
use callboard_types::shard_of;
use serde_json::json;

use self::cluster::{Cluster, OWNER, PRIMARY, ROUTED, STANDBY, key, routes};
use super::{
    Scenario,
    calls::Client,
    check::{Check, same},
    fixture::Fixture,
    gateway::Transport,
};

pub(super) const SCENARIOS: &[Scenario] = super::scenarios!["client routing", Client, Cluster:
    "calls go to the owner, for keys of every length" => owners,
    "an empty key is the type's name, and routes belong to one system" => named,
    "calls follow a move and the removal of a type" => moves,
    "an actor stays on its stream while it has calls in flight" => pinned,
    "no call waits for an unreachable owner" => faults::unreachable,
    "an address that two nodes advertise is not used" => faults::shared_address,
    "a node with another node id or cluster id receives no call" => faults::wrong_identity,
    "the calls of a broken direct stream are retried in order with their ids" => faults::broken,
    "calls wait until a stopping owner has answered the earlier ones" => faults::stopping,
    "the client backs off from an owner that refuses calls" => faults::backoff,
    "a removed node is disconnected once it has answered" => faults::removed,
    "a slow owner is kept, and a silent owner is abandoned" => faults::silent,
    "routes count only from the current primary stream" => faults::failover,
    "a call that may have run is never reported as safe to retry" => faults::may_have_run,
    "CALLBOARD_ROUTING turns routing off" => off,
    "an invalid CALLBOARD_ROUTING is reported" => invalid_setting,
];

/// A prime, so that every bit of the hash affects the shard.
const SHARDS: u32 = 61;

async fn owners(fixture: Fixture) -> Check {
    const UNLISTED: u64 = 9;
    let mut cluster = Cluster::routed(&fixture).await?;
    cluster.move_to(STANDBY).await?;
    let pattern = [OWNER, STANDBY, PRIMARY, OWNER, STANDBY, 0, OWNER, STANDBY, UNLISTED];
    let owners: Vec<_> = pattern.into_iter().cycle().take(SHARDS as usize).collect();
    cluster.announce(vec![routes(ROUTED, &owners)]).await?;
    // XXH3 changes its algorithm after 3, 8, 16, 128 and 240 bytes.
    let lengths = (1..=17).cycle().take(68).chain(18..=257).chain([320, 321, 511, 512]);
    let ascii = lengths.enumerate().map(|(at, n)| ('a'..='z').cycle().skip(at).take(n).collect());
    let wide = ["\u{e9}", "\u{65e5}", "\u{1f600}"].into_iter();
    let wide = wide.flat_map(|letter| [1, 2, 4, 7, 30, 60, 128].map(|n| letter.repeat(n)));
    let keys: Vec<String> = ascii.chain(wide).collect();
    for key in &keys {
        cluster.invoke(ROUTED, key).await?;
    }
    for _ in &keys {
        let (node, call) = cluster.next_call().await?;
        let key = key(&call);
        let expected = match owners[shard_of(key, SHARDS) as usize] {
            0 | UNLISTED => PRIMARY,
            owner => owner,
        };
        same(&format!("the node for the key {key:?} of {} bytes", key.len()), node, expected)?;
        call.reply(&json!("done")).await;
    }
    for _ in &keys {
        same("the reply", &cluster.program.result().await?["ok"], "done")?;
    }
    cluster.end().await
}

async fn named(fixture: Fixture) -> Check {
    const NAMED: &str = "Leaderboard";
    let mut cluster = Cluster::routed(&fixture).await?;
    let mut owners = [PRIMARY; SHARDS as usize];
    owners[shard_of(NAMED, SHARDS) as usize] = OWNER;
    let foreign = TypeRoutes { system: "other".to_owned(), ..routes(NAMED, &[PRIMARY]) };
    cluster.announce(vec![routes(NAMED, &owners), foreign]).await?;
    let held = cluster.hold(OWNER, NAMED, "").await?;
    cluster.announce(vec![routes(NAMED, &[PRIMARY])]).await?;
    // Both keys address the same actor, so the second call must follow the first.
    cluster.served_by(OWNER, NAMED, NAMED).await?;
    cluster.complete(held).await?;
    cluster.end().await
}

async fn moves(fixture: Fixture) -> Check {
    let mut cluster = Cluster::routed(&fixture).await?;
    cluster.announce(vec![routes("Unmoved", &[OWNER])]).await?;
    cluster.move_to(STANDBY).await?;
    for (owners, node) in [(&[PRIMARY][..], PRIMARY), (&[OWNER], OWNER), (&[], PRIMARY)] {
        cluster.announce(vec![routes(ROUTED, owners)]).await?;
        cluster.served_by(node, ROUTED, "k").await?;
        cluster.served_by(OWNER, "Unmoved", "k").await?;
    }
    cluster.end().await
}

async fn pinned(fixture: Fixture) -> Check {
    let mut cluster = Cluster::start(&fixture).await?;
    // The very first call is sent before any routes have arrived.
    for (from, to) in [(PRIMARY, OWNER), (OWNER, STANDBY), (STANDBY, PRIMARY)] {
        let first = cluster.hold(from, ROUTED, "k").await?;
        cluster.move_to(to).await?;
        let second = cluster.hold(from, ROUTED, "k").await?;
        same("after_request_id", &second.request.after_request_id, &first.request.request_id)?;
        cluster.complete(first).await?;
        let third = cluster.hold(from, ROUTED, "k").await?;
        cluster.complete(second).await?;
        cluster.complete(third).await?;
        cluster.served_by(to, ROUTED, "k").await?;
    }
    cluster.end().await
}

async fn off(fixture: Fixture) -> Check {
    for (value, routes) in [("off", false), (" False ", false), ("YES", true), ("", true)] {
        let setting = format!("CALLBOARD_ROUTING={value}");
        let cluster = Cluster::start(&fixture.with_env(&[&setting])).await?;
        let asked = cluster.routing(PRIMARY).counts().route_requests > 0;
        same(&format!("want_routes with {setting:?}"), asked, routes)?;
        cluster.end().await?;
    }
    Ok(())
}

async fn invalid_setting(fixture: Fixture) -> Check {
    let mut client = Client::start(&fixture.with_env(&["CALLBOARD_ROUTING=sometimes"])).await?;
    // A program may create its client at startup and exit, or create it for the first command and print the error.
    let _ = client.invoke(Transport::Stream, json!({"timeout_ms": 1000})).await;
    client.program.no_more_commands();
    match client.program.result().await {
        Ok(result) if result["error"].to_string().contains("CALLBOARD_ROUTING") => Ok(()),
        _ => fixture.log().wait_for("CALLBOARD_ROUTING").await,
    }
}
