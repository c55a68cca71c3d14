//! Measures how callers of one system are affected when another system far exceeds its quota.

use std::time::Duration;

use callboard_proto::control::v1::{
    Amounts, SetQuotaRequest, quotas_service_client::QuotasServiceClient,
};

use crate::{
    driver::{
        Bench,
        process::ChildProcess,
        table::{Row, thousands},
    },
    error::Error,
    measure::Event,
    wire,
};

/// The name of the system that exceeds its quota.
const FLOODING: &str = "flooding";
/// The call rate of the well-behaved system, per second.
const CALM_PER_SECOND: u64 = 200;
/// The flooding system's quota, in calls per second.
const QUOTA_PER_SECOND: u64 = 200;
/// The rate at which the flooding system sends calls, per second.
const FLOOD_PER_SECOND: u64 = 5_000;

/// Measures fixed-rate durable adds, first alone and then during the flood.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let fixture = bench.fixture(&bench.folder("quota")).await?;
    let address = fixture.node.address().to_owned();
    let host = bench.host_with(&address, ["--system", FLOODING]).await?;
    let limits = Some(Amounts { calls_per_second: Some(QUOTA_PER_SECOND), ..Amounts::default() });
    let quota = SetQuotaRequest { system: FLOODING.to_owned(), limits };
    QuotasServiceClient::new(wire::connect(&address).await?).set_quota(quota).await?;

    let warmup = bench.scale.warmup;
    let seconds = bench.scale.seconds;
    let durable = "--mode stream --concurrency 256 --type BenchDurable --action Add";
    let calm = format!("{durable} --rate {CALM_PER_SECOND} --warmup {warmup} --seconds {seconds}");
    let alone = fixture.load(bench, &calm).await?.report;
    let rate = FLOOD_PER_SECOND.to_string();
    let longer = (warmup + seconds + 2).to_string();
    let flood = ["load", "--server", &address, "--system", FLOODING, "--rate", &rate];
    let timing = ["--warmup", "1", "--seconds", &longer];
    let arguments = [&flood[..], &timing, &durable.split(' ').collect::<Vec<_>>()].concat();
    let mut flood = ChildProcess::start(&bench.exe, &arguments)?;
    let timeout = Duration::from_secs(seconds + 120);
    flood.wait_for(timeout, |event| matches!(event, Event::Measuring).then_some(())).await?;
    let beside = fixture.load(bench, &calm).await?.report;
    // Most of the flood's calls are rejected, as intended.
    let flooded = flood
        .wait_for(timeout, |event| match event {
            Event::Done(report) => Some(*report),
            _ => None,
        })
        .await?;
    flood.stop().await?;
    host.stop().await?;
    fixture.stop().await?;

    let ratio = beside.p99_us / alone.p99_us;
    let refused = format!("{}/s, {} refused", thousands(flooded.per_second), flooded.errors);
    Ok(vec![
        Row::load("durable Add, 200/s, alone", &alone),
        Row::load("  beside a flood over its quota", &beside),
        Row::figure(
            format!("  the flood: {FLOOD_PER_SECOND}/s, quota {QUOTA_PER_SECOND}"),
            refused,
        ),
        Row::figure("  p99 beside the flood over p99 alone", format!("{ratio:.2} x"))
            .with_target("< 2 x", ratio < 2.0),
    ])
}
