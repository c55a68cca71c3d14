//! Leads all nodes through a move. Any failure before the switch ends the move, and the cluster keeps its database.

use std::{
    convert::Infallible,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use callboard_control_plane::Handle as ControlHandle;
use callboard_proto::{
    control::v1::{MovePhase, MoveStatus},
    peer::v1::{
        MoveStep, RunStepRequest, RunStepResponse,
        store_move_service_client::StoreMoveServiceClient,
    },
};
use callboard_statestore_sql::transfer::{Move, Progress};
use callboard_transport::peer::{PeerChannel, PeerDialer};
use callboard_types::NodeId;
use futures::future::{join_all, try_join_all};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep, timeout, timeout_at},
};
use tonic::Code;

use super::{Participant, Stop, participant::Active};

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// The time limit of every step except the copying, which the heartbeats supervise.
const STEP_TIMEOUT: Duration = Duration::from_secs(12);
/// The duration of a round of copying from which a pause is short enough.
const SHORT_ROUND: Duration = Duration::from_millis(700);
/// How long calls are held before the pause is given up and tried again later.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const PAUSES_MAX: usize = 10;
/// The longest delay that is added to a write.
const WRITE_DELAY_MS_MAX: u64 = 256;
/// The number of rounds without progress at the longest delay, after which the move fails.
const STALLED_ROUNDS_MAX: usize = 10;

/// A node, and its client unless it is this node.
type Member = (NodeId, Option<StoreMoveServiceClient<PeerChannel>>);

pub(super) struct Coordinator {
    own: Arc<Participant>,
    control: ControlHandle,
    dialer: Option<PeerDialer>,
    of: Move,
    url: String,
    members: OnceLock<Vec<Member>>,
    write_delay_ms: AtomicU64,
}

fn failed<T>(why: &str) -> Result<T, Stop> {
    Err(Stop::Failed(why.to_owned()))
}

impl Coordinator {
    pub(super) fn new(
        own: &Arc<Participant>,
        control: &ControlHandle,
        dialer: Option<PeerDialer>,
        url: String,
    ) -> Self {
        Self {
            of: Move { id: own.status.borrow().id.clone(), cluster: own.cluster.clone() },
            own: Arc::clone(own),
            control: control.clone(),
            dialer,
            url,
            members: OnceLock::new(),
            write_delay_ms: AtomicU64::new(0),
        }
    }

    pub(super) async fn run(self, stopped: oneshot::Receiver<Stop>) {
        tracing::info!(url = self.status().url, "moving the store");
        let result = tokio::select! {
            result = Box::pin(self.lead()) => result,
            Ok(stop) = stopped => Err(stop),
        };
        let mut ended = self.status();
        match result {
            Ok(()) => ended.set_phase(MovePhase::Done),
            Err(stop) => stop.apply(&mut ended),
        }
        // A node that misses this step ends the move by itself.
        let request =
            RunStepRequest { status: Some(ended.clone()), ..self.request(MoveStep::Finish) };
        let others = self.others().map(|member| self.send(member, &request));
        tokio::join!(self.own.finish(ended), join_all(others));
    }

    async fn lead(&self) -> Result<(), Stop> {
        let mut transfer = self.own.connect(&self.of, &self.url).await?;
        transfer.reserve().await?;
        let active = self.own.prepare(self.of.clone(), transfer, &self.url).await?;
        // The members are read afterwards. A node that joins later finds the move in the database, and settles it.
        self.of.begin(&active.source).await?;
        let started = Instant::now();
        while let Err(error) = self.control.committed_metadata().await {
            // An election should not end the move.
            if started.elapsed() > STEP_TIMEOUT {
                return failed(&error.message);
            }
            sleep(HEARTBEAT_INTERVAL).await;
        }
        let view = self.control.view().borrow().clone();
        let members = view.nodes.iter().map(|node| {
            let dialer = self.dialer.as_ref().filter(|_| node.id != self.control.node());
            (
                node.id,
                dialer
                    .map(|it| StoreMoveServiceClient::new(it.channel(node.id, &node.peer_address))),
            )
        });
        self.members.get_or_init(|| members.collect());
        let request = RunStepRequest { url: self.url.clone(), ..self.request(MoveStep::Prepare) };
        try_join_all(self.others().map(|member| self.send(member, &request))).await?;
        tokio::select! {
            result = self.copy_and_switch(&active) => result,
            Err(stop) = self.send_heartbeats() => Err(stop),
        }
    }

