//! Measures the queries of a help desk: a search, an `OR`, a lookup, counts, and idle live queries.

use std::time::Duration;

use callboard_host::{Context, Done, json};
use callboard_proto::{
    control::v1::{ListIndexesRequest, queries_service_client::QueriesServiceClient},
    gateway::v1::{
        InvokeRequest, StreamActionRequest, gateway_service_client::GatewayServiceClient,
        invoke_request::Argument,
    },
    host::v1::Turn,
    types::v1::{ActorId, Durability, IndexDefinition, Payload, QueryDefinition},
};
use callboard_test_support::postgres::Postgres;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde_json::{Value, json};
use tokio::{task::JoinSet, time::sleep};

use super::queries::reads::{receive, text};
use crate::{
    driver::{
        Bench,
        cluster::Cluster,
        rounds::{Series, Target, interleave},
        table::{Row, thousands},
    },
    error::Error,
    host::{
        self,
        actors::{self, ADD, DURABLE},
    },
    measure, store, wire,
};

const INDEXES: [(&str, &str); 4] = [
    ("text", "title words"),
    ("byRequester", "requester, number"),
    ("byAssignee", "assignee, number"),
    ("byStatus", "status"),
];
/// Each query has the name of its row. `:n` is a random number.
const QUERIES: [Query; 6] = [
    Query::page("plain", "SELECT _key, title WHERE requester = :n ORDER BY number DESC"),
    Query::page(
        "or",
        "SELECT _key, title WHERE requester = :n OR assignee = :n ORDER BY number DESC",
    ),
    Query::page(
        "lookup",
        "SELECT _key, title, p.title AS parent JOIN {type} AS p ON parent WHERE requester = :n ORDER BY number DESC",
    ),
    Query {
        name: "search",
        sql: "SELECT _key, title WHERE SEARCH(title, :n)",
        rows: 1,
        repeats: 100,
    },
    Query {
        name: "count",
        sql: "SELECT COUNT(*) WHERE :n IS NOT NULL AND status IN ('open', 'closed')",
        rows: 1,
        repeats: 1,
    },
    Query {
        name: "groups",
        sql: "SELECT status, COUNT(*) WHERE :n IS NOT NULL GROUP BY status",
        rows: 2,
        repeats: 1,
    },
];
/// The live query. Each subscriber has another number.
const LIVE: (&str, &str) =
    ("live", "SELECT _key, title WHERE requester = :requester AND number = :n");
/// The number of tickets of each requester and each assignee.
const TICKETS_PER_USER: u64 = 200;
/// The tickets of a user are spread over a block of this many keys, so that a page does not read neighbouring rows.
const BLOCK: u64 = 10_000;
/// The tickets per subscriber.
const TICKETS_PER_SUBSCRIBER: u64 = 10;
const STREAMS_PER_CONNECTION: u64 = 100;
const CONNECTING_AT_ONCE: usize = 8;
/// How long the idle node is observed. It exceeds the period of all its timers that depend on subscribers.
const IDLE_TIME: Duration = Duration::from_secs(30);
const WRITES: u64 = 50;
/// The pause before each write, so that the node has finished with the previous change.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
const BUILD_TIMEOUT: Duration = Duration::from_secs(3_600);

struct Query {
    name: &'static str,
    sql: &'static str,
    /// The number of rows that each reply must have.
    rows: usize,
    /// The number of runs in a round.
    repeats: usize,
}

impl Query {
    const fn page(name: &'static str, sql: &'static str) -> Self {
        Self { name, sql, rows: 100, repeats: 100 }
    }
}

struct Desk {
    cluster: Cluster,
    tickets: u64,
    _host: JoinSet<()>,
}

