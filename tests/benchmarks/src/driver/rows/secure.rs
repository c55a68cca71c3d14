//! Measures the cost of TLS and authentication. The nodes run side by side and are measured in turn, because the
//! machine's speed drifts.

mod returning;

use std::{path::Path, time::Duration};

use tokio::process::Command;

use crate::{
    auth,
    driver::{
        Bench, Fixture,
        process::{Node, free_port},
        table::Row,
    },
    error::Error,
};

/// The number of measurements of each node. The median is reported.
const ROUNDS: usize = 3;
/// The time allowed for a node to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// The initial admin key.
const ADMIN: &str = "the-key-of-the-admin-of-a-measurement";

/// The security levels: no authentication, API keys and rules, and keys with TLS.
const OPEN: usize = 0;
const KEYS: usize = 1;
const TLS: usize = 2;

/// A node with the credentials needed to call it.
struct SecuredNode {
    fixture: Fixture,
    /// Additional `load` arguments that pass the credentials.
    credentials: String,
}

/// Measures calls to three kinds of nodes: without authentication, with authentication, and with both authentication
/// and TLS.
///
/// A node that starts later is slower than an identical node that started earlier, and the difference exceeds the cost
/// being measured. To cancel this out, the three kinds are started twice, in opposite orders.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let mut nodes = Vec::new();
    for (at, kind) in [OPEN, KEYS, TLS, TLS, KEYS, OPEN].into_iter().enumerate() {
        nodes.push((kind, secured_node(bench, &format!("guarded-{at}"), kind).await?));
    }
    let timing = format!("--warmup 1 --seconds {}", bench.scale.baseline);
    let mut unary_us = [vec![], vec![], vec![]];
    let mut streamed = [vec![], vec![], vec![]];
    for _ in 0..ROUNDS {
        for (kind, node) in &nodes {
            let line = format!("--concurrency 64 --action Echo {timing} {}", node.credentials);
            let unary = node.fixture.load(bench, &format!("--mode unary {line}")).await?;
            unary_us[*kind].push(unary.node_us.unwrap_or_default());
            let stream = node.fixture.load(bench, &format!("--mode stream {line}")).await?;
            streamed[*kind].push(stream.report.per_second);
        }
    }
    let mut returned = Vec::new();
    for (at, (_, node)) in nodes.into_iter().enumerate() {
        if at == TLS {
            returned = returning::measure(bench, &node).await?;
        }
        node.fixture.stop().await?;
    }
    let [open_us, keys_us, tls_us] = unary_us.map(median);
    let [open_rate, keys_rate, tls_rate] = streamed.map(median);
    let check_us = auth::check_us()?;
    let cost = check_us / open_us;
    let share = tls_rate / keys_rate;
    let mut rows = vec![
        Row::figure(
            "who calls, and may they: share of a unary call",
            format!("{:.1} %", cost * 100.0),
        )
        .with_node_us(Some(check_us)),
        Row::figure("keys and rules, unary: CPU beside open", ratio(keys_us / open_us))
            .with_node_us(Some(keys_us)),
        Row::figure("keys and rules, stream: share of the open rate", ratio(keys_rate / open_rate)),
        Row::figure("TLS and keys, unary: CPU beside open", ratio(tls_us / open_us))
            .with_node_us(Some(tls_us)),
        Row::figure("TLS, stream: share of the rate in plain text", ratio(share)),
    ];
    rows.extend(returned);
    Ok(rows)
}

/// Starts a node at the given security level. With authentication, callers need a key but hosts do not.
async fn secured_node(bench: &Bench, name: &str, kind: usize) -> Result<SecuredNode, Error> {
    let data = bench.folder(name);
    let port = free_port()?;
    let admin_port = free_port()?;
    let mut settings = vec![
        format!("listen.gateway=127.0.0.1:{port}"),
        format!("listen.admin=127.0.0.1:{admin_port}"),
    ];
    if kind != OPEN {
        settings.push("access.required=true".to_owned());
        settings.push(format!("access.admin_key={ADMIN}"));
    }
    let certs = bench.folder(&format!("{name}-certs"));
    let ca = certs.join("ca.pem").display().to_string();
    if kind == TLS {
        let folder = certs.display().to_string();
        callboard(&bench.node_bin, &["certs", &folder, "--host", "127.0.0.1"]).await?;
        settings.push(format!("listen.tls_cert={}", certs.join("server.pem").display()));
        settings.push(format!("listen.tls_key={}", certs.join("server.key").display()));
    }
    let node = Node::serve(&bench.node_bin, &data, port, &settings)?;
    let server = format!("{}://{}", if kind == TLS { "https" } else { "http" }, node.address());
    let mut way = vec!["--server", &server, "--token", ADMIN];
    if kind == TLS {
        way.extend(["--ca", &ca]);
    }
    let ask = async |verb: &[&str]| callboard(&bench.node_bin, &[&way[..], verb].concat()).await;
    let serves = async {
        while ask(&["health"]).await.is_err() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let late = |_| Error::failed(format!("the node \"{name}\" was not ready in time"));
    tokio::time::timeout(START_TIMEOUT, serves).await.map_err(late)?;
    if kind == OPEN {
        let host = bench.host(node.address()).await?;
        return Ok(SecuredNode { fixture: Fixture { node, host }, credentials: String::new() });
    }
    ask(&["access", "allow", "anonymous", "host"]).await?;
    let key = ask(&["keys", "create", "load", "--role", "caller", "-o", "name", "-q"]).await?;
    let trusts = if kind == TLS { format!("--ca {ca}") } else { String::new() };
    let host = bench.host_with(node.address(), trusts.split_whitespace()).await?;
    let credentials = format!("{trusts} --token {}", key.trim());
    Ok(SecuredNode { fixture: Fixture { node, host }, credentials })
}

/// Runs the `callboard` CLI and returns its standard output.
pub(super) async fn callboard(node_bin: &Path, arguments: &[&str]) -> Result<String, Error> {
    let output = Command::new(node_bin).args(arguments).output().await?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(Error::failed(format!("callboard {}: {stderr}", arguments.join(" "))));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

pub(super) fn ratio(share: f64) -> String {
    format!("{share:.2} x")
}
