//! Tests API keys and access rules through the gRPC service that manages them.

use callboard_proto::{
    control::v1::{
        AddRuleRequest, CreateApiKeyRequest, CreateApiKeyResponse, ExplainAccessRequest,
        ExplainAccessResponse, GetIdentityRequest, ListApiKeysRequest, ListRulesRequest,
        RemoveRuleRequest, RevokeApiKeyRequest, Role, Rule, access_service_server::AccessService,
    },
    options::v1::Permission,
};
use callboard_transport::{
    auth::{AuthContext, api_key::hash_of},
    status::from_status,
};
use callboard_types::{CallError, Caller, ErrorKind, TypeDefinition};
use tonic::{Request, Response, Status};

use super::fixture::{Node, cluster, long_timeouts};
use crate::grpc::{access::AccessControl, trusted};

fn service(node: &Node) -> AccessControl {
    AccessControl::new(node.handle.clone())
}

fn into_result<T>(answer: Result<Response<T>, Status>) -> Result<T, CallError> {
    answer.map(Response::into_inner).map_err(|status| from_status(&status))
}

/// Builds a request that is authenticated as `caller`.
fn request_from<T>(node: &Node, caller: &Caller, message: T) -> Request<T> {
    let mut request = Request::new(message);
    let auth = AuthContext::new(
        caller.clone(),
        AuthContext::TRUSTED.needs,
        node.handle.access_rules().clone(),
    );
    request.extensions_mut().insert(auth);
    request
}

