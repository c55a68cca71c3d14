//! Reports on `/readyz` which step a starting node is waiting for.
//!
//! The status is a task-local value because `restore` and `recover` run some of the same steps, and have no admin port.

use callboard_control_plane::health;
use callboard_proto::control::v1::HealthReport;
use tokio::sync::watch;

tokio::task_local! {
    static READINESS: watch::Sender<HealthReport>;
}

/// Runs a node's startup future. When that future calls [`report`], the reason is sent to `readiness`.
pub(super) async fn reporting_to<T>(
    readiness: watch::Sender<HealthReport>,
    start: impl Future<Output = T>,
) -> T {
    READINESS.scope(readiness, start).await
}

/// Sets the reason why the node is not ready yet.
pub(crate) fn report(reason: &str) {
    let status = health::starting(reason);
    let _no_admin_port = READINESS.try_with(|readiness| readiness.send_replace(status));
}