pub(crate) async fn measure(bench: &Bench, on_postgres: bool) -> Result<Vec<Row>, Error> {
    let postgres = on_postgres.then(Postgres::start);
    let name = if on_postgres { "query-desk-postgres" } else { "query-desk-sqlite" };
    let desk = Desk::start(bench, name, postgres.as_ref()).await?;
    let built_in = desk.until_built().await?;
    let samples =
        interleave(bench.rounds, QUERIES.len(), async |at| desk.run(&QUERIES[at]).await).await?;
    let [plain, or, lookup, search, count, groups] = &samples[..] else {
        unreachable!("one per query")
    };
    let millis =
        |samples: &[f64], name, target| Series::of(samples, |it| *it).row(name, "ms", target);
    let over_plain = |samples: &[f64], name| {
        Series::ratios(samples, plain, |it| *it).row(name, "x", Some(Target::AtMost(3.0)))
    };
    let mut rows = vec![
        Row::figure(
            format!("{name}, {} actors", thousands(desk.tickets as f64)),
            format!("indexed in {built_in:.0?}"),
        ),
        millis(plain, "  plain page of 100, p50", None),
        over_plain(or, "  page of an OR over a plain page"),
        over_plain(lookup, "  page with a lookup over a plain page"),
        millis(search, "  search for a common and a rare word, p50", Some(Target::AtMost(20.0))),
        millis(count, "  count of all actors", Some(Target::AtMost(1_000.0))),
        millis(groups, "  the same by status", None),
    ];
    rows.extend(desk.idle_subscribers().await?);
    desk.cluster.stop().await?;
    Ok(rows)
}

impl Desk {
    async fn start(bench: &Bench, name: &str, postgres: Option<&Postgres>) -> Result<Self, Error> {
        let tickets = bench.scale.actors.next_multiple_of(BLOCK);
        let folder = bench.folder(name);
        let mut settings = Vec::new();
        match postgres.map(Postgres::database) {
            Some(url) => {
                store::fill_database(&url, tickets, |number| ticket(number, "")).await?;
                settings.push(format!("store.url={url}"));
            }
            None => {
                let data = Cluster::data_directory(&folder, 0);
                std::fs::create_dir_all(&data)?;
                store::fill(&data, tickets, |number| ticket(number, "")).await?;
            }
        }
        let cluster = Cluster::start_with(&bench.node_bin, &folder, 1, settings).await?;
        let mut definition = callboard_host::definition(DURABLE, Durability::Durable, &[ADD]);
        definition.indexes = INDEXES
            .map(|(name, fields)| IndexDefinition { name: name.into(), fields: fields.into() })
            .into();
        let queries =
            QUERIES.iter().map(|it| (it.name, it.sql)).chain([LIVE]).map(|(name, sql)| {
                QueryDefinition {
                    name: name.into(),
                    sql: sql.replace("{type}", DURABLE),
                    ..Default::default()
                }
            });
        definition.queries = queries.collect();
        let mut session = host::join(&cluster.address(0), "", 1_024, vec![definition]).await?;
        let mut host = JoinSet::new();
        host.spawn(async move { while session.serve(&retitle).await.is_ok() {} });
        Ok(Self { cluster, tickets, _host: host })
    }

