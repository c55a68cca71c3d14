//! Keeps the results of live reads up to date. Subscribers with the same read and audience share one result.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use callboard_types::{CallError, Tick, limits};
use tokio::{
    sync::{Notify, Semaphore, watch},
    time::{sleep, timeout},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    access::Audience,
    read::Read,
    runner::{ReadResult, Runner},
    wakeups::{Registration, Wakeups},
    within,
};
use crate::{
    budget::{MemoryCategory, MemoryReservation},
    call::Payload,
    commit_hints::Topic,
    store::off_thread_if_large,
};

/// The shortest and the longest pause between two refreshes.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));
/// Within those bounds, the pause is this many times the duration of the last refresh, which limits its share of the CPU.
const PAUSE_FACTOR: u32 = 3;
/// The delay before a read that has failed runs again.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The approximate memory of a shared result in bytes, without its rows.
const OVERHEAD_BYTES: usize = 8 * 1_024;

type Key = (Read, Audience);

/// The live reads of one node.
pub(super) struct LiveReads {
    pub(super) runner: Arc<Runner>,
    pub(super) subscribers: Arc<Semaphore>,
    wakeups: Arc<Wakeups>,
    /// Only subscribers take this lock, never calls or commits.
    shared: Mutex<HashMap<Key, Weak<SharedResult>>>,
}

/// A result that is refreshed until its last subscriber drops it.
pub(super) struct SharedResult {
    pub(super) key: Key,
    pub(super) latest: watch::Receiver<Option<Refresh>>,
    signal: Arc<Notify>,
    owner: Arc<LiveReads>,
    _task: AbortOnDropHandle<()>,
}

/// The outcome of running a live read once.
#[derive(Clone)]
pub(super) struct Refresh {
    /// The result contains every commit that was acknowledged before this time.
    pub(super) began: Tick,
    pub(super) outcome: Result<Arc<Version>, CallError>,
}

/// One of the successive, different results of a live read.
pub(super) struct Version {
    pub(super) number: u64,
    pub(super) result: ReadResult,
    /// The message for subscribers that have the previous version.
    pub(super) changes: Option<Payload>,
    _memory: MemoryReservation,
}

impl LiveReads {
    pub(super) fn new(runner: Arc<Runner>, wakeups: Arc<Wakeups>) -> Self {
        let subscribers = Arc::new(Semaphore::new(limits::LIVE_SUBSCRIBERS_MAX));
        Self { runner, subscribers, wakeups, shared: Mutex::default() }
    }

    /// Returns the shared result for a read, and makes sure that a refresh begins after this call.
    pub(super) fn join(self: &Arc<Self>, key: Key) -> Arc<SharedResult> {
        let mut results = self.shared();
        if let Some(known) = results.get(&key).and_then(Weak::upgrade) {
            known.refresh();
            return known;
        }
        let (sender, latest) = watch::channel(None);
        let signal = Arc::<Notify>::default();
        let task =
            tokio::spawn(Arc::clone(self).keep_fresh(key.clone(), Arc::clone(&signal), sender));
        let owner = Arc::clone(self);
        let _task = AbortOnDropHandle::new(task);
        let created = Arc::new(SharedResult { key: key.clone(), latest, signal, owner, _task });
        results.insert(key, Arc::downgrade(&created));
        created
    }

    fn shared(&self) -> MutexGuard<'_, HashMap<Key, Weak<SharedResult>>> {
        self.shared.lock().expect("no code panics while it holds the shared results")
    }

    /// Reruns a live read whenever it is signalled, and publishes each result.
    async fn keep_fresh(
        self: Arc<Self>,
        (read, audience): Key,
        signal: Arc<Notify>,
        to: watch::Sender<Option<Refresh>>,
    ) {
        let mut registration = Registration::new(Arc::clone(&self.wakeups), Arc::clone(&signal));
        // The declarations can change while the first refresh is being planned.
        let of_type = Topic::of_type(&read.target.system, &read.target.actor_type);
        registration.set_topics(vec![of_type.of_declarations()]);
        let mut previous = None;
        loop {
            let began = Tick::now();
            // Measure the cost from when the topics are reported, which excludes the wait for other reads.
            let mut planned_at = None;
            let mut on_topics = |topics| {
                planned_at.get_or_insert_with(Tick::now);
                registration.set_topics(topics);
            };
            let mut changes_at = None;
            let refresh = async {
                let result = self.runner.run(&read, &audience, Some(&mut on_topics)).await?;
                changes_at = result.changes_at;
                self.next_version(previous.clone(), result).await
            };
            // The box keeps the state of a refresh out of the task while it is idle.
            let outcome =
                Box::pin(within(began.plus_millis(limits::CALL_TIMEOUT_DEFAULT_MS), refresh)).await;
            registration.set_time(changes_at);
            let cost =
                planned_at.filter(|_| outcome.is_ok()).map(|at| Tick::now().duration_after(at));
            let has_failed = outcome.is_err();
            previous = outcome.clone().ok().or(previous);
            to.send_replace(Some(Refresh { began, outcome }));
            sleep((cost.unwrap_or_default() * PAUSE_FACTOR).clamp(PAUSE.0, PAUSE.1)).await;
            match has_failed {
                true => timeout(RETRY_DELAY, signal.notified()).await.unwrap_or_default(),
                false => signal.notified().await,
            }
        }
    }

    /// Returns `previous` if the result is unchanged, or else a new version with the changes since `previous`.
    async fn next_version(
        &self,
        previous: Option<Arc<Version>>,
        result: ReadResult,
    ) -> Result<Arc<Version>, CallError> {
        // A page's payload can differ in its cursor alone, so pages are compared instead.
        let is_same = |known: &&Arc<Version>| match &result.page {
            Some(_) => known.result.page == result.page,
            None => known.result.payload == result.payload,
        };
        if let Some(same) = previous.as_ref().filter(is_same) {
            return Ok(Arc::clone(same));
        }
        let bytes = OVERHEAD_BYTES + 2 * result.payload.data.len();
        let _memory = self.runner.router.budget().reserve(MemoryCategory::Replies, bytes);
        let previous_bytes = previous.as_ref().map_or(0, |it| it.result.payload.data.len());
        off_thread_if_large(previous_bytes + result.payload.data.len(), move || {
            let pages =
                result.page.as_ref().zip(previous.as_ref().and_then(|it| it.result.page.as_ref()));
            let changes = pages.map(|(page, earlier)| page.changes_since(earlier).into());
            Ok(Arc::new(Version {
                number: previous.map_or(0, |it| it.number + 1),
                result,
                changes,
                _memory,
            }))
        })
        .await
    }
}

impl SharedResult {
    /// Makes sure that a refresh begins after this call.
    pub(super) fn refresh(&self) {
        self.signal.notify_one();
    }
}

impl Drop for SharedResult {
    fn drop(&mut self) {
        let mut results = self.owner.shared();
        // A new subscriber may already have replaced the entry.
        if results.get(&self.key).is_some_and(|entry| entry.strong_count() == 0) {
            results.remove(&self.key);
        }
    }
}
