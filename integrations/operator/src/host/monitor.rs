//! Feeds each sample of demand to an ActorHost's state machine, and requests a reconciliation only if it matters.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::machine_usage::Usage;
use crate::{
    clock,
    cluster::{Cluster, Sample},
    context::{Key, Queue},
    demand::Demand,
};

pub(super) struct Monitor {
    usage: Arc<Mutex<Usage>>,
    samples: watch::Receiver<Sample>,
    _task: AbortOnDropHandle<()>,
}

impl Monitor {
    pub(super) fn start(cluster: &Cluster, queue: Arc<Queue>, key: Key) -> Self {
        let usage = Arc::<Mutex<Usage>>::default();
        let shared = Arc::clone(&usage);
        let mut samples = cluster.samples();
        let task = tokio::spawn(async move {
            while samples.changed().await.is_ok() {
                if shared.lock().observe(latest(&samples).as_deref(), clock::now()) {
                    queue.push(key.clone());
                }
            }
        });
        Self { usage, samples: cluster.samples(), _task: AbortOnDropHandle::new(task) }
    }

    pub(super) fn watches(&self, cluster: &Cluster) -> bool {
        self.samples.same_channel(&cluster.samples())
    }

    /// The sample is read under the lock, so the state machine never sees samples out of order.
    pub(super) fn with<T>(&self, decide: impl FnOnce(&mut Usage, Option<&Demand>) -> T) -> T {
        decide(&mut self.usage.lock(), latest(&self.samples).as_deref())
    }
}

fn latest(samples: &watch::Receiver<Sample>) -> Option<Arc<Demand>> {
    samples.borrow().clone()?.ok()
}
