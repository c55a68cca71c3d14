//! Tests client routing on three nodes with TLS and authentication. Each SDK's conformance program is host and client.

use std::{array, process::Command, time::Duration};

use callboard_tests::conformance::{
    fixture::{Fixture, warm_up_client},
    program::{Log, Mode, Program, Role},
};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{task::JoinHandle, time::Instant};
use tokio_util::sync::CancellationToken;

use super::{Fleet, fleet};
use crate::{node, tidy::root};

const TOKEN: &str = "the-admin-key-of-the-routing-test-0123456789";
const ACTORS: usize = 32;
/// The maximum number of calls in flight to one actor.
const PIPELINE: usize = 6;
/// Longer than a client's longest backoff from a node.
const ROUTING_TIMEOUT: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rust_client_calls_the_owners_in_order() {
    calls_the_owners_in_order("rust").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_go_client_calls_the_owners_in_order() {
    calls_the_owners_in_order("go").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_java_client_calls_the_owners_in_order() {
    calls_the_owners_in_order("java").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_typescript_client_calls_the_owners_in_order() {
    calls_the_owners_in_order("typescript").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_python_client_calls_the_owners_in_order() {
    calls_the_owners_in_order("python").await;
}

async fn calls_the_owners_in_order(language: &str) {
    let command = [format!("{}/sdks/{language}/conformance/run.sh", root().display())];
    warm_up_client(&command).await.expect("the program builds");
    let mut cluster = SecureCluster::start().await;
    let fixture = Fixture::new(&command).expect("a command").with_env(&[
        "CALLBOARD_CONFORMANCE_BUILT=1",
        &format!("CALLBOARD_TOKEN={TOKEN}"),
        &format!("CALLBOARD_CA={}", cluster.file("ca.pem")),
    ]);
    let addresses = cluster.fleet.gateways().join(",");
    let start = |role| fixture.program_at(role, Mode::Default, &addresses).expect("it starts");
    let _host = start(Role::Host);
    cluster.until_healthy().await;
    let mut load = Load::new(start(Role::Client), fixture.log());
    cluster.until_routed(&mut load).await;

    // The client's first calls had no routes, so its primary node has forwarded the most.
    let forwarded = cluster.forwarded();
    let primary = (0..3).max_by_key(|at| forwarded[*at]).expect("three nodes");
    assert!(forwarded[primary] > 0, "the metric counts forwarded calls");

    let drain: Fault = Fleet::terminate;
    let kill: Fault = Fleet::kill;
    for (fault, at) in [(drain, (primary + 1) % 3), (kill, (primary + 2) % 3), (kill, primary)] {
        let stop = CancellationToken::new();
        let running = load.spawn(stop.clone()).await;
        fault(&mut cluster.fleet, at);
        cluster.until_shards_have_left(at).await;
        cluster.restart(at);
        cluster.until_healthy().await;
        stop.cancel();
        load = running.await.expect("all calls are applied once and in order");
        cluster.until_routed(&mut load).await;
    }
}

type Fault = fn(&mut Fleet, usize);

struct SecureCluster {
    fleet: Fleet,
    certificates: TempDir,
}

impl SecureCluster {
    async fn start() -> Self {
        let certificates = tempfile::tempdir().expect("a temporary folder can be made");
        node::succeeds(Command::new(node::callboard()).arg("certs").arg(certificates.path()));
        let mut cluster = Self { fleet: Fleet::stopped(3).await, certificates };
        cluster.with_settings(Fleet::start_all_with);
        cluster
    }

    fn restart(&mut self, at: usize) {
        self.with_settings(|fleet, settings| fleet.start_with(at, settings));
    }

    fn with_settings(&mut self, start: impl FnOnce(&mut Fleet, &[(&str, &str)])) {
        let cert = self.file("server.pem");
        let key = self.file("server.key");
        let settings = [
            ("listen.tls_cert", cert.as_str()),
            ("listen.tls_key", key.as_str()),
            ("access.required", "true"),
            ("access.admin_key", TOKEN),
        ];
        start(&mut self.fleet, &settings);
    }

    fn file(&self, name: &str) -> String {
        self.certificates.path().join(name).display().to_string()
    }

    /// Returns the JSON output of a client command at one node, or null if the command fails.
    fn query(&self, at: usize, arguments: &[&str]) -> Value {
        let mut command = Command::new(node::callboard());
        command.env("CALLBOARD_TOKEN", TOKEN).env("CALLBOARD_CA", self.file("ca.pem"));
        command.args(["-q", "-o", "json", "--server", &self.fleet.gateways()[at]]);
        let output = command.args(arguments).output().expect("the binary runs");
        let document = serde_json::from_slice(&output.stdout).ok();
        document.filter(|_| output.status.success()).unwrap_or_default()
    }

    async fn until_healthy(&self) {
        let serves = |node: &Value| node["state"] == "up" && node["shardsOwned"].as_u64() > Some(0);
        let is_healthy = |at| {
            let status = self.query(at, &["cluster", "status"]);
            status["lossesTolerated"] == 1 && fleet::nodes(&status).iter().all(serves)
        };
        fleet::eventually("every node votes and owns shards", || (0..3).all(is_healthy)).await;
    }

    async fn until_shards_have_left(&self, at: usize) {
        let is_empty =
            |node: &Value| node["nodeId"] == self.fleet.number(at) && node["shardsOwned"] == 0;
        let nodes = || fleet::nodes(&self.query((at + 1) % 3, &["cluster", "status"]));
        fleet::eventually("the node owns no shards", || nodes().iter().any(is_empty)).await;
    }

    /// Returns the number of calls that each node has forwarded.
    fn forwarded(&mut self) -> [usize; 3] {
        array::from_fn(|at| {
            let metrics = fleet::admin(self.fleet.member(at).admin(), "/metrics");
            assert!(metrics.starts_with("HTTP/1.1 200"), "{metrics}");
            let value = metrics
                .lines()
                .find_map(|line| line.strip_prefix("callboard_forwarded_calls_total "));
            value.map_or(0, |value| value.parse().expect("a count"))
        })
    }

    /// Makes calls until less than 2 % of them are forwarded. Without routing, two thirds would be.
    async fn until_routed(&mut self, load: &mut Load) {
        const ROUNDS: usize = 3;
        const CALLS: usize = ROUNDS * ACTORS * PIPELINE;
        let deadline = Instant::now() + ROUTING_TIMEOUT;
        loop {
            let before: usize = self.forwarded().iter().sum();
            for _ in 0..ROUNDS {
                load.fill_all().await;
                load.finish().await;
            }
            let forwarded = self.forwarded().iter().sum::<usize>() - before;
            eprintln!("{forwarded} of {CALLS} calls were forwarded");
            if forwarded * 50 < CALLS {
                return;
            }
            assert!(Instant::now() < deadline, "the client does not route{}", load.log.tail());
        }
    }
}

/// Pipelined increments. Call number n to an actor must return n, so a lost, repeated or reordered call is detected.
struct Load {
    client: Program,
    log: Log,
    sent: [usize; ACTORS],
    in_flight: [usize; ACTORS],
}

impl Load {
    fn new(client: Program, log: Log) -> Self {
        Self { client, log, sent: [0; ACTORS], in_flight: [0; ACTORS] }
    }

    /// Keeps calls in flight from now until `stop` is cancelled.
    async fn spawn(mut self, stop: CancellationToken) -> JoinHandle<Self> {
        self.fill_all().await;
        tokio::spawn(async move {
            while !stop.is_cancelled() {
                let actor = self.check_reply().await;
                // Half of the actors stay pinned to a stream. The others become idle, and so follow each move.
                if actor < ACTORS / 2 || self.in_flight[actor] == 0 {
                    self.fill(actor).await;
                }
            }
            self.finish().await;
            self
        })
    }

    async fn fill_all(&mut self) {
        for actor in 0..ACTORS {
            self.fill(actor).await;
        }
    }

    async fn fill(&mut self, actor: usize) {
        while self.in_flight[actor] < PIPELINE {
            self.in_flight[actor] += 1;
            self.sent[actor] += 1;
            let command = json!({
                "op": "invoke", "id": self.sent[actor] * ACTORS + actor, "type": "ConformanceTyped",
                "key": format!("k{actor}"), "action": "edit", "argument": {"add": 1}, "timeout_ms": 55_000,
            });
            let written = self.client.commands(&[command]).await;
            written.unwrap_or_else(|failure| panic!("{failure}{}", self.log.tail()));
        }
    }

    async fn finish(&mut self) {
        while self.in_flight != [0; ACTORS] {
            self.check_reply().await;
        }
    }

    /// Checks the next reply, and returns its actor.
    async fn check_reply(&mut self) -> usize {
        let result = self.client.result().await;
        let result = result.unwrap_or_else(|failure| panic!("{failure}{}", self.log.tail()));
        let id = result["id"].as_u64().expect("an id") as usize;
        let number = id / ACTORS;
        let actor = id % ACTORS;
        assert_eq!(result["ok"]["count"], number, "actor k{actor}: {result}{}", self.log.tail());
        self.in_flight[actor] -= 1;
        actor
    }
}
