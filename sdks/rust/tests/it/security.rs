//! TLS, tokens and client certificates, against a node that requires them.

use std::{
    fs,
    process::Stdio,
    sync::{Arc, Mutex},
    time::Duration,
};

use callboard::{Client, Connection, Result};
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::{Child, Command},
};

use super::*;

const ADMIN_KEY: &str = "0123456789abcdef0123456789abcdef";
const WHO: Action<(), Option<String>> = Action::json("Log", "who");

struct SecureNode {
    _process: Child,
    folder: TempDir,
    address: String,
}

fn cli(folder: &TempDir, arguments: &str) -> Command {
    let mut command = Command::new(program());
    command.args(arguments.split(' ')).current_dir(folder).env_clear().kill_on_drop(true);
    command
}

impl SecureNode {
    async fn start() -> (Self, Host) {
        let folder = TempDir::new().unwrap();
        for arguments in ["certs . --client shop -q", "certs other -q"] {
            assert!(cli(&folder, arguments).output().await.unwrap().status.success());
        }
        let serve = "serve -o jsonl -q --data data --listen 127.0.0.1:0 --admin 127.0.0.1:0 --peer-listen 127.0.0.1:0 \
            --tls-cert server.pem --tls-key server.key --tls-client-ca ca.pem --set access.required=true";
        let mut serve = cli(&folder, serve);
        serve.env("CALLBOARD__ACCESS__ADMIN_KEY", ADMIN_KEY);
        let mut process = serve.stdout(Stdio::piped()).spawn().unwrap();
        let line = BufReader::new(process.stdout.as_mut().unwrap()).lines().next_line().await;
        let ready: serde_json::Value = serde_json::from_str(&line.unwrap().unwrap()).unwrap();
        let address = ready["address"].as_str().unwrap().to_owned();
        let node = Self { _process: process, folder, address };
        let actor = log().read_only(WHO, async |ctx: &Ctx, ()| Ok(ctx.principal().map(Into::into)));
        let host = host(actor).connection(node.tls().token(ADMIN_KEY)).start().unwrap();
        host.registered().await.unwrap();
        (node, host)
    }

    fn tls(&self) -> Connection {
        Connection::new(&self.address).ca(self.folder.path().join("ca.pem"))
    }

    async fn admin(&self, command: &str) -> String {
        let arguments =
            format!("{command} --server {} --ca ca.pem --token {ADMIN_KEY}", self.address);
        let output = cli(&self.folder, &arguments).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

async fn who(client: &Client) -> Result<String> {
    Ok(client.call(WHO.to("k", &())).await?.unwrap_or_default())
}

#[tokio::test]
async fn a_client_authenticates_with_a_certificate_that_was_saved_on_windows() -> Result<()> {
    let (node, _host) = SecureNode::start().await;
    node.admin("access allow cert:shop caller").await;
    let read = |name| fs::read_to_string(node.folder.path().join(name)).unwrap();
    let both = node.folder.path().join("both.pem");
    let text = format!("\u{feff}{}{}", read("shop.key"), read("shop.pem"));
    fs::write(&both, text.replace('\n', "\r\n")).unwrap();
    let client = Client::new(node.tls().client_certificate(&both, &both))?;
    // A renewal in progress must not break new connections.
    fs::write(&both, "").unwrap();
    assert_eq!(who(&client).await?, "cert:shop");
    Ok(())
}

#[tokio::test]
async fn a_client_continues_with_a_new_token_after_the_old_one_is_revoked() -> Result<()> {
    let (node, _host) = SecureNode::start().await;
    let token = Arc::new(Mutex::new(node.admin("keys create old --role caller -o name -q").await));
    let current = token.clone();
    let client = Client::new(node.tls().token_provider(move || current.lock().unwrap().clone()))?;
    assert_eq!(who(&client).await?, "key:old");
    let new = node.admin("keys create new --role caller -o name -q").await;
    *token.lock().unwrap() = format!("\u{feff}\"Bearer {}\"\r\n", new.trim());
    node.admin("keys revoke old").await;
    // The revocation reaches open streams within a second. No call may fail in the meantime.
    while who(&client).await? != "key:new" {}
    Ok(())
}

#[tokio::test]
async fn wrong_credentials_and_untrusted_nodes_are_rejected() -> Result<()> {
    let (node, _host) = SecureNode::start().await;
    for connection in [node.tls(), node.tls().token("wrong")] {
        let error = who(&Client::new(connection.clone())?).await.unwrap_err();
        assert_eq!(error.reason(), "UNAUTHENTICATED");
        let rejected = host(log()).connection(connection).start()?;
        assert_eq!(rejected.stopped().await.unwrap_err().reason(), "UNAUTHENTICATED");
    }
    let explains = async |connection: Connection, cause| {
        let call = WHO.to("k", &()).timeout(Duration::from_secs(5));
        let error = Client::new(connection).unwrap().call(call).await.unwrap_err();
        assert!(error.message().contains(cause), "{error}");
    };
    tokio::join!(
        explains(
            node.tls().ca(node.folder.path().join("other/ca.pem")),
            "invalid peer certificate"
        ),
        explains(Connection::new(&node.address), "https://"),
    );
    Ok(())
}

/// Creating a client validates its settings and opens no connection.
#[test]
fn invalid_settings_are_explained_without_revealing_secrets() {
    let manifest = concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml");
    for (connection, problem) in [
        (Connection::new("node.invalid:7070").token("secret"), "without TLS"),
        (Connection::new("https://user:secret@localhost:7070"), "host:port"),
        (Connection::new("localhost"), "host:port"),
        (Connection::new("http://localhost:99999"), "host:port"),
        (Connection::new("http://localhost:1,https://localhost:2"), "mix TLS and plain text"),
        (Connection::new("").token("secret\nmore"), "printable ASCII"),
        (Connection::new("").ca("-----BEGIN CERTIFICATE-----"), "contains PEM text"),
        (Connection::new("").ca("missing.pem"), "missing.pem cannot be read"),
        (Connection::new("").ca(manifest), "contains no CERTIFICATE"),
    ] {
        let error = Client::new(connection).unwrap_err().to_string();
        assert!(error.contains(problem) && !error.contains("secret"), "{error}");
    }
    for servers in ["http://node.invalid:7070/", " [::1]:7070 , localhost:1,"] {
        Client::new(Connection::new(servers).token("secret")).unwrap();
    }
}
