//! An HTTP server with limits on connections, time and memory.

use std::{convert::Infallible, time::Duration};

use bytes::Bytes;
use http::{
    HeaderValue, Request, Response, StatusCode,
    header::{CONTENT_TYPE, RETRY_AFTER, X_CONTENT_TYPE_OPTIONS},
};
use http_body_util::{BodyExt as _, Full};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::graceful::GracefulShutdown,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, SemaphorePermit},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::TlsAcceptor;
use tokio_util::{either::Either, sync::CancellationToken};

/// The maximum number of open connections. Further connections wait in the listen queue.
const CONNECTIONS_MAX: usize = 4_096;
const HEAD_BYTES_MAX: usize = 64 << 10;
const BODY_BYTES_MAX: usize = 4 << 20;
/// The bytes of all bodies in memory. A signature can be checked only after the whole body has arrived.
static BODY_BYTES: Semaphore = Semaphore::const_new(256 << 20);
/// The time limit for a TLS handshake, and for a body.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may be idle. It exceeds the 60 seconds of common load balancers, so that they close first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// How long open requests may take after the server has stopped accepting connections.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);

pub(crate) struct Listener {
    pub(crate) socket: TcpListener,
    pub(crate) tls: Option<TlsAcceptor>,
}

impl Listener {
    /// Serves requests until `stop` is cancelled.
    pub(crate) async fn serve<F>(
        self,
        stop: &CancellationToken,
        route: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    ) where
        F: Future<Output = Response<Bytes>> + Send + 'static,
    {
        let (mut connections, graceful) = (JoinSet::new(), GracefulShutdown::new());
        loop {
            let accepted = tokio::select! {
                () = stop.cancelled() => break,
                Some(_) = connections.join_next() => continue,
                accepted = self.socket.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            };
            let Ok((stream, _)) =
                accepted.inspect_err(|error| tracing::warn!(%error, "cannot accept a connection"))
            else {
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            let (route, tls, watcher) = (route.clone(), self.tls.clone(), graceful.watcher());
            connections.spawn(async move {
                let stream = TokioIo::new(handshake(stream, tls).await?);
                let service = service_fn(move |request| {
                    let response = route(request);
                    async { Ok::<_, Infallible>(response.await.map(Full::new)) }
                });
                let mut server = http1::Builder::new();
                server
                    .timer(TokioTimer::new())
                    .header_read_timeout(IDLE_TIMEOUT)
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
    timeout(READ_TIMEOUT, tls.accept(stream)).await.ok()?.ok().map(Either::Right)
}

/// A body that counts against [`BODY_BYTES`] for as long as any event refers to it.
struct CountedBody {
    data: Vec<u8>,
    _permit: SemaphorePermit<'static>,
}

impl AsRef<[u8]> for CountedBody {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Reads a whole body, or returns the response that refuses it.
pub(crate) async fn read_body(mut body: Incoming) -> Result<Bytes, Response<Bytes>> {
    let reserve = |bytes: usize| BODY_BYTES.try_acquire_many(bytes.try_into().ok()?).ok();
    let read = async {
        let (mut data, mut permit) = (Vec::new(), reserve(0).ok_or_else(unavailable)?);
        while let Some(frame) = body.frame().await {
            let Ok(frame) = frame else {
                return Err(text(StatusCode::BAD_REQUEST, "the body is incomplete"));
            };
            let chunk = frame.into_data().unwrap_or_default();
            if data.len() + chunk.len() > BODY_BYTES_MAX {
                drop((data, permit));
                // Many clients read the response only after they have sent everything.
                while let Some(Ok(_)) = body.frame().await {}
                return Err(text(
                    StatusCode::PAYLOAD_TOO_LARGE,
                    &format!("the body has more than {BODY_BYTES_MAX} bytes"),
                ));
            }
            permit.merge(reserve(chunk.len()).ok_or_else(unavailable)?);
            data.extend_from_slice(&chunk);
        }
        Ok(Bytes::from_owner(CountedBody { data, _permit: permit }))
    };
    match timeout(READ_TIMEOUT, read).await {
        Ok(result) => result,
        Err(_) => Err(text(StatusCode::REQUEST_TIMEOUT, "the body did not arrive in time")),
    }
}

pub(crate) fn text(status: StatusCode, text: &str) -> Response<Bytes> {
    let mut response = Response::new(format!("{}\n", text.trim_end()).into());
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}

/// Asks the sender to retry. The cause is only in the connector's status, because senders are outsiders.
pub(crate) fn unavailable() -> Response<Bytes> {
    let mut response = text(
        StatusCode::SERVICE_UNAVAILABLE,
        "the source is paused or unavailable; send the event again",
    );
    response.headers_mut().insert(RETRY_AFTER, 5.into());
    response
}
