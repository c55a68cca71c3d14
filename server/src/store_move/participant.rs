//! One node's part in a move: it records and copies its own changes, pauses, and switches.

use std::{
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use callboard_proto::{
    control::v1::{MovePhase, MoveStatus},
    peer::v1::{MoveStep, RunStepRequest, RunStepResponse},
};
use callboard_statestore::Error;
use callboard_statestore_sql::{
    LiveStore, SharedOptions, SqlStore,
    transfer::{Changes, Move, Transfer},
};
use callboard_types::NodeId;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify, watch},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use super::{Stop, is_running, pointer::Pointer};

/// How long a pause waits for running writes.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the preparation tries that.
const DRAINS_MAX: usize = 4;
/// How long a paused node waits for a silent coordinator. A node that is serving waits [`SILENCES_MAX`] times as long.
const SILENCE: Duration = Duration::from_secs(3);
const SILENCES_MAX: u32 = 5;
/// The pause before a step that must succeed is repeated.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct Participant {
    pub(super) store: Arc<LiveStore>,
    /// The node's settings for a shared database, except for the URL.
    options: SharedOptions,
    pub(super) cluster: String,
    node: NodeId,
    pointer: Mutex<Pointer>,
    /// The latest move. Its id is empty if there was none.
    pub(super) status: watch::Sender<MoveStatus>,
    pub(super) is_switch_requested: AtomicBool,
    active: Mutex<Option<Arc<Active>>>,
    /// Cancelled at the first switch.
    pub(crate) moved: CancellationToken,
}

/// A move for which this node has prepared.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) of: Move,
    pub(super) source: Arc<SqlStore>,
    target: Arc<SqlStore>,
    pub(super) transfer: AsyncMutex<Transfer>,
    changes: Arc<Changes>,
    /// Locked by the steps that pause, resume and finish, which therefore never overlap.
    is_paused: AsyncMutex<bool>,
    has_heard: Notify,
    ended: CancellationToken,
}

impl Participant {
    pub(crate) fn new(
        store: &Arc<LiveStore>,
        options: SharedOptions,
        cluster: &str,
        node: NodeId,
        pointer: Pointer,
    ) -> Self {
        Self {
            store: Arc::clone(store),
            options,
            cluster: cluster.to_owned(),
            node,
            pointer: Mutex::new(pointer),
            status: watch::Sender::default(),
            is_switch_requested: AtomicBool::new(false),
            active: Mutex::default(),
            moved: CancellationToken::new(),
        }
    }

