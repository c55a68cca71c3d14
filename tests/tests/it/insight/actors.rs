//! Tests `callboard actors list`: stuck actors, filters by tag and size, and actors that exist only in memory.

use callboard_proto::{
    control::v1::{ActorData, ImportActorsRequest, data_service_client::DataServiceClient},
    gateway::v1::InvokeRequest,
    types::v1::{Durability, Kind},
};
use callboard_tests::local::{
    Caller, Definition,
    caller::{actor, call, json},
    host::{counter, definition},
};
use serde_json::Value;

use super::{add, counters, until};
use crate::shell::Shell;

fn names(shell: &Shell, flags: &[&str]) -> Vec<String> {
    let (exit, names, stderr) = shell.run(&[&["actors", "list", "-o", "name"], flags].concat());
    assert_eq!(exit, Some(0), "{stderr}");
    names.lines().map(str::to_owned).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_turn_that_hangs_is_listed_with_its_host_and_what_waits_behind_it() {
    let shell = Shell::start();
    let mut host = shell.host(Definition { turn_timeout_ms: 300_000, ..counters() }).await;
    let mut stream = Caller::new(shell.channel().await).stream().await;
    let hangs = add("new", "1");
    stream.send(vec![(1, hangs.clone())]).await;
    let turn = host.turn().await;
    host.credit(0).await;
    let queued = || shell.json(&["hosts", "list"])["items"][0]["credits"] == 0;
    until("the host has no credit", async || queued().then_some(())).await;
    stream.send(vec![(2, add("new", "2")), (3, add("new", "3")), (4, add("behind", "4"))]).await;
    until("both are stuck", async || (names(&shell, &["--stuck"]).len() == 2).then_some(())).await;

    assert_eq!(names(&shell, &[]), ["Counter/behind", "Counter/new"], "neither has a row");
    assert_eq!(names(&shell, &["--largest", "mailbox"]), ["Counter/new", "Counter/behind"]);
    let shown = shell.json(&["actors", "get", "Counter/new"]);
    assert_eq!((&shown["condition"], &shown["stuck"]), (&"running".into(), &true.into()));
    assert_eq!(shown["running"]["requestId"], hangs.request_id.as_str());
    assert!(shown["running"]["host"]["remoteAddress"].as_str().is_some_and(|at| at.contains(':')));
    assert_eq!(shown["waiting"].as_array().map(Vec::len), Some(2), "{shown}");
    assert_eq!(shell.json(&["actors", "get", "Counter/behind"])["condition"], "queued");
    let (_, table, _) = shell.run(&["actors", "list", "Counter", "--busy", "--prefix", "n"]);
    assert!(
        table.contains("stuck") && table.contains("add for ") && !table.contains("behind"),
        "{table}"
    );
    assert_eq!(shell.json(&["top", "--every", "1ms"])["types"][0]["stuck"], 2);

    host.reply(&turn, "1", Some("1")).await;
    stream.reply().await.1.expect("answered");
    host.close().await;
    let condition = || shell.json(&["actors", "get", "Counter/new"])["condition"].clone();
    until("it waits for a host", async || (condition() == "no-host").then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_are_found_by_tag_and_size_over_many_pages() {
    let shell = Shell::start();
    shell.host(counters()).await.answer_all(counter);
    let data = |number: usize| ActorData {
        log_position: 0,
        created_at_ms: 0,
        updated_at_ms: 0,
        actor: Some(actor("Counter", &format!("k{number:04}"))),
        state: Some(json(&"7".repeat(if number % 700 == 5 { number } else { 1 }))),
        tags: [(
            "plan".to_owned(),
            if number.is_multiple_of(1_001) { "gold" } else { "free" }.to_owned(),
        )]
        .into(),
    };
    let actors = (0..2_010).map(data).collect();
    let request = ImportActorsRequest { actors, ..ImportActorsRequest::default() };
    DataServiceClient::new(shell.channel().await).import_actors(request).await.expect("imported");
    let gold = names(&shell, &["--tag", "plan=gold"]);
    assert_eq!(gold, ["Counter/k0000", "Counter/k1001", "Counter/k2002"]);
    assert_eq!(names(&shell, &["--tag", "plan=free", "--limit", "0"]).len(), 2_007);
    let largest = ["Counter/k1405", "Counter/k0705", "Counter/k0005"];
    assert_eq!(names(&shell, &["--largest", "state", "--limit", "3"]), largest);
    assert_eq!(
        names(&shell, &["--largest", "state", "--tag", "plan=free", "--limit", "3"]),
        largest
    );
    assert_eq!(shell.run(&["actors", "list", "--busy", "--stuck"]).0, Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_that_live_in_memory_only_are_listed_each_once_and_in_order() {
    let shell = Shell::start();
    let kept = Definition {
        idle_timeout_ms: 600_000,
        ..definition("Tab", Durability::Volatile, &["add"])
    };
    shell.host(kept).await.answer_all(counter);
    let mut stream = Caller::new(shell.channel().await).stream().await;
    let keys: Vec<String> = (0..9_000).map(|number| format!("t{number:04}")).collect();
    for some in keys.chunks(500) {
        let long_call =
            |key: &String| InvokeRequest { timeout_ms: 300_000, ..call("Tab", key, "add", "1") };
        stream.send((0..).zip(some.iter().map(long_call)).collect()).await;
        for _ in some {
            stream.reply().await.1.expect("added");
        }
    }
    let all: Vec<String> = keys.iter().map(|key| format!("Tab/{key}")).collect();
    assert_eq!(names(&shell, &["Tab", "--limit", "0"]), all);
    let first = shell.json(&["actors", "list", "--prefix", "t8999"]);
    assert_eq!(
        (&first["items"][0]["stateBytes"], &first["truncated"]),
        (&1.into(), &Value::Bool(false))
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pool_is_not_taken_for_one_of_its_instances() {
    let shell = Shell::start();
    let pool = Definition {
        kind: Kind::Pooled.into(),
        pool_max: 1,
        turn_timeout_ms: 300_000,
        ..definition("Pool", Durability::Unspecified, &["work"])
    };
    let mut host = shell.host(pool).await;
    let stream = Caller::new(shell.channel().await).stream().await;
    let job = InvokeRequest { timeout_ms: 300_000, ..call("Pool", "", "work", "1") };
    stream.send(vec![(1, job)]).await;
    host.turn().await;
    let (exit, _, stderr) = shell.run(&["actors", "get", "Pool"]);
    assert!(exit == Some(0) && stderr.contains("one instance of the pool"), "{stderr}");
    let (exit, _, stderr) = shell.run(&["actors", "cancel", "Pool"]);
    assert!(exit != Some(0) && stderr.contains("actors list Pool --busy"), "{stderr}");
    assert_eq!(names(&shell, &["Pool", "--busy"]), ["Pool/0"]);
    shell.stderr_of(&["actors", "cancel", "Pool/0"]);
}
