//! Measures how quickly a registration reaches all nodes, and how callers are affected when many hosts or types
//! register at once.

use std::time::Duration;

use callboard_host::Session;
use callboard_proto::{
    control::v1::{GetActorTypeRequest, actor_types_service_client::ActorTypesServiceClient},
    types::v1::{ActorTypeDefinition, Durability},
};
use callboard_test_support::postgres::Postgres;
use tokio::{task::JoinSet, time::sleep};
use tonic::{Code, transport::Channel};

use crate::{
    driver::{
        Bench,
        cluster::Cluster,
        probe::{Probe, ProbeResults},
        table::Row,
    },
    error::Error,
    host, measure, wire,
};

/// The number of registrations used to measure propagation time.
const REGISTRATIONS: usize = 200;

/// The interval at which the other nodes are polled.
const POLL_INTERVAL: Duration = Duration::from_micros(500);

/// The number of hosts in the mass join.
const HOSTS: usize = 1_000;

/// The number of hosts that join concurrently.
const JOINING: usize = 32;

/// The number of types in the mass registration, and the number per frame.
const TYPES: usize = 10_000;
const TYPES_OF_FRAME: usize = 250;

/// How long call latency is recorded in the steady state.
const AT_REST: Duration = Duration::from_secs(3);

/// How long latency is still recorded after an event, while the shards of new types are being assigned.
const AFTER: Duration = Duration::from_secs(3);

/// The number of turns that a host accepts concurrently.
const CREDITS: u32 = 64;

/// Runs three nodes with hosts and callers, then adds many hosts and types.
pub(super) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let postgres = Postgres::start();
    let cluster = Cluster::start(bench, &postgres, "joins", 3).await?;
    let hosts = cluster.hosts(bench, &[0, 1, 2]).await?;
    cluster.until_balanced().await?;
    let mut crowd = InProcessHosts::default();

    let mut rows = vec![propagation(&cluster, &mut crowd).await?];
    let probe = Probe::start(&cluster.addresses())?;
    sleep(AT_REST).await;
    let rest = probe.stop().await?;
    rows.extend(latency_rows("calls while nothing joins", &rest));

    let probe = Probe::start(&cluster.addresses())?;
    let begun = measure::now();
    let joined = (0..HOSTS).map(|number| (number, vec![definition("Crowd")]));
    crowd.join(&cluster, joined.collect()).await?;
    rows.push(Row::figure("1,000 hosts join one type", seconds(begun.elapsed())));
    sleep(AFTER).await;
    rows.extend(latency_rows("calls meanwhile", &probe.stop().await?));

    let probe = Probe::start(&cluster.addresses())?;
    let begun = measure::now();
    let frames = (0..TYPES / TYPES_OF_FRAME).map(|frame| {
        let types = (0..TYPES_OF_FRAME).map(|number| definition(&format!("Type{frame}x{number}")));
        (frame, types.collect())
    });
    crowd.join(&cluster, frames.collect()).await?;
    rows.push(Row::figure("10,000 types are registered", seconds(begun.elapsed())));
    sleep(AFTER).await;
    rows.extend(latency_rows("calls meanwhile", &probe.stop().await?));
    drop((crowd, hosts));
    cluster.stop().await?;
    Ok(rows)
}

/// Measures the time from a node's reply to a registration until all other nodes have the type.
async fn propagation(cluster: &Cluster, crowd: &mut InProcessHosts) -> Result<Row, Error> {
    let mut nodes = Vec::new();
    for address in cluster.addresses() {
        nodes.push(wire::connect(&address).await?);
    }
    let mut times = Vec::new();
    for number in 0..REGISTRATIONS {
        let at = number % nodes.len();
        let name = format!("News{number}");
        let session =
            host::join(&cluster.address(at), "", CREDITS, vec![definition(&name)]).await?;
        let begun = measure::now();
        for (_, other) in nodes.iter().enumerate().filter(|(other, _)| *other != at) {
            while !has_type(other, &name).await? {
                sleep(POLL_INTERVAL).await;
            }
        }
        times.push(begun.elapsed());
        crowd.keep(session);
    }
    times.sort_unstable();
    let p99 = times[times.len() * 99 / 100];
    Ok(Row::figure("a type is known to all nodes, p99", millis(p99))
        .with_target("< 50 ms", p99 < Duration::from_millis(50)))
}

async fn has_type(node: &Channel, name: &str) -> Result<bool, Error> {
    let request = GetActorTypeRequest {
        system: String::new(),
        r#type: name.to_owned(),
        ..Default::default()
    };
    match ActorTypesServiceClient::new(node.clone()).get_actor_type(request).await {
        Ok(_) => Ok(true),
        Err(status) if status.code() == Code::NotFound => Ok(false),
        Err(status) => Err(status.into()),
    }
}

/// Hosts that run inside this process. Dropping the value disconnects them.
#[derive(Default)]
struct InProcessHosts(JoinSet<()>);

impl InProcessHosts {
    /// Keeps a session alive by replying to its pings.
    fn keep(&mut self, session: Session) {
        self.0.spawn(async move {
            // The session fails when its node stops, which is expected.
            let _ = host::serve(session).await;
        });
    }

    /// Connects hosts to the nodes and registers their types, a few hosts at a time.
    async fn join(
        &mut self,
        cluster: &Cluster,
        hosts: Vec<(usize, Vec<ActorTypeDefinition>)>,
    ) -> Result<(), Error> {
        let addresses = cluster.addresses();
        let mut joining = JoinSet::new();
        for (number, types) in hosts {
            while joining.len() >= JOINING {
                self.joined(joining.join_next().await)?;
            }
            let address = addresses[number % addresses.len()].clone();
            joining.spawn(async move { host::join(&address, "", CREDITS, types).await });
        }
        while let Some(joined) = joining.join_next().await {
            self.joined(Some(joined))?;
        }
        Ok(())
    }

    fn joined(
        &mut self,
        joined: Option<Result<Result<Session, Error>, tokio::task::JoinError>>,
    ) -> Result<(), Error> {
        if let Some(joined) = joined {
            self.keep(joined.map_err(|_| Error::failed("a host panicked"))??);
        }
        Ok(())
    }
}

/// Returns the definition of a type that is never called.
fn definition(name: &str) -> ActorTypeDefinition {
    callboard_host::definition(name, Durability::Volatile, &["Echo"])
}

/// Returns rows for the latency and rejections that callers of other actors observed.
fn latency_rows(name: &str, seen: &ProbeResults) -> [Row; 3] {
    let refused = seen.repeated();
    [
        Row::figure(format!("  {name}: p99"), millis(seen.p99()))
            .with_target("< 250 ms", seen.p99() < Duration::from_millis(250)),
        Row::figure("  longest", millis(seen.longest())),
        Row::figure("  refused, of all", format!("{refused} of {}", seen.count()))
            .with_target("0", refused == 0),
    ]
}

fn millis(duration: Duration) -> String {
    format!("{:.1} ms", duration.as_secs_f64() * 1e3)
}

fn seconds(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}
