//! Checks the endpoint periodically and after a failed turn, and withdraws its types while it is down.
//!
//! A proxy that stayed connected would attract calls that other hosts could run, and would use up the retries of
//! one-way calls.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep};

use crate::{
    Error,
    endpoint::{Endpoint, Fault},
    hosting::Hosting,
};

/// How long an endpoint may be down before its turns fail and its types are withdrawn. A restart is usually shorter.
pub(crate) const OUTAGE_GRACE: Duration = Duration::from_secs(5);
/// The bounds of the delay between checks of an endpoint that is down. The delay grows with the outage.
const RECHECK_DELAY_MIN: Duration = Duration::from_millis(50);
const RECHECK_DELAY_MAX: Duration = Duration::from_secs(2);
/// Checks on loopback are cheap, and calls may be waiting for an application that starts slowly.
const LOOPBACK_RECHECK_DELAY_MAX: Duration = Duration::from_millis(200);
/// The minimum time between checks that failed turns trigger.
const TRIGGERED_CHECK_DELAY: Duration = Duration::from_millis(250);

/// A dialect, as the monitor sees it.
pub(crate) trait Monitored: Send + Sync + 'static {
    fn endpoint(&self) -> &Endpoint;

    /// Returns the hosting of the endpoint's types, followed by any that it depends on.
    fn hostings(&self) -> Vec<Arc<Hosting>>;

    /// Checks the endpoint, and registers its types if necessary.
    fn check(&self) -> impl Future<Output = Result<(), CheckError>> + Send;
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CheckError {
    #[error(transparent)]
    Endpoint(#[from] Fault),
    #[error(transparent)]
    Fatal(#[from] Error),
}

/// Runs until the nodes reject the proxy.
pub(crate) async fn run(dialect: Arc<impl Monitored>, interval: Duration) -> Error {
    let endpoint = dialect.endpoint();
    let hosting = &dialect.hostings()[0];
    let mut outage: Option<Outage> = None;
    loop {
        match dialect.check().await {
            Err(CheckError::Fatal(error)) => return error,
            Err(CheckError::Endpoint(fault)) => {
                let outage = outage.get_or_insert_with(Outage::new);
                outage.on_fault(&fault, endpoint, hosting);
                sleep(outage.recheck_delay(endpoint)).await;
            }
            Ok(()) => {
                if outage.take().is_some_and(|outage| !outage.logged.is_empty()) {
                    tracing::info!("the endpoint {} is available", endpoint.url);
                }
                tokio::select! {
                    () = sleep(interval) => {}
                    () = endpoint.check_requested() => sleep(TRIGGERED_CHECK_DELAY).await,
                }
            }
        }
    }
}

/// A series of failed checks.
struct Outage {
    began: Instant,
    /// The last time at which the endpoint is known to have answered a turn, or the start of the outage.
    answered: Instant,
    /// The cause that was logged last.
    logged: String,
}

impl Outage {
    fn new() -> Self {
        Self { began: Instant::now(), answered: Instant::now(), logged: String::new() }
    }

    fn on_fault(&mut self, fault: &Fault, endpoint: &Endpoint, hosting: &Hosting) {
        if endpoint.take_answered() {
            self.answered = Instant::now();
        }
        let is_down = self.answered.elapsed() >= OUTAGE_GRACE;
        let cause = fault.describe(&endpoint.url);
        let may_be_starting = !is_down && matches!(fault, Fault::Unreachable(_));
        if !may_be_starting && cause != self.logged {
            tracing::error!("{cause}");
            self.logged.clone_from(&cause);
        }
        if is_down || !hosting.is_serving() {
            hosting.withdraw(cause);
        }
    }

    fn recheck_delay(&self, endpoint: &Endpoint) -> Duration {
        let max =
            if endpoint.url.is_loopback() { LOOPBACK_RECHECK_DELAY_MAX } else { RECHECK_DELAY_MAX };
        (self.began.elapsed() / 10).clamp(RECHECK_DELAY_MIN, max)
    }
}
