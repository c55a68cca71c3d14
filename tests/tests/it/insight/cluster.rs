//! Tests that any node reports on the whole cluster and lists the nodes that do not respond.

use callboard_proto::control::v1::{
    ActorFilter, GetActivityRequest, ListActorsRequest, ListFailuresRequest, ListHostsRequest,
    TraceTurnsRequest, actors_service_client::ActorsServiceClient,
    hosts_service_client::HostsServiceClient, insight_service_client::InsightServiceClient,
};
use callboard_tests::{local::host::counter, mesh::Mesh};

use super::{
    add, counters, crash,
    trace::{begin, of_counters, to_its_end},
    until,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_shows_the_actors_hosts_failures_and_turns_of_the_others() {
    let mesh = Mesh::start(3).await;
    for node in [1, 2] {
        mesh.host(node, counters()).await.answer_all(counter);
    }
    let mut third = mesh.host(3, counters()).await;
    let channel = mesh.channel(1).await;
    let caller = mesh.caller(1).await;
    until("the nodes are connected", async || {
        let mut hosts = HostsServiceClient::new(channel.clone());
        let listed = hosts.list_hosts(ListHostsRequest { all_nodes: true }).await.expect("listed");
        listed.into_inner().silent_nodes.is_empty().then_some(())
    })
    .await;
    let trace =
        begin(channel.clone(), TraceTurnsRequest { count: 3, values: true, ..of_counters() });
    let trace = trace.await.expect("begun");
    let keys = [1, 2, 3].map(|node| mesh.key_on("Counter", node, 0));
    for key in &keys[..2] {
        caller.invoke(add(key, "5")).await.expect("added");
    }
    let list = async |only: ActorFilter| {
        let request =
            ListActorsRequest { r#type: "Counter".into(), only: only.into(), ..Default::default() };
        ActorsServiceClient::new(channel.clone())
            .list_actors(request)
            .await
            .expect("listed")
            .into_inner()
    };
    let (_, ()) = tokio::join!(caller.invoke(add(&keys[2], "5")), async {
        let turn = third.turn().await;
        let busy = list(ActorFilter::Busy).await.actors;
        let at: Vec<_> =
            busy.iter().filter_map(|it| Some((it.shard?.node_id, it.running.is_some()))).collect();
        assert_eq!(at, [(3, true)]);
        crash(&third, &turn, "no", "at Bank.java:9").await;
    });
    let mut turns = to_its_end(trace).await;
    turns.sort_by_key(|turn| turn.node_id);
    let seen: Vec<_> =
        turns.iter().map(|it| (it.node_id, it.reply.as_ref().map(|it| it.json.as_str()))).collect();
    assert_eq!(seen, [(1, Some("5")), (2, Some("5")), (3, None)]);

    let all = list(ActorFilter::Unspecified).await.actors;
    assert_eq!(all.iter().map(|it| it.active).collect::<Vec<_>>(), [true; 2]);
    let failing = list(ActorFilter::Failing).await.actors;
    assert_eq!(
        failing.iter().map(|it| it.active).collect::<Vec<_>>(),
        [true],
        "it has no state yet"
    );
    let mut insight = InsightServiceClient::new(channel.clone());
    let failures = insight.list_failures(ListFailuresRequest::default()).await.expect("listed");
    assert_eq!(failures.into_inner().failures[0].stack_trace, "at Bank.java:9");
    let counted = insight.get_activity(GetActivityRequest::default()).await.expect("counted");
    let of_type = &counted.get_ref().types[0];
    let turns = of_type.actions[0].host.as_ref().map(|host| host.count);
    assert_eq!((of_type.active, of_type.sessions, turns), (3, 3, Some(3)), "each has two workers");
    let hosts = async |all_nodes| {
        let listed = HostsServiceClient::new(channel.clone())
            .list_hosts(ListHostsRequest { all_nodes })
            .await;
        let listed = listed.expect("listed").into_inner();
        (listed.hosts.iter().map(|host| host.node_id).collect::<Vec<_>>(), listed.silent_nodes)
    };
    assert_eq!(
        [hosts(false).await, hosts(true).await],
        [(vec![1], vec![]), (vec![1, 2, 3], vec![])]
    );

    third.answer_all(counter);
    caller.invoke(add(&keys[2], "5")).await.expect("added");
    mesh.freeze(3, true);
    assert_eq!(hosts(true).await, (vec![1, 2], vec![3]));
    let stored = list(ActorFilter::Unspecified).await;
    assert_eq!((stored.actors.len(), stored.silent_nodes), (3, vec![3]));
}
