//! Tests `callboard keys` and `callboard access` against a node in a separate process.

use std::{process::Command, sync::Arc};

use callboard_proto::types::v1::Durability;
use callboard_tests::local::host::definition;
use callboard_types::{
    Access, Caller, Permission, Target,
    access::{KEY, Principal},
};
use serde_json::{Value, json};

use crate::{node, node::Node, shell::Shell};

const EXPLAIN: [&str; 6] = ["access", "explain", "key:web", "invoke", "Bank/1", "withdraw"];

#[test]
fn a_key_is_shown_once_and_stays_valid_across_restarts_until_it_is_revoked() {
    let mut shell = Shell::start();
    let create = ["keys", "create", "web", "--role", "caller", "--on", "Bank", "--expires", "90d"];
    let (exit, secret, stderr) = shell.run(&[&create[..], &["-o", "name"]].concat());
    assert_eq!(exit, Some(0), "{stderr}");
    let secret = secret.strip_suffix('\n').expect("one line");
    assert!(secret.starts_with("cb_") && !secret.contains(char::is_whitespace), "{secret}");
    assert!(stderr.contains("once") && !stderr.contains(secret), "{stderr}");
    shell.stderr_of(&["access", "deny", "key:*", "caller", "Bank/vip-*", "--action", "withdraw"]);

    let look = |shell: &Shell| {
        [&["keys", "list"][..], &["access", "rules"], &EXPLAIN].map(|command| shell.json(command))
    };
    let before = look(&shell);
    let [keys, rules, decision] = &before;
    let days = keys["items"][0]["expiresAtMs"].as_i64().expect("a time")
        - keys["items"][0]["createdAtMs"].as_i64().expect("a time");
    assert_eq!((&keys["items"][0]["name"], days), (&json!("web"), 90 * 86_400_000));
    assert!(!keys.to_string().contains(secret), "it is shown once");
    assert_eq!(rules["items"].as_array().map(Vec::len), Some(2), "{rules}");
    assert_eq!((&decision["allowed"], &decision["rule"]["type"]), (&json!(true), &json!("Bank")));
    shell.restart();
    assert_eq!(look(&shell), before);

    let vip = shell.json(&["access", "explain", "key:web", "invoke", "Bank/vip-1", "withdraw"]);
    assert_eq!((&vip["allowed"], &vip["rule"]["effect"]), (&json!(false), &json!("deny")));
    shell.stderr_of(&["keys", "revoke", "web"]);
    let decision = shell.json(&EXPLAIN);
    assert_eq!((&decision["allowed"], &decision["rule"]), (&json!(false), &Value::Null));
    assert_eq!(shell.json(&["keys", "list"])["items"], json!([]));
    assert_eq!(shell.fails(&["keys", "revoke", "web"]), (Some(3), "UNKNOWN_ACCESS".into()));
}

/// Runs a `callboard` command line through `sh`.
#[track_caller]
fn run_in_shell(node: &Node, command: &str) {
    let line = format!("{} {command}", node::callboard().display());
    let mut shell = Command::new("sh");
    node::succeeds(shell.args(["-c", &line]).env("CALLBOARD_SERVER", node.address()));
}