    async fn copy_and_switch(&self, active: &Active) -> Result<(), Stop> {
        let Active { source, transfer, .. } = active;
        let node = self.control.node();
        let restored_at = source.read_mark(node).await?.restored_at;
        let total = transfer.lock().await.count().await?;
        self.update(|status| status.rows_total = total);
        self.enter(MovePhase::Copying);
        transfer.lock().await.copy_all(self.counting(|it| &mut it.rows_copied)).await?;

        let paused_at = self.pause(MovePhase::Verifying, active).await?;
        let snapshot = timeout(STEP_TIMEOUT, transfer.lock().await.take_snapshot()).await;
        snapshot.or_else(|_| failed("the current database does not respond"))??;
        self.resume(paused_at).await?;
        transfer.lock().await.verify(self.counting(|it| &mut it.rows_verified)).await?;
        while !self.own.is_switch_requested.load(SeqCst) {
            self.enter(MovePhase::Holding);
            self.copy_changes().await?;
            sleep(HEARTBEAT_INTERVAL).await;
        }

        let paused_at = self.pause(MovePhase::Switching, active).await?;
        if source.check_mark().await?.restored_at != restored_at || source.is_rolled_back() {
            return failed("the old database was restored to an earlier point during the move");
        }
        self.check_members()?;
        let has_switched = self.of.switch(source, &self.status().url).await?;
        self.record_pause(paused_at);
        if has_switched {
            Ok(())
        } else {
            failed("a node has started or has given up during the move")
        }
    }

    /// Catches up, pauses all nodes, and makes the two databases equal. Returns when the pause began.
    async fn pause(&self, phase: MovePhase, active: &Active) -> Result<Instant, Stop> {
        for _ in 0..PAUSES_MAX {
            self.catch_up().await?;
            self.enter(phase);
            let paused_at = Instant::now();
            let responses = self.within_pause(paused_at, self.send_to_all(MoveStep::Pause)).await?;
            let copy = async {
                self.copy_changes().await?;
                Ok(active.transfer.lock().await.copy_metadata().await?)
            };
            if responses.is_some_and(|responses| responses.iter().all(|it| it.is_paused))
                && self.within_pause(paused_at, copy).await?.is_some()
            {
                return Ok(paused_at);
            }
            // This also reaches a slow node that has received its pause after the first resumption.
            self.send_to_all(MoveStep::Resume).await?;
        }
        failed(
            "the last changes could not be copied within a pause of 2 s; check the load of both databases",
        )
    }

    /// Runs work to its end. If the pause gets too long, it resumes the nodes meanwhile, and returns `None`.
    async fn within_pause<T>(
        &self,
        paused_at: Instant,
        work: impl Future<Output = Result<T, Stop>>,
    ) -> Result<Option<T>, Stop> {
        let mut work = pin!(work);
        match timeout_at(paused_at + PAUSE_MAX, &mut work).await {
            Ok(result) => result.map(Some),
            Err(_) => tokio::try_join!(self.resume(paused_at), work).map(|_| None),
        }
    }

    async fn resume(&self, paused_at: Instant) -> Result<(), Stop> {
        self.write_delay_ms.store(0, SeqCst);
        self.send_to_all(MoveStep::Resume).await?;
        self.record_pause(paused_at);
        Ok(())
    }

