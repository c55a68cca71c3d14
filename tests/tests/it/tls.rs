//! Tests TLS end to end: certificates from `callboard certs`, a node that uses them, and correctly and incorrectly
//! configured clients.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use serde_json::Value;
use tempfile::TempDir;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    host::CounterHost,
    node::{Node, callboard, path_for, succeeds},
};

/// A directory of certificates created by `callboard certs`.
struct Certs(TempDir);

impl Certs {
    fn new(more: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        succeeds(Command::new(callboard()).arg("certs").arg(folder.path()).args(more));
        Self(folder)
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.file(name)).expect(name)
    }

    /// Starts a node with the server certificate. It accepts optional client certificates from the same CA.
    fn node(&self) -> Node {
        Node::with(|command| {
            command
                .env("CALLBOARD__LISTEN__TLS_CERT", self.file("server.pem"))
                .env("CALLBOARD__LISTEN__TLS_KEY", self.file("server.key"))
                .env("CALLBOARD__LISTEN__TLS_CLIENT_CA", self.file("ca.pem"));
        })
    }

    /// Returns the node's endpoint for a client that trusts the CAs in `ca`.
    fn endpoint(node: &Node, ca: &str) -> Endpoint {
        let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca));
        let endpoint = Endpoint::from_shared(format!("https://{}", node.address()));
        endpoint.expect("an address").tls_config(tls).expect("a CA")
    }
}

/// Runs a client command with its TLS settings in environment variables.
fn client(node: &Node, arguments: &[&str], environment: &[(&str, PathBuf)]) -> Output {
    Command::new(callboard())
        .args(arguments)
        .env("CALLBOARD_SERVER", node.address())
        .envs(environment.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::null())
        .output()
        .expect("the binary runs")
}

#[track_caller]
fn refused(output: &Output, code: i32, expected: &str) {
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{text}");
    assert!(text.contains(expected), "{text}");
}

#[test]
fn hosts_the_command_line_and_grpcurl_call_over_tls() {
    let certs = Certs::new(&["--client", "me"]);
    let node = certs.node();
    let _host = CounterHost::at(Certs::endpoint(&node, &certs.read("ca.pem")));
    let add = ["-o", "jsonl", "invoke", "Counter/u1", "add", "-d", "{}"];
    let ca = ("CALLBOARD_CA", certs.file("ca.pem"));
    let me = [
        ca,
        ("CALLBOARD_CERT", certs.file("me.pem")),
        ("CALLBOARD_CERT_KEY", certs.file("me.key")),
    ];
    for (total, environment) in [(1, &me[..1]), (2, &me[..])] {
        let output = client(&node, &add, environment);
        let reply: Value = serde_json::from_slice(&output.stdout).expect("one JSON line");
        assert_eq!(reply["reply"]["total"], total);
    }
    let twin = client(&node, &[&add[2..], &["--print-grpcurl"]].concat(), &me);
    let twin = String::from_utf8(twin.stdout).expect("a command is text");
    let output = succeeds(Command::new("sh").args(["-c", &twin]).env("PATH", path_for(&twin)));
    assert!(String::from_utf8_lossy(&output.stdout).contains("\"total\": 3"), "{output:?}");
    // A client that shares the node's environment, as in its container, needs no other TLS settings.
    let own = [("CALLBOARD__LISTEN__TLS_CERT", certs.file("server.pem"))];
    assert!(client(&node, &["health"], &own).status.success());
}

#[test]
fn a_tls_mismatch_is_reported_with_the_setting_to_change() {
    let certs = Certs::new(&[]);
    let secure = certs.node();
    let plain = Node::start();
    let mut slow = TcpStream::connect(secure.address()).expect("the port is open");
    slow.write_all(&[22, 3, 1]).expect("half a hello is sent");
    refused(&client(&secure, &["health"], &[]), 4, &format!("https://{}", secure.address()));
    let ca = [("CALLBOARD_CA", certs.file("ca.pem"))];
    refused(&client(&plain, &["health"], &ca), 4, "http://");
    assert!(client(&secure, &["health"], &ca).status.success());
    let other = Certs::new(&["--client", "me"]);
    let stranger = [("CALLBOARD_CA", other.file("ca.pem"))];
    refused(&client(&secure, &["health"], &stranger), 4, "--ca");
    let unknown = [
        ca[0].clone(),
        ("CALLBOARD_CERT", other.file("me.pem")),
        ("CALLBOARD_CERT_KEY", other.file("me.key")),
    ];
    refused(&client(&secure, &["health"], &unknown), 4, "listen.tls_client_ca");
    let missing = [("CALLBOARD_CA", certs.file("nothing.pem"))];
    refused(&client(&secure, &["health"], &missing), 2, "nothing.pem");
    // The node must close the connection with the incomplete handshake. A reset or a clean close is acceptable.
    let _ = slow.read_to_end(&mut Vec::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_are_replaced_while_calls_run() {
    let old = Certs::new(&[]);
    let new = Certs::new(&[]);
    let node = old.node();
    let both = old.read("ca.pem") + &new.read("ca.pem");
    let connect =
        async |ca: &str| Certs::endpoint(&node, ca).connect().await.map(HealthClient::new);
    let check = HealthCheckRequest::default;
    let mut held = connect(&both).await.expect("the old certificate");
    // Copy the files one at a time, as an operator would, so that they briefly do not match.
    for name in ["server.pem", "server.key"] {
        fs::copy(new.file(name), old.file(name)).expect("copied");
        held.check(check()).await.expect("the connection stays");
        let mut other = connect(&both).await.expect("new connections are taken all the while");
        other.check(check()).await.expect("and served");
    }
    succeeds(Command::new("kill").args(["-HUP", &node.process_id().to_string()]));
    let new_ca = new.read("ca.pem");
    while connect(&new_ca).await.is_err() {
        held.check(check()).await.expect("the connection stays");
        connect(&both).await.expect("new connections are taken all the while");
    }
    held.check(check()).await.expect("the connection stays");
    connect(&old.read("ca.pem")).await.expect_err("the old certificate is gone");
}
