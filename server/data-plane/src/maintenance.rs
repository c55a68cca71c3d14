//! Background work for indexes, projections and logs.
//!
//! A *build* fills an index, sends a source's states to a projection, or switches a projection to a new generation. It has
//! two steps:
//!
//! 1. The owner of each shard *confirms* the build: it has applied the new metadata, claimed the shard, and finished the
//!    commits that it built earlier. From then on, every commit takes the change into account.
//! 2. The type's coordinator scans the stored actors in key order, and replicates its position, so that another node can
//!    continue.

mod builds;
mod cleanup;
mod confirm;
pub(crate) mod lag;
mod scan;
mod task;

use std::{sync::Arc, time::Duration};

use callboard_statestore::StateStore;
use tokio::time::{Instant, sleep};

use crate::{commit_hints::CommitHints, queries::metadata::MetadataWriter, router::Router};

/// The delay after a step has failed.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// While the node commits calls, background work pauses this many times as long as it has just run.
const PAUSE_FACTOR: u32 = 2;
/// The upper limit of that pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the node counts as busy after a commit.
const BUSY_FOR: Duration = Duration::from_millis(100);

/// The services that the background tasks use.
pub(crate) struct Maintenance {
    pub(crate) router: Router,
    pub(crate) store: Arc<dyn StateStore>,
    pub(crate) metadata: MetadataWriter,
    pub(crate) hints: Arc<CommitHints>,
}

impl Maintenance {
    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        tokio::join!(
            confirm::run(&self),
            builds::run(&self),
            cleanup::drop_indexes(&self),
            cleanup::expire_logs(&self),
            cleanup::delete_trimmed_logs(&self),
            lag::report(&self)
        );
    }
}

/// Slows background work down while the node commits calls.
struct Pace<'a> {
    hints: &'a CommitHints,
    transactions: u64,
    busy_until: Instant,
    resumed: Instant,
}

impl<'a> Pace<'a> {
    fn new(hints: &'a CommitHints) -> Self {
        let now = Instant::now();
        Self { hints, transactions: hints.transactions(), busy_until: now + BUSY_FOR, resumed: now }
    }

    /// Pauses after a piece of work, if the node is busy. Returns true in that case.
    async fn pause(&mut self) -> bool {
        let now = Instant::now();
        let transactions = self.hints.transactions();
        if std::mem::replace(&mut self.transactions, transactions) != transactions {
            self.busy_until = now + BUSY_FOR;
        }
        let is_busy = now < self.busy_until;
        if is_busy {
            sleep(((now - self.resumed) * PAUSE_FACTOR).min(PAUSE_MAX)).await;
        }
        self.resumed = Instant::now();
        is_busy
    }
}
