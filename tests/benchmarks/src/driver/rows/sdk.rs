//! Measures echo calls through a node to a host of each SDK.

use crate::{
    driver::{
        Bench,
        process::Node,
        sdk_hosts::{self, SdkHost, Target},
        table::Row,
    },
    error::Error,
};

/// Measures each listed host. A failure of one host does not affect the other rows.
pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let hosts = sdk_hosts::read(&bench.hosts)?;
    let mut rows = Vec::new();
    let mut rates: Vec<(&String, f64)> = Vec::new();
    for host in &hosts {
        rows.push(match measure_host(bench, host).await {
            Ok((row, rate)) => {
                rates.push((&host.name, rate));
                match &host.target {
                    Some(target) => compare(row, rate, target, &rates),
                    None => row,
                }
            }
            Err(error) => Row::figure(format!("{} host", host.name), error.to_string())
                .with_target("runs", false),
        });
    }
    Ok(rows)
}

fn compare(mut row: Row, rate: f64, target: &Target, rates: &[(&String, f64)]) -> Row {
    let others = rates.iter().filter(|(name, _)| target.of.contains(name));
    let Some((name, fastest)) = others.max_by(|a, b| a.1.total_cmp(&b.1)) else {
        return row.with_target("no host to compare with", false);
    };
    let ratio = rate / fastest;
    row.measured += &format!(" ({ratio:.2}x)");
    row.with_target(format!(">= {}x {name}", target.ratio), ratio >= target.ratio)
}

/// Returns the row and the calls per second.
async fn measure_host(bench: &Bench, sdk: &SdkHost) -> Result<(Row, f64), Error> {
    let echo = bench.echo(sdk.in_flight).await?;
    let node = Node::start(&bench.node_bin, &bench.folder(&format!("sdk-{}", sdk.name))).await?;
    let host = sdk.start(
        &bench.node_bin,
        node.address(),
        &bench.folder(&format!("sdk-{}.log", sdk.name)),
    )?;
    let line = format!(
        "--mode stream --concurrency {} --type {} --action {} --json {} --ready-seconds 600 \
         --warmup {} --seconds {}",
        sdk.in_flight,
        sdk.actor_type,
        sdk.action,
        sdk.json,
        bench.scale.warmup,
        bench.scale.seconds
    );
    let measured = bench.load(node.address(), Some(&node), &line).await;
    host.stop().await?;
    node.stop().await?;
    let measured = measured?;
    let report = &measured.report;
    let name = format!("{} host, {}/{}, {}", sdk.name, sdk.actor_type, sdk.action, sdk.in_flight);
    let mut row = Row::load(name, report).beside_echo(report, &echo).with_node_us(measured.node_us);
    if let Some(alone) = &sdk.runtime_alone {
        row.asked = format!("runtime alone: {alone}");
    }
    Ok((row, report.per_second))
}
