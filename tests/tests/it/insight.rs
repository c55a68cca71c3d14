//! Tests the observability features through the API and the CLI: stuck actors, failures, statistics and live traces.

mod actors;
mod cluster;
mod play;
mod tells;
mod trace;

use std::time::Duration;

use callboard_proto::{
    control::v1::{
        ActorFilter, CreateApiKeyRequest, GetActivityRequest, ListActorsRequest,
        ListFailuresRequest, Role, Rule, TraceTurnsRequest,
        access_service_client::AccessServiceClient, actors_service_client::ActorsServiceClient,
        insight_service_client::InsightServiceClient,
    },
    gateway::v1::{InvokeRequest, gateway_service_client::GatewayServiceClient},
    host::v1::{Turn, TurnResult, host_frame, turn_result::Outcome},
    types::v1::{CallError, Durability},
};
use callboard_tests::local::{
    Caller, Definition, LocalNode, ScriptedHost,
    caller::call,
    host::{counter, definition},
};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Code;

use crate::{
    access::{ADMIN, node_with_auth, with_token},
    shell::Shell,
};

/// The timeout for waits in these tests. It is generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(120);

fn counters() -> Definition {
    definition("Counter", Durability::Durable, &["add", "total?"])
}

/// Returns an `add` call whose timeout is longer than any test.
fn add(key: &str, amount: &str) -> InvokeRequest {
    InvokeRequest { timeout_ms: 300_000, ..call("Counter", key, "add", amount) }
}

/// Polls until the closure returns a value, and panics on timeout.
pub(crate) async fn until<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let found = async {
        loop {
            match poll().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, found)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting until {what}"))
}

/// Completes a turn with the result that a host sends when the action throws an exception.
pub(crate) async fn crash(host: &ScriptedHost, turn: &Turn, message: &str, stack_trace: &str) {
    let error = CallError {
        code: 2,
        reason: "ACTION_ERROR".into(),
        message: message.into(),
        from_actor: true,
        crashed: true,
        ..CallError::default()
    };
    let outcome = Some(Outcome::Error(error));
    let stack_trace = stack_trace.to_owned();
    let result =
        TurnResult { turn_id: turn.turn_id, outcome, stack_trace, ..TurnResult::default() };
    host.send(vec![host_frame::Frame::Result(result)]).await;
}

