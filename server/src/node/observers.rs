//! Who looks at a node from outside: probes and Prometheus at the admin port, and a collector of telemetry.

use std::{sync::Arc, time::Duration};

use callboard_control_plane::Handle as ControlHandle;
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_statestore_sql::SqlStore;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{Background, Error, settings};
use crate::{
    Config,
    admin::{self, Readiness},
    config,
    telemetry::{otlp::Exporter, scrape::Scraper},
};

/// How long a node that stops waits for its last spans to leave.
const LAST_SPANS: Duration = Duration::from_secs(2);

pub(super) struct Observers {
    scraper: Scraper,
    /// With the share of calls that begin a trace, until it runs.
    exporter: Option<(Exporter, f64)>,
    closing: CancellationToken,
    /// Cancelled when the exporter has ended; `None` if none runs.
    closed: Option<CancellationToken>,
}

impl std::fmt::Debug for Observers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observers").finish_non_exhaustive()
    }
}

impl Observers {
    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        let exporter =
            Exporter::new(&config.otlp).map_err(|why| settings(&config::Error::Invalid(why)))?;
        let exporter = exporter.map(|exporter| (exporter, config.otlp.sample.0));
        Ok(Self {
            scraper: Scraper::default(),
            exporter,
            closing: CancellationToken::new(),
            closed: None,
        })
    }

    /// Serves health and metrics. Returns where the node says whether it is ready.
    pub(super) fn answer_probes(
        &self,
        listener: std::net::TcpListener,
        stop: &CancellationToken,
        background: &mut Background,
    ) -> watch::Sender<Readiness> {
        let (ready, ready_seen) = watch::channel(Readiness::default());
        let admin = admin::serve(listener, ready_seen, self.scraper.clone(), stop.clone());
        background.spawn(async move {
            if let Err(error) = admin.await {
                tracing::error!(%error, "the admin listener failed");
            }
        });
        ready
    }

    /// The node has its parts: they are measured from here on.
    pub(super) async fn open(
        &mut self,
        data: &DataHandle,
        control: &ControlHandle,
        store: &Arc<SqlStore>,
        background: &mut Background,
    ) {
        self.scraper.open(data.clone(), control.lease(), Arc::clone(store));
        let Some((exporter, share)) = self.exporter.take() else { return };
        let turns = data.sample(share).await;
        let running =
            exporter.run(control.node(), turns, self.scraper.clone(), self.closing.clone());
        let closed = self.closed.insert(CancellationToken::new()).clone();
        background.spawn(async move {
            running.await;
            closed.cancel();
        });
    }

    /// Lets the last spans leave.
    pub(super) async fn close(self) {
        self.closing.cancel();
        if let Some(closed) = self.closed {
            let _ = tokio::time::timeout(LAST_SPANS, closed.cancelled()).await;
        }
    }
}
