//! Measures what MCP and call history add to the cost of a call.

pub(super) mod tokens;

use callboard_proto::types::v1::{ActorTypeDefinition, CallHistorySettings, ToolOptions};
use tempfile::TempDir;
use tokio_util::task::AbortOnDropHandle;

use super::queries::writes::{medians, node_us};
use crate::{
    driver::{
        Bench, LoadResult,
        process::{Node, free_port},
        rounds::{Series, Target, interleave},
        table::Row,
    },
    error::Error,
    host::{
        self,
        actors::{self, ADD, ADD_ECHO, DURABLE, VOLATILE},
    },
};

/// A typical argument of a tool.
const ARGUMENT: &str =
    r#"{"sku":"SKU-00417-B","name":"stage-light","quantity":3,"note":"second-floor"}"#;
const SCHEMA: &str =
    r#"{"type":"object","properties":{"sku":{},"name":{},"quantity":{},"note":{}}}"#;

/// A node and its host, which runs in the driver.
struct Served {
    node: Node,
    _host: AbortOnDropHandle<Result<(), Error>>,
    _folder: TempDir,
}

impl Served {
    /// Starts a node with MCP, and registers the bench types after `change` has edited each.
    async fn start(
        bench: &Bench,
        change: impl Fn(&mut ActorTypeDefinition),
    ) -> Result<Self, Error> {
        let folder = tempfile::tempdir_in(bench.folder.path())?;
        let node = start_node(bench, &folder).await?;
        let mut types = actors::definitions(0);
        types.iter_mut().for_each(change);
        let session = host::join(node.address(), "", 8_192, types).await?;
        let host = AbortOnDropHandle::new(tokio::spawn(host::serve(session)));
        Ok(Self { node, _host: host, _folder: folder })
    }

    /// Runs one round of a load.
    async fn load(&self, bench: &Bench, line: &str) -> Result<LoadResult, Error> {
        let line = format!("{line} --warmup 0.25 --seconds {}", bench.scale.round);
        bench.load(self.node.address(), Some(&self.node), &line).await
    }
}

async fn start_node(bench: &Bench, folder: &TempDir) -> Result<Node, Error> {
    let data = folder.path().join("node");
    let port = free_port()?;
    let settings = [
        format!("listen.gateway=127.0.0.1:{port}"),
        "listen.admin=127.0.0.1:0".to_owned(),
        "listen.connections_per_ip_max=4096".to_owned(),
        "mcp.enabled=true".to_owned(),
    ];
    Node::serve(&bench.node_bin, &data, port, &settings)?.until_ready(&data).await
}

/// Sends the same calls to one node over HTTP/JSON and over MCP.
pub(crate) async fn mcp(bench: &Bench) -> Result<Vec<Row>, Error> {
    let served = Served::start(bench, |definition| {
        let action = definition.actions.iter_mut().find(|action| action.name == ADD_ECHO);
        let action = action.expect("every bench type has the action");
        action.tool = Some(ToolOptions::default());
        action.input_json_schema = SCHEMA.into();
    })
    .await?;
    let mut rows = Vec::new();
    for (actor_type, kind) in [(DURABLE, "durable"), (VOLATILE, "volatile")] {
        let loads = ["http", "mcp"].map(|mode| {
            format!("--mode {mode} --type {actor_type} --action {ADD_ECHO} --json {ARGUMENT} --concurrency 64")
        });
        served.load(bench, &loads[0]).await?;
        let sample = async |at: usize| served.load(bench, &loads[at]).await;
        let samples = interleave(bench.rounds, loads.len(), sample).await?;
        let ratios = Series::ratios(&samples[1], &samples[0], node_us);
        rows.push(medians(&format!("mcp, {kind} over HTTP/JSON"), &samples[0]));
        rows.push(medians(&format!("mcp, {kind} as a tool"), &samples[1]));
        rows.push(ratios.row("  CPU over HTTP/JSON", "x", Some(Target::AtMost(1.3))));
    }
    served.node.stop().await?;
    Ok(rows)
}

/// Compares the same durable load on three nodes: without call history, with it, and with payloads too.
pub(crate) async fn call_history(bench: &Bench) -> Result<Vec<Row>, Error> {
    let load = format!("--mode stream --type {DURABLE} --action {ADD} --concurrency 256");
    let mut nodes = Vec::new();
    for payloads in [None, Some(false), Some(true)] {
        let settings = payloads.map(|payloads| CallHistorySettings { max_age_ms: 0, payloads });
        let served = Served::start(bench, |definition| {
            definition.call_history = settings.filter(|_| definition.name == DURABLE);
        })
        .await?;
        served.load(bench, &load).await?;
        nodes.push(served);
    }
    let sample = async |at: usize| nodes[at].load(bench, &load).await;
    let samples = interleave(bench.rounds, nodes.len(), sample).await?;
    for served in nodes {
        served.node.stop().await?;
    }
    let mut rows = vec![medians("call-history, off", &samples[0])];
    for (at, name, target) in [(1, "on", Some(Target::AtMost(1.15))), (2, "with payloads", None)] {
        let ratios = Series::ratios(&samples[at], &samples[0], node_us);
        rows.push(medians(&format!("call-history, {name}"), &samples[at]));
        rows.push(ratios.row("  CPU over off", "x", target));
    }
    Ok(rows)
}
