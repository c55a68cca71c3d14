//! Tests the operational features of a node: env files, health probes, metrics and OTLP export.

mod issuer;
mod otlp;

use std::{
    fs::{self, File},
    io::{Read as _, Write as _},
    net::{TcpListener, TcpStream},
    process::{Child, Command, Stdio},
    time::Duration,
};

use callboard_proto::types::v1::Durability;
use callboard_server::config::Secret;
use callboard_tests::{
    local::{
        LocalNode,
        caller::call,
        flow::{serve_workflows, workflow_type},
        host::ScriptedHost,
    },
    ports,
};
use tempfile::TempDir;
use tonic::transport::Endpoint;

use crate::node;

const WAIT_MAX: Duration = Duration::from_mins(2);
const POLL: Duration = Duration::from_millis(20);

/// Polls until the check returns a value.
async fn eventually<T>(what: &str, mut check: impl FnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match check() {
                Some(value) => return value,
                None => tokio::time::sleep(POLL).await,
            }
        }
    };
    tokio::time::timeout(WAIT_MAX, polling).await.unwrap_or_else(|_| panic!("timed out: {what}"))
}

/// Sends a GET request. Returns the raw response, or an empty string if there is none.
fn get(port: u16, path: &str) -> String {
    get_with(port, path, "")
}

/// Like [`get`], with additional header lines.
fn get_with(port: u16, path: &str, headers: &str) -> String {
    let mut response = String::new();
    if let Ok(mut socket) = TcpStream::connect(("127.0.0.1", port)) {
        socket.set_read_timeout(Some(WAIT_MAX)).expect("a timeout");
        let sent = write!(
            socket,
            "GET {path} HTTP/1.1\r\nhost: node\r\n{headers}connection: close\r\n\r\n"
        );
        let _closed = sent.and_then(|()| socket.read_to_string(&mut response));
    }
    response
}

