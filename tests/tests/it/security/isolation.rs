//! Tests isolation between two systems on one node. The admin of one system must not be able to read or change the
//! other.

use std::time::Duration;

use bytes::Bytes;
use callboard_proto::{
    control::v1::{
        Amounts, CreateApiKeyRequest, CreateScheduleRequest, DeleteScheduleRequest,
        ListDeadLettersRequest, ListSystemsRequest, Role, Rule, ScheduleSpec, SetQuotaRequest,
        access_service_client::AccessServiceClient,
        dead_letters_service_client::DeadLettersServiceClient,
        quotas_service_client::QuotasServiceClient, schedule_spec::When,
        schedules_service_client::SchedulesServiceClient,
        systems_service_client::SystemsServiceClient,
    },
    gateway::v1::{InvokeRequest, gateway_service_client::GatewayServiceClient},
    options::v1::Permission,
    types::v1::{ActorId, Durability},
};
use callboard_tests::{
    TIMEOUT,
    local::{
        LocalNode, ScriptedHost,
        caller::call,
        flow::{serve_workflows, workflow_type},
        host::definition,
    },
};
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use prost::Message as _;
use prost_reflect::{DynamicMessage, Kind, MethodDescriptor, ReflectMessage as _, Value};
use tonic::{Status, transport::Channel};

use crate::{
    access::{ADMIN, node_with_auth, required_permission, with_token},
    requests::{message, methods, send},
};

/// The name of the other system. The next two constants are an actor type in it and a secret that one of its actors
/// stores.
const THEIRS: &str = "bank";
const VAULT: &str = "Vault";
const GOLD: &str = "gold";

/// Creates an API key with the given rules and returns its secret.
async fn key(node: &LocalNode, name: &str, rules: Vec<Rule>) -> String {
    let request = CreateApiKeyRequest { name: name.into(), lasts_ms: 0, rules };
    let mut keys = AccessServiceClient::new(node.channel().await);
    let made = keys.create_api_key(with_token(request, Some(ADMIN))).await;
    made.expect("made").into_inner().secret
}

fn in_shop(role: Role) -> Rule {
    Rule { role: role.into(), system: "shop".into(), ..Rule::default() }
}

