//! Tests authentication and authorization: every method with every role, and with missing or invalid credentials.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
};

use callboard_proto::{
    control::v1::{
        AddRuleRequest, CreateApiKeyRequest, CreateScheduleRequest, ListSystemsRequest,
        RevokeApiKeyRequest, Role, Rule, ScheduleSpec, access_service_client::AccessServiceClient,
        schedule_spec::When, schedules_service_client::SchedulesServiceClient,
        systems_service_client::SystemsServiceClient,
    },
    gateway::v1::gateway_service_client::GatewayServiceClient,
    host::v1::{
        ConnectRequest, HostFrame, TurnCall, host_frame, node_frame::Frame, turn_call_result,
    },
    options::v1::Permission,
    types::v1::{ActorId, Durability},
};
use callboard_tests::local::{
    LocalNode, ScriptedHost,
    caller::{call, text},
    host::{definition, hello},
};
use callboard_transport::status::from_status;
use callboard_types::ErrorKind;
use prost::Message as _;
use prost_reflect::MethodDescriptor;
use tonic::{Code, Request, Status, transport::Channel};

use crate::{
    node::succeeds,
    requests::{message, methods, send},
    tidy::root,
};

pub(crate) const ADMIN: &str = "the key of this test's operator";

/// Starts a node that requires authentication and has `ADMIN` as its admin key.
pub(crate) async fn node_with_auth() -> LocalNode {
    LocalNode::start_with(|config| {
        config.access.required = true;
        config.access.admin_key = callboard_server::config::Secret(ADMIN.into());
    })
    .await
}

pub(crate) fn with_token<T>(message: T, token: Option<&str>) -> Request<T> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        let value = format!("Bearer {token}").parse().expect("a header");
        request.metadata_mut().insert("authorization", value);
    }
    request
}

/// Creates an API key that has `role` on all targets, and returns its secret.
pub(crate) async fn key_for(node: &LocalNode, role: Role) -> String {
    let everywhere = Rule { role: role.into(), ..Rule::default() };
    let name = role.as_str_name().to_lowercase();
    let request = CreateApiKeyRequest { name, lasts_ms: 0, rules: vec![everywhere] };
    let mut keys = AccessServiceClient::new(node.channel().await);
    let made = keys.create_api_key(with_token(request, Some(ADMIN))).await.expect("made");
    made.into_inner().secret
}

/// Calls `method` with a plausible request and returns the status of the first response.
async fn call_method(
    channel: Channel,
    method: &MethodDescriptor,
    token: Option<&str>,
) -> Result<(), Status> {
    let mut messages = vec![message(&method.input(), &[], "").encode_to_vec()];
    if method.name() == "Connect" {
        let hello = Some(host_frame::Frame::Hello(hello(1)));
        messages
            .insert(0, ConnectRequest { frames: vec![HostFrame { frame: hello }] }.encode_to_vec());
    }
    send(channel, method, with_token(messages, token)).await?.message().await.map(drop)
}

pub(crate) fn required_permission(method: &MethodDescriptor) -> Permission {
    let pool = method.parent_pool();
    let option = pool.get_extension_by_name("callboard.options.v1.permission").expect("an option");
    let number = method.options().get_extension(&option).as_enum_number().unwrap_or_default();
    Permission::try_from(number).expect("a permission")
}

/// Returns whether `role` grants the permission. This duplicates the server's table on purpose, because a test that
/// used that table could not detect mistakes in it.
fn role_grants(role: Role, needed: Permission) -> bool {
    use Permission as P;
    match role {
        // These roles are subsets of the caller role. The `end_users` tests cover them.
        Role::Unspecified | Role::Publisher | Role::Subscriber | Role::Scheduler => false,
        Role::Caller => matches!(needed, P::Call),
        Role::Host => matches!(needed, P::Host),
        Role::Viewer => matches!(needed, P::View),
        Role::Operator => matches!(needed, P::Call | P::View | P::Operate),
        Role::Admin => true,
    }
}

