//! Runs the node's monitoring outputs: the admin port for probes and Prometheus, and the OTLP exporter.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use callboard_control_plane::{Handle as ControlHandle, health};
use callboard_data_plane::plane::Handle as DataHandle;
use callboard_proto::control::v1::HealthReport;
use callboard_statestore::encrypted::Keys;
use callboard_statestore_sql::LiveStore;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::AbortOnDropHandle};

use super::{Background, Error, config_error, encryption_keys, key_usage::KeyUsage};
use crate::{
    Config,
    admin::{self, ClockSlot},
    telemetry::{otlp::Exporter, scrape::Scraper},
};

/// How long a stopping node waits for its last spans to be exported.
const LAST_SPANS: Duration = Duration::from_secs(2);

pub(super) struct Monitoring {
    /// The address of the admin port.
    pub(super) address: SocketAddr,
    /// The report that `/readyz` and the metrics show.
    pub(super) readiness: watch::Sender<HealthReport>,
    /// The test clock that the admin port serves, if any.
    pub(super) test_clock: ClockSlot,
    scraper: Scraper,
    /// The exporter and its sampling rate, until the exporter is started.
    exporter: Option<(Exporter, f64)>,
    /// The encryption keys and the data directory, until key usage counting starts.
    keys: Option<(Keys, PathBuf)>,
    counting: Option<AbortOnDropHandle<()>>,
    closing: CancellationToken,
    /// Cancelled when the exporter has ended; `None` if none runs.
    closed: Option<CancellationToken>,
}

impl std::fmt::Debug for Monitoring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Observers").finish_non_exhaustive()
    }
}

impl Monitoring {
    /// Binds the admin port and serves health and metrics. The node is not ready until [`Self::readiness`] is updated.
    pub(super) fn listen(
        config: &Config,
        stop: &CancellationToken,
        background: &mut Background,
    ) -> Result<Self, Error> {
        let exporter = Exporter::new(&config.otlp).map_err(|error| config_error(&error))?;
        let unbound = |error| Error::Listen { address: config.listen.admin, error };
        let listener = admin::bind(config.listen.admin).map_err(unbound)?;
        let address = listener.local_addr().map_err(unbound)?;
        let (readiness, seen) = watch::channel(health::starting("reading the settings"));
        let scraper = Scraper::new(seen.clone());
        let test_clock = ClockSlot::default();
        let admin =
            admin::serve(listener, seen, scraper.clone(), Arc::clone(&test_clock), stop.clone());
        background.spawn(async move {
            if let Err(error) = admin.await {
                tracing::error!(%error, "the admin listener failed");
            }
        });
        Ok(Self {
            address,
            readiness,
            test_clock,
            scraper,
            exporter: exporter.map(|exporter| (exporter, config.otlp.sample.0)),
            keys: Some((encryption_keys(config)?, config.node.data.clone())),
            counting: None,
            closing: CancellationToken::new(),
            closed: None,
        })
    }

    /// Starts collecting metrics and traces from the node's components.
    pub(super) async fn open(
        &mut self,
        data: &DataHandle,
        control: &ControlHandle,
        cluster: &str,
        store: &Arc<LiveStore>,
        background: &mut Background,
    ) {
        self.scraper.open(data.clone(), control.lease(), Arc::clone(store));
        // Start counting encryptions only here, because the data directory is not locked earlier.
        self.counting = self.keys.take().map(|(keys, folder)| {
            AbortOnDropHandle::new(tokio::spawn(
                KeyUsage::load(keys, &folder).run(self.closing.clone()),
            ))
        });
        let Some((exporter, share)) = self.exporter.take() else { return };
        let turns = if exporter.sends_traces() { Some(data.sample(share).await) } else { None };
        // Include the cluster id, because every cluster has a node 1 and the metrics of different clusters must stay
        // separate.
        let instance = format!("{cluster}/{}", control.node().0);
        let running = exporter.run(instance, turns, self.scraper.clone(), self.closing.clone());
        let closed = self.closed.insert(CancellationToken::new()).clone();
        background.spawn(async move {
            running.await;
            closed.cancel();
        });
    }

    /// Saves the encryption count and waits for the last spans to be exported.
    pub(super) async fn close(self) {
        self.closing.cancel();
        if let Some(counting) = self.counting {
            let _ = counting.await;
        }
        if let Some(closed) = self.closed {
            let _ = tokio::time::timeout(LAST_SPANS, closed.cancelled()).await;
        }
    }
}
