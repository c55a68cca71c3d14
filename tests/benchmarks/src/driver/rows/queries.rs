//! The fixture of the rows for indexes, queries and logs: a node whose actors are auction lots with JSON states.

pub(super) mod reads;
pub(super) mod writes;

use std::time::Duration;

use callboard_host::{Context, Done, json};
use callboard_proto::{
    control::v1::{ListIndexesRequest, queries_service_client::QueriesServiceClient},
    gateway::v1::gateway_service_client::GatewayServiceClient,
    host::v1::{Turn, Workflow},
    types::v1::{Durability, IndexDefinition, Payload, QueryDefinition},
};
use serde::Deserialize;
use tempfile::TempDir;
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::{
    driver::{Bench, LoadResult, process::Node},
    error::Error,
    host::{
        self,
        actors::{ADD, DURABLE},
    },
    measure, store, wire,
};

/// The action that bids like [`ADD`], and appends one log entry.
const APPEND: &str = "Append";
/// The action that appends [`FILL_ENTRIES`] log entries.
const FILL: &str = "Fill";
const FILL_ENTRIES: u64 = 1_000;
/// The name of the declared query.
const QUERY: &str = "lots";
/// The time limit for building an index.
const BUILD_TIMEOUT: Duration = Duration::from_secs(1_800);

/// An index and a query that uses it.
#[derive(Clone, Copy)]
struct Index {
    fields: &'static str,
    sql: &'static str,
}

/// No bid changes this index.
const BY_END: Index = Index {
    fields: "status, endsAt timestamp",
    sql: "SELECT * WHERE status = 'open' AND endsAt >= :start ORDER BY endsAt",
};

/// Every bid changes this index.
const BY_PRICE: Index = Index {
    fields: "status, price",
    sql: "SELECT _key, price WHERE status = 'open' AND price >= :start ORDER BY price DESC LIMIT 10",
};

/// A node and its hosts, which run in the driver.
struct Auction {
    node: Node,
    channel: Channel,
    hosts: JoinSet<()>,
    _folder: TempDir,
}

/// The two fields of a state from which the others follow.
#[derive(Default, Deserialize)]
struct Lot {
    number: u64,
    bids: u64,
}

impl Auction {
    /// Starts a node on a store with this many lots.
    async fn start(bench: &Bench, lots: u64) -> Result<Self, Error> {
        let folder = tempfile::tempdir_in(bench.folder.path())?;
        let data = folder.path().join("node");
        std::fs::create_dir(&data)?;
        store::fill(&data, lots, |number| Lot { number, bids: 0 }.state()).await?;
        let node = Node::start(&bench.node_bin, &data).await?;
        let channel = wire::connect(node.address()).await?;
        Ok(Self { node, channel, hosts: JoinSet::new(), _folder: folder })
    }

    /// Adds a host. Returns the time until its index was ready.
    async fn host(&mut self, index: Option<Index>) -> Result<Duration, Error> {
        let begun = measure::now();
        let mut lots =
            callboard_host::definition(DURABLE, Durability::Durable, &[ADD, APPEND, FILL]);
        if let Some(Index { fields, sql }) = index {
            lots.indexes = vec![IndexDefinition { name: "main".into(), fields: fields.into() }];
            lots.queries =
                vec![QueryDefinition { name: QUERY.into(), sql: sql.into(), ..Default::default() }];
        }
        let mut session = host::join(self.node.address(), "", 8_192, vec![lots]).await?;
        self.hosts.spawn(async move {
            let act = |turn: Turn, context: Context<'_>| bid(&turn, context);
            while session.serve(&act).await.is_ok() {}
        });
        let mut client = QueriesServiceClient::new(self.channel.clone());
        while begun.elapsed() < BUILD_TIMEOUT {
            let listed = client.list_indexes(ListIndexesRequest::default()).await?.into_inner();
            if index.is_none() || listed.indexes.iter().any(|index| index.build.is_none()) {
                return Ok(begun.elapsed());
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(Error::failed("the index was not built in time"))
    }

    fn gateway(&self) -> GatewayServiceClient<Channel> {
        GatewayServiceClient::new(self.channel.clone())
    }

    /// Runs one round of a load.
    async fn load(&self, bench: &Bench, line: &str) -> Result<LoadResult, Error> {
        let line = format!(
            "--mode stream --type {DURABLE} {line} --warmup 0.25 --seconds {}",
            bench.scale.round
        );
        bench.load(self.node.address(), Some(&self.node), &line).await
    }

    async fn stop_all(auctions: impl IntoIterator<Item = Self>) -> Result<(), Error> {
        for auction in auctions {
            auction.node.stop().await?;
        }
        Ok(())
    }
}

impl Lot {
    fn price(&self) -> String {
        format!("{}.5", 1_000 + self.number % 1_000 + self.bids * 5)
    }

    /// Returns about 200 bytes. One lot is created each second and ends within a day, and every fourth lot is open.
    fn state(&self) -> Payload {
        let Self { number, bids } = self;
        let status = if number.is_multiple_of(4) { "open" } else { "sold" };
        let seller = number % 5_000;
        let price = self.price();
        let ends_at = timestamp(number + number * 7_919 % 86_400);
        json(&format!(
            "{{\"number\":{number},\"title\":\"Oak writing desk\",\"seller\":\"user-{seller}\",\"bids\":{bids},\
             \"price\":{price},\"leader\":{{\"id\":\"user-{bids}\"}},\"status\":\"{status}\",\
             \"labels\":[\"furniture\",\"antique\"],\"endsAt\":\"{ends_at}\"}}"
        ))
    }
}

/// Returns a time that grows with `seconds`. It uses only 28 days of each month, so it needs no calendar.
fn timestamp(seconds: u64) -> String {
    let days = seconds / 86_400;
    let year = 2030 + days / (28 * 12);
    let month = 1 + days / 28 % 12;
    let day = 1 + days % 28;
    let hour = seconds / 3_600 % 24;
    let minute = seconds / 60 % 60;
    let second = seconds % 60;
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}Z")
}

fn bid(turn: &Turn, context: Context<'_>) -> Done {
    let stored = context.state.and_then(|state| serde_json::from_slice(&state.data).ok());
    let mut lot: Lot = stored.unwrap_or_default();
    lot.bids += 1;
    let reply = json(&format!(r#"{{"bid":{0},"bidder":"user-{0}","accepted":true}}"#, lot.bids));
    let entries = match turn.action.as_str() {
        APPEND => Some(1),
        FILL => Some(FILL_ENTRIES as usize),
        _ => None,
    };
    let workflow =
        entries.map(|count| Workflow { log: vec![reply.clone(); count], ..Workflow::default() });
    Done { state: Some(lot.state()), workflow, ..Done::reply(reply) }
}
