//! An HTTP/1.1 server with limits on connections, idle time and the size of headers.

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use http::{
    HeaderValue, StatusCode,
    header::{CONTENT_TYPE, X_CONTENT_TYPE_OPTIONS},
};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::GracefulShutdown,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{either::Either, sync::CancellationToken};

const HEAD_BYTES_MAX: usize = 64 << 10;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long open requests may take after the server has stopped accepting connections.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);

/// A request whose body has not been read. The route must limit the size of the body, and the time for reading it.
pub type Request = http::Request<Incoming>;
/// A response with its whole body.
pub type Response = http::Response<Bytes>;

/// The limits that depend on a server's clients.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of open connections. Further connections wait in the listen queue.
    pub connections: usize,
    /// How long a connection may wait for the headers of its next request.
    pub idle_timeout: Duration,
}

/// A server that has not started yet.
pub struct Listener {
    /// The bound port.
    pub socket: TcpListener,
    /// `None` serves plain HTTP.
    pub tls: Option<TlsAcceptor>,
    /// The limits on connections.
    pub limits: Limits,
}

impl Listener {
    /// Serves requests until `stop` is cancelled, and then lets open requests finish. Dropping the future closes all
    /// connections immediately.
    pub async fn serve<F>(
        self,
        stop: &CancellationToken,
        route: impl Fn(Request) -> F + Clone + Send + 'static,
    ) where
        F: Future<Output = Response> + Send + 'static,
    {
        let mut connections = JoinSet::new();
        let graceful = GracefulShutdown::new();
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                Some(_) = connections.join_next() => continue,
                accepted = self.socket.accept(), if connections.len() < self.limits.connections => accepted,
            };
            let Ok((stream, _)) =
                accepted.inspect_err(|error| tracing::warn!(%error, "cannot accept a connection"))
            else {
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            let route = route.clone();
            let tls = self.tls.clone();
            let watcher = graceful.watcher();
            connections.spawn(async move {
                let stream = TokioIo::new(handshake(stream, tls).await?);
                let service = service_fn(move |request| {
                    let response = route(request);
                    async { Ok::<_, Infallible>(response.await.map(Full::new)) }
                });
                let mut server = http1::Builder::new();
                server
                    .timer(TokioTimer::new())
                    .header_read_timeout(self.limits.idle_timeout)
                    .max_buf_size(HEAD_BYTES_MAX);
                watcher.watch(server.serve_connection(stream, service)).await.ok()
            });
        }
        drop(self.socket);
        let _ = timeout(SHUTDOWN_TIMEOUT, graceful.shutdown()).await;
    }
}

type Stream = Either<TcpStream, tokio_rustls::server::TlsStream<TcpStream>>;

async fn handshake(stream: TcpStream, tls: Option<TlsAcceptor>) -> Option<Stream> {
    stream.set_nodelay(true).ok()?;
    let Some(tls) = tls else { return Some(Either::Left(stream)) };
    timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await.ok()?.ok().map(Either::Right)
}

/// Builds a response.
pub fn respond(status: StatusCode, content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Builds a plain text response that ends with a line break.
#[must_use]
pub fn text(status: StatusCode, text: &str) -> Response {
    let mut response =
        respond(status, "text/plain; charset=utf-8", format!("{}\n", text.trim_end()));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
