//! Tests that a purge removes the pending calls to its actors, and that a retired type can be removed as the errors advise.

use callboard_proto::{
    control::v1::{
        CreateApiKeyRequest, DropPendingCallsRequest, ListPendingCallsRequest, PurgeActorsRequest,
        Role, Rule, UndeliveredCall, access_service_client::AccessServiceClient,
        data_service_client::DataServiceClient,
    },
    gateway::v1::{InvokeMode, InvokeRequest},
    host::v1::{Effect, Workflow, host_frame::Frame},
    types::v1::{ActorId, Durability},
};
use callboard_tests::{
    local::{
        Caller, LocalNode, ScriptedHost,
        caller::{actor, call, text},
        flow::{act, note, serve_workflows, workflow_type},
        host::result,
    },
    mesh::Mesh,
};
use tonic::{Code, transport::Channel};

use super::{Operator, until};
use crate::access::{ADMIN, node_with_auth, with_token};

fn accepted(key: &str) -> InvokeRequest {
    InvokeRequest { mode: InvokeMode::Async.into(), ..call("User", key, "note", "accepted") }
}

/// Starts a node on which durable `Post` and volatile `Mood` have hosts, and `User` has none.
async fn without_user_host() -> (LocalNode, Operator, Caller) {
    let node = LocalNode::start().await;
    node.host(workflow_type("User", Durability::Durable)).await.close().await;
    serve_workflows(node.host(workflow_type("Post", Durability::Durable)).await);
    serve_workflows(node.host(workflow_type("Mood", Durability::Volatile)).await);
    let operator = Operator::at(&node.address());
    let caller = node.caller().await;
    (node, operator, caller)
}

async fn tell(caller: &Caller, [actor_type, key]: [&str; 2], what: &str) {
    caller.invoke(call(actor_type, key, "tell", what)).await.expect("told");
}

