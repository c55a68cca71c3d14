//! The operator's health checks and metrics.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use axum::{Router, extract::State, http::StatusCode, routing::get};
use prometheus::{IntCounterVec, IntGauge, IntGaugeVec, Opts, Registry, TextEncoder};
use tokio::net::TcpListener;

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

    pub(crate) async fn serve(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        let routes = Router::new()
            .route("/healthz", get("ok\n"))
            .route("/readyz", get(readiness))
            .route("/metrics", get(metrics));
        axum::serve(listener, routes.with_state(self)).await
    }
}

async fn readiness(State(telemetry): State<Arc<Telemetry>>) -> (StatusCode, &'static str) {
    if telemetry.is_ready.load(Ordering::Relaxed) {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "cannot read the Lease; see the log\n")
    }
}

async fn metrics(State(telemetry): State<Arc<Telemetry>>) -> Result<String, StatusCode> {
    let text = TextEncoder::new().encode_to_string(&telemetry.registry.gather());
    text.map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}
