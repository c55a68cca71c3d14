//! Tests how a node follows redirects when it fetches the keys of a JWT issuer.

use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::TcpListener,
    time::timeout,
};

use super::{Service, WAIT_MAX};

const DISCOVERY: &str = "/.well-known/openid-configuration";

/// A fake issuer with scripted responses, and a node that trusts it.
struct Issuer {
    listener: TcpListener,
    url: String,
    node: Service,
}

impl Issuer {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let node = Service::spawn(&[
            ("CALLBOARD__ACCESS__REQUIRED", "true"),
            ("CALLBOARD__ACCESS__JWT_ISSUER", &url),
            ("CALLBOARD__ACCESS__JWT_AUDIENCE", "shop"),
        ]);
        Self { listener, url, node }
    }

    /// Asserts the path of the next request and responds to it. `status` may have header lines appended.
    async fn respond(&self, path: &str, status: &str, body: &str) {
        let (socket, _) =
            timeout(WAIT_MAX, self.listener.accept()).await.expect("a request").expect("accepted");
        let mut socket = BufReader::new(socket);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(socket.read_line(&mut head).await.expect("a header") > 0, "{head}");
        }
        assert!(head.starts_with(&format!("GET {path} ")), "{head}");
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        socket.write_all(response.as_bytes()).await.expect("sent");
    }
}

#[tokio::test]
async fn redirects_are_followed_and_another_name_of_the_issuer_is_reported() {
    let issuer = Issuer::start().await;
    let url = &issuer.url;
    issuer.respond(DISCOVERY, "301 Moved Permanently\r\nlocation: /realm/discovery", "").await;
    let discovery = format!(r#"{{"issuer": "{url}/", "jwks_uri": "{url}/keys"}}"#);
    issuer.respond("/realm/discovery", "200 OK", &discovery).await;
    issuer
        .respond("/keys", &format!("307 Temporary Redirect\r\nlocation: {url}/v2/keys"), "")
        .await;
    issuer.respond("/v2/keys", "200 OK", r#"{"keys": []}"#).await;
    issuer.node.until_logged("has no usable key").await;
    issuer.node.until_logged("differs from access.jwt_issuer").await;
}

#[tokio::test]
async fn a_redirect_to_plain_http_at_another_origin_is_refused() {
    let issuer = Issuer::start().await;
    let other = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let other = format!("http://{}/", other.local_addr().expect("an address"));
    issuer.respond(DISCOVERY, &format!("302 Found\r\nlocation: {other}"), "").await;
    issuer.node.until_logged(&format!("it redirects to {other}, which is not https://")).await;
}
