//! Measures the overhead of live traces and of sampled spans, and the time to list actors. Tracing is measured on
//! volatile calls, because they are the cheapest calls and so show the overhead most clearly.

use std::process::Stdio;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    process::Command,
};

use super::secure::{callboard, median};
use crate::{
    driver::{
        Bench, Fixture,
        process::{Node, free_port},
        table::{Row, thousands},
    },
    error::Error,
    measure,
};

/// The number of times that each listing is requested. The median is reported.
const ROUNDS: usize = 5;

/// The number of measurements of each tracing mode. Many are needed, because the overhead is only a few per
/// cent, which is less than the difference in speed between two identical nodes.
const TRACING_ROUNDS: usize = 30;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Tracing {
    Off,
    LiveTrace,
    Spans,
}

pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let collector = TcpListener::bind("127.0.0.1:0").await?;
    let endpoint = format!("otlp.endpoint=http://{}", collector.local_addr()?);
    let collector = tokio::spawn(async move {
        while let Ok((connection, _)) = collector.accept().await {
            tokio::spawn(discard_requests(connection));
        }
    });
    let mut traced = Vec::new();
    let mut with_spans = Vec::new();
    let mut order = [Tracing::Off, Tracing::LiveTrace, Tracing::Spans];
    for round in 0..TRACING_ROUNDS {
        let mut rates = [0.0; 3];
        for tracing_mode in order {
            rates[tracing_mode as usize] = rate(bench, tracing_mode, &endpoint, round).await?;
        }
        order.rotate_left(1);
        traced.push(rates[Tracing::LiveTrace as usize] / rates[Tracing::Off as usize]);
        with_spans.push(rates[Tracing::Spans as usize] / rates[Tracing::Off as usize]);
    }
    collector.abort();
    let mut rows = vec![
        share("live trace with values: share of the rate", traced),
        share("OTLP at 1 %: share of the rate", with_spans),
    ];
    let fixture = bench.fixture(&bench.folder("listed")).await?;
    rows.extend(pages(bench, &fixture).await?);
    fixture.stop().await?;
    Ok(rows)
}

/// Returns a row with the median and interquartile range of the rounds.
fn share(name: &str, mut shares: Vec<f64>) -> Row {
    shares.sort_by(f64::total_cmp);
    let [low, middle, high] = [1, 2, 3].map(|quarter| shares[shares.len() * quarter / 4]);
    Row::figure(name, format!("{middle:.3} x ({low:.2} to {high:.2})"))
}

/// Measures calls per second on a new node. Each round needs a new process, because a process that starts out slow or
/// fast stays that way.
async fn rate(
    bench: &Bench,
    tracing_mode: Tracing,
    endpoint: &str,
    round: usize,
) -> Result<f64, Error> {
    let data = bench.folder(&format!("look-{round}-{}", tracing_mode as usize));
    let port = free_port()?;
    let mut settings = vec![
        format!("listen.gateway=127.0.0.1:{port}"),
        format!("listen.admin=127.0.0.1:{}", free_port()?),
    ];
    settings.extend((tracing_mode == Tracing::Spans).then(|| endpoint.to_owned()));
    let node = Node::serve(&bench.node_bin, &data, port, &settings)?.until_ready(&data).await?;
    let fixture = Fixture { host: bench.host(node.address()).await?, node };
    let mut trace = Command::new(&bench.node_bin);
    trace.args(["-q", "--server", fixture.node.address()]).stdout(Stdio::null()).kill_on_drop(true);
    trace.args("trace BenchVolatile --values --count 100000".split(' '));
    let trace = (tracing_mode == Tracing::LiveTrace).then(|| trace.spawn()).transpose()?;
    let line = format!(
        "--mode stream --concurrency 256 --type BenchVolatile --action Echo --warmup 1 --seconds {}",
        bench.scale.baseline
    );
    let rate = fixture.load(bench, &line).await?.report.per_second;
    if let Some(mut trace) = trace {
        if trace.try_wait()?.is_some() {
            return Err(Error::failed("the trace ended early"));
        }
        trace.kill().await?;
    }
    fixture.stop().await?;
    Ok(rate)
}

/// Times complete `actors list` commands, including process startup.
async fn pages(bench: &Bench, fixture: &Fixture) -> Result<Vec<Row>, Error> {
    let file = bench.folder("listed.jsonl");
    let line = |key| format!(r#"{{"type":"BenchDurable","key":"{key:09}","state":{key}}}"#) + "\n";
    std::fs::write(&file, (0..bench.scale.actors).map(line).collect::<String>())?;
    let ask = async |verb: &[&str]| {
        callboard(&bench.node_bin, &[&["-q", "--server", fixture.node.address()], verb].concat())
            .await
    };
    ask(&["import", &file.to_string_lossy()]).await?;
    let mut rows = Vec::new();
    for flags in ["--limit 100", "--prefix 00004", "--stuck", "--failing", "--largest state"] {
        let verb: Vec<&str> =
            ["actors", "list", "BenchDurable"].into_iter().chain(flags.split(' ')).collect();
        let mut times = Vec::new();
        for _ in 0..ROUNDS {
            let begun = measure::now();
            ask(&verb).await?;
            times.push(begun.elapsed().as_secs_f64() * 1e3);
        }
        let millis = median(times);
        let actors = thousands(bench.scale.actors as f64);
        let row =
            Row::figure(format!("actors list {flags}, of {actors}"), format!("{millis:.0} ms"));
        // `--largest` reads all pages, so it has no target.
        rows.push(if flags.contains("largest") {
            row
        } else {
            row.with_target("< 200 ms", millis < 200.0)
        });
    }
    Ok(rows)
}

/// Acts as an OTLP collector that reads and discards each request.
async fn discard_requests(connection: TcpStream) -> std::io::Result<()> {
    let mut connection = BufReader::new(connection);
    let mut line = String::new();
    let mut length = 0;
    while connection.read_line(&mut line).await? > 0 {
        if let Some(value) = line.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap_or(0);
        } else if line.trim().is_empty() {
            tokio::io::copy(&mut (&mut connection).take(length), &mut tokio::io::sink()).await?;
            connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
        }
        line.clear();
    }
    Ok(())
}
