//! Injects each kind of fault once, and compares each node's health report with what works during the fault.
//!
//! A fault lasts until every node that responds has given a report that agrees with writes made at the same time. A slow
//! machine therefore only delays the comparison, whereas a wrong report never agrees.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::{
    control::v1::{
        GetActorTypeRequest, GetClusterStatusResponse, GetHealthRequest, GetHealthResponse,
        HealthReport, actor_types_service_client::ActorTypesServiceClient,
        node_service_client::NodeServiceClient,
    },
    gateway::v1::gateway_service_client::GatewayServiceClient,
};
use callboard_transport::status;
use callboard_types::{CallError, ErrorKind, shard};
use futures::future::join_all;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::transport::Channel;

use super::{
    Error, Options,
    actors::REGISTER,
    cluster, node,
    plan::{self, Kind, Plan},
    run::{self, Summary},
    writes,
};
use crate::net::Port;

/// How long a fault lasts before the comparison begins, in milliseconds. This is longer than the lease that
/// `tests/scripts/chaos.sh` sets.
const TAKES_EFFECT_MS: u64 = 4_500;
/// How long a node's report may disagree with what works.
const DISAGREEMENT_MAX: Duration = Duration::from_secs(60);
/// The deadline of a write.
const WRITE_TIMEOUT: Duration = Duration::from_secs(3);
/// The timeout of any other request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two comparisons.
const PAUSE: Duration = Duration::from_millis(200);
/// The number of keys that are searched for an actor on each node.
const KEYS: u64 = 500;
/// The maximum number of attempts to pause a node inside a transaction.
const STOP_ATTEMPTS_MAX: u32 = 10;
/// Advice that destroys data, which no fault of this test justifies.
const DESTRUCTIVE: [&str; 3] = ["empty all", "cluster recover", "callboard restore"];

/// Runs the test.
///
/// # Errors
/// Fails if the run could not be completed. Wrong reports are findings in the summary instead.
pub async fn run(options: &Options) -> Result<Summary, Error> {
    run::run_with_faults(options, async |_, _, nemesis| {
        nemesis.compare_health_during_faults();
        let mut plan = Plan::new(options.seed, options.nodes, &options.kinds);
        for kind in plan::possible(options.nodes, &options.kinds) {
            for _ in 0..STOP_ATTEMPTS_MAX {
                let Some(mut round) = plan.round_of(kind) else { break };
                for fault in &mut round.tracks[0] {
                    (fault.after_ms, fault.lasts_ms) = (0, TAKES_EFFECT_MS);
                }
                nemesis.round(&round).await?;
                if kind != Kind::StopInCommit || nemesis.has_stopped_in_commit() {
                    break;
                }
            }
        }
        Ok(())
    })
    .await
}

/// What the test knows about the cluster, apart from the results of its writes.
#[derive(Clone, Copy, Debug)]
pub(super) enum Known {
    /// Any node may be affected.
    Nothing,
    /// This node does not run, so every other node must report it.
    Stopped(Port),
    /// There is no fault, so every node must be ready and report no problem.
    Healed,
}

/// Waits until the report of each node has agreed with what works. Returns a summary of the reports.
///
/// # Errors
/// Describes the last disagreement of a node whose report never agreed.
pub(super) async fn compare(members: &[Port], known: Known) -> Result<String, String> {
    let running =
        members.iter().filter(|port| !matches!(known, Known::Stopped(it) if it == **port));
    let agreed = join_all(running.map(|port| until_agreement(*port, known))).await;
    Ok(agreed.into_iter().collect::<Result<Vec<_>, _>>()?.join("; "))
}

