//! A read-only HTTP server for an orchestrator's probes. It may face the network, so it does not reveal why the proxy is
//! not ready.

use std::{sync::Arc, time::Duration};

use callboard_http::{Limits, Listener, Request, Response};
use http::{HeaderValue, Method, StatusCode, header::ALLOW};
use serde_json::json;
use tokio::{net::TcpListener, time::timeout};
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use crate::listener::{json, message};

const LIMITS: Limits = Limits { connections: 256, idle_timeout: Duration::from_secs(5) };
/// How long `/health/stopped` waits for a shutdown to begin. None begins if only the application is restarted.
const SHUTDOWN_START_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a drained proxy waits for a request to `/health/stopped`. An idle proxy would otherwise exit before the
/// application's stop hook has connected, and the hook would fail.
const HOOK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct HealthServer {
    state: Arc<State>,
    closing: CancellationToken,
    task: AbortOnDropHandle<()>,
}

struct State {
    is_ready: Box<dyn Fn() -> bool + Send + Sync>,
    draining: CancellationToken,
    drained: CancellationToken,
    hook_answered: CancellationToken,
}

impl HealthServer {
    pub(crate) fn start(
        socket: TcpListener,
        is_ready: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        let (draining, drained, hook_answered) = Default::default();
        let state =
            Arc::new(State { is_ready: Box::new(is_ready), draining, drained, hook_answered });
        let closing = CancellationToken::new();
        let shared = Arc::clone(&state);
        let stop = closing.clone();
        let task = tokio::spawn(async move {
            let listener = Listener { socket, tls: None, limits: LIMITS };
            listener.serve(&stop, move |request| Arc::clone(&shared).route(request)).await;
        });
        Self { state, closing, task: AbortOnDropHandle::new(task) }
    }

    /// Reports the progress of `drain`, and closes the server after the last response.
    pub(crate) async fn close_after(self, drain: impl Future<Output = ()>) {
        self.state.draining.cancel();
        drain.await;
        self.state.drained.cancel();
        let _ = timeout(HOOK_TIMEOUT, self.state.hook_answered.cancelled()).await;
        self.closing.cancel();
        let _ = self.task.await;
    }
}

impl State {
    async fn route(self: Arc<Self>, request: Request) -> Response {
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let mut response = message(StatusCode::METHOD_NOT_ALLOWED, "this port is read-only");
            response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
            return response;
        }
        let (code, status) = match request.uri().path().trim_end_matches('/') {
            "/health/readiness" if !(self.is_ready)() => (StatusCode::SERVICE_UNAVAILABLE, "down"),
            "/health/liveness" | "/health/readiness" => (StatusCode::OK, "up"),
            "/health/stopped" => (StatusCode::OK, self.wait_until_stopped().await),
            _ => {
                let text =
                    "this port serves /health/liveness, /health/readiness and /health/stopped";
                return message(StatusCode::NOT_FOUND, text);
            }
        };
        json(code, &json!({"status": status}))
    }

    async fn wait_until_stopped(&self) -> &'static str {
        if timeout(SHUTDOWN_START_TIMEOUT, self.draining.cancelled()).await.is_err() {
            return "up";
        }
        self.drained.cancelled().await;
        self.hook_answered.cancel();
        "stopped"
    }
}