pub(crate) async fn get(address: std::net::SocketAddr, path: &str, headers: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(address).await.expect("it listens");
    let request =
        format!("GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.expect("sent");
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.expect("an answer");
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_error_in_a_host_is_found_with_its_stack_trace_which_no_caller_sees() {
    let shell = Shell::start();
    let mut host = shell.host(counters()).await;
    let caller = Caller::new(shell.channel().await);
    let stack = format!("Oops: \u{1b}[2Jno money\n\tat add (bank.ts:7)\n{}", "é".repeat(9_000));
    let (result, ()) = tokio::join!(caller.invoke(add("u\u{202e}1", "1")), async {
        let turn = host.turn().await;
        crash(&host, &turn, "no money", &stack).await;
    });
    assert!(!format!("{:?}", result.expect_err("it failed")).contains("bank.ts"));

    let top = shell.json(&["top", "--every", "1ms"]);
    let action = &top["actions"][0];
    assert_eq!((&action["action"], &action["failures"]), (&"add".into(), &1.into()), "{top}");
    assert_eq!((&top["types"][0]["active"], &top["types"][0]["sessions"]), (&1.into(), &1.into()));
    assert_eq!(shell.run(&["top", "--every", "1ms", "-o", "name"]).1, "Counter\n");
    let failure = &shell.json(&["failures", "Counter"])["items"][0];
    assert_eq!(
        (&failure["key"], &failure["host"]["sdk"].is_string()),
        (&"u\u{202e}1".into(), &true)
    );
    let kept = failure["error"]["stackTrace"].as_str().expect("it has one");
    assert!(stack.starts_with(kept) && (8_190..=8_192).contains(&kept.len()), "{}", kept.len());
    let (_, shown, _) = shell.run(&["failures"]);
    assert!(shown.contains("\n        at add (bank.ts:7)\n"), "{shown}");
    assert!(!shown.contains(['\u{1b}', '\u{202e}']), "control characters are escaped: {shown:?}");
    let failing = shell.json(&["actors", "list", "--failing"]);
    assert_eq!(failing["items"][0]["trouble"]["message"], "no money", "{failing}");
    assert_eq!(shell.fails(&["failures", "Counter/other"]).1, "UNKNOWN_ACTOR");
    assert_eq!(shell.fails(&["failures", "--system", "Default"]).1, "UNKNOWN_SYSTEM");
    let (exit, _, output) = shell.run(&["trace", "Counter", "--action", "ad", "--for", "1ms"]);
    assert!(exit == Some(0) && output.contains("it has add, total"), "{output}");
    let mut invoke = shell.command(&["invoke", "Counter/a", "add"]);
    let invoke = invoke.stderr(std::process::Stdio::piped()).spawn().expect("it runs");
    let turn = host.turn().await;
    crash(&host, &turn, "\u{1b}]0;title\u{7}\rno", "").await;
    let output =
        String::from_utf8(invoke.wait_with_output().expect("it ends").stderr).expect("text");
    assert!(output.contains("title") && !output.contains(['\u{1b}', '\u{7}', '\r']), "{output:?}");
    assert_eq!(shell.fails(&["failures", "Countr"]), (Some(3), "UNKNOWN_TYPE".to_owned()));
}

#[tokio::test]
async fn a_turn_that_times_out_and_one_that_loses_its_host_are_failures_too() {
    let node = LocalNode::start().await;
    let mut slow =
        node.host(Definition { name: "Slow".into(), turn_timeout_ms: 100, ..counters() }).await;
    let mut leaving = node.host(Definition { turn_timeout_ms: 300_000, ..counters() }).await;
    let mut stream = node.caller().await.stream().await;
    let long_call = InvokeRequest { timeout_ms: 300_000, ..call("Slow", "s", "add", "1") };
    stream.send(vec![(1, long_call), (2, add("c", "1"))]).await;
    slow.turn().await;
    leaving.turn().await;
    leaving.close().await;
    let mut insight = InsightServiceClient::new(node.channel().await);
    for (name, reason) in [("Slow", "TURN_TIMED_OUT"), ("Counter", "HOST_LOST")] {
        let request = ListFailuresRequest { r#type: name.into(), ..ListFailuresRequest::default() };
        let oldest = until(reason, async || {
            insight
                .list_failures(request.clone())
                .await
                .expect("listed")
                .into_inner()
                .failures
                .pop()
        });
        let oldest = oldest.await;
        assert_eq!((oldest.error.expect("it failed").reason.as_str(), oldest.attempt), (reason, 1));
        assert!(oldest.host.is_some());
    }
    assert_eq!(stream.reply().await.1.expect_err("given up").reason(), "TURN_CRASHED_HOST");
    let only = ActorFilter::Failing.into();
    let request = ListActorsRequest { r#type: "Slow".into(), only, ..ListActorsRequest::default() };
    let failing = ActorsServiceClient::new(node.channel().await).list_actors(request).await;
    assert_eq!(failing.expect("listed").into_inner().actors.len(), 1);
    let request = ListFailuresRequest { r#type: "Slow".into(), ..ListFailuresRequest::default() };
    let attempts = insight.list_failures(request).await.expect("listed").into_inner().failures;
    let pause = attempts[0].arrived_at_micros - attempts[1].arrived_at_micros;
    assert!(
        pause > 2_000_000,
        "the backoff before the last attempt must not count as queue time: {attempts:?}"
    );
}

#[tokio::test]
async fn metrics_name_types_actions_and_reasons() {
    let node = LocalNode::start().await;
    let mut host = node.host(counters()).await;
    let caller = node.caller().await;
    let (_, ()) = tokio::join!(caller.invoke(add("a", "1")), async {
        let turn = host.turn().await;
        host.fail(&turn, "SAYS \"NO\"\n").await;
    });
    host.answer_all(counter);
    caller.invoke(add("b", "1")).await.expect("added");
    caller.invoke(call("Counter", "b", "total", "")).await.expect("read");
    let text = get(node.node().admin_address(), "/metrics", "").await;
    let labels = r#"system="default",type="Counter""#;
    for line in [
        format!(r#"callboard_turn_wait_seconds_count{{{labels},action="add"}} 2"#),
        format!(r#"callboard_turn_host_seconds_bucket{{{labels},action="total",le="+Inf"}} 1"#),
        format!(r#"callboard_turn_commit_seconds_count{{{labels},action="add"}} 2"#),
        format!(
            r#"callboard_turn_failures_total{{{labels},action="add",reason="SAYS \"NO\"\n"}} 1"#
        ),
        format!("callboard_type_actors_active{{{labels}}} 2"),
    ] {
        assert!(text.lines().any(|output| output == line), "{line}\n{text}");
    }
    assert!(!text.contains(&format!(r#"commit_seconds_count{{{labels},action="total"}}"#)));
}

#[tokio::test]
async fn the_console_is_served_without_a_key_and_only_to_browsers_at_the_root() {
    let node = node_with_auth().await;
    let page = get(node.address(), "/console/", "Sec-Fetch-Site: cross-site\r\n").await;
    assert!(page.starts_with("HTTP/1.1 200") && page.contains("frame-ancestors 'none'"), "{page}");
    let tag = page.lines().find_map(|line| line.strip_prefix("etag: ")).expect("it has a tag");
    let again = get(node.address(), "/console/", &format!("If-None-Match: {tag}\r\n")).await;
    assert!(again.starts_with("HTTP/1.1 304"), "{again}");
    let script = get(node.address(), "/console/app.js", "Accept-Encoding: br, gzip\r\n").await;
    assert!(script.contains("content-encoding: gzip"));
    let moved = get(node.address(), "/", "Accept: text/html\r\n").await;
    assert!(moved.contains("location: console/\r\n"), "{moved}");
    for path in ["/", "/console/../Cargo.toml"] {
        assert!(get(node.address(), path, "").await.starts_with("HTTP/1.1 401"), "{path}");
    }
}

#[tokio::test]
async fn a_viewer_of_some_keys_learns_nothing_of_the_others() {
    let node = node_with_auth().await;
    let rule = Rule {
        role: Role::Viewer.into(),
        system: "default".into(),
        key: "mine*".into(),
        ..Rule::default()
    };
    let request = CreateApiKeyRequest { name: "me".into(), lasts_ms: 0, rules: vec![rule] };
    let mut keys = AccessServiceClient::new(node.channel().await);
    let key = keys.create_api_key(with_token(request, Some(ADMIN))).await.expect("made");
    let key = key.into_inner().secret;
    let mut host = ScriptedHost::connect_as(node.channel().await, ADMIN).await.expect("welcome");
    host.register("default", vec![counters()]).await.expect("registered");
    let mut gateway = GatewayServiceClient::new(node.channel().await);
    for actor in ["mine", "theirs"] {
        let (_, ()) =
            tokio::join!(gateway.invoke(with_token(add(actor, "1"), Some(ADMIN))), async {
                let turn = host.turn().await;
                crash(&host, &turn, actor, "").await;
            });
    }
    let mut insight = InsightServiceClient::new(node.channel().await);
    let failures =
        insight.list_failures(with_token(ListFailuresRequest::default(), Some(&key))).await;
    let failures = failures.expect("listed").into_inner().failures;
    let keys: Vec<_> = failures.into_iter().filter_map(|turn| Some(turn.actor?.key)).collect();
    assert_eq!(keys, ["mine"]);
    let counted = insight.get_activity(with_token(GetActivityRequest::default(), Some(&key))).await;
    assert_eq!(counted.expect("counted").into_inner().types, []);
    for (actor, code) in [
        ("", Some(Code::PermissionDenied)),
        ("theirs", Some(Code::PermissionDenied)),
        ("mine", None),
    ] {
        let request =
            TraceTurnsRequest { r#type: "Counter".into(), key: actor.into(), ..Default::default() };
        let begun = insight.trace_turns(with_token(request, Some(&key))).await;
        assert_eq!(begun.err().map(|status| status.code()), code, "{actor}");
    }
}
