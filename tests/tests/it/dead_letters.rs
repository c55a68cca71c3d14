//! Tests how dead letters are created, listed, retried and dropped on a real node, through the gRPC service and the
//! CLI.

mod rejections;

use std::time::Duration;

use callboard_proto::{
    control::v1::{
        DeadLetter, DropDeadLetterRequest, ListDeadLettersRequest, RetryDeadLetterRequest,
        dead_letters_service_client::DeadLettersServiceClient,
    },
    gateway::v1::InvokeMode,
    host::v1::Turn,
    types::v1::Durability,
};
use callboard_tests::{
    TIMEOUT,
    local::{
        Caller, Definition, LocalNode,
        caller::{call, text},
        flow::{serve_workflows, workflow_type},
        host::{counter, definition},
    },
};
use callboard_transport::status::from_status;
use callboard_types::{CallError, ErrorKind};
use serde_json::json;
use tonic::transport::Channel;

use crate::shell::Shell;

/// A test client for the dead letter service.
#[derive(Clone)]
pub(crate) struct DeadLetterClient(DeadLettersServiceClient<Channel>);

// === impl DeadLetterClient ===

impl DeadLetterClient {
    pub(crate) fn at(channel: Channel) -> Self {
        Self(DeadLettersServiceClient::new(channel))
    }

    async fn list(&self) -> Vec<DeadLetter> {
        let page = self
            .0
            .clone()
            .list_dead_letters(ListDeadLettersRequest { page_size: 1_000, ..Default::default() })
            .await;
        page.expect("listed").into_inner().letters
    }

