//! Keeps an execution from running on another version than the one that its node has chosen.
//!
//! A redeployed endpoint would otherwise get the old version's share of a rollout until the next read of its manifest.

use std::{sync::Arc, time::Duration};

use serde::Deserialize;
use tokio::{
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

use super::redeploy::Discoveries;
use crate::{
    endpoint::{Endpoint, Fault},
    exchange::{Exchange, RETRY_DELAY},
    monitor::OUTAGE_GRACE,
};

/// How long an answer stays valid. Few endpoints restart sooner.
const ANSWER_VALIDITY: Duration = Duration::from_millis(100);
/// A slower manifest does not delay executions any further.
const READ_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
struct Versioned {
    version: Option<String>,
}

/// The check for the executions of one manifest.
pub(super) struct VersionCheck {
    version: String,
    endpoint: Arc<Endpoint>,
    discoveries: Arc<Discoveries>,
    /// When the endpoint was last asked, and whether it had another version.
    last: Mutex<Option<(Instant, bool)>>,
}

impl VersionCheck {
    pub(super) fn new(
        version: String,
        endpoint: Arc<Endpoint>,
        discoveries: Arc<Discoveries>,
    ) -> Self {
        Self { version, endpoint, discoveries, last: Mutex::default() }
    }

    /// Fails if the node must choose a host again.
    pub(super) async fn run(&self, exchange: &Exchange) -> Result<(), Fault> {
        let began = Instant::now();
        let differs = loop {
            match self.differs().await {
                Err(_) if began.elapsed() < OUTAGE_GRACE => sleep(RETRY_DELAY).await,
                answer => break answer?,
            }
        };
        // The endpoints behind a load balancer can have different versions, so the monitor's answer decides.
        if differs && self.discoveries.read_version(exchange).await.as_ref() != Some(&self.version)
        {
            return Err(Fault::Redeployed);
        }
        Ok(())
    }

    /// Fails only if the endpoint is down. The monitor reports the other faults of a manifest.
    async fn differs(&self) -> Result<bool, Fault> {
        let mut last = self.last.lock().await;
        if let Some((_, differs)) = last.filter(|(at, _)| at.elapsed() < ANSWER_VALIDITY) {
            return Ok(differs);
        }
        let differs = match timeout(READ_TIMEOUT, self.endpoint.get()).await {
            Ok(Ok(response)) => {
                serde_json::from_slice::<Versioned>(crate::without_bom(response.body()))
                    .is_ok_and(|it| it.version.as_ref() != Some(&self.version))
            }
            Ok(Err(fault @ (Fault::Unreachable(_) | Fault::Closed(_)))) => {
                self.endpoint.request_check();
                return Err(fault);
            }
            Ok(Err(_)) | Err(_) => false,
        };
        *last = Some((Instant::now(), differs));
        Ok(differs)
    }
}