/// Returns the value of a series from Prometheus text output.
fn metric(text: &str, series: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

/// A `callboard serve` process in its own directory. It may not be ready yet, and it is killed on drop.
struct Service {
    process: Child,
    folder: TempDir,
    gateway: u16,
    admin: u16,
}

impl Service {
    fn spawn(env: &[(&str, &str)]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let gateway = ports::free();
        let admin = ports::free();
        let log = File::create(folder.path().join("log")).expect("a file");
        let mut command = Command::new(node::callboard());
        command.args([
            "serve",
            "--peer-listen",
            "127.0.0.1:0",
            "--listen",
            &format!("127.0.0.1:{gateway}"),
        ]);
        command
            .args(["--admin", &format!("127.0.0.1:{admin}")])
            .env_clear()
            .envs(env.iter().copied());
        let process = command.current_dir(&folder).stdin(Stdio::null()).stderr(log).spawn();
        Self { process: process.expect("the binary runs"), folder, gateway, admin }
    }

    fn log(&self) -> String {
        fs::read_to_string(self.folder.path().join("log")).expect("the log")
    }

    async fn until_logged(&self, text: &str) {
        eventually(text, || self.log().contains(text).then_some(())).await;
    }

    /// Waits until `/readyz` returns `status` with a response that contains `text`.
    async fn until_readyz(&self, status: u16, text: &str) {
        let matches = |response: String| {
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(text)
        };
        eventually(text, || matches(get(self.admin, "/readyz")).then_some(())).await;
    }

    fn is_alive(&self) -> bool {
        get(self.admin, "/healthz").starts_with("HTTP/1.1 200")
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        let _ended = self.process.kill().and_then(|()| self.process.wait());
        if std::thread::panicking() {
            #[expect(clippy::print_stderr, reason = "the log explains a failed test")]
            {
                eprintln!("{}", self.log());
            }
        }
    }
}

#[tokio::test]
async fn a_node_and_a_client_work_with_values_from_a_windows_env_file() {
    let service = Service::spawn(&[
        ("CALLBOARD__NODE__DATA", "shop\r"),
        ("CALLBOARD__ACCESS__REQUIRED", "True\r"),
        ("CALLBOARD__ACCESS__ADMIN_KEY", "\"0123456789abcdef\"\r"),
    ]);
    service.until_readyz(200, "ready").await;
    assert!(service.folder.path().join("shop/control").exists());
    let mut client = Command::new(node::callboard());
    client.args(["keys", "list"]).env_clear();
    client.env("CALLBOARD_SERVER", format!("\"127.0.0.1:{}\"\r", service.gateway));
    client.env("CALLBOARD_CA", "\r").env("CALLBOARD_CONTEXT", "''");
    assert_eq!(
        client.output().expect("the binary runs").status.code(),
        Some(7),
        "authentication is on"
    );
    node::succeeds(client.env("CALLBOARD_TOKEN", "'0123456789abcdef' \r"));
}

#[tokio::test]
async fn an_audit_record_names_the_real_target_and_user_text_forges_no_line() {
    const ADMIN: &str = "0123456789abcdef";
    let service = Service::spawn(&[
        ("CALLBOARD__ACCESS__REQUIRED", "true"),
        ("CALLBOARD__ACCESS__ADMIN_KEY", ADMIN),
    ]);
    service.until_readyz(200, "ready").await;
    let server = format!("127.0.0.1:{}", service.gateway);
    let endpoint = Endpoint::from_shared(format!("http://{server}")).expect("a URI");
    let mut host = ScriptedHost::connect_as(endpoint.connect_lazy(), ADMIN).await.expect("welcome");
    host.register("acme", vec![workflow_type("Log", Durability::Durable)])
        .await
        .expect("registered");
    let mut create = Command::new(node::callboard());
    create.args(["--server", &server, "--token", ADMIN, "-o", "name", "--system", "beta"]);
    let key = node::succeeds(create.args(["keys", "create", "beta", "--role", "caller"])).stdout;
    let authorization =
        format!("authorization: Bearer {}\r\n", String::from_utf8_lossy(&key).trim());

    let body = |path| {
        let response = get_with(service.gateway, path, &authorization);
        assert!(response.starts_with("HTTP/1.1 403"), "{response}");
        response.split_once("\r\n\r\n").expect("a body").1.to_owned()
    };
    assert_eq!(body("/v1/acme/Log/a"), body("/v1/acme/Missing/a"), "the types stay secret");
    let is_denied = |line: &str| line.contains("outcome=\"denied\"");
    let records = eventually("two records", || {
        let log = service.log();
        let records: Vec<_> = log.lines().filter(|it| is_denied(it)).map(str::to_owned).collect();
        (records.len() >= 2).then_some(records)
    });
    let records = records.await;
    assert!(records.iter().all(|record| record.contains("acme")), "{records:?}");

    get_with(service.gateway, "/openapi.json?system=x%0Aforged%1B", &authorization);
    get_with(service.gateway, "/openapi.json?system=last", &authorization);
    service.until_logged("last").await;
    let log = service.log();
    assert!(!log.contains("\nforged") && !log.contains('\u{1b}'), "{log}");
}

#[tokio::test]
async fn probes_are_answered_while_the_database_is_down() {
    let url = format!("postgres://me:hunter2@127.0.0.1:{}/shop", ports::free());
    let service = Service::spawn(&[("CALLBOARD__STORE__URL", &url)]);
    service.until_readyz(503, "Connection refused").await;
    assert!(!get(service.admin, "/readyz").contains("hunter2"));
    assert!(service.is_alive());
    assert!(get(service.admin, "/metrics").starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn probes_are_answered_while_the_database_does_not_respond() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("mysql://me@{}/shop", silent.local_addr().expect("an address"));
    let service = Service::spawn(&[("CALLBOARD__STORE__URL", &url)]);
    service.until_readyz(503, "the state store").await;
    assert!(service.is_alive());
}

#[tokio::test]
async fn idle_connections_to_the_admin_port_are_limited_and_fail_no_probe() {
    let service = Service::spawn(&[]);
    service.until_readyz(200, "ready").await;
    let connect = |_| TcpStream::connect(("127.0.0.1", service.admin)).expect("connected");
    let mut idle: Vec<_> = (0..150).map(connect).collect();
    assert!(service.is_alive());
    // This timeout is shorter than the node's idle timeout, so only the connection limit can have closed the
    // connection.
    idle[0].set_read_timeout(Some(Duration::from_secs(30))).expect("a timeout");
    assert_eq!(idle[0].read(&mut [0]).expect("the oldest is closed"), 0);
}

#[tokio::test]
async fn the_metrics_of_connections_and_of_the_control_plane_have_help_texts() {
    let service = Service::spawn(&[]);
    service.until_readyz(200, "").await;
    let _connection = TcpStream::connect(("127.0.0.1", service.gateway)).expect("the node listens");
    let with_connection = |text: &String| text.contains("callboard_connections_open");
    let scrape = || Some(get(service.admin, "/metrics")).filter(with_connection);
    let text = eventually("a connection", scrape).await;
    assert!(text.contains("# HELP callboard_connections_open Connections that"), "{text}");
    assert!(text.contains("# HELP callboard_control_commands_applied_total The number"), "{text}");
}

#[tokio::test]
async fn every_distribution_is_a_histogram() {
    let service = Service::spawn(&[]);
    let with_renewals = |text: &String| text.contains("callboard_control_lease_round_renewals");
    let text =
        eventually("a renewal", || Some(get(service.admin, "/metrics")).filter(with_renewals))
            .await;
    assert!(
        text.contains("callboard_control_lease_round_renewals_bucket")
            && !text.contains(" summary"),
        "{text}"
    );
    assert!(text.contains("callboard_control_lease_round_seconds_bucket{le=\"0.001\"}"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_count_of_encryptions_survives_restarts() {
    const CALLS: u32 = 20;
    let key = Secret(format!("counted:{}", "07".repeat(32)));
    let mut node = LocalNode::start_with(|config| config.store.encryption_keys = key).await;
    serve_workflows(node.host(workflow_type("Log", Durability::Durable)).await);
    for _ in 0..CALLS {
        node.caller().await.invoke(call("Log", "a", "note", "x")).await.expect("noted");
    }
    for _ in 0..2 {
        node.restart().await;
        let text = get(node.node().admin_address().port(), "/metrics");
        let count = metric(&text, "callboard_store_key_encryptions{key=\"counted\"}");
        assert!(
            count >= Some(f64::from(2 * CALLS)),
            "a state and a reply for each call: {count:?}"
        );
    }
}