/// Lists the pending calls to users.
async fn pending(channel: Channel, token: Option<&str>) -> Vec<UndeliveredCall> {
    let mut request = ListPendingCallsRequest { types: vec!["User".into()], ..Default::default() };
    let mut data = DataServiceClient::new(channel);
    let mut calls = Vec::new();
    loop {
        let page = data.list_pending_calls(with_token(request.clone(), token)).await;
        let page = page.expect("listed").into_inner();
        calls.extend(page.calls);
        if page.next_page_token.is_empty() {
            return calls;
        }
        request.page_token = page.next_page_token;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_pending_call_is_listed_and_deleted_and_those_of_others_still_run() {
    let (node, operator, caller) = without_user_host().await;
    for key in ["ada", "bob"] {
        for sender in [["Post", "p"], ["Mood", "m"]] {
            tell(&caller, sender, &format!("User/{key}/3600000+note")).await;
            tell(&caller, sender, &format!("User/{key}/0..2")).await;
        }
        caller.invoke(accepted(key)).await.expect("accepted");
    }
    // These fill several pages, and most of the durable ones are only in the store.
    for _ in 0..6 {
        tell(&caller, ["Post", "many"], "User/ada/0..200").await;
        tell(&caller, ["Mood", "many"], "User/ada/0..200").await;
    }
    for _ in 0..40 {
        caller.invoke(accepted("ada")).await.expect("accepted");
    }
    let listed = operator.ok("purge --key ada --dry-run").await;
    assert_eq!(listed.matches("pending-call").count(), 7 + 2_400 + 40);
    assert!(listed.contains("tell User/ada note from Post/p at ") && !listed.contains("bob"));

    assert_eq!(operator.json("purge --key ada --yes").await["pendingCalls"], 2_447);
    assert_eq!(operator.ok("purge --key ada --dry-run -o name").await, "");
    serve_workflows(node.host(workflow_type("User", Durability::Durable)).await);
    until("only the delayed tells are left", async || {
        pending(node.channel().await, None).await.len() == 2
    })
    .await;
    let read = async |key| text(&caller.invoke(call("User", key, "read", "")).await.expect("read"));
    assert_eq!((read("ada").await.as_str(), read("bob").await.split(',').count()), ("", 6));
    assert_eq!(operator.ok("dead-letters list -o name").await, "");

    tell(&caller, ["Post", "p"], "User/ada/7..8").await;
    until("a new tell creates the actor again", async || read("ada").await == "7,").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_that_keep_telling_themselves_or_each_other_stay_deleted() {
    let node = LocalNode::start().await;
    node.host(workflow_type("User", Durability::Durable)).await.serve(|turn, _| {
        let argument = turn.payload.clone().unwrap_or_default().data;
        let argument = String::from_utf8_lossy(&argument).into_owned();
        let [next, own, delay] = argument.split(' ').collect::<Vec<_>>()[..] else {
            panic!("expected NEXT OWN DELAY: {argument}")
        };
        let effect = note(actor("User", next), &format!("{own} {next} {delay}"));
        let effects = vec![Effect { delay_ms: delay.parse().expect("milliseconds"), ..effect }];
        ("0".into(), Some("1".into()), Some(Workflow { effects, ..Workflow::default() }))
    });
    let operator = Operator::at(&node.address());
    let caller = node.caller().await;
    for (own, next, delay) in [("a", "a", 0), ("b", "b", 20), ("c", "d", 0), ("e", "f", 20)] {
        let first = call("User", own, "note", &format!("{next} {own} {delay}"));
        caller.invoke(first).await.expect("begun");
    }
    until("all exist", async || operator.ok("export").await.lines().count() == 6).await;
    operator.ok("purge --type User --yes").await;
    assert_eq!(pending(node.channel().await, None).await, []);
    assert_eq!(operator.ok("export").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_turn_is_cancelled_and_its_retry_does_not_run() {
    let node = LocalNode::start().await;
    let mut host = node.host(workflow_type("User", Durability::Durable)).await;
    let operator = Operator::at(&node.address());
    let caller = node.caller().await;
    let request = call("User", "ada", "note", "secret");
    let (result, ()) = tokio::join!(caller.invoke(request.clone()), async {
        let turn = host.turn().await;
        operator.ok("purge --type User --key ada --yes").await;
        host.reply(&turn, "1", Some("\"secret\"")).await;
    });
    assert_eq!(result.expect_err("cancelled").reason(), "CANCELLED");
    assert_eq!(caller.invoke(request).await.expect_err("the same outcome").reason(), "CANCELLED");
    assert_eq!(operator.ok("export").await, "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_node_lists_and_deletes_the_pending_calls_of_all_nodes() {
    let mesh = Mesh::start(3).await;
    mesh.host(1, workflow_type("User", Durability::Durable)).await.close().await;
    let caller = mesh.caller(1).await;
    let user = mesh.key_on("User", 2, 0);
    for (name, durability) in [("Post", Durability::Durable), ("Mood", Durability::Volatile)] {
        for node in 1..=3 {
            serve_workflows(mesh.host(node, workflow_type(name, durability)).await);
        }
        for node in 1..=3 {
            let sender = mesh.key_on(name, node, 0);
            tell(&caller, [name, &sender], &format!("User/{user}/3600000+note")).await;
            tell(&caller, [name, &sender], &format!("User/{user}/0..1")).await;
        }
    }
    caller.invoke(accepted(&user)).await.expect("accepted");
    let channel = mesh.channel(3).await;
    let calls = pending(channel.clone(), None).await;
    assert_eq!(calls.len(), 13);

    let mut data = DataServiceClient::new(channel.clone());
    data.drop_pending_calls(DropPendingCallsRequest { calls }).await.expect("dropped");
    let actors = vec![actor("User", &user)];
    data.purge_actors(PurgeActorsRequest { actors }).await.expect("purged");
    until("none is left", async || pending(channel.clone(), None).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_of_one_actor_sees_and_deletes_only_the_calls_to_it() {
    let node = node_with_auth().await;
    let channel = node.channel().await;
    let mut host = ScriptedHost::connect_as(channel.clone(), ADMIN).await.expect("connected");
    let types = [("User", Durability::Durable), ("Mood", Durability::Volatile)];
    let types = types.map(|(name, durability)| workflow_type(name, durability));
    host.register("default", types.into()).await.expect("registered");
    serve_workflows(host);
    let caller = node.caller().await.with_token(ADMIN);
    for key in ["ada", "bob"] {
        for sender in [["User", "sender"], ["Mood", "sender"]] {
            tell(&caller, sender, &format!("User/{key}/3600000+note")).await;
        }
    }
    let rule = Rule { role: Role::Operator.into(), key: "ada".into(), ..Rule::default() };
    let request = CreateApiKeyRequest { name: "ada".into(), lasts_ms: 0, rules: vec![rule] };
    let mut keys = AccessServiceClient::new(channel.clone());
    let created = keys.create_api_key(with_token(request, Some(ADMIN))).await.expect("created");
    let token = created.into_inner().secret;
    let drop = async |calls| {
        let request = with_token(DropPendingCallsRequest { calls }, Some(&token));
        DataServiceClient::new(channel.clone()).drop_pending_calls(request).await
    };

    let own = pending(channel.clone(), Some(&token)).await;
    assert!(own.len() == 2 && own.iter().all(|call| call.source.is_none()), "{own:?}");
    drop(own).await.expect("dropped");
    let others = pending(channel.clone(), Some(ADMIN)).await;
    assert!(
        others.iter().all(|call| call.target.as_ref().is_some_and(|id| id.key == "bob")),
        "{others:?}"
    );
    for call in others {
        assert_eq!(drop(vec![call.clone()]).await.unwrap_err().code(), Code::PermissionDenied);
        let is_stored = !call.row.is_empty();
        let target = call.target.clone().map(|id| ActorId { key: "ada".into(), ..id });
        let renamed = UndeliveredCall { target, ..call };
        assert_eq!(drop(vec![renamed]).await.is_err(), is_stored);
    }
    assert_eq!(pending(channel, Some(ADMIN)).await.len(), 2);
}

/// Runs a command that must fail, and then the last command that its error names with this start.
async fn follow_advice(operator: &Operator, line: &str, start: &str, more: &str) {
    let stderr = String::from_utf8(operator.run(line).await.stderr).expect("text");
    let advice = stderr.split('`').rfind(|part| part.starts_with(start)).expect(&stderr);
    operator.ok(&format!("{}{more}", advice.trim_start_matches("callboard "))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retired_type_is_removed_by_following_the_errors() {
    let (node, operator, caller) = without_user_host().await;
    caller.invoke(accepted("late")).await.expect("accepted");
    let delete = "actors delete User/late --timeout 1s";
    follow_advice(&operator, delete, "callboard actors cancel", "").await;
    caller.invoke(accepted("later")).await.expect("accepted");
    follow_advice(&operator, "types remove User", "callboard purge", " --yes").await;
    operator.ok("types remove User").await;

    for (name, what) in [("Own", "Own/b/3600000+note"), ("Other", "Post/p/3600000+note")] {
        let mut host = node.host(workflow_type(name, Durability::Durable)).await;
        tokio::join!(tell(&caller, [name, "a"], what), async {
            let turn = host.turn().await;
            let (reply, state, workflow) = act(&turn, None);
            let mut frame = result(turn.turn_id, &reply, state.as_deref());
            if let Frame::Result(result) = &mut frame {
                result.workflow = workflow;
            }
            host.send(vec![frame]).await;
        });
        host.close().await;
        operator.ok(&format!("actors delete {name}/a")).await;
        let remove = format!("types remove {name}");
        follow_advice(&operator, &remove, "callboard purge", " --yes").await;
        operator.ok(&remove).await;
    }
}
