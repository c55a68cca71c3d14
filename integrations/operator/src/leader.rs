//! Leader election with a Lease.
//!
//! Each write is conditional on the Lease's resource version, and each replica measures the expiry on its own clock. The
//! leader stops when it cannot renew, before another replica may take over. kube-lease-manager does none of the three.

use std::time::Duration;

use k8s_openapi::{
    api::coordination::v1::Lease, apimachinery::pkg::apis::meta::v1::MicroTime, jiff::Timestamp,
};
use kube::{Api, Client, api::PostParams};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::names::OPERATOR;

const LEASE_SECONDS: u16 = 20;
/// How long the leader works after it sent its last successful renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(15);
const RENEW_INTERVAL: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) struct Election {
    api: Api<Lease>,
    identity: String,
    /// The Lease's resource version, and when this replica first saw it.
    seen: (Option<String>, Instant),
    renewed_at: Instant,
}

impl Election {
    pub(crate) fn new(client: Client, identity: String) -> Self {
        let now = Instant::now();
        Self { api: Api::default_namespaced(client), identity, seen: (None, now), renewed_at: now }
    }

    /// Returns when this replica is the leader. Calls `on_contact` whenever the API server answers.
    pub(crate) async fn acquire(&mut self, on_contact: impl Fn()) {
        while self.attempt().await.inspect(|_| on_contact()) != Some(true) {
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Renews the Lease, and returns when this replica must stop leading.
    pub(crate) async fn hold(&mut self) {
        let mut pause = RENEW_INTERVAL;
        loop {
            let deadline = self.renewed_at + RENEW_DEADLINE;
            let renew = async {
                sleep(pause).await;
                self.attempt().await
            };
            pause = match timeout_at(deadline, renew).await {
                Ok(Some(true)) => RENEW_INTERVAL,
                Ok(None) => RETRY_INTERVAL,
                Ok(Some(false)) | Err(_) => return,
            };
        }
    }

    /// Lets another replica take over without waiting for the Lease to expire.
    pub(crate) async fn release(self) {
        let release = async {
            let mut lease = self.api.get(OPERATOR).await?;
            let holder = &mut lease.spec.get_or_insert_default().holder_identity;
            if holder.take().as_ref() == Some(&self.identity) {
                self.api.replace(OPERATOR, &PostParams::default(), &lease).await?;
            }
            kube::Result::<()>::Ok(())
        };
        if !matches!(timeout(REQUEST_TIMEOUT, release).await, Ok(Ok(()))) {
            tracing::warn!("cannot release the Lease; it expires in {LEASE_SECONDS} s");
        }
    }

    /// Returns whether this replica holds the Lease, or `None` after an error.
    async fn attempt(&mut self) -> Option<bool> {
        let error = match timeout(REQUEST_TIMEOUT, self.claim()).await {
            Ok(Ok(is_leader)) => return Some(is_leader),
            Ok(Err(error)) => crate::problem::Problem::from(error).message,
            Err(error) => error.to_string(),
        };
        tracing::warn!(error, "cannot update the Lease {OPERATOR}");
        None
    }

    /// Takes or renews the Lease. Returns false if another replica may still hold it.
    async fn claim(&mut self) -> kube::Result<bool> {
        let started = Instant::now();
        let mut lease = self.api.get_opt(OPERATOR).await?.unwrap_or_default();
        let version = lease.metadata.resource_version.clone();
        // If somebody deletes the Lease, its holder may still be working.
        let was_deleted = version.is_none() && self.seen.0.is_some();
        if version.is_some() && self.seen.0 != version {
            self.seen = (version.clone(), Instant::now());
        }
        let spec = lease.spec.get_or_insert_default();
        let holder = spec.holder_identity.replace(self.identity.clone()).unwrap_or_default();
        if holder != self.identity {
            let is_held = was_deleted || !holder.is_empty();
            if is_held && self.seen.1.elapsed().as_secs() < LEASE_SECONDS.into() {
                return Ok(false);
            }
            spec.acquire_time = Some(MicroTime(Timestamp::now()));
        }
        spec.renew_time = Some(MicroTime(Timestamp::now()));
        spec.lease_duration_seconds = Some(LEASE_SECONDS.into());
        lease.metadata.name = Some(OPERATOR.to_owned());
        match version {
            Some(_) => self.api.replace(OPERATOR, &PostParams::default(), &lease).await?,
            None => self.api.create(&PostParams::default(), &lease).await?,
        };
        self.renewed_at = started;
        Ok(true)
    }
}
