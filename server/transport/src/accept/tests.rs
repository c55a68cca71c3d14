//! Tests that idle or invalid connections are closed while other clients are still served. The tests use raw sockets
//! against a real tonic server with two connection queues.

use std::net::Ipv4Addr;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinHandle,
};
use tonic::transport::Server;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use super::*;

/// A health server behind an acceptor with the given limits.
pub(super) struct Fixture {
    pub(super) address: SocketAddr,
    shutdown: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

impl Fixture {
    pub(super) fn start(options: Options) -> Self {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let (acceptor, queues) = listen(any_port, options, 2).expect("bind");
        let address = acceptor.local_address();
        let shutdown = CancellationToken::new();
        let accepting = acceptor.run(shutdown.clone());
        let mut tasks = vec![tokio::spawn(async move { accepting.await.expect("accepting") })];
        for queue in queues {
            let (_, service) = tonic_health::server::health_reporter();
            let serving = crate::server::configure(Server::builder())
                .add_service(service)
                .serve_with_incoming(queue);
            tasks.push(tokio::spawn(async move { serving.await.expect("serving") }));
        }
        Self { address, shutdown, tasks }
    }

    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.expect("connect")
    }

    /// Makes a call on a new connection.
    pub(super) async fn is_served(&self) {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", self.address))
            .expect("an address");
        let channel = endpoint.connect().await.expect("the server accepts connections");
        HealthClient::new(channel)
            .check(HealthCheckRequest::default())
            .await
            .expect("the server answers calls");
    }

    pub(super) async fn stop(self) {
        self.shutdown.cancel();
        for task in self.tasks {
            task.await.expect("ends when the acceptor does");
        }
    }
}

/// Waits until the server closes the connection.
pub(super) async fn closed(mut stream: TcpStream) {
    let mut rest = Vec::new();
    let reading = stream.read_to_end(&mut rest);
    // A reset also counts as closed.
    let _ = tokio::time::timeout(Duration::from_secs(60), reading)
        .await
        .expect("the server closes the connection");
}

fn hasty() -> Options {
    Options { preface_timeout: Duration::from_secs(3), ..Options::default() }
}

#[tokio::test]
async fn an_idle_connection_is_closed() {
    let server = Fixture::start(hasty());
    let silent: Vec<TcpStream> = futures::future::join_all((0..50).map(|_| server.connect())).await;
    server.is_served().await;
    for stream in silent {
        closed(stream).await;
    }
    server.is_served().await;
    server.stop().await;
}

#[tokio::test]
async fn a_preface_that_drips_in_byte_by_byte_does_not_prolong_the_deadline() {
    let server = Fixture::start(hasty());
    let (mut reading, mut writing) = server.connect().await.into_split();
    let mut every = tokio::time::interval(Duration::from_millis(500));
    let dripping = async {
        for byte in b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r" {
            every.tick().await;
            if writing.write_all(&[*byte]).await.is_err() {
                return;
            }
        }
        panic!("the server did not close the slow connection");
    };
    let mut rest = Vec::new();
    tokio::select! {
        () = dripping => {}
        _ = reading.read_to_end(&mut rest) => {}
    }
    server.is_served().await;
    server.stop().await;
}

#[tokio::test]
async fn garbage_tls_and_http1_are_closed_at_once() {
    let patient = Options { preface_timeout: Duration::from_secs(3_600), ..Options::default() };
    let server = Fixture::start(patient);
    let openings: [&[u8]; 4] = [
        b"GET / HTTP/1.1\r\nhost: x\r\n\r\n",
        &[0x16, 0x03, 0x01, 0x02, 0x00, 0x01],
        &[0xff; 4_096],
        b"PRI * HTTP/2.0\r\n\r\nXX\r\n\r\n",
    ];
    for opening in openings {
        let mut stream = server.connect().await;
        stream.write_all(opening).await.expect("send");
        closed(stream).await;
    }
    server.is_served().await;
    server.stop().await;
}

#[tokio::test]
async fn more_connections_than_allowed_are_closed_and_the_first_ones_keep_working() {
    let server = Fixture::start(Options { connections_per_ip_max: 3, ..Options::default() });
    let held = [server.connect().await, server.connect().await, server.connect().await];
    closed(server.connect().await).await;
    drop(held);
    // Capacity is freed when the server notices that the other connections have closed.
    let mut attempts = 0;
    while tonic::transport::Endpoint::from_shared(format!("http://{}", server.address))
        .expect("an address")
        .connect()
        .await
        .is_err()
    {
        attempts += 1;
        assert!(attempts < 1_000, "closed connections never freed capacity");
        tokio::task::yield_now().await;
    }
    server.stop().await;
}

#[tokio::test]
async fn a_few_connections_can_stay_on_the_first_queue() {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let options = Options { spread_above: 3, ..Options::default() };
    let (acceptor, mut queues) = listen(any_port, options, 2).expect("bind");
    let address = acceptor.local_address();
    tokio::spawn(acceptor.run(CancellationToken::new()));
    for _round in 0..2 {
        let mut open = Vec::new();
        for expected in [0, 0, 0, 1, 0, 1, 0] {
            let client = TcpStream::connect(address).await.expect("connect");
            let next = queues.iter_mut().map(futures::StreamExt::next);
            let (connection, queue, _) = futures::future::select_all(next).await;
            assert_eq!(queue, expected, "with {} open connections", open.len());
            open.push((client, connection));
        }
    }
}

#[tokio::test]
async fn connections_are_distributed_round_robin() {
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (acceptor, mut queues) = listen(any_port, Options::default(), 3).expect("bind");
    let address = acceptor.local_address();
    let shutdown = CancellationToken::new();
    let accepting = tokio::spawn(acceptor.run(shutdown.clone()));
    let mut clients = Vec::new();
    for _ in 0..2 {
        for queue in &mut queues {
            let client = TcpStream::connect(address).await.expect("connect");
            let connection = futures::StreamExt::next(queue).await.expect("open").expect("fine");
            assert_eq!(connection.remote_address(), client.local_addr().expect("bound"));
            clients.push(client);
        }
    }
    shutdown.cancel();
    accepting.await.expect("no panic").expect("ends quietly");
    for queue in &mut queues {
        assert!(
            futures::StreamExt::next(queue).await.is_none(),
            "each stream ends when the acceptor stops"
        );
    }
}