fn theirs(key: &str, action: &str, argument: &str) -> InvokeRequest {
    let actor = ActorId { system: THEIRS.into(), r#type: VAULT.into(), key: key.into() };
    InvokeRequest { actor: Some(actor), ..call(VAULT, key, action, argument) }
}

/// Returns a schedule spec for an hourly call.
fn hourly(system: &str, actor_type: &str) -> Option<ScheduleSpec> {
    let target = ActorId { system: system.into(), r#type: actor_type.into(), key: "a".into() };
    let target = Some(target);
    let when = Some(When::IntervalMs(3_600_000));
    Some(ScheduleSpec { target, action: "note".into(), when, ..ScheduleSpec::default() })
}

/// Populates the other system with a state, a schedule, a quota and a dead letter. Returns the id of the dead letter.
async fn populate_other_system(node: &LocalNode) -> String {
    let mut host = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    host.register(THEIRS, vec![workflow_type(VAULT, Durability::Durable)])
        .await
        .expect("registered");
    serve_workflows(host);
    let channel = node.channel().await;
    let mut gateway = GatewayServiceClient::new(channel.clone());
    let unknown_action = format!("{VAULT}/b/0+{GOLD}");
    for call in [theirs("a", "note", GOLD), theirs("a", "tell", &unknown_action)] {
        gateway.invoke(with_token(call, Some(ADMIN))).await.expect("done");
    }
    let spec = hourly("", VAULT);
    let system = THEIRS.to_owned();
    let name = "nightly".to_owned();
    let request = CreateScheduleRequest { system, name, spec, ..CreateScheduleRequest::default() };
    let mut schedules = SchedulesServiceClient::new(channel.clone());
    schedules.create_schedule(with_token(request, Some(ADMIN))).await.expect("made");
    let limits = Some(Amounts { schedules: Some(100), ..Amounts::default() });
    let request = SetQuotaRequest { system: THEIRS.into(), limits };
    let mut quotas = QuotasServiceClient::new(channel.clone());
    quotas.set_quota(with_token(request, Some(ADMIN))).await.expect("set");
    let mut letters = DeadLettersServiceClient::new(channel);
    let dead_letter = async {
        loop {
            let request = ListDeadLettersRequest { system: THEIRS.into(), ..Default::default() };
            let page = letters.list_dead_letters(with_token(request, Some(ADMIN))).await;
            if let Some(dead_letter) = page.expect("listed").into_inner().letters.pop() {
                return dead_letter.id;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, dead_letter)
        .await
        .expect("the unknown action causes a dead letter")
}

/// Rewrites the fields of a request so that it targets the other system.
fn target_other_system(message: &mut DynamicMessage, dead_letter: &str) {
    for field in message.descriptor().fields() {
        let text = match field.name() {
            "system" => THEIRS,
            "type" | "source_type" => VAULT,
            // An admin rule cannot name an action.
            "action" if message.descriptor().name() != "Rule" => "note",
            "id" => dead_letter,
            "who" => "key:neighbour",
            "role" => {
                message.set_field(&field, Value::EnumNumber(Role::Admin.into()));
                continue;
            }
            "rule" => {
                let Kind::Message(rule) = field.kind() else { continue };
                message.set_field(&field, Value::Message(DynamicMessage::new(rule)));
                ""
            }
            _ => "",
        };
        if !text.is_empty() && !field.is_list() {
            message.set_field(&field, Value::String(text.to_owned()));
        } else if message.has_field(&field) {
            match message.get_field_mut(&field) {
                Value::Message(inner) => target_other_system(inner, dead_letter),
                Value::List(items) => {
                    for inner in items.iter_mut().filter_map(Value::as_message_mut) {
                        target_other_system(inner, dead_letter);
                    }
                }
                _ => {}
            }
        }
    }
}

/// Sends a request that targets the other system. Returns the first response, or empty bytes if there is none.
async fn ask(
    channel: &Channel,
    method: &MethodDescriptor,
    dead_letter: &str,
    token: &str,
) -> Result<Bytes, Status> {
    let mut request = message(&method.input(), &[], "");
    target_other_system(&mut request, dead_letter);
    let request = with_token(vec![request.encode_to_vec()], Some(token));
    let mut answers = send(channel.clone(), method, request).await?;
    Ok(answers.message().await?.unwrap_or_default())
}

/// Returns the other system's data as the cluster admin sees it.
async fn snapshot_other_system(
    channel: &Channel,
    all: &[MethodDescriptor],
    dead_letter: &str,
) -> Vec<DynamicMessage> {
    let shown = ["GetState", "ListSchedules", "ListDeadLetters", "ListRules"];
    let mut seen = Vec::new();
    for method in all.iter().filter(|method| shown.contains(&method.name())) {
        let answer = ask(channel, method, dead_letter, ADMIN).await.expect("an admin sees it");
        assert!(!answer.is_empty(), "{} shows nothing", method.name());
        seen.push(DynamicMessage::decode(method.output(), answer).expect("an answer"));
    }
    assert_eq!(seen.len(), shown.len());
    seen
}

fn contains_text(answer: &[u8], text: &str) -> bool {
    answer.windows(text.len()).any(|part| part == text.as_bytes())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_admin_of_one_system_neither_sees_nor_changes_anything_of_another() {
    let node = node_with_auth().await;
    let dead_letter = populate_other_system(&node).await;
    let neighbour = key(&node, "neighbour", vec![in_shop(Role::Admin)]).await;
    let channel = node.channel().await;
    let all = methods();
    let before = snapshot_other_system(&channel, &all, &dead_letter).await;
    // Skip host sessions, which the next test covers.
    let asked = |method: &&MethodDescriptor| {
        required_permission(method) != Permission::None && method.name() != "Connect"
    };
    let mut refused = 0;
    for method in all.iter().filter(asked) {
        let name = method.full_name();
        match ask(&channel, method, &dead_letter, &neighbour).await {
            Err(status) => {
                let error = from_status(&status);
                assert_eq!(error.kind, ErrorKind::PermissionDenied, "{name}: {error}");
                assert!(!error.message.contains(GOLD), "{name}: {error}");
                refused += 1;
            }
            // These methods report errors per item, and the errors repeat the item's name.
            Ok(answer) if ["InvokeStream", "Spawn"].contains(&method.name()) => {
                assert!(
                    contains_text(&answer, "PERMISSION_DENIED") && !contains_text(&answer, GOLD),
                    "{name}"
                );
                refused += 1;
            }
            Ok(answer) => {
                let leaked =
                    [THEIRS, VAULT, GOLD].into_iter().find(|text| contains_text(&answer, text));
                assert_eq!(leaked, None, "{name} leaks data of the other system");
            }
        }
    }
    assert!(refused > 40, "only {refused} methods were rejected");
    assert_eq!(
        snapshot_other_system(&channel, &all, &dead_letter).await,
        before,
        "nothing has changed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_offers_only_the_types_that_it_may_run_and_of_a_refused_registration_none() {
    let node = node_with_auth().await;
    let rule = Rule { r#type: "Cart".into(), ..in_shop(Role::Host) };
    let carts = key(&node, "carts", vec![rule]).await;
    let offer = async |system: &str, names: &[&str]| {
        let mut host = ScriptedHost::connect_as(node.channel().await, &carts).await?;
        let types = names.iter().map(|name| definition(name, Durability::Durable, &["add"]));
        host.register(system, types.collect()).await
    };
    let not_its: [(&str, &[&str]); 3] =
        [(THEIRS, &["Cart"]), ("shop", &["Cart", "Till"]), ("", &["Cart"])];
    for (system, names) in not_its {
        let error = offer(system, names).await.expect_err("it may not");
        assert_eq!(error.kind, ErrorKind::PermissionDenied, "{system} {names:?}");
    }
    let mut systems = SystemsServiceClient::new(node.channel().await);
    let mut list = async || {
        let listed = systems.list_systems(with_token(ListSystemsRequest {}, Some(ADMIN))).await;
        let systems = listed.expect("listed").into_inner().systems;
        systems.into_iter().map(|system| (system.name, system.types)).collect::<Vec<_>>()
    };
    assert_eq!(list().await, [("default".to_owned(), 0)], "nothing was made");
    offer("shop", &["Cart"]).await.expect("it may");
    assert_eq!(list().await, [("default".to_owned(), 0), ("shop".to_owned(), 1)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn schedules_are_created_and_deleted_only_in_permitted_systems() {
    let node = node_with_auth().await;
    let dead_letter = populate_other_system(&node).await;
    let caller = key(&node, "caller", vec![in_shop(Role::Caller)]).await;
    let channel = node.channel().await;
    let all = methods();
    let before = snapshot_other_system(&channel, &all, &dead_letter).await;
    let mut schedules = SchedulesServiceClient::new(channel.clone());
    let mut denied = Vec::new();
    // The API key is allowed to call the schedule's target. Even so, it must not be able to create the schedule in
    // another system, or to create a new system that way.
    for system in [THEIRS, "nowhere", ""] {
        let name = "mine".to_owned();
        let spec = hourly("shop", "Cart");
        let system = system.to_owned();
        let request =
            CreateScheduleRequest { system, name, spec, ..CreateScheduleRequest::default() };
        let made = schedules.create_schedule(with_token(request, Some(&caller))).await;
        denied.push(made.map(drop));
    }
    for name in ["nightly", "never-made"] {
        let system = THEIRS.to_owned();
        let name = name.to_owned();
        let request = DeleteScheduleRequest { system, name, ..DeleteScheduleRequest::default() };
        let deleted = schedules.delete_schedule(with_token(request, Some(&caller))).await;
        denied.push(deleted.map(drop));
    }
    for answer in denied {
        let error = from_status(&answer.expect_err("it may not"));
        assert_eq!(error.kind, ErrorKind::PermissionDenied, "{error}");
    }
    assert_eq!(snapshot_other_system(&channel, &all, &dead_letter).await, before);
    let spec = hourly("", "Cart");
    let request =
        CreateScheduleRequest { system: "shop".into(), spec, ..CreateScheduleRequest::default() };
    schedules.create_schedule(with_token(request, Some(&caller))).await.expect("at home it may");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_callers_request_id_does_not_reveal_its_reply() {
    let node = node_with_auth().await;
    let mut host = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    let vault = definition(VAULT, Durability::Durable, &["note", "count"]);
    host.register(THEIRS, vec![vault]).await.expect("registered");
    host.answer_all(|_, _| (GOLD.into(), Some(GOLD.into())));
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let first = theirs("a", "note", "1");
    gateway.invoke(with_token(first.clone(), Some(ADMIN))).await.expect("noted");
    let system = THEIRS.to_owned();
    let action = "count".to_owned();
    let rule = Rule { role: Role::Caller.into(), system, action, ..Rule::default() };
    let other = key(&node, "other", vec![rule]).await;
    for (action, kind) in
        [("note", ErrorKind::PermissionDenied), ("count", ErrorKind::RequestIdReused)]
    {
        let repeated = InvokeRequest { action: action.into(), ..first.clone() };
        let answer = gateway.invoke(with_token(repeated, Some(&other))).await;
        let error = from_status(&answer.expect_err("the request id belongs to another caller"));
        assert_eq!(error.kind, kind, "{error}");
        assert!(!error.message.contains(GOLD), "{error}");
    }
}
