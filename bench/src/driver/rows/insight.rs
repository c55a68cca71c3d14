//! What looking costs: a live trace and sampled spans beside volatile calls, which are the cheapest, and pages of actors.

use std::process::Stdio;

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    process::Command,
};

use super::secure::{callboard, median, ratio};
use crate::{
    driver::{
        Bench, Stage,
        process::{Node, free_port},
        table::{Row, thousands},
    },
    error::Error,
    measure,
};

/// Times that each is measured, in turn; the median counts.
const ROUNDS: usize = 5;

pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let collector = TcpListener::bind("127.0.0.1:0").await?;
    let (data, port) = (bench.folder("sampled"), free_port()?);
    let settings = [
        format!("listen.gateway=127.0.0.1:{port}"),
        format!("listen.admin=127.0.0.1:{}", free_port()?),
        format!("otlp.endpoint=http://{}", collector.local_addr()?),
    ];
    let collector = tokio::spawn(async move {
        while let Ok((connection, _)) = collector.accept().await {
            tokio::spawn(take_all(connection));
        }
    });
    let node = Node::serve(&bench.node_bin, &data, port, &settings)?.until_ready(&data).await?;
    let sampled = Stage { host: bench.host(node.address()).await?, node };
    let plain = bench.stage(&bench.folder("watched")).await?;
    let line = format!(
        "--mode stream --concurrency 256 --type BenchVolatile --action Echo --warmup 1 --seconds {}",
        bench.scale.baseline
    );
    let rate =
        async |stage: &Stage| Ok::<_, Error>(stage.load(bench, &line).await?.report.per_second);
    let (mut traced, mut with_spans) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let mut trace = Command::new(&bench.node_bin);
        trace.args([
            "-q",
            "--server",
            plain.node.address(),
            "trace",
            "BenchVolatile",
            "--values",
            "--count",
            "100000",
        ]);
        let mut trace = trace.stdout(Stdio::null()).kill_on_drop(true).spawn()?;
        let while_traced = rate(&plain).await?;
        if trace.try_wait()?.is_some() {
            return Err(Error::failed("the trace ended early"));
        }
        trace.kill().await?;
        let alone = rate(&plain).await?;
        traced.push(while_traced / alone);
        with_spans.push(rate(&sampled).await? / alone);
    }
    sampled.stop().await?;
    collector.abort();
    let (traced, with_spans) = (median(traced), median(with_spans));
    let mut rows = vec![
        Row::figure("live trace with values: share of the rate", ratio(traced))
            .asks("≥ 0.97 x", traced >= 0.97),
        Row::figure("OTLP at 1 %: share of the rate", ratio(with_spans))
            .asks("≥ 0.98 x", with_spans >= 0.98),
    ];
    rows.extend(pages(bench, &plain).await?);
    plain.stop().await?;
    Ok(rows)
}

/// The times of whole commands, the start of the program included.
async fn pages(bench: &Bench, stage: &Stage) -> Result<Vec<Row>, Error> {
    let file = bench.folder("listed.jsonl");
    let line = |key| format!(r#"{{"type":"BenchDurable","key":"{key:09}","state":{key}}}"#) + "\n";
    std::fs::write(&file, (0..bench.scale.actors).map(line).collect::<String>())?;
    let ask = async |verb: &[&str]| {
        callboard(&bench.node_bin, &[&["-q", "--server", stage.node.address()], verb].concat())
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
        let (millis, actors) = (median(times), thousands(bench.scale.actors as f64));
        let row =
            Row::figure(format!("actors list {flags}, of {actors}"), format!("{millis:.0} ms"));
        // That one is all pages.
        rows.push(if flags.contains("largest") {
            row
        } else {
            row.asks("< 200 ms", millis < 200.0)
        });
    }
    Ok(rows)
}

/// A collector that reads each request and keeps nothing.
async fn take_all(connection: TcpStream) -> std::io::Result<()> {
    let (mut connection, mut line, mut length) = (BufReader::new(connection), String::new(), 0);
    while connection.read_line(&mut line).await? > 0 {
        if let Some(said) = line.strip_prefix("content-length:") {
            length = said.trim().parse().unwrap_or(0);
        } else if line.trim().is_empty() {
            tokio::io::copy(&mut (&mut connection).take(length), &mut tokio::io::sink()).await?;
            connection.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await?;
        }
        line.clear();
    }
    Ok(())
}
