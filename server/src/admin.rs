//! The admin HTTP server. It serves health probes and Prometheus metrics, which are read-only. On a node for tests, it
//! also serves the test clock.

mod clock;

use std::{collections::VecDeque, net::SocketAddr, sync::Arc, time::Duration};

use axum::{Router, extract::State, http::StatusCode, routing::get};
use callboard_proto::control::v1::HealthReport;
use callboard_types::limits;
use hyper::server::conn::http1;
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use tokio::{net::TcpListener, sync::watch};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::telemetry::scrape::Scraper;
pub(crate) use clock::ClockSlot;

/// The maximum number of open connections. The port has no authentication, so its clients must not be able to exhaust
/// the node's file descriptors.
const CONNECTIONS_MAX: usize = 128;
/// How long a connection may last. Each serves one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_mins(1);
/// The pause after `accept` fails, which happens when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Binds the admin address.
///
/// # Errors
/// Fails if the address cannot be bound.
pub(crate) fn bind(address: SocketAddr) -> std::io::Result<std::net::TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Serves until the cancellation token is cancelled.
pub(crate) async fn serve(
    listener: std::net::TcpListener,
    ready: watch::Receiver<HealthReport>,
    scraper: Scraper,
    clock: ClockSlot,
    stop: CancellationToken,
) -> std::io::Result<()> {
    let app = Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .route("/metrics", get(|| async move { scraper.text().await }))
        .with_state(Arc::new(ready))
        .merge(clock::routes(Arc::clone(&clock)));
    let listener = TcpListener::from_std(listener)?;
    let mut connections: VecDeque<AbortOnDropHandle<()>> = VecDeque::new();
    while let Some(accepted) = stop.run_until_cancelled(listener.accept()).await {
        let Ok((socket, _)) = accepted else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        connections.retain(|connection| !connection.is_finished());
        if connections.len() >= CONNECTIONS_MAX {
            // Close the oldest connection instead of the new one, so that idle connections cannot make a liveness probe
            // fail.
            connections.pop_front();
        }
        let service = TowerToHyperService::new(app.clone());
        let serving =
            http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(socket), service);
        let advance_ms = clock.get().map_or(0, |_| limits::TEST_CLOCK_ADVANCE_MAX_MS);
        let timeout = CONNECTION_TIMEOUT + Duration::from_millis(advance_ms);
        connections.push_back(AbortOnDropHandle::new(tokio::spawn(async move {
            let _client_gone = tokio::time::timeout(timeout, serving).await;
        })));
    }
    Ok(())
}

async fn readyz(State(report): State<Arc<watch::Receiver<HealthReport>>>) -> (StatusCode, String) {
    let report = report.borrow();
    let (status, summary) = match report.ready {
        true => (StatusCode::OK, "ready\n"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not ready\n"),
    };
    let lines = report.problems.iter().map(|problem| match problem.advice.as_str() {
        "" => format!("{}\n", problem.text),
        advice => format!("{}: {advice}\n", problem.text),
    });
    (status, std::iter::once(summary.to_owned()).chain(lines).collect())
}
