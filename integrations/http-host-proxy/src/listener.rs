//! The proxy's HTTP server: connection and body limits, and the health routes. A dialect adds its own routes.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_http::{Limits, Listener};
pub(crate) use callboard_http::{Request, Response, respond};
use http::{StatusCode, header::ORIGIN};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use serde::Serialize;
use serde_json::json;
use tokio::{net::TcpListener, time::timeout};
use tokio_util::sync::CancellationToken;

use crate::compression;

/// The idle timeout exceeds the limits of common clients, so that the client closes first.
const LIMITS: Limits = Limits { connections: 16_384, idle_timeout: Duration::from_secs(620) };
/// The largest request body, in bytes.
const REQUEST_BYTES_MAX: usize = 8 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// The routes of a dialect.
pub(crate) trait Routes: Send + Sync + 'static {
    fn handle(&self, request: Request) -> impl Future<Output = Response> + Send;

    /// Returns the cause if the proxy is not ready.
    fn readiness(&self) -> Result<(), String>;

    /// Returns true while a node has the application's registration.
    fn is_registered(&self) -> bool {
        self.readiness().is_ok()
    }
}

/// Serves requests until the future is dropped, which closes all connections.
pub(crate) async fn serve(socket: TcpListener, routes: Arc<impl Routes>) {
    let listener = Listener { socket, tls: None, limits: LIMITS };
    listener
        .serve(&CancellationToken::new(), move |request| route(Arc::clone(&routes), request))
        .await;
}

async fn route(routes: Arc<impl Routes>, request: Request) -> Response {
    // The proxy calls actors with its own credentials, so a web page must not be able to use its loopback port.
    if request.headers().contains_key(ORIGIN) {
        return message(StatusCode::FORBIDDEN, "the proxy does not serve web pages' requests");
    }
    let health = match request.uri().path().trim_end_matches('/') {
        "/health" | "/health/liveness" => Ok(()),
        "/health/readiness" => routes.readiness(),
        _ => return routes.handle(request).await,
    };
    match health {
        Ok(()) => json(StatusCode::OK, &json!({"status": "up"})),
        Err(cause) => {
            json(StatusCode::SERVICE_UNAVAILABLE, &json!({"status": "down", "cause": cause}))
        }
    }
}

/// Reads a request's whole body, or returns why it cannot.
pub(crate) async fn read_body(request: Request) -> Result<Bytes, String> {
    let (head, body) = request.into_parts();
    let body = Limited::new(body, REQUEST_BYTES_MAX).collect();
    match timeout(BODY_TIMEOUT, body).await {
        Ok(Ok(body)) => compression::expand(&head.headers, body.to_bytes(), REQUEST_BYTES_MAX)
            .map_err(|error| format!("the request body {error}")),
        Ok(Err(error)) if error.is::<LengthLimitError>() => {
            Err(format!("the request body has more than {REQUEST_BYTES_MAX} bytes"))
        }
        Ok(Err(error)) => Err(format!("the request body is truncated: {error}")),
        Err(_) => Err(format!("the request body did not arrive within {BODY_TIMEOUT:?}")),
    }
}

pub(crate) fn json(status: StatusCode, document: &impl Serialize) -> Response {
    respond(status, "application/json", serde_json::to_vec(document).expect("plain data encodes"))
}

pub(crate) fn message(status: StatusCode, text: &str) -> Response {
    json(status, &json!({"message": text}))
}