#[test]
fn the_suggested_rule_grants_access_and_can_be_removed_by_its_listed_name() {
    let node = Node::start();
    let principal = Principal { name: format!("{KEY}web"), ..Principal::default() };
    let web = Caller::Known(Arc::new(principal));
    let targets = [
        (Target::actor("shop", "Bank", "to \"$HOME\"").action("withdraw"), Permission::Call),
        (Target::keys("shop", "Bank", "eu/"), Permission::View),
        (Target::system("default"), Permission::Host),
        (Target::CLUSTER, Permission::Admin),
    ];
    let rules = || {
        let output = node.callboard(&["access", "rules", "-o", "name"]);
        let rules = String::from_utf8(output.stdout).expect("text");
        rules.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    for (target, permission) in targets {
        let refusal = Access::default().check(&web, permission, &target).expect_err("no rule");
        let (_, advice) = refusal.message.split_once(": callboard ").expect("it has a command");
        run_in_shell(&node, advice);
        let made = rules();
        assert_eq!(made.len(), 1, "{made:?}");
        let output = node.callboard(&["access", "rules", "-o", "jsonl"]);
        let rule: Value = serde_json::from_slice(&output.stdout).expect("one rule");
        assert_allows(&rule, &web, permission, &target);
        run_in_shell(&node, &format!("access remove {}", made[0]));
        assert_eq!(rules(), [""; 0]);
    }
}

/// Asserts that a rule, given as the CLI's JSON output, grants the permission.
#[track_caller]
fn assert_allows(rule: &Value, caller: &Caller, permission: Permission, target: &Target<'_>) {
    use callboard_types::access::{Effect, Role, Rule};
    let text = |name: &str| rule[name].as_str().expect("text");
    let role = Role::named(text("role")).expect("a role");
    let on = ["system", "type", "key", "action"].map(text);
    let rule = Rule::parse(Effect::Allow, text("who"), role, on).expect("a rule");
    let access = Access::new(Vec::new(), vec![rule]);
    assert!(access.decide(caller, permission, target).allowed, "{target}");
}

#[test]
fn a_node_without_authentication_reports_no_principal() {
    let shell = Shell::start();
    assert_eq!(shell.json(&["access", "whoami"])["principal"], "");
    assert_eq!(shell.run(&["access", "explain", "key:*", "view"]).0, Some(1));
    assert_eq!(shell.run(&["access", "explain", "key:a", "view", "Bank", "get"]).0, Some(2));
    let never = ["keys", "create", "web", "--role", "caller", "--expires", "0s"];
    assert_eq!(shell.run(&never).0, Some(2));
}

#[test]
fn removing_the_last_admin_prints_a_warning() {
    let shell = Shell::start();
    let warns =
        |line: &str| shell.stderr_of(&line.split(' ').collect::<Vec<_>>()).contains("last admin");
    for name in ["ann", "bob"] {
        shell.json(&["keys", "create", name, "--role", "admin", "--everywhere"]);
    }
    shell.json(&["keys", "create", "tenant", "--role", "admin", "--system", "shop"]);
    assert!(!warns("keys revoke ann"), "bob is left");
    assert!(warns("access deny key:* admin --everywhere"));
    assert!(!warns("access remove deny key:* admin --everywhere"));
    assert!(warns("keys revoke bob"), "the admin of one system cannot change rules");
    assert!(!warns("keys revoke tenant"));
    assert!(!warns("access allow group:ops admin --everywhere"));
    assert!(warns("access remove allow group:ops admin --everywhere"));
}

#[test]
fn a_rule_with_a_misspelt_name_gets_a_warning_or_an_error() {
    let shell = Shell::start();
    shell.json(&["keys", "create", "web", "--role", "caller"]);
    let allow = |who| ["access", "allow", who, "viewer"];
    assert!(shell.stderr_of(&allow("key:wbe")).contains("warning: there is no API key \"wbe\""));
    for who in ["key:web", "key:app-*", "jwt:ann"] {
        assert!(!shell.stderr_of(&allow(who)).contains("warning"), "{who}");
    }
    assert_eq!(shell.fails(&allow("kye:web")).1, "INVALID_ARGUMENT");
}

#[test]
fn denying_an_action_or_key_of_every_type_warns_that_it_denies_channels_too() {
    let shell = Shell::start();
    let warns = |line: &str| {
        let words: Vec<_> = ["access"].into_iter().chain(line.split(' ')).collect();
        shell.stderr_of(&words).contains("also denies every channel")
    };
    assert!(warns("deny jwt:* caller --action refund"));
    assert!(warns("deny jwt:* caller */vip-*"));
    assert!(!warns("deny jwt:* caller Order --action refund"));
    assert!(!warns("deny jwt:* scheduler --action refund"));
    assert!(!warns("deny jwt:eve caller"));
    assert!(!warns("allow jwt:* caller --action pay"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn explain_names_an_internal_action_and_a_placeholder_without_a_usable_value() {
    let shell = Shell::start();
    let mut order = definition("Order", Durability::Durable, &["close", "pay"]);
    order.actions[0].internal = true;
    let _host = shell.host(order).await;
    shell.stderr_of(&["access", "allow", "jwt:*", "caller", "Order/{claim:org}-*"]);
    let explain = |action, claims: &[&str]| {
        let question = ["access", "explain", "jwt:ann", "invoke", "Order/eu-7-1", action];
        let answer = shell.json(&[&question[..], claims].concat());
        (answer["allowed"] == true, answer["cause"].as_str().unwrap_or_default().to_owned())
    };
    assert_eq!(explain("pay", &["--claim", "org=eu"]), (true, String::new()));
    assert_eq!(explain("pay", &["--claim", "org=us"]), (false, String::new()));
    let cases: [(_, &[&str], _); 3] = [
        ("close", &["--claim", "org=eu"], "close is internal"),
        ("pay", &[], "no value for {claim:org}"),
        ("pay", &["--claim", "org=eu-7"], "contains the separator '-'"),
    ];
    for (action, claims, expected) in cases {
        let (allowed, cause) = explain(action, claims);
        assert!(!allowed && cause.contains(expected), "{cause}");
    }
    let question =
        ["access", "explain", "jwt:ann", "invoke", "Order/eu-1", "close", "--claim", "org=eu"];
    assert_eq!(shell.json(&question)["rule"]["type"], "Order", "the matching rule is named");
}
