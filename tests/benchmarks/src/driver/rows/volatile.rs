//! Measures calls that do not use the store, to show the cost of routing, mailboxes and sessions relative to a bare
//! echo.

use crate::{
    driver::{Bench, table::Row},
    error::Error,
};

/// Measures the bare echo server, for comparison.
pub(crate) async fn measure_echo(bench: &Bench) -> Result<Vec<Row>, Error> {
    let echo_1 = bench.echo(1).await?;
    let echo_256 = bench.echo(256).await?;
    let one_thread = bench.echo_one_thread(256).await?;
    Ok(vec![
        Row::load("echo unary, 1 in flight", &echo_1),
        Row::load("echo unary, 256 in flight", &echo_256),
        Row::load("echo unary, 256, server on one thread", &one_thread)
            .beside_echo(&one_thread, &echo_256),
    ])
}

/// Measures streaming and unary calls to volatile actors.
pub(crate) async fn measure(
    bench: &Bench,
    wanted: &dyn Fn(&str) -> bool,
) -> Result<Vec<Row>, Error> {
    let fixture = bench.fixture(&bench.folder("volatile")).await?;
    let timing = format!("--warmup {} --seconds {}", bench.scale.warmup, bench.scale.seconds);
    let mut rows = Vec::new();
    if wanted("volatile-stream-256") || wanted("volatile-add-stream-256") {
        let echo = bench.echo(256).await?;
        for (action, row) in [("Echo", "volatile-stream-256"), ("Add", "volatile-add-stream-256")] {
            if !wanted(row) {
                continue;
            }
            let line = format!("--mode stream --concurrency 256 --action {action} {timing}");
            let measured = fixture.load(bench, &line).await?;
            let report = &measured.report;
            let row = Row::load(format!("volatile {action}, stream, 256"), report)
                .beside_echo(report, &echo)
                .with_node_us(measured.node_us);
            let p99 = format!("{:.2} x", report.p99_us / echo.p99_us);
            rows.extend([row, Row::figure("  its p99 beside the echo's", p99)]);
        }
    }
    if wanted("volatile-unary-64") {
        let echo = bench.echo(64).await?;
        let line = format!("--mode unary --concurrency 64 --action Echo {timing}");
        let measured = fixture.load(bench, &line).await?;
        let report = &measured.report;
        rows.push(Row::load("echo unary, 64 in flight", &echo));
        rows.push(
            Row::load("volatile Echo, unary, 64", report)
                .beside_echo(report, &echo)
                .with_node_us(measured.node_us),
        );
        rows.push(Row::figure(
            "  its p99 beside the echo's",
            format!("{:.2} x", report.p99_us / echo.p99_us),
        ));
    }
    fixture.stop().await?;
    Ok(rows)
}
