//! Measures a move of a large store from SQLite to PostgreSQL, while calls change its actors.

use std::time::Duration;

use callboard_proto::control::v1::{
    GetStoreRequest, MovePhase, MoveStatus, StartMoveRequest,
    store_service_client::StoreServiceClient,
};
use callboard_test_support::postgres::Postgres;
use tokio::time::sleep;

use crate::{
    driver::{
        Bench,
        contents::Contents,
        deployment::{ADDS, Deployment},
        process::ChildProcess,
        table::{Row, RowStatus, thousands},
    },
    error::Error,
    measure::{self, Event, Report},
    wire,
};

/// The load arguments for a fixed rate. Calls keep arriving during the switch.
pub(super) const PACED: &str = "--rate 1000 --concurrency 4096";

/// The load arguments for as many calls as the node can serve.
pub(super) const SATURATED: &str = "--concurrency 256";

/// The target for the longest call, in seconds.
const LONGEST_CALL_MAX: f64 = 3.0;

/// The time allowed for a move.
const MOVE_TIMEOUT: Duration = Duration::from_secs(900);

/// The time allowed for the load generator to start, and for its last calls to finish.
const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the load continues after the switch, to include the first calls on the new database.
const AFTER_SWITCH: Duration = Duration::from_secs(2);

/// The interval between reads of the move's status.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Moves a store under a load, and checks that PostgreSQL then holds the effect of every call.
pub(super) async fn measure(bench: &Bench, name: &str, load: &str) -> Result<Vec<Row>, Error> {
    let count = bench.scale.actors;
    // The server is not shared, because its vacuuming of this many rows would disturb later measurements.
    let postgres = Postgres::start();
    let database = postgres.database();
    let node = Deployment::with_actors(bench, count, Vec::new()).await?;
    let server = node.cluster.address(0);
    let load = format!("{ADDS} {load} --keys {count} --ready-seconds 0");
    node.warm_up(bench, &load).await?;
    let before = Contents::read(&server).await?;

    let seconds = (MOVE_TIMEOUT + LOAD_TIMEOUT).as_secs();
    let line = format!(
        "load --server {server} {load} --seed 2 --warmup 0 --seconds {seconds} --until-stdin-closes"
    );
    let arguments: Vec<&str> = line.split_whitespace().collect();
    let mut generator = ChildProcess::start(&bench.exe, &arguments)?;
    generator.wait_for(LOAD_TIMEOUT, |it| matches!(it, Event::Measuring).then_some(())).await?;
    let begun = measure::now();
    let status = move_store(&server, database).await?;
    let took = begun.elapsed();
    sleep(AFTER_SWITCH).await;
    let report = generator.finish_load(LOAD_TIMEOUT).await?;

    let after = Contents::read(&server).await?;
    node.stop().await?;
    let sum = before.sum + report.calls;
    // A failed call may have been applied.
    if after.actors != count || !(sum..=sum + report.errors).contains(&after.sum) {
        return Err(Error::failed(format!(
            "after the move, the store has {} actors with the sum {}, instead of {count} with the sum {sum}",
            after.actors, after.sum
        )));
    }
    let longest = report.max_us / 1e6;
    Ok(vec![
        Row::load(format!("{name}, {} actors", thousands(count as f64)), &report),
        Row::figure("  duration of the move", format!("{:.1} s", took.as_secs_f64())),
        Row::figure("  longest call", format!("{longest:.2} s"))
            .with_target(format!("≤ {LONGEST_CALL_MAX} s"), longest <= LONGEST_CALL_MAX),
        Row::figure(
            "  longest pause that the node reports",
            format!("{} ms", status.longest_pause_ms),
        ),
        failures_row(&report),
    ])
}

/// Starts a move, and waits until the node uses the new database.
async fn move_store(server: &str, url: String) -> Result<MoveStatus, Error> {
    let mut client = StoreServiceClient::new(wire::connect(server).await?);
    client.start_move(StartMoveRequest { url, hold: false }).await?;
    let begun = measure::now();
    loop {
        let store = client.get_store(GetStoreRequest {}).await?.into_inner();
        let status = store.status.unwrap_or_default();
        match status.phase() {
            MovePhase::Done if store.url.starts_with("postgres") => return Ok(status),
            MovePhase::Failed | MovePhase::Abandoned => {
                return Err(Error::failed(format!("the move failed: {}", status.failure)));
            }
            _ if begun.elapsed() > MOVE_TIMEOUT => {
                return Err(Error::failed(format!(
                    "the move did not finish in {MOVE_TIMEOUT:?}\n{status:?}"
                )));
            }
            _ => sleep(POLL_INTERVAL).await,
        }
    }
}

fn failures_row(report: &Report) -> Row {
    let calls = thousands((report.calls + report.errors) as f64);
    let mut row = Row::figure("  failed calls", format!("{} of {calls}", report.errors))
        .with_target("0", report.errors == 0);
    if report.errors > 0 {
        row.measured += &format!("\n{:?}", report.error_kinds);
        row.status = RowStatus::Failed;
    }
    row
}