    pub(crate) fn pointer(&self) -> MutexGuard<'_, Pointer> {
        self.pointer.lock().expect("the lock is not poisoned")
    }

    fn active(&self) -> MutexGuard<'_, Option<Arc<Active>>> {
        self.active.lock().expect("the lock is not poisoned")
    }

    /// Changes the status of a move, unless that move has ended.
    pub(super) fn update(&self, id: &str, change: impl FnOnce(&mut MoveStatus)) {
        self.status.send_modify(|status| {
            if status.id == id && is_running(status) {
                change(status);
            }
        });
    }

    /// Runs a step for another node.
    pub(super) async fn serve(
        self: Arc<Self>,
        request: RunStepRequest,
    ) -> Result<RunStepResponse, Stop> {
        let status = request.status.clone().unwrap_or_default();
        if request.step() != MoveStep::Prepare {
            if is_running(&status) {
                self.update(&status.id, |own| own.clone_from(&status));
            }
            return self.step(&request).await;
        }
        let mut earlier = self.status.borrow().clone();
        Stop::Failed("another move has started".to_owned()).apply(&mut earlier);
        self.finish(earlier).await;
        let of = Move { id: status.id.clone(), cluster: self.cluster.clone() };
        self.is_switch_requested.store(false, Ordering::SeqCst);
        self.status.send_replace(status.clone());
        let prepare = async {
            let mut transfer = self.connect(&of, &request.url).await?;
            transfer.check_reserved().await?;
            self.prepare(of, transfer, &request.url).await
        };
        match prepare.await {
            Ok(active) => drop(tokio::spawn(self.watch_coordinator(active))),
            Err(stop) => {
                let mut ended = status;
                stop.clone().apply(&mut ended);
                self.finish(ended).await;
                return Err(stop);
            }
        }
        Ok(RunStepResponse::default())
    }

    pub(super) async fn connect(&self, of: &Move, url: &str) -> Result<Transfer, Stop> {
        let options = SharedOptions { url: url.to_owned(), ..self.options.clone() };
        let opened = Transfer::open(self.store.current(), options, of.clone(), self.node).await;
        opened.map_err(|error| match error.into() {
            Stop::Failed(why) => Stop::Failed(why.replace("store.url", "the new database's URL")),
            Stop::Abandoned => Stop::Abandoned,
        })
    }

    /// Starts to record changes. When it returns, every write that was not recorded has finished.
    pub(super) async fn prepare(
        &self,
        of: Move,
        transfer: Transfer,
        url: &str,
    ) -> Result<Arc<Active>, Stop> {
        self.check_running(&of.id)?;
        let active = Arc::new(Active {
            of,
            source: self.store.current(),
            target: transfer.target(),
            transfer: AsyncMutex::new(transfer),
            changes: Arc::default(),
            is_paused: AsyncMutex::new(false),
            has_heard: Notify::new(),
            ended: CancellationToken::new(),
        });
        *self.active() = Some(Arc::clone(&active));
        self.pointer().begin(&active.of, url).map_err(|error| Stop::Failed(error.to_string()))?;
        self.store.record_changes(Some(Arc::clone(&active.changes)));
        for _ in 0..DRAINS_MAX {
            let has_drained = self.set_paused(&active, true).await?;
            self.set_paused(&active, false).await?;
            if has_drained {
                return Ok(active);
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(Stop::Failed("the current database does not respond".to_owned()))
    }

    fn check_running(&self, id: &str) -> Result<(), Stop> {
        let status = self.status.borrow();
        match status.phase() {
            _ if status.id != id => {
                Err(Stop::Failed("it has restarted, or has begun another move".to_owned()))
            }
            _ if is_running(&status) => Ok(()),
            MovePhase::Abandoned => Err(Stop::Abandoned),
            _ => Err(Stop::Failed(status.failure.clone())),
        }
    }

    /// Waits for the end of a move that is ending, and returns the reason.
    async fn reason(&self, id: &str) -> Stop {
        let _never_closed =
            self.status.subscribe().wait_for(|it| it.id != id || !is_running(it)).await.is_ok();
        self.check_running(id).err().unwrap_or(Stop::Abandoned)
    }

    /// Returns true if the node is now paused, and no write is running.
    async fn set_paused(&self, active: &Active, should_pause: bool) -> Result<bool, Stop> {
        let mut is_paused = active.is_paused.lock().await;
        self.check_running(&active.of.id)?;
        *is_paused = should_pause;
        if !should_pause {
            self.store.resume();
        }
        Ok(should_pause && self.store.pause(DRAIN_TIMEOUT).await)
    }

    /// Runs any step after the preparation.
    pub(super) async fn step(&self, request: &RunStepRequest) -> Result<RunStepResponse, Stop> {
        let status = request.status.clone().unwrap_or_default();
        if request.step() == MoveStep::Finish {
            self.finish(status).await;
            return Ok(RunStepResponse::default());
        }
        self.check_running(&status.id)?;
        let active =
            self.active().clone().ok_or_else(|| Stop::Failed("it is not prepared".to_owned()))?;
        active.has_heard.notify_one();
        active.changes.set_write_delay(request.write_delay_ms);
        let mut is_paused = false;
        match request.step() {
            MoveStep::Heartbeat => {}
            MoveStep::Pause => is_paused = self.set_paused(&active, true).await?,
            MoveStep::Resume => is_paused = self.set_paused(&active, false).await?,
            MoveStep::CopyChanges => {
                let copy =
                    async { active.transfer.lock().await.copy_changes(&active.changes).await };
                let Some(copied) = active.ended.run_until_cancelled(copy).await else {
                    return Err(self.reason(&status.id).await);
                };
                copied?;
            }
            _ => {
                return Err(Stop::Failed(
                    "it does not know this step; upgrade all nodes".to_owned(),
                ));
            }
        }
        Ok(RunStepResponse {
            changes_pending: active.changes.pending()? as u64,
            is_switch_requested: self.is_switch_requested.load(Ordering::SeqCst),
            is_paused,
        })
    }

    async fn watch_coordinator(self: Arc<Self>, active: Arc<Active>) {
        let silent = async {
            let mut silences = 0;
            while silences < SILENCES_MAX && (silences == 0 || !*active.is_paused.lock().await) {
                let has_heard = timeout(SILENCE, active.has_heard.notified()).await.is_ok();
                silences = if has_heard { 0 } else { silences + 1 };
            }
        };
        if active.ended.run_until_cancelled(silent).await.is_some() {
            let mut ended = self.status.borrow().clone();
            Stop::Failed("the node that coordinated the move has stopped responding".to_owned())
                .apply(&mut ended);
            self.finish(ended).await;
        }
    }

    /// Ends a move with the status `ended`, unless the old database shows that it has switched. Never cancel this.
    pub(super) async fn finish(&self, mut ended: MoveStatus) {
        let id = ended.id.clone();
        let Some(active) = self.active().clone().filter(|active| active.of.id == id) else {
            return self.update(&id, |status| *status = ended);
        };
        let is_paused = active.is_paused.lock().await;
        if active.ended.is_cancelled() {
            return;
        }
        active.ended.cancel();
        let Active { of, source, target, .. } = &*active;
        // A switch needs this node's pause, and this node will not pause again.
        let has_switched =
            *is_paused && (ended.phase() == MovePhase::Done || persist(|| of.settle(source)).await);
        if has_switched {
            persist(|| of.activate(target)).await;
            persist(|| target.bind_cluster(&of.cluster)).await;
            persist(|| target.track_marks(&of.cluster, self.node, source.mark())).await;
            self.store.replace(Arc::clone(target));
            self.moved.cancel();
            ended.set_phase(MovePhase::Done);
            ended.failure.clear();
        }
        self.store.record_changes(None);
        self.store.resume();
        if let Err(error) = self.pointer().end(has_switched) {
            tracing::error!(%error, "the next start needs both databases, unless store.url names the right one");
        }
        match ended.phase() {
            MovePhase::Done => {
                tracing::warn!(url = ended.url, "the store has moved; update store.url");
            }
            MovePhase::Abandoned => tracing::info!("the move was abandoned"),
            _ => tracing::warn!(why = ended.failure, "the move has failed"),
        }
        *self.active() = None;
        self.update(&id, |status| *status = ended);
    }
}

/// Repeats a step without which the node cannot know its database, or cannot use it.
async fn persist<T, F: Future<Output = Result<T, Error>>>(step: impl Fn() -> F) -> T {
    let mut is_logged = false;
    loop {
        match step().await {
            Ok(result) => return result,
            Err(error) if !std::mem::replace(&mut is_logged, true) => {
                tracing::error!(%error, "failed to end the move; calls wait until the database is available");
            }
            Err(_) => {}
        }
        sleep(RETRY_PAUSE).await;
    }
}