    fn record_pause(&self, paused_at: Instant) {
        let length = u64::try_from(paused_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.update(|status| status.longest_pause_ms = status.longest_pause_ms.max(length));
    }

    /// Copies changes until a round is short. It slows the writes down if the rounds do not get shorter.
    async fn catch_up(&self) -> Result<(), Stop> {
        self.enter(MovePhase::CatchingUp);
        let mut before = self.count_pending().await?;
        let mut stalled_rounds = 0;
        while stalled_rounds < STALLED_ROUNDS_MAX {
            let started = Instant::now();
            self.copy_changes().await?;
            let round = started.elapsed();
            let delay = self.write_delay_ms.load(SeqCst);
            let is_slowest = delay == WRITE_DELAY_MS_MAX;
            if round <= if is_slowest { PAUSE_MAX * 3 / 4 } else { SHORT_ROUND } {
                return Ok(());
            }
            let pending = self.count_pending().await?;
            if pending >= before / 2 {
                self.write_delay_ms.store((delay * 4).clamp(4, WRITE_DELAY_MS_MAX), SeqCst);
                stalled_rounds += usize::from(is_slowest && pending >= before);
            }
            before = pending;
        }
        failed("the new database is too slow to keep up with the changes")
    }

    /// A shard can change its owner, so two nodes may have changed the same row. They therefore copy one after the other.
    async fn copy_changes(&self) -> Result<(), Stop> {
        for member in self.members() {
            self.send(member, &self.request(MoveStep::CopyChanges)).await?;
        }
        Ok(())
    }

    async fn send_heartbeats(&self) -> Result<Infallible, Stop> {
        loop {
            self.check_members()?;
            self.count_pending().await?;
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn count_pending(&self) -> Result<u64, Stop> {
        let responses = self.send_to_all(MoveStep::Heartbeat).await?;
        let pending = responses.iter().map(|it| it.changes_pending).sum();
        self.own
            .is_switch_requested
            .fetch_or(responses.iter().any(|it| it.is_switch_requested), SeqCst);
        self.update(|status| status.changes_pending = pending);
        Ok(pending)
    }

    fn check_members(&self) -> Result<(), Stop> {
        let view = self.control.view().borrow().clone();
        match view.nodes.iter().map(|node| node.id).eq(self.members().iter().map(|(id, _)| *id)) {
            true => Ok(()),
            false => failed("a node has joined or left the cluster"),
        }
    }

    fn members(&self) -> &[Member] {
        self.members.get().map_or(&[], Vec::as_slice)
    }

    fn others(&self) -> impl Iterator<Item = &Member> {
        self.members().iter().filter(|(id, _)| *id != self.control.node())
    }

    fn status(&self) -> MoveStatus {
        MoveStatus { id: self.of.id.clone(), ..self.own.status.borrow().clone() }
    }

    fn update(&self, change: impl FnOnce(&mut MoveStatus)) {
        self.own.update(&self.of.id, change);
    }

    fn counting(&self, counter: fn(&mut MoveStatus) -> &mut u64) -> Progress {
        let own = Arc::clone(&self.own);
        let id = self.of.id.clone();
        Box::new(move |rows| own.update(&id, |status| *counter(status) += rows))
    }

    fn enter(&self, phase: MovePhase) {
        self.update(|status| status.set_phase(phase));
    }

    fn request(&self, step: MoveStep) -> RunStepRequest {
        RunStepRequest {
            step: step.into(),
            status: Some(self.status()),
            url: String::new(),
            write_delay_ms: self.write_delay_ms.load(SeqCst),
        }
    }

    async fn send_to_all(&self, step: MoveStep) -> Result<Vec<RunStepResponse>, Stop> {
        let request = self.request(step);
        try_join_all(self.members().iter().map(|member| self.send(member, &request))).await
    }

    async fn send(
        &self,
        (node, client): &Member,
        request: &RunStepRequest,
    ) -> Result<RunStepResponse, Stop> {
        if *node == self.control.node() {
            return self.own.step(request).await;
        }
        let unreachable = || format!("node {node} does not respond, and a move needs all nodes");
        let mut client = client.clone().ok_or_else(|| Stop::Failed(unreachable()))?;
        let limit =
            if request.step() == MoveStep::CopyChanges { Duration::MAX } else { STEP_TIMEOUT };
        let response = timeout(limit, client.run_step(request.clone())).await;
        match response.map_err(|_| Stop::Failed(unreachable()))? {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(Stop::Failed(match status.code() {
                Code::Aborted => return Err(Stop::Abandoned),
                Code::Unimplemented => {
                    format!("node {node} runs an older release; upgrade it first")
                }
                Code::FailedPrecondition => format!("node {node}: {}", status.message()),
                _ => format!("{}: {}", unreachable(), status.message()),
            })),
        }
    }
}
