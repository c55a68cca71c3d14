//! Tests the requests that a node sends to an OTLP collector, and how it handles the responses.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    time::{Duration, Instant, timeout},
};

use super::{Service, WAIT_MAX, eventually, get, metric, ports};

/// A fake collector with scripted responses, and a node that exports metrics to it.
struct Collector {
    listener: TcpListener,
    node: Service,
}

struct Request {
    head: String,
    body: Vec<u8>,
    socket: BufReader<TcpStream>,
}

impl Collector {
    async fn start(more: &[(&str, &str)]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}/own/path", listener.local_addr().expect("an address"));
        let env =
            [("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", &*url), ("OTEL_METRIC_EXPORT_INTERVAL", "50")];
        Self { node: Service::spawn(&[&env, more].concat()), listener }
    }

    async fn next(&self) -> Request {
        let (socket, _) =
            timeout(WAIT_MAX, self.listener.accept()).await.expect("a request").expect("accepted");
        let mut socket = BufReader::new(socket);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(socket.read_line(&mut head).await.expect("a header") > 0, "{head}");
        }
        let length =
            head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.expect("a length")];
        socket.read_exact(&mut body).await.expect("a body");
        Request { head, body, socket }
    }

    fn dropped(&self) -> Option<f64> {
        metric(
            &get(self.node.admin, "/metrics"),
            "callboard_otlp_dropped_total{signal=\"metrics\"}",
        )
    }
}

impl Request {
    /// Sends a response and returns the request's body. `status` may have header lines appended.
    async fn respond(mut self, status: &str, body: &[u8]) -> Vec<u8> {
        let head = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
            body.len()
        );
        self.socket.write_all(&[head.as_bytes(), body].concat()).await.expect("sent");
        self.body
    }

    /// Returns the value of an attribute by searching the encoded body. The value follows its key, after two tags with
    /// one length byte each.
    fn attribute(&self, key: &str) -> String {
        let at = self.body.windows(key.len()).position(|part| part == key.as_bytes()).expect(key);
        let value = &self.body[at + key.len() + 3..];
        String::from_utf8_lossy(&value[1..=usize::from(value[0])]).into_owned()
    }
}

#[tokio::test]
async fn throttled_data_is_sent_again_and_rejected_data_is_counted_and_explained() {
    let collector = Collector::start(&[]).await;
    let first = collector.next().await;
    let throttled = Instant::now();
    let first = first.respond("429 Too Many Requests\r\nretry-after: 2", b"").await;
    let retry = collector.next().await;
    assert!(throttled.elapsed() >= Duration::from_secs(2));
    assert!(retry.respond("200 OK", b"").await == first, "the same data is sent again");

    let second = collector.next().await;
    assert_eq!(collector.dropped(), Some(0.0));
    let second = second.respond("400 Bad Request", b"unknown tenant").await;
    let third = collector.next().await;
    assert!(third.body != second, "refused data is not sent again");
    assert_eq!(collector.dropped(), Some(1.0));
    collector.node.until_logged("unknown tenant").await;

    // partial_success { rejected_data_points: 99, error_message: "too old" }
    third.respond("200 OK", b"\x0a\x0b\x08\x63\x12\x07too old").await;
    let _unanswered = collector.next().await;
    assert_eq!(collector.dropped(), Some(100.0));
    collector.node.until_logged("too old").await;
}

#[tokio::test]
async fn the_resource_follows_the_standard_variables_and_differs_between_clusters() {
    let staging = Collector::start(&[
        ("OTEL_SERVICE_NAME", "shop"),
        ("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment.name=staging%20eu"),
        ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
    ])
    .await;
    let production = Collector::start(&[]).await;
    let one = staging.next().await;
    let other = production.next().await;
    assert!(
        one.head.starts_with("POST /own/path ") && one.head.contains("user-agent: callboard/"),
        "{}",
        one.head
    );
    assert_eq!(
        [one.attribute("service.name"), other.attribute("service.name")],
        ["shop", "callboard"]
    );
    assert_eq!(one.attribute("deployment.environment.name"), "staging eu");
    assert_ne!(one.attribute("service.instance.id"), other.attribute("service.instance.id"));
    staging.node.until_logged("OTEL_EXPORTER_OTLP_COMPRESSION is ignored").await;
}

#[tokio::test]
async fn an_https_address_with_an_empty_trust_store_is_reported_at_start() {
    let url = format!("https://127.0.0.1:{}", ports::free());
    let service = Service::spawn(&[
        ("SSL_CERT_FILE", "/dev/null"),
        ("CALLBOARD__OTLP__ENDPOINT", &url),
        ("CALLBOARD__ACCESS__REQUIRED", "true"),
        ("CALLBOARD__ACCESS__JWT_ISSUER", &url),
        ("CALLBOARD__ACCESS__JWT_AUDIENCE", "shop"),
    ]);
    let log =
        eventually("the start", || Some(service.log()).filter(|log| log.contains("serves at")))
            .await;
    for setting in ["otlp.ca", "access.jwt_ca"] {
        assert!(
            log.lines().any(|line| line.contains("ca-certificates") && line.contains(setting)),
            "{log}"
        );
    }
    assert!(log.contains("Connection refused"), "the cause of the issuer's failure: {log}");
}