    /// Waits until there are exactly `count` dead letters, and returns them sorted by action.
    pub(crate) async fn until(&self, count: usize) -> Vec<DeadLetter> {
        let waited = tokio::time::timeout(TIMEOUT, async {
            loop {
                let mut letters = self.list().await;
                if letters.len() == count {
                    letters.sort_by(|a, b| a.action.cmp(&b.action));
                    return letters;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        });
        waited.await.expect("undeliverable calls become dead letters")
    }

    async fn retry(&self, id: &str) -> Result<(), CallError> {
        let request = RetryDeadLetterRequest { id: id.to_owned() };
        let answer = self.0.clone().retry_dead_letter(request).await;
        answer.map(drop).map_err(|status| from_status(&status))
    }

    async fn drop_dead_letter(&self, id: &str) -> Result<(), CallError> {
        let request = DropDeadLetterRequest { id: id.to_owned() };
        let answer = self.0.clone().drop_dead_letter(request).await;
        answer.map(drop).map_err(|status| from_status(&status))
    }
}

/// Makes the actor `Log/source` send the one-way calls that `what` describes.
async fn tell(caller: &Caller, what: &str) {
    caller.invoke(call("Log", "source", "tell", what)).await.expect("told");
}

/// Returns the definition of `Log` with one additional action.
fn with_action(name: &str) -> Definition {
    definition("Log", Durability::Durable, &["note", "tell", "pipe", "forward", "read?", name])
}

fn reason(letter: &DeadLetter) -> &str {
    letter.error.as_ref().map_or("", |error| &error.reason)
}

fn kind(refused: Result<(), CallError>) -> ErrorKind {
    refused.expect_err("it is refused").kind
}

#[tokio::test]
async fn a_dead_letter_runs_once_after_its_action_is_added_however_often_it_is_retried() {
    let mut node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let caller = node.caller().await;
    tell(&caller, "Log/target/0+deaf").await;
    tell(&caller, "Log/target/0+dumb").await;
    let letters = DeadLetterClient::at(node.channel().await).until(2).await;
    for (letter, action) in letters.iter().zip(["deaf", "dumb"]) {
        assert_eq!((reason(letter), letter.action.as_str()), ("UNKNOWN_ACTION", action));
        assert_eq!(letter.source.as_ref().map(|id| id.key.as_str()), Some("source"));
        assert_eq!(letter.target.as_ref().map(|id| id.key.as_str()), Some("target"));
        assert_eq!(
            letter.payload.as_ref().map(|payload| payload.data.clone()),
            Some("told".into())
        );
        assert!(letter.attempts > 1, "a host that has the action may still come");
        assert!(!letter.request_id.is_empty());
        assert!(0 < letter.created_at_ms && letter.created_at_ms <= letter.died_at_ms);
    }
    let retried = &letters[0].id;
    let dropped = &letters[1].id;

    node.restart().await;
    let letters_now = DeadLetterClient::at(node.channel().await);
    let caller = node.caller().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    assert_eq!(kind(letters_now.retry(retried).await), ErrorKind::UnknownAction);
    assert_eq!(letters_now.until(2).await, letters, "an undeliverable dead letter is kept");

    serve_workflows(node.host(with_action("deaf")).await);
    let both = tokio::join!(letters_now.retry(retried), letters_now.retry(retried));
    for error in [both.0, both.1].into_iter().filter_map(Result::err) {
        assert_eq!(error.kind, ErrorKind::UnknownDeadLetter, "the other one was first");
    }
    assert_eq!(letters_now.list().await.len(), 1, "it has left the list");
    assert_eq!(kind(letters_now.retry(retried).await), ErrorKind::UnknownDeadLetter);
    assert_eq!(kind(letters_now.drop_dead_letter(retried).await), ErrorKind::UnknownDeadLetter);
    // Accepted calls run in order, so this reply includes the effect of the retried dead letter.
    let noted = caller.invoke(call("Log", "target", "note", "then")).await.expect("noted");
    assert_eq!(text(&noted), "told,then,");

    letters_now.drop_dead_letter(dropped).await.expect("dropped");
    assert_eq!(kind(letters_now.drop_dead_letter(dropped).await), ErrorKind::UnknownDeadLetter);
    assert_eq!(kind(letters_now.retry(dropped).await), ErrorKind::UnknownDeadLetter);
    assert_eq!(letters_now.list().await, []);
}

#[tokio::test]
async fn a_delivery_that_crashes_hosts_becomes_a_dead_letter_and_can_be_retried() {
    let node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let caller = node.caller().await;
    let frail = || workflow_type("Frail", Durability::Durable);
    for attempt in 1..=3 {
        let mut host = node.host(frail()).await;
        if attempt == 1 {
            tell(&caller, "Frail/target/7..8").await;
        }
        let turn = host.turn().await;
        assert_eq!((turn.action.as_str(), turn.attempt), ("note", attempt));
    }
    let letters = DeadLetterClient::at(node.channel().await);
    let letter = letters.until(1).await.remove(0);
    assert_eq!(reason(&letter), "TURN_CRASHED_HOST");

    serve_workflows(node.host(frail()).await);
    letters.retry(&letter.id).await.expect("accepted");
    assert_eq!(letters.list().await, []);
    let noted = caller.invoke(call("Frail", "target", "note", "then")).await.expect("noted");
    assert_eq!(text(&noted), "7,then,", "the retry does not inherit the crash count");
}

#[tokio::test]
async fn an_accepted_call_that_crashes_hosts_becomes_a_dead_letter_and_can_be_retried() {
    let mut node = LocalNode::start().await;
    let frail = || workflow_type("Frail", Durability::Durable);
    let mut poison = call("Frail", "target", "note", "7");
    poison.mode = InvokeMode::Async as i32;
    for attempt in 1..=3 {
        let mut host = node.host(frail()).await;
        if attempt == 1 {
            node.caller().await.invoke(poison.clone()).await.expect("accepted");
        }
        let turn = host.turn().await;
        assert_eq!((turn.action.as_str(), turn.attempt), ("note", attempt));
    }
    let letter = DeadLetterClient::at(node.channel().await).until(1).await.remove(0);
    assert_eq!((reason(&letter), letter.attempts), ("TURN_CRASHED_HOST", 3));
    assert_eq!(letter.request_id, poison.request_id);
    for actor in [&letter.source, &letter.target] {
        assert_eq!(actor.as_ref().map(|id| id.key.as_str()), Some("target"));
    }

    node.restart().await;
    let letters = DeadLetterClient::at(node.channel().await);
    let caller = node.caller().await;
    let stored = letters.list().await;
    assert_eq!(
        stored.first(),
        Some(&letter),
        "the dead letter was committed with the call's outcome"
    );
    serve_workflows(node.host(frail()).await);
    poison.mode = InvokeMode::Sync as i32;
    let stored = caller.invoke(poison).await.expect_err("the stored outcome is the error");
    assert_eq!(stored.kind, ErrorKind::TurnCrashedHost);
    letters.retry(&letter.id).await.expect("accepted");
    assert_eq!(letters.list().await, []);
    let noted = caller.invoke(call("Frail", "target", "note", "then")).await.expect("noted");
    assert_eq!(text(&noted), "7,then,");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_command_line_lists_retries_and_drops() {
    let shell = Shell::start();
    serve_workflows(shell.host(workflow_type("Log", Durability::Durable)).await);
    let caller = Caller::new(shell.channel().await);
    tell(&caller, "Late/kept/5..6").await;
    tell(&caller, "Late/wrong/7..8").await;
    DeadLetterClient::at(shell.channel().await).until(2).await;

    let list = shell.json(&["dead-letters", "list"]);
    assert_eq!((&list["kind"], &list["truncated"]), (&json!("DeadLetterList"), &json!(false)));
    let letters = list["items"].as_array().expect("a list");
    for letter in letters {
        assert_eq!((&letter["source"], &letter["action"]), (&json!("Log/source"), &json!("note")));
        assert_eq!(letter["reason"], "UNKNOWN_TYPE");
        assert!(letter["attempts"].as_u64() > Some(1), "a type may be on its way: {letter}");
    }
    let id = |target: &str| {
        let found = letters.iter().find(|letter| letter["target"] == target);
        found.and_then(|letter| letter["id"].as_str()).expect("a letter").to_owned()
    };
    let kept = id("Late/kept");
    let wrong = id("Late/wrong");
    let (_, table, _) = shell.run(&["dead-letters", "list"]);
    assert!(table.contains("UNKNOWN_TYPE") && table.contains(&kept), "{table}");
    let (_, names, _) = shell.run(&["dead-letters", "list", "-o", "name"]);
    let mut both = [kept.as_str(), wrong.as_str()];
    both.sort_unstable();
    assert_eq!(names.lines().collect::<Vec<_>>(), both, "the oldest first");
    let page = ["dead-letters", "list", "--limit", "1"];
    assert_eq!(shell.json(&page)["truncated"], true);
    let next = shell.json(&[&page[..], &["--after", both[0]]].concat());
    assert_eq!(next["items"][0]["id"], both[1]);
    assert_eq!(shell.json(&["dead-letters", "list", "--target", "Log"])["items"], json!([]));

    let unknown = (Some(3), "UNKNOWN_TYPE".to_owned());
    assert_eq!(shell.fails(&["dead-letters", "list", "--source", "Late"]), unknown);
    assert_eq!(shell.fails(&["dead-letters", "retry", &kept]), unknown);
    shell
        .host(definition("Late", Durability::Durable, &["note"]))
        .await
        .answer_all(|turn, state| counter(&as_add(turn), state));
    let (exit, stdout, stderr) = shell.run(&["dead-letters", "retry", &kept]);
    assert_eq!((exit, stdout.as_str()), (Some(0), ""), "{stderr}");
    assert!(stderr.contains(&kept), "{stderr}");
    let sum = shell.json(&["invoke", "Late/kept", "note", "-d", "10"]);
    assert_eq!(sum["reply"], 15, "it ran, once");
    let (exit, _, stderr) = shell.run(&["dead-letters", "drop", &wrong]);
    assert_eq!(exit, Some(0), "{stderr}");
    for arguments in [["retry", &kept], ["drop", &kept], ["retry", &wrong], ["drop", &wrong]] {
        let gone = (Some(3), "UNKNOWN_DEAD_LETTER".to_owned());
        assert_eq!(shell.fails(&[&["dead-letters"], &arguments[..]].concat()), gone);
    }
    assert_eq!(shell.json(&["dead-letters", "list"])["items"], json!([]));
    let sum = shell.json(&["invoke", "Late/wrong", "note", "-d", "10"]);
    assert_eq!(sum["reply"], 10, "what was dropped is never delivered");
}

/// Converts a turn to an `add` turn, so that the `counter` handler can serve `note`.
fn as_add(turn: &Turn) -> Turn {
    Turn { action: "add".to_owned(), ..turn.clone() }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_listed_retried_and_dropped_in_bulk_by_filter() {
    let shell = Shell::start();
    serve_workflows(shell.host(workflow_type("Log", Durability::Durable)).await);
    let caller = Caller::new(shell.channel().await);
    // Create more dead letters than fit in one batch. Each call targets a different actor, so that they fail
    // concurrently.
    for key in 0..130 {
        tell(&caller, &format!("Late/{key}/5..6")).await;
    }
    for target in ["Never/1/5..6", "Never/2/5..6", "Wrong/1/5..6"] {
        tell(&caller, target).await;
    }
    DeadLetterClient::at(shell.channel().await).until(133).await;
    let count = |filter: &[&str]| {
        let list = shell.json(&[&["dead-letters", "list", "--limit", "200"], filter].concat());
        list["items"].as_array().expect("a list").len()
    };
    assert_eq!(count(&["--target", "Never", "--reason", "unknown_type", "--since", "1h"]), 2);
    assert_eq!([count(&["--action", "other"]), count(&["--older-than", "1h"])], [0, 0]);
    let rare = shell.json(&["dead-letters", "list", "--target", "Wrong", "--limit", "1"]);
    assert_eq!(rare["items"][0]["target"], "Wrong/1");

    for unconfirmed in [&["--target", "Wrong"][..], &["--source", "", "--yes"], &["--yes"]] {
        let (exit, _, stderr) = shell.run(&[&["dead-letters", "drop"], unconfirmed].concat());
        assert_eq!(exit, Some(2), "{stderr}");
    }
    assert_eq!(shell.json(&["dead-letters", "drop", "--target", "Wrong", "--yes"])["dropped"], 1);

    let late = shell.host(definition("Late", Durability::Durable, &["note"])).await;
    late.answer_all(|turn, state| counter(&as_add(turn), state));
    let (exit, stdout, stderr) = shell.run(&["dead-letters", "retry", "--all", "-o", "json"]);
    let summary: serde_json::Value = serde_json::from_str(&stdout).expect("JSON");
    assert_eq!((exit, &summary["retried"], &summary["failed"]), (Some(1), &json!(130), &json!(2)));
    assert!(stderr.contains("UNKNOWN_TYPE"), "{stderr}");
    assert_eq!([count(&[]), count(&["--target", "Never"])], [2, 2]);
    assert_eq!(shell.json(&["invoke", "Late/129", "note", "-d", "10"])["reply"], 15);
}

#[tokio::test]
async fn a_crash_in_a_pipe_blocks_no_later_pipe_and_its_dead_letter_can_be_retried() {
    let node = LocalNode::start().await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    let mut till = node.host(definition("Till", Durability::Durable, &["note"])).await;
    let caller = node.caller().await;
    let buy = || caller.invoke(call("Log", "cart", "pipe", "Till/1/note"));
    let (failed, ()) = tokio::join!(buy(), async {
        let turn = till.turn().await;
        crate::insight::crash(&till, &turn, "the bank is down", "").await;
    });
    assert!(failed.expect_err("the caller gets the error").is_crash());
    till.answer_all(|_, state| {
        let runs = format!("{}x", state.unwrap_or_default());
        (runs.clone(), Some(runs))
    });
    assert_eq!(text(&buy().await.expect("it runs at once")), "x");
    let letters = DeadLetterClient::at(node.channel().await);
    letters.retry(&letters.until(1).await[0].id).await.expect("accepted");
    assert_eq!(text(&buy().await.expect("it runs")), "xxx");
}
