//! A node that is killed under load loses no acknowledged call and applies none twice.
//!
//! This is the short kill test of `make test`, so it needs no privileges. The suites `crash` and `chaos` run for longer
//! and add power cuts, partitions and a history checker.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use callboard_proto::{gateway::v1::InvokeRequest, host::v1::Turn, types::v1::Durability};
use callboard_tests::{
    TIMEOUT,
    local::{
        Caller,
        caller::{call, text},
        host::definition,
    },
};
use futures::future::join_all;
use tokio::sync::watch;

use crate::shell::Shell;

const KILLS: usize = 8;
const CLIENTS: usize = 24;
const LEDGERS: usize = 5;
const REPLIES_BEFORE_A_KILL: usize = 120;

/// `append` adds its request id to the ledger and replies with the position. `entries` replies with the ledger.
fn ledger(turn: &Turn, state: Option<String>) -> (String, Option<String>) {
    let entries = state.unwrap_or_default();
    if turn.action != "append" {
        return (entries, None);
    }
    (entries.lines().count().to_string(), Some(format!("{entries}{}\n", turn.request_id)))
}

fn request(key: &str, action: &str) -> InvokeRequest {
    // Use a long timeout, so that only the kill can make a call fail.
    let timeout_ms = TIMEOUT.as_millis().try_into().expect("it fits");
    InvokeRequest { timeout_ms, ..call("Ledger", key, action, "") }
}

/// One process of the node, from its start to its kill.
struct Incarnation {
    caller: Caller,
    replies: watch::Sender<usize>,
    is_killed: AtomicBool,
}

impl Incarnation {
    async fn join(shell: &Shell) -> Self {
        let ledgers = definition("Ledger", Durability::Durable, &["append", "entries?"]);
        shell.host(ledgers).await.answer_all(ledger);
        let caller = Caller::new(shell.channel().await);
        Self { caller, replies: watch::Sender::new(0), is_killed: AtomicBool::new(false) }
    }

    async fn invoke(&self, request: &InvokeRequest) -> String {
        text(&self.caller.invoke(request.clone()).await.expect("a running node replies"))
    }
}

/// A client with one call in flight.
#[derive(Default)]
struct Client {
    acknowledged: Vec<(InvokeRequest, String)>,
    /// The call that a kill interrupted. It may or may not have been applied.
    in_doubt: Option<InvokeRequest>,
}

impl Client {
    async fn append_until_killed(&mut self, node: &Incarnation, sent: &AtomicUsize) {
        loop {
            let key = (sent.fetch_add(1, Ordering::Relaxed) % LEDGERS).to_string();
            let append = self.in_doubt.take().unwrap_or_else(|| request(&key, "append"));
            match node.caller.invoke(append.clone()).await {
                Ok(reply) => self.acknowledged.push((append, text(&reply))),
                Err(error) => {
                    assert!(node.is_killed.load(Ordering::SeqCst), "before the kill: {error}");
                    self.in_doubt = Some(append);
                    return;
                }
            }
            node.replies.send_modify(|replies| *replies += 1);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_call_is_applied_exactly_once_although_the_node_is_killed_again_and_again() {
    let mut shell = Shell::start();
    let mut clients: Vec<Client> = (0..CLIENTS).map(|_| Client::default()).collect();
    let sent = AtomicUsize::new(0);
    for _ in 0..KILLS {
        let node = Incarnation::join(&shell).await;
        let load = clients.iter_mut().map(|client| client.append_until_killed(&node, &sent));
        let kill = async {
            let mut replies = node.replies.subscribe();
            replies.wait_for(|count| *count >= REPLIES_BEFORE_A_KILL).await.expect("it is open");
            node.is_killed.store(true, Ordering::SeqCst);
            shell.restart();
        };
        tokio::join!(join_all(load), kill);
    }

    let node = Incarnation::join(&shell).await;
    let mut expected: BTreeMap<String, BTreeMap<usize, String>> = BTreeMap::new();
    for mut client in clients {
        let (last, reply) = client.acknowledged.last().expect("every client had a reply");
        assert_eq!(node.invoke(last).await, *reply, "a retry gets the stored reply");
        let in_doubt = client.in_doubt.expect("the last kill interrupted every client");
        client.acknowledged.push((in_doubt.clone(), node.invoke(&in_doubt).await));
        for (append, position) in client.acknowledged {
            let ledger = expected.entry(append.actor.expect("an actor").key).or_default();
            let earlier = ledger.insert(position.parse().expect("a position"), append.request_id);
            assert_eq!(earlier, None, "an acknowledged call at position {position} was lost");
        }
    }
    for (key, expected) in expected {
        let entries = node.invoke(&request(&key, "entries")).await;
        let stored: BTreeMap<usize, String> =
            entries.lines().map(String::from).enumerate().collect();
        assert_eq!(
            stored, expected,
            "ledger {key} holds each call once, at the position in its reply"
        );
    }
}