    async fn until_built(&self) -> Result<Duration, Error> {
        let begun = measure::now();
        let mut client = QueriesServiceClient::new(wire::connect(&self.cluster.address(0)).await?);
        while begun.elapsed() < BUILD_TIMEOUT {
            let listed = client.list_indexes(ListIndexesRequest::default()).await?.into_inner();
            if listed.indexes.iter().filter(|it| it.build.is_none()).count() == INDEXES.len() {
                return Ok(begun.elapsed());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Err(Error::failed("the indexes were not built in time"))
    }

    /// Returns the median time in milliseconds.
    async fn run(&self, query: &Query) -> Result<f64, Error> {
        let mut gateway = GatewayServiceClient::new(wire::connect(&self.cluster.address(0)).await?);
        let mut times = Vec::new();
        for _ in 0..query.repeats {
            let number = rand::random_range(0..self.tickets);
            let n = match query.name {
                "search" => json!(format!("printer {}", rare_word(number))),
                _ => json!(requester(number)),
            };
            let begun = measure::now();
            let reply = gateway.invoke(request(query.name, &json!({ "n": n }))).await?.into_inner();
            times.push(begun.elapsed());
            let page: Value = serde_json::from_str(&text(reply))?;
            let rows = page["rows"].as_array().map_or(&[][..], |it| it);
            let counted: u64 = rows.iter().filter_map(|it| it["count"].as_u64()).sum();
            let lacks_parent = rows.iter().any(|it| it.get("parent").is_some_and(Value::is_null));
            if rows.len() != query.rows || ![0, self.tickets].contains(&counted) || lacks_parent {
                return Err(Error::failed(format!("the query {} returned {page}", query.name)));
            }
        }
        Ok(Series::of(times, |it| it.as_secs_f64() * 1e3).median())
    }

    async fn idle_subscribers(&self) -> Result<Vec<Row>, Error> {
        let address = self.cluster.address(0);
        let count = self.tickets / TICKETS_PER_SUBSCRIBER;
        let subscribe = async |first: u64| {
            let mut gateway = GatewayServiceClient::new(wire::connect(&address).await?);
            let mut streams = Vec::new();
            for number in first..count.min(first + STREAMS_PER_CONNECTION) {
                let call =
                    Some(request(LIVE.0, &json!({"n": number, "requester": requester(number)})));
                let mut stream =
                    gateway.stream_action(StreamActionRequest { call }).await?.into_inner();
                receive(&mut stream, "rows").await?;
                streams.push(stream);
            }
            Ok::<_, Error>(streams)
        };
        let connections =
            stream::iter((0..count).step_by(STREAMS_PER_CONNECTION as usize)).map(&subscribe);
        let mut streams = connections.buffered(CONNECTING_AT_ONCE).try_concat().await?;
        let before = self.cluster.cpu()?;
        sleep(IDLE_TIME).await;
        let percent =
            (self.cluster.cpu()? - before).as_secs_f64() / IDLE_TIME.as_secs_f64() * 100.0;
        let mut gateway = GatewayServiceClient::new(wire::connect(&address).await?);
        let mut times = Vec::new();
        for number in (0..count).step_by(count.div_ceil(WRITES) as usize) {
            sleep(WRITE_PAUSE).await;
            let begun = measure::now();
            gateway.invoke(actors::call(DURABLE, number, ADD)).await?;
            receive(&mut streams[number as usize], "changed").await?;
            times.push(begun.elapsed());
        }
        let idle = format!("  {} idle subscribers: node CPU", thousands(count as f64));
        let times = Series::of(times, |it| it.as_secs_f64() * 1e3);
        Ok(vec![
            Series::of([percent], |it| it).row(idle, "% of a core", Some(Target::AtMost(5.0))),
            times.row("  from a write to its subscriber", "ms", Some(Target::AtMost(50.0))),
        ])
    }
}

fn requester(number: u64) -> u64 {
    const USERS_PER_BLOCK: u64 = BLOCK / TICKETS_PER_USER;
    number / BLOCK * USERS_PER_BLOCK + number % USERS_PER_BLOCK
}

/// Returns a word that only one ticket has, and that starts no other word.
fn rare_word(number: u64) -> String {
    format!("{:08x}", (number as u32).wrapping_mul(0x9e37_79b1))
}

/// Returns about 200 bytes. Each ticket refers to another one as its parent.
fn ticket(number: u64, suffix: &str) -> Payload {
    let state = json!({
        "number": number,
        "title": format!("Printer {}{suffix}", rare_word(number)),
        "requester": requester(number),
        "assignee": requester(number ^ 1),
        "status": if number.is_multiple_of(4) { "open" } else { "closed" },
        "parent": actors::id(DURABLE, number / 2).key,
        "body": "It prints the first page, and then reports a paper jam in the second tray.",
    });
    json(&state.to_string())
}

fn retitle(_: Turn, context: Context<'_>) -> Done {
    let state = context.state.and_then(|it| serde_json::from_slice::<Value>(&it.data).ok());
    let number = state.and_then(|it| it["number"].as_u64()).unwrap_or(0);
    Done { state: Some(ticket(number, " changed")), ..Done::reply(json("null")) }
}

fn request(name: &str, parameters: &Value) -> InvokeRequest {
    InvokeRequest {
        actor: Some(ActorId { r#type: DURABLE.into(), ..ActorId::default() }),
        action: name.into(),
        argument: Some(Argument::JsonText(parameters.to_string())),
        ..InvokeRequest::default()
    }
}
