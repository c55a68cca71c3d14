//! The proxy's HTTP server: connection and body limits, and the health routes. A dialect adds its own routes.

use std::{convert::Infallible, sync::Arc, time::Duration};

use bytes::Bytes;
use http::{
    HeaderValue, StatusCode,
    header::{CONTENT_TYPE, ORIGIN},
};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Serialize;
use serde_json::json;
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{sleep, timeout},
};

/// The maximum number of open connections. Further connections wait in the listen queue.
const CONNECTIONS_MAX: usize = 16_384;
/// The largest request body, in bytes.
const REQUEST_BYTES_MAX: usize = 8 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection may be idle. It exceeds the limits of common clients, so that the client closes first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);

pub(crate) type Request = http::Request<Incoming>;
pub(crate) type Response = http::Response<Full<Bytes>>;

/// The routes of a dialect.
pub(crate) trait Routes: Send + Sync + 'static {
    fn handle(&self, request: Request) -> impl Future<Output = Response> + Send;

    /// Returns the cause if the proxy is not ready.
    fn readiness(&self) -> Result<(), String>;
}

/// Serves requests until the future is dropped, which closes all connections.
pub(crate) async fn serve(listener: TcpListener, routes: Arc<impl Routes>) {
    let mut connections = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "the proxy cannot accept a connection");
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        // A failure only adds latency.
        let _ = stream.set_nodelay(true);
        let routes = Arc::clone(&routes);
        let service = service_fn(move |request| route(Arc::clone(&routes), request));
        let mut server = http1::Builder::new();
        server.timer(TokioTimer::new()).header_read_timeout(IDLE_TIMEOUT);
        connections.spawn(server.serve_connection(TokioIo::new(stream), service));
    }
}

async fn route(routes: Arc<impl Routes>, request: Request) -> Result<Response, Infallible> {
    // The proxy calls actors with its own credentials, so a web page must not be able to use its loopback port.
    if request.headers().contains_key(ORIGIN) {
        return Ok(message(StatusCode::FORBIDDEN, "the proxy does not serve web pages' requests"));
    }
    let health = match request.uri().path().trim_end_matches('/') {
        "/health" | "/health/liveness" => Ok(()),
        "/health/readiness" => routes.readiness(),
        _ => return Ok(routes.handle(request).await),
    };
    Ok(match health {
        Ok(()) => json(StatusCode::OK, &json!({"status": "up"})),
        Err(cause) => {
            json(StatusCode::SERVICE_UNAVAILABLE, &json!({"status": "down", "cause": cause}))
        }
    })
}

/// Reads a request's whole body, or returns why it cannot.
pub(crate) async fn read_body(request: Request) -> Result<Bytes, String> {
    let body = Limited::new(request.into_body(), REQUEST_BYTES_MAX).collect();
    match timeout(BODY_TIMEOUT, body).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(format!("the request body has more than {REQUEST_BYTES_MAX} bytes"))
        }
        Ok(Err(error)) => Err(format!("the request body is truncated: {error}")),
        Err(_) => Err(format!("the request body did not arrive within {BODY_TIMEOUT:?}")),
    }
}

pub(crate) fn respond(status: StatusCode, content_type: &'static str, body: Vec<u8>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn json(status: StatusCode, document: &impl Serialize) -> Response {
    respond(status, "application/json", serde_json::to_vec(document).expect("plain data encodes"))
}

pub(crate) fn message(status: StatusCode, text: &str) -> Response {
    json(status, &json!({"message": text}))
}