async fn until_agreement(port: Port, known: Known) -> Result<String, String> {
    let give_up = super::now() + DISAGREEMENT_MAX;
    loop {
        let why = match Box::pin(Sample::take(port)).await {
            // The fault may have stopped the node, or cut it off from the test.
            None if matches!(known, Known::Nothing) => return Ok(format!("node {port} is silent")),
            None => "the node does not respond".to_owned(),
            Some(sample) if DESTRUCTIVE.iter().any(|words| sample.readyz.contains(words)) => {
                return Err(format!(
                    "node {port} gives advice that destroys data: {}",
                    sample.readyz
                ));
            }
            Some(sample) => match sample.disagreement(known) {
                None => return Ok(format!("node {port} {}", sample.summary())),
                Some(why) => {
                    format!("{why}; report {:?}; writes {:?}", sample.report, sample.writes)
                }
            },
        };
        if super::now() > give_up {
            return Err(format!("the health report of node {port} is wrong: {why}"));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// What one node reports, and what works through it at the same time.
struct Sample {
    node: u64,
    ports: BTreeMap<Port, u64>,
    report: HealthReport,
    /// False if the readiness changed during the writes.
    is_steady: bool,
    readyz: String,
    metrics: String,
    /// The result of a write through the node to an actor on each owner of shards that has a host.
    writes: BTreeMap<u64, Result<(), CallError>>,
}

impl Sample {
    /// Returns `None` if the node does not respond.
    async fn take(port: Port) -> Option<Self> {
        let channel = cluster::connect(port, REQUEST_TIMEOUT).await.ok()?;
        let before = health(&channel).await?;
        let nodes = before.status?;
        let writing = registers(&channel).await?.into_iter().map(async |(owner, register)| {
            let written = write(&channel, register).await;
            // The report is about nodes and the database, so it promises nothing for a node without hosts.
            let is_excused = written.is_err() && lacks_host(&nodes, owner, register).await;
            (!is_excused).then_some((owner, written))
        });
        let writes = join_all(writing).await.into_iter().flatten().collect();
        let after = health(&channel).await?;
        let report = after.health?;
        let status = after.status?;
        let port_of = |node| Some((cluster::port_of(&status, node)?, node));
        Some(Self {
            node: status.node_id,
            ports: status.nodes.iter().filter_map(|node| port_of(node.node_id)).collect(),
            is_steady: before.health?.ready == report.ready,
            report,
            readyz: get(port, "/readyz").await?,
            metrics: get(port, "/metrics").await?,
            writes,
        })
    }

    fn disagreement(&self, known: Known) -> Option<String> {
        let HealthReport { ready, database_available, problems, .. } = &self.report;
        let shows = |metric: &str, value: bool| {
            self.metrics.contains(&format!("\n{metric} {}\n", u8::from(value)))
        };
        let names = |node: u64| problems.iter().any(|problem| problem.node_id == node);
        if !self.is_steady {
            return Some("it keeps changing".into());
        }
        if self.readyz.starts_with("HTTP/1.1 200") != *ready {
            return Some(format!("/readyz differs: {}", self.readyz));
        }
        if !shows("callboard_ready", *ready) || !shows("callboard_store_up", *database_available) {
            return Some("the metrics differ".into());
        }
        for (owner, written) in &self.writes {
            let promises = match *owner == self.node {
                true => *ready,
                // A node that is not ready promises nothing, but may still forward calls.
                false if !ready => continue,
                false => !names(*owner),
            };
            if promises != written.is_ok() {
                return Some(format!("it does not match the write to an actor on node {owner}"));
            }
        }
        match known {
            Known::Stopped(port) if !self.ports.get(&port).is_some_and(|node| names(*node)) => {
                Some(format!("it does not mention that node {port} has stopped"))
            }
            Known::Stopped(_) if !ready => {
                Some("a majority runs, but the node is not ready".into())
            }
            Known::Healed if !problems.is_empty() => Some("the fault has ended".into()),
            _ => None,
        }
    }

    fn summary(&self) -> String {
        let reasons: Vec<&str> = self.report.problems.iter().map(|it| it.reason.as_str()).collect();
        let failed = self.writes.values().filter(|written| written.is_err()).count();
        let ready = if self.report.ready { "ready" } else { "not ready" };
        format!("is {ready} {reasons:?}, {failed} of {} writes failed", self.writes.len())
    }
}

async fn health(channel: &Channel) -> Option<GetHealthResponse> {
    let mut client = NodeServiceClient::new(channel.clone());
    Some(client.get_health(GetHealthRequest {}).await.ok()?.into_inner())
}

/// Returns a register on each node that owns shards, according to the connected node.
async fn registers(channel: &Channel) -> Option<BTreeMap<u64, u64>> {
    let request = GetActorTypeRequest { r#type: REGISTER.into(), ..Default::default() };
    let mut client = ActorTypesServiceClient::new(channel.clone());
    let shards = client.get_actor_type(request).await.ok()?.into_inner().shards;
    let count = u32::try_from(shards.len()).ok()?;
    let owned = |register| {
        let key = writes::request(register, WRITE_TIMEOUT).actor?.key;
        let owner = shards.get(shard::shard_of(&key, count) as usize)?;
        (owner.node_id != 0).then_some((owner.node_id, register))
    };
    Some((0..KEYS).filter_map(owned).collect())
}

async fn write(channel: &Channel, register: u64) -> Result<(), CallError> {
    let mut client = GatewayServiceClient::new(channel.clone());
    let written = client.invoke(writes::request(register, WRITE_TIMEOUT)).await;
    written.map(drop).map_err(|error| status::from_status(&error))
}

/// Asks a register's owner directly, because a forwarded call that finds no host only times out.
async fn lacks_host(nodes: &GetClusterStatusResponse, owner: u64, register: u64) -> bool {
    let asking = async {
        let channel =
            cluster::connect(cluster::port_of(nodes, owner)?, REQUEST_TIMEOUT).await.ok()?;
        write(&channel, register).await.err()
    };
    asking.await.is_some_and(|error| error.kind == ErrorKind::NoHost)
}

/// Returns the whole HTTP response from a node's admin port.
async fn get(port: Port, path: &str) -> Option<String> {
    let request = async {
        let mut stream = TcpStream::connect(node::admin(port)).await.ok()?;
        let head = format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n");
        stream.write_all(head.as_bytes()).await.ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok().map(|_| response)
    };
    tokio::time::timeout(REQUEST_TIMEOUT, request).await.ok()?
}
