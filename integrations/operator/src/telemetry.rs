//! The operator's health checks and metrics.

use std::{
    future::ready,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use callboard_http::{Limits, Listener, Request, Response, respond, text};
use http::StatusCode;
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

const LIMITS: Limits = Limits { connections: 256, idle_timeout: Duration::from_secs(30) };

pub(crate) struct Telemetry {
    registry: Registry,
    is_ready: AtomicBool,
    pub(crate) leader: IntGauge,
    pub(crate) reconciliations: IntCounterVec,
    pub(crate) resource_ready: IntGaugeVec,
}

impl Telemetry {
    pub(crate) fn new() -> prometheus::Result<Self> {
        let opts = |name: &str, help: &str| Opts::new(format!("callboard_operator_{name}"), help);
        let leader = IntGauge::with_opts(opts("leader", "1 if this replica is the leader."))?;
        let reconciliations = IntCounterVec::new(
            opts("reconciliations_total", "Reconciliations, by the reason of the condition Ready."),
            &["kind", "reason"],
        )?;
        // Prometheus sets the label `namespace` to the operator's own namespace.
        let resource_ready = IntGaugeVec::new(
            opts("resource_ready", "1 if the resource's condition Ready is true."),
            &["kind", "resource_namespace", "name"],
        )?;
        let registry = Registry::new();
        registry.register(Box::new(leader.clone()))?;
        registry.register(Box::new(reconciliations.clone()))?;
        registry.register(Box::new(resource_ready.clone()))?;
        Ok(Self { registry, is_ready: false.into(), leader, reconciliations, resource_ready })
    }

    /// A standby replica is ready too. Otherwise, a rolling update of the operator could never finish.
    pub(crate) fn set_ready(&self) {
        self.is_ready.store(true, Ordering::Relaxed);
    }

    pub(crate) async fn serve(self: Arc<Self>, socket: TcpListener) {
        let route = move |request: Request| ready(self.respond(request.uri().path()));
        Listener { socket, tls: None, limits: LIMITS }
            .serve(&CancellationToken::new(), route)
            .await;
    }

    fn respond(&self, path: &str) -> Response {
        match path {
            "/readyz" if !self.is_ready.load(Ordering::Relaxed) => {
                text(StatusCode::SERVICE_UNAVAILABLE, "cannot read the Lease; see the log")
            }
            "/healthz" | "/readyz" => text(StatusCode::OK, "ok"),
            "/metrics" => match TextEncoder::new().encode_to_string(&self.registry.gather()) {
                Ok(metrics) => respond(StatusCode::OK, prometheus::TEXT_FORMAT, metrics),
                Err(error) => text(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
            },
            _ => text(StatusCode::NOT_FOUND, "use /healthz, /readyz or /metrics"),
        }
    }
}
