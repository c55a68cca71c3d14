//! Measures many server-sent event subscribers on one channel: the node's memory per subscriber, and the time for a
//! message to reach all of them.

use futures::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use http_body_util::BodyExt as _;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tonic::{body::Body, transport::Channel};
use tower::ServiceExt as _;

use super::{Post, median};
use crate::{
    driver::{
        Bench,
        process::{Node, free_port},
        table::Row,
    },
    error::Error,
    measure, wire,
};

const SUBSCRIBERS: usize = 10_000;
/// The number of subscribers that share one HTTP/2 connection, as they would behind a proxy.
const SHARING: usize = 100;
const MESSAGES: usize = 5;
const PATH: &str = "/v1/channels/news";

type Subscriber = BoxStream<'static, Result<Vec<u8>, Error>>;

pub(crate) async fn measure(bench: &Bench) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for version in [2, 1] {
        let data = bench.folder(&format!("listeners-{version}"));
        let port = free_port()?;
        let settings = [
            format!("listen.gateway=127.0.0.1:{port}"),
            "listen.admin=127.0.0.1:0".to_owned(),
            format!("listen.connections_per_ip_max={}", 2 * SUBSCRIBERS),
        ];
        let node = Node::serve(&bench.node_bin, &data, port, &settings)?.until_ready(&data).await?;
        let mut listeners = Vec::new();
        let before = node.resident_bytes()?;
        let mut channel = wire::connect(node.address()).await?;
        for number in 1..=SUBSCRIBERS {
            let mut listener = if version == 1 {
                subscribe_http1(&node).await?
            } else {
                subscribe_http2(&channel).await?
            };
            receive_until(&mut listener, "subscribed").await?;
            listeners.push(listener);
            if version == 2 && number % SHARING == 0 {
                channel = wire::connect(node.address()).await?;
            }
        }
        let mut took = Vec::new();
        for _ in 0..MESSAGES {
            let begun = measure::now();
            Post::json(PATH, &json!({ "text": "curtain up" })).send(&channel).await?;
            for listener in &mut listeners {
                receive_until(listener, "curtain up").await?;
            }
            took.push((measure::now() - begun).as_secs_f64() * 1e3);
        }
        let each =
            node.resident_bytes()?.saturating_sub(before) as f64 / 1024.0 / SUBSCRIBERS as f64;
        let last = median(took);
        let name = format!("10,000 SSE listeners over HTTP/{version}: each");
        rows.push(
            Row::figure(name, format!("{each:.1} KiB")).with_target("≤ 10 KiB", each <= 10.0),
        );
        rows.push(
            Row::figure("  one message to all", format!("{last:.0} ms"))
                .with_target("≤ 250 ms", last <= 250.0),
        );
        node.stop().await?;
    }
    Ok(rows)
}

async fn subscribe_http1(node: &Node) -> Result<Subscriber, Error> {
    let mut socket = TcpStream::connect(node.address()).await?;
    socket.write_all(format!("GET {PATH} HTTP/1.1\r\nHost: localhost\r\n\r\n").as_bytes()).await?;
    let read = futures::stream::try_unfold(socket, |mut socket| async move {
        let mut data = Vec::with_capacity(512);
        Ok((socket.read_buf(&mut data).await? > 0).then_some((data, socket)))
    });
    Ok(read.boxed())
}

async fn subscribe_http2(channel: &Channel) -> Result<Subscriber, Error> {
    let request = http::Request::get(PATH).body(Body::empty()).expect("a request");
    let body = channel.clone().oneshot(request).await?.into_body();
    Ok(body.into_data_stream().map_ok(Vec::from).err_into().boxed())
}

async fn receive_until(listener: &mut Subscriber, wanted: &str) -> Result<(), Error> {
    let mut received = String::new();
    while !received.contains(wanted) {
        let more = listener.try_next().await?;
        received += &String::from_utf8_lossy(
            &more.ok_or_else(|| Error::failed(format!("a stream ended: {received}")))?,
        );
    }
    Ok(())
}