fn on_bank(role: Role) -> Rule {
    let system = "shop".to_owned();
    let r#type = "Bank".to_owned();
    Rule { role: role.into(), system, r#type, ..Rule::default() }
}

fn create(node: &Node, name: &str, rules: Vec<Rule>) -> Result<CreateApiKeyResponse, CallError> {
    let request = CreateApiKeyRequest { name: name.into(), lasts_ms: 60_000, rules };
    into_result(node.run(service(node).create_api_key(trusted(request))))
}

fn revoke(node: &Node, name: &str) -> Result<(), CallError> {
    let request = trusted(RevokeApiKeyRequest { name: name.into() });
    into_result(node.run(service(node).revoke_api_key(request))).map(drop)
}

fn names(node: &Node) -> Vec<String> {
    let answer = node.run(service(node).list_api_keys(trusted(ListApiKeysRequest {})));
    into_result(answer).expect("answered").keys.into_iter().map(|key| key.name).collect()
}

fn rules(node: &Node) -> Vec<Rule> {
    let answer = node.run(service(node).list_rules(trusted(ListRulesRequest {})));
    into_result(answer).expect("answered").rules
}

/// Asks the node whether `key:web` may call the action `withdraw` of an actor.
fn may_call(node: &Node, actor_type: &str, key: &str) -> ExplainAccessResponse {
    let request = ExplainAccessRequest {
        principal: "key:web".into(),
        permission: Permission::Call.into(),
        system: "shop".into(),
        r#type: actor_type.into(),
        key: key.into(),
        action: "withdraw".into(),
        ..ExplainAccessRequest::default()
    };
    into_result(node.run(service(node).explain_access(trusted(request)))).expect("answered")
}

fn holder(node: &Node, secret: &str) -> Option<String> {
    node.handle
        .access_rules()
        .get()
        .principal_for_key(&hash_of(secret))
        .map(|holder| holder.name.clone())
}

#[test]
fn a_key_created_or_revoked_on_one_node_takes_effect_on_all() {
    let mut nodes = cluster(3, |_| {});
    let made = create(&nodes[1], "web", vec![on_bank(Role::Caller)]).expect("made");
    for node in &nodes {
        node.view("the key", |_| node.handle.access_rules().get().keys().count() == 1);
        assert_eq!(holder(node, &made.secret).as_deref(), Some("key:web"));
        assert!(may_call(node, "Bank", "7").allowed);
        let other = may_call(node, "Till", "7");
        assert_eq!((other.allowed, other.rule), (false, None));
    }
    let error = create(&nodes[2], "web", vec![]).expect_err("the name is taken");
    assert!(error.message.contains("revoke"), "{error}");

    nodes[0].stop();
    revoke(&nodes[2], "web").expect("revoked by two of three");
    nodes[0].restart();
    for node in &nodes {
        node.view("no key", |_| node.handle.access_rules().get().keys().next().is_none());
        assert_eq!((holder(node, &made.secret), rules(node)), (None, vec![]));
    }
}

#[test]
fn a_key_just_created_on_another_node_can_be_revoked_and_an_unknown_key_is_an_error() {
    let nodes = cluster(3, long_timeouts);
    for round in 0..20 {
        let name = format!("k{round}");
        create(&nodes[round % 3], &name, vec![]).expect("made");
        revoke(&nodes[(round + 1) % 3], &name).expect("it is there");
    }
    assert_eq!(revoke(&nodes[0], "k0").expect_err("none").kind, ErrorKind::UnknownAccess);
}

#[test]
fn keys_and_rules_outlive_a_restart_from_the_log_and_from_a_snapshot() {
    let mut node = Node::bootstrap(|_| {});
    let made = create(&node, "web", vec![on_bank(Role::Caller), on_bank(Role::Viewer)]);
    let made = made.expect("made");
    let key = made.key.expect("set");
    assert_eq!(key.expires_at_ms - key.created_at_ms, 60_000);
    let add = |rule| trusted(AddRuleRequest { rule: Some(rule) });
    let deny = Rule { deny: true, who: "*".into(), key: "vip-*".into(), ..on_bank(Role::Caller) };
    for _ in 0..2 {
        into_result(node.run(service(&node).add_rule(add(deny.clone())))).expect("added");
    }
    for with_snapshot in [false, true] {
        if with_snapshot {
            node.run(node.handle.take_snapshot()).expect("written");
        }
        node.stop();
        node.restart();
        assert_eq!((names(&node), rules(&node).len()), (vec!["web".to_owned()], 3));
        assert_eq!(holder(&node, &made.secret).as_deref(), Some("key:web"));
        let refusal = may_call(&node, "Bank", "vip-1");
        let rule = refusal.rule.expect("a rule decides");
        assert_eq!((refusal.allowed, rule.deny, rule.key.as_str()), (false, true, "vip-*"));
    }
    let remove = || trusted(RemoveRuleRequest { rule: Some(deny.clone()) });
    into_result(node.run(service(&node).remove_rule(remove()))).expect("removed");
    assert!(may_call(&node, "Bank", "vip-1").allowed);
    let error = into_result(node.run(service(&node).remove_rule(remove()))).expect_err("gone");
    assert_eq!(error.kind, ErrorKind::UnknownAccess);
}

#[test]
fn invalid_keys_and_rules_are_rejected_and_not_stored() {
    let node = Node::bootstrap(|_| {});
    let others = Rule { who: "key:job".into(), ..on_bank(Role::Caller) };
    let requests = [
        ("", 0, vec![]),
        ("a b", 0, vec![]),
        ("web", u64::MAX, vec![]),
        ("web", 0, vec![on_bank(Role::Unspecified)]),
        ("web", 0, vec![on_bank(Role::Caller), others]),
        ("web", 0, vec![on_bank(Role::Caller); 65]),
        ("web", 0, vec![Rule { action: "get".into(), ..on_bank(Role::Viewer) }]),
    ];
    for (name, lasts_ms, rules) in requests {
        let request = CreateApiKeyRequest { name: name.into(), lasts_ms, rules };
        let made = node.run(service(&node).create_api_key(trusted(request.clone())));
        let Err(error) = into_result(made) else { panic!("made: {request:?}") };
        assert!(!error.message.contains("cb_"), "{error}");
    }
    let none = node.run(service(&node).add_rule(trusted(AddRuleRequest { rule: None })));
    into_result(none).expect_err("no rule");
    assert_eq!((names(&node), rules(&node)), (vec![], vec![]));
}

#[test]
fn the_only_actor_of_a_type_is_meant_by_its_type_alone() {
    let node = Node::bootstrap(|_| {});
    node.run(node.handle.create_system("shop")).expect("created");
    let mut ledger = TypeDefinition::new("Ledger");
    (ledger.kind, ledger.shards) = (callboard_types::Kind::Named, 1);
    let registered = node.handle.register_types("shop", vec![ledger], bytes::Bytes::new());
    node.run(registered).expect("registered");
    let only = Rule { r#type: "Ledger".into(), key: "Ledger".into(), ..on_bank(Role::Caller) };
    create(&node, "web", vec![only]).expect("made");
    assert!(may_call(&node, "Ledger", "").allowed);
    let question = ExplainAccessRequest {
        principal: "admin-key".into(),
        permission: Permission::Admin.into(),
        ..ExplainAccessRequest::default()
    };
    let answer = into_result(node.run(service(&node).explain_access(trusted(question))));
    assert!(
        answer.expect("answered").allowed,
        "the admin key from the settings has every permission"
    );
}

#[test]
fn get_identity_returns_the_callers_principal() {
    let node = Node::bootstrap(|_| {});
    let ask = |caller: &Caller| {
        let request = request_from(&node, caller, GetIdentityRequest {});
        into_result(node.run(service(&node).get_identity(request))).expect("answered").principal
    };
    assert_eq!(ask(&Caller::Trusted), "");
    assert_eq!(ask(&Caller::anonymous()), "anonymous");
}

#[test]
fn an_admin_of_one_system_cannot_manage_access() {
    let node = Node::bootstrap(|_| {});
    let made = create(&node, "web", vec![on_bank(Role::Admin)]).expect("made");
    let holder = node
        .handle
        .access_rules()
        .get()
        .principal_for_key(&hash_of(&made.secret))
        .expect("it has the key");
    let caller = Caller::Known(holder);
    let denied = |answer: Result<(), Status>| {
        let error = from_status(&answer.expect_err("refused"));
        assert_eq!(error.kind, ErrorKind::PermissionDenied, "{error}");
    };
    let rule = Some(Rule { who: "key:web".into(), ..on_bank(Role::Caller) });
    let name = "job".to_owned();
    let access = service(&node);
    node.run(async {
        let key = CreateApiKeyRequest { name: name.clone(), ..CreateApiKeyRequest::default() };
        denied(access.create_api_key(request_from(&node, &caller, key)).await.map(drop));
        let key = RevokeApiKeyRequest { name };
        denied(access.revoke_api_key(request_from(&node, &caller, key)).await.map(drop));
        denied(
            access
                .list_api_keys(request_from(&node, &caller, ListApiKeysRequest {}))
                .await
                .map(drop),
        );
        denied(
            access.list_rules(request_from(&node, &caller, ListRulesRequest {})).await.map(drop),
        );
        let added = AddRuleRequest { rule: rule.clone() };
        denied(access.add_rule(request_from(&node, &caller, added)).await.map(drop));
        denied(
            access
                .remove_rule(request_from(&node, &caller, RemoveRuleRequest { rule }))
                .await
                .map(drop),
        );
        let question = ExplainAccessRequest::default();
        denied(access.explain_access(request_from(&node, &caller, question)).await.map(drop));
    });
    assert_eq!((names(&node), rules(&node).len()), (vec!["web".to_owned()], 1));
}
