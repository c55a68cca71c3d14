//! Tests a rolling restart behind a load balancer, with clients that keep their connections and never retry a request
//! that they have sent.

use std::{
    error::Error as _,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use callboard_proto::gateway::v1::{InvokeRequest, gateway_service_client::GatewayServiceClient};
use callboard_tests::local::caller::{call, text};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};
use tonic::{Code, Status};

use super::{Client, Fleet, Hosts, RECOVERY_TIMEOUT, fleet, traffic::channel};

/// Each client's pause between calls, in milliseconds. The node must not close a connection during a pause.
const PAUSES_MS: [u64; 3] = [0, 5, 200];
/// The timeout of a gRPC call: an SDK's default.
const TIMEOUT_MS: u32 = 30_000;
/// On a busy machine, tonic can also queue the retry of an unsent request on the connection that is closing.
const UNSENT_RETRIES_MAX: usize = 3;
/// The number of actors.
const KEYS: usize = 24;
/// The number of nodes, each of which is restarted once.
const NODES: usize = 3;

/// What the test shares with one client.
#[derive(Default)]
struct Progress {
    /// The number of calls that were started. Unless the client fails, each is acknowledged.
    calls: AtomicUsize,
    /// The number of requests that GOAWAY stopped.
    unsent: AtomicUsize,
    is_stopped: AtomicBool,
}

impl Progress {
    /// Returns the key for the next call, or `None` once the client must stop.
    fn next_key(&self) -> Option<usize> {
        (!self.is_stopped.load(Relaxed)).then(|| self.calls.fetch_add(1, Relaxed) % KEYS)
    }
}

/// Relays each new connection to the current backend. Like a Kubernetes Service, it leaves open connections alone.
async fn balance(listener: TcpListener, backend: watch::Receiver<String>) -> io::Result<()> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let address = backend.borrow().clone();
        let mut node = TcpStream::connect(address).await?;
        client.set_nodelay(true).and(node.set_nodelay(true))?;
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut node).await });
    }
}

/// Makes one HTTP/1.1 call. Returns true if the connection may be used again.
async fn post(connection: &mut BufReader<TcpStream>, key: usize) -> io::Result<bool> {
    let request = format!(
        "POST /v1/default/Counter/k{key}/add HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1\r\n\r\n1"
    );
    connection.write_all(request.as_bytes()).await?;
    let mut head = String::new();
    while connection.read_line(&mut head).await? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    connection.read_exact(&mut body).await?;
    if !head.starts_with("HTTP/1.1 200") {
        let body = String::from_utf8_lossy(&body);
        return Err(io::Error::other(format!("unexpected HTTP/1.1 response: {head:?} {body}")));
    }
    Ok(!head.contains("connection: close"))
}

async fn http_client(address: String, pause: Duration, progress: Arc<Progress>) -> io::Result<()> {
    let mut connection = BufReader::new(TcpStream::connect(&address).await?);
    while let Some(key) = progress.next_key() {
        match post(&mut connection, key).await? {
            true => tokio::time::sleep(pause).await,
            false => connection = BufReader::new(TcpStream::connect(&address).await?),
        }
    }
    Ok(())
}

/// Returns true if GOAWAY stopped a request before the node could run it. No server can prevent that. gRPC specifies a
/// transparent retry for such a request, which tonic does not implement.
///
/// hyper cancels a request that is still in its queue. If it has just passed the request to h2, the error is the GOAWAY.
fn is_unsent(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |it| (*it).source());
    let goaway = causes.find_map(|it| it.downcast_ref::<h2::Error>()).filter(|it| it.is_go_away());
    goaway.is_some_and(|it| it.is_remote() && it.reason() == Some(h2::Reason::NO_ERROR))
        || (status.code() == Code::Cancelled && status.message() == "operation was canceled")
}

async fn grpc_client(address: String, pause: Duration, progress: Arc<Progress>) -> io::Result<()> {
    let client = GatewayServiceClient::new(channel(&address));
    while let Some(key) = progress.next_key() {
        // Each attempt has its own request id. If the first had reached a node, the totals would be too high.
        let send = async || {
            let request = call("Counter", &format!("k{key}"), "add", "1");
            client.clone().invoke(InvokeRequest { timeout_ms: TIMEOUT_MS, ..request }).await
        };
        let mut result = send().await;
        progress.unsent.fetch_add(usize::from(result.as_ref().is_err_and(is_unsent)), Relaxed);
        for _ in 0..UNSENT_RETRIES_MAX {
            if result.as_ref().is_err_and(is_unsent) {
                result = send().await;
            }
        }
        result.map_err(io::Error::other)?;
        tokio::time::sleep(pause).await;
    }
    Ok(())
}

async fn until_each_is_served(clients: &[Arc<Progress>]) {
    let calls = |client: &Arc<Progress>| client.calls.load(Relaxed);
    let goals: Vec<usize> = clients.iter().map(|client| calls(client) + 3).collect();
    let served = || clients.iter().zip(&goals).all(|(client, goal)| calls(client) >= *goal);
    fleet::eventually("every client is served", served).await;
}

async fn sum_of_totals(gateways: &[String]) -> usize {
    let client = Client::new(gateways);
    let mut sum = 0;
    for key in 0..KEYS {
        let reply = client.invoke_with_retries(call("Counter", &format!("k{key}"), "total", "0"));
        sum += text(&reply.await.expect("served")).parse::<usize>().expect("a number");
    }
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rolling_restart_fails_no_request_that_a_client_has_sent() {
    let mut fleet = Fleet::start(NODES).await;
    let gateways = fleet.gateways();
    let _hosts = Hosts::start(&gateways).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound").to_string();
    let backend = watch::Sender::new(gateways[0].clone());
    let mut tasks = JoinSet::new();
    let mut clients = Vec::new();
    let balancer = tokio::spawn(balance(listener, backend.subscribe()));
    for pause in PAUSES_MS.map(Duration::from_millis) {
        let http = Arc::default();
        let grpc = Arc::default();
        tasks.spawn(http_client(address.clone(), pause, Arc::clone(&http)));
        tasks.spawn(grpc_client(address.clone(), pause, Arc::clone(&grpc)));
        clients.extend([http, grpc]);
    }
    let roll = async {
        for at in 0..NODES {
            until_each_is_served(&clients).await;
            backend.send_replace(gateways[(at + 1) % NODES].clone());
            fleet.terminate(at);
            fleet.start_again(at).await;
            fleet.until_at(at, "it serves", |status| status["leaseHeld"] == true).await;
            fleet.until(RECOVERY_TIMEOUT, "all are up", |it| it["lossesTolerated"] == 1).await;
        }
        until_each_is_served(&clients).await;
    };
    tokio::select! {
        () = roll => {}
        failed = tasks.join_next() => panic!("a call failed: {failed:?}"),
    }
    clients.iter().for_each(|client| client.is_stopped.store(true, Relaxed));
    for ended in tasks.join_all().await {
        ended.expect("no call fails");
    }
    balancer.abort();
    let calls: usize = clients.iter().map(|client| client.calls.load(Relaxed)).sum();
    assert_eq!(
        sum_of_totals(&gateways).await,
        calls,
        "each call ran once, and no cancelled request ran"
    );
    let unsent: Vec<usize> = clients.iter().map(|client| client.unsent.load(Relaxed)).collect();
    assert!(unsent.iter().all(|count| *count <= NODES), "more than one per GOAWAY: {unsent:?}");
    eprintln!(
        "measured: none of {calls} calls failed; requests that tonic did not send: {unsent:?}"
    );
}
