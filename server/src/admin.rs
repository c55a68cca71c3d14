//! Health and metrics over HTTP, for probes and Prometheus. Nothing here changes anything.

use std::{net::SocketAddr, sync::Arc};

use axum::{Router, extract::State, http::StatusCode, routing::get};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::sync::CancellationToken;

use crate::telemetry::scrape::Scraper;

/// What probes are told.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Readiness {
    /// True while the node serves.
    pub(crate) ready: bool,
    /// Why it does not, unless it starts or stops.
    pub(crate) obstacle: Option<String>,
    /// What an operator should know although the node serves. Empty if there is nothing.
    pub(crate) warning: String,
}

/// Binds the admin address.
///
/// # Errors
/// It cannot be bound.
pub(crate) fn bind(address: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Serves until the token is cancelled.
pub(crate) async fn serve(
    listener: std::net::TcpListener,
    ready: watch::Receiver<Readiness>,
    scraper: Scraper,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let app = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(|| async move { scraper.text().await }))
        .with_state(Arc::new(ready));
    let listener = TcpListener::from_std(listener)?;
    axum::serve(listener, app).with_graceful_shutdown(stop.cancelled_owned()).await
}

async fn readyz(State(ready): State<Arc<watch::Receiver<Readiness>>>) -> (StatusCode, String) {
    let Readiness { ready, obstacle, warning } = ready.borrow().clone();
    if !ready {
        let why = obstacle.map(|why| why + "\n").unwrap_or_default();
        return (StatusCode::SERVICE_UNAVAILABLE, format!("not ready\n{why}"));
    }
    let warning = if warning.is_empty() { warning } else { warning + "\n" };
    (StatusCode::OK, format!("ready\n{warning}"))
}