/// Connects a host with an API key, and registers the type `Counter`.
async fn counter_host(node: &LocalNode) -> ScriptedHost {
    let host = key_for(node, Role::Host).await;
    let mut session = ScriptedHost::connect_as(node.channel().await, &host).await.expect("welcome");
    let counter_type = definition("Counter", Durability::Durable, &["add"]);
    session.register("default", vec![counter_type]).await.expect("it may");
    session
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_method_admits_only_roles_with_its_permission() {
    let node = node_with_auth().await;
    let roles = [Role::Caller, Role::Host, Role::Viewer, Role::Operator, Role::Admin];
    let mut keys = BTreeMap::new();
    for role in roles {
        keys.insert(role, key_for(&node, role).await);
    }
    let channel = node.channel().await;
    let denied = |error: &Status| {
        let kind = from_status(error).kind;
        [ErrorKind::Unauthenticated, ErrorKind::PermissionDenied].contains(&kind).then_some(kind)
    };
    let mut tried = 0;
    // For each method, authorized roles are tried last, because their requests may change the cluster.
    for method in methods() {
        let needed = required_permission(&method);
        let name = method.full_name();
        assert_ne!(needed, Permission::Unspecified, "{name}");
        if needed == Permission::None {
            continue;
        }
        for token in [None, Some("cb_nobody"), Some("")] {
            let error = call_method(channel.clone(), &method, token).await.expect_err(name);
            assert_eq!(denied(&error), Some(ErrorKind::Unauthenticated), "{name}: {error}");
        }
        for role in roles.into_iter().filter(|role| !role_grants(*role, needed)) {
            // These methods also carry a viewer's queries, so they check the role for each call.
            if role == Role::Viewer
                && ["Invoke", "InvokeStream", "StreamAction"].contains(&method.name())
            {
                continue;
            }
            let error =
                call_method(channel.clone(), &method, Some(&keys[&role])).await.expect_err(name);
            assert_eq!(denied(&error), Some(ErrorKind::PermissionDenied), "{name}: {error}");
        }
        for role in
            roles.into_iter().filter(|role| role_grants(*role, needed) && *role != Role::Admin)
        {
            let answer = call_method(channel.clone(), &method, Some(&keys[&role])).await;
            let kind = answer.as_ref().err().and_then(denied);
            assert_eq!(kind, None, "{role:?} may use {name}: {answer:?}");
        }
        tried += 1;
    }
    assert!(tried > 40, "only {tried} methods were tried");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thousands_of_wrong_keys_are_rejected_without_blocking_valid_keys() {
    let node = node_with_auth().await;
    let guess = async |guess: u32| {
        let mut systems = SystemsServiceClient::new(node.channel().await);
        for number in 0..100 {
            let key = format!("cb_{guess:08}{number:08}");
            let answer = systems.list_systems(with_token(ListSystemsRequest {}, Some(&key))).await;
            assert_eq!(answer.expect_err("the key does not exist").code(), Code::Unauthenticated);
        }
    };
    let mut systems = SystemsServiceClient::new(node.channel().await);
    let guessing = futures::future::join_all((0..30).map(guess));
    let working = async {
        for _ in 0..300 {
            let request = with_token(ListSystemsRequest {}, Some(ADMIN));
            systems.list_systems(request).await.expect("a valid key is accepted");
        }
    };
    tokio::join!(guessing, working);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn actors_receive_the_principal_and_callers_cannot_forge_it() {
    let node = node_with_auth().await;
    let caller = key_for(&node, Role::Caller).await;
    let mut session = counter_host(&node).await;
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let mut request = call("Counter", "a", "add", "1");
    request.metadata.insert("callboard-principal".into(), "key:boss".into());
    let calling =
        tokio::spawn(async move { gateway.invoke(with_token(request, Some(&caller))).await });
    let turn = session.turn().await;
    assert_eq!(turn.metadata["callboard-principal"], "key:role_caller");
    session.reply(&turn, "1", Some("1")).await;
    assert_eq!(text(&calling.await.expect("it ran").expect("answered").into_inner()), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nested_calls_keep_the_principal_and_are_limited_to_the_hosts_systems() {
    let node = node_with_auth().await;
    let caller = key_for(&node, Role::Caller).await;
    let mut session = counter_host(&node).await;
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    let request = with_token(call("Counter", "a", "add", "1"), Some(&caller));
    let calling = tokio::spawn(async move { gateway.invoke(request).await });
    let outer = session.turn().await;
    let to = |system: &str, call_index| TurnCall {
        turn_id: outer.turn_id,
        call_index,
        target: Some(ActorId { system: system.into(), r#type: "Counter".into(), key: "b".into() }),
        action: "add".into(),
        ..TurnCall::default()
    };
    session.call(to("bank", 0)).await;
    let Some(Frame::CallResult(result)) = session.next().await else { panic!("no answer") };
    let Some(turn_call_result::Outcome::Error(error)) = result.outcome else {
        panic!("{result:?}")
    };
    assert_eq!(error.reason, "PERMISSION_DENIED", "the host has no access to that system");
    session.call(to("", 1)).await;
    let inner = session.turn().await;
    assert_eq!(inner.metadata["callboard-principal"], "key:role_caller");
    session.reply(&inner, "1", Some("1")).await;
    session.reply(&outer, "2", Some("2")).await;
    assert_eq!(text(&calling.await.expect("it ran").expect("answered").into_inner()), "2");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_schedule_calls_as_the_principal_that_created_it() {
    let node = node_with_auth().await;
    let caller = key_for(&node, Role::Caller).await;
    let mut session = counter_host(&node).await;
    let target = ActorId { r#type: "Counter".into(), key: "a".into(), ..ActorId::default() };
    let action = "add".into();
    let when = Some(When::DelayMs(1));
    let spec = Some(ScheduleSpec { target: Some(target), action, when, ..ScheduleSpec::default() });
    let request = CreateScheduleRequest { spec, ..CreateScheduleRequest::default() };
    let mut schedules = SchedulesServiceClient::new(node.channel().await);
    schedules.create_schedule(with_token(request, Some(&caller))).await.expect("made");
    assert_eq!(session.turn().await.metadata["callboard-principal"], "key:role_caller");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deny_rule_closes_an_open_host_session() {
    let node = node_with_auth().await;
    let mut session = counter_host(&node).await;
    let rule = |actor_type: &str| {
        let who = "key:*".into();
        let role = Role::Host.into();
        let r#type = actor_type.into();
        let rule = Some(Rule { deny: true, who, role, r#type, ..Rule::default() });
        with_token(AddRuleRequest { rule }, Some(ADMIN))
    };
    let mut access = AccessServiceClient::new(node.channel().await);
    access.add_rule(rule("Another")).await.expect("added");
    session.credit(5).await;
    access.add_rule(rule("Counter")).await.expect("added");
    assert_eq!(session.next().await, None, "the session has ended");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revoked_key_ends_the_session_of_its_host_at_once() {
    let node = node_with_auth().await;
    let key = key_for(&node, Role::Host).await;
    let mut session = ScriptedHost::connect_as(node.channel().await, &key).await.expect("welcome");
    let mut keys = AccessServiceClient::new(node.channel().await);
    let request = RevokeApiKeyRequest { name: "role_host".into() };
    keys.revoke_api_key(with_token(request, Some(ADMIN))).await.expect("revoked");
    assert_eq!(session.next().await, None, "the session has ended");
    let error = ScriptedHost::connect_as(node.channel().await, &key).await.expect_err("revoked");
    assert_eq!(error.kind, ErrorKind::Unauthenticated);
}

/// A real OpenID provider, and a token that it issued for `jwt:shop` in the group `support`.
struct Issuer {
    program: Child,
    name: String,
    token: String,
}

impl Issuer {
    fn start() -> Self {
        let folder = root().join("tests/oidc");
        let tools = root().join("tests/scripts/tools.sh");
        succeeds(Command::new(tools).arg("node").arg(&folder));
        let port = callboard_tests::ports::free();
        let mut program = Command::new("node")
            .arg(folder.join("issuer.mjs"))
            .arg(port.to_string())
            .stdout(Stdio::piped())
            .spawn()
            .expect("Node runs");
        let lines = BufReader::new(program.stdout.take().expect("it is piped")).lines();
        let token = lines.map_while(Result::ok).find(|line| line.starts_with("ey"));
        let token = token.expect("the issuer prints a token when it is ready");
        Self { program, name: format!("http://127.0.0.1:{port}"), token }
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        let _ = self.program.kill();
        let _ = self.program.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_of_an_openid_provider_gets_the_permissions_of_its_group() {
    let issuer = tokio::task::spawn_blocking(Issuer::start).await.expect("an issuer");
    let node = LocalNode::start_with(|config| {
        config.access.required = true;
        config.access.admin_key = callboard_server::config::Secret(ADMIN.into());
        config.access.jwt_issuer.clone_from(&issuer.name);
        config.access.jwt_audience = "callboard".into();
    })
    .await;
    let list = async || {
        let mut systems = SystemsServiceClient::new(node.channel().await);
        let request = with_token(ListSystemsRequest {}, Some(&issuer.token));
        systems.list_systems(request).await.map(|listed| listed.into_inner().systems.len())
    };
    let error = list().await.expect_err("no rule is about the group");
    assert_eq!(from_status(&error).kind, ErrorKind::PermissionDenied);
    let who = "group:support".into();
    let rule = Some(Rule { who, role: Role::Viewer.into(), ..Rule::default() });
    let mut access = AccessServiceClient::new(node.channel().await);
    access.add_rule(with_token(AddRuleRequest { rule }, Some(ADMIN))).await.expect("added");
    assert_eq!(list().await.expect("allowed"), 1);
}
