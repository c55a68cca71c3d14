//! Sends step updates through any registered session of the host, and receives their results.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use callboard_proto::host::v1::{StepUpdate, StepUpdateResult, host_frame::Frame};
use parking_lot::Mutex;
use tokio::{
    sync::{oneshot, watch},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{executor::Link, protocol::MINOR_ATTEMPTS};

/// After this time without a result, the next update uses another session.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(2);
/// How much longer a result is still accepted, so that a slow cluster makes progress.
const LATE_RESULT_TIMEOUT: Duration = Duration::from_secs(8);

#[derive(Default)]
pub(super) struct Updates {
    /// The executions and attempts for which a draining host keeps its sessions.
    pub(super) work: TaskTracker,
    /// The attempts for which the host keeps its sessions even after the drain timeout.
    pub(super) uninterruptible: TaskTracker,
    pub(super) drain_timed_out: CancellationToken,
    /// Cancelled to abort the attempts that outlast the drain. Their turns send no further requests.
    pub(super) aborting: CancellationToken,
    /// The attempts that may have to send a last checkpoint after that abort.
    pub(super) flushes: TaskTracker,
    /// Changes when a session has registered.
    pub(super) registrations: watch::Sender<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The registered sessions. Updates use the first.
    links: VecDeque<Arc<Link>>,
    last_id: u64,
    pending: HashMap<u64, (Arc<Link>, oneshot::Sender<StepUpdateResult>)>,
}

/// Forgets an update whose sender no longer waits.
struct Awaited<'a> {
    updates: &'a Updates,
    id: u64,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.updates.state.lock().pending.remove(&self.id);
    }
}

impl Updates {
    pub(super) fn add_session(&self, link: &Arc<Link>) {
        if link.protocol_minor >= MINOR_ATTEMPTS {
            self.state.lock().links.push_back(Arc::clone(link));
            self.registrations.send_replace(());
        }
    }

    pub(super) fn remove_session(&self, link: &Arc<Link>) {
        let mut state = self.state.lock();
        state.links.retain(|it| !Arc::ptr_eq(it, link));
        state.pending.retain(|_, (it, _)| !Arc::ptr_eq(it, link));
    }

    pub(super) fn complete(&self, result: StepUpdateResult) {
        if let Some((_, sender)) = self.state.lock().pending.remove(&result.id) {
            let _ = sender.send(result);
        }
    }

    /// Returns `None` if there is no session, or if no result arrives.
    pub(super) async fn send(&self, update: StepUpdate) -> Option<StepUpdateResult> {
        let (sender, mut receiver) = oneshot::channel();
        let (link, id) = {
            let mut state = self.state.lock();
            let link = Arc::clone(state.links.front()?);
            state.last_id += 1;
            let id = state.last_id;
            state.pending.insert(id, (Arc::clone(&link), sender));
            (link, id)
        };
        let _awaited = Awaited { updates: self, id };
        link.outgoing.send(Frame::StepUpdate(Box::new(StepUpdate { id, ..update })));
        let Ok(result) = timeout(SWITCH_TIMEOUT, &mut receiver).await else {
            self.switch_from(&link);
            return timeout(LATE_RESULT_TIMEOUT, receiver).await.ok()?.ok();
        };
        let result = result.ok()?;
        if result.error.is_some() {
            self.switch_from(&link);
        }
        Some(result)
    }

    fn switch_from(&self, link: &Arc<Link>) {
        let links = &mut self.state.lock().links;
        if links.front().is_some_and(|first| Arc::ptr_eq(first, link)) {
            links.rotate_left(1);
        }
    }
}
