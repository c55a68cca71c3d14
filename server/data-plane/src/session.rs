//! The workers' side of a host session: sending turns and tracking credits.
//!
//! A session is owned by the task that reads its stream (`grpc/host.rs`). Workers share a [`SessionLink`], through
//! which they reserve credits and queue frames without locks. The first task that finds the stream broken closes the
//! link.

use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering},
};

use callboard_proto::host::v1::NodeFrame;
use callboard_types::{Millis, SessionId, Tick};
use tokio::sync::mpsc;

use crate::priority::Priority;

/// Background turns leave one in this many credits free, so that long jobs cannot keep interactive calls from a host.
const CREDITS_PER_RESERVED: u32 = 16;
/// After this many interactive runs, one background run goes first. Callers that use all of a host's credit thus cannot
/// stop the background work.
const OVERTAKES_MAX: u32 = 4;
/// How long a session gets no turns after its host has declined a run, in milliseconds.
const DECLINE_PAUSE_MS: u64 = 100;
/// The pause grows by a millisecond for this many bytes of the run, which limits the traffic to a busy host.
const DECLINED_BYTES_PER_MS: usize = 1_024;
/// For how long after that pause other sessions are tried first, in milliseconds.
const DECLINE_MEMORY_MS: u64 = 10_000;

/// The information that a host reported about itself.
#[derive(Clone, Debug, Default)]
pub struct HostInfo {
    /// The id of the host process.
    pub instance_id: String,
    /// The name that deployment tools know the host by. Empty if the host reported none.
    pub name: String,
    /// The SDK and its version.
    pub sdk: String,
    /// The language runtime of the host.
    pub runtime: String,
    /// The version of the host's code, which rollouts use. Empty if the host reported none.
    pub version: String,
    /// A hash of the version and the code of the host's workflows, or 0 if it has reported neither.
    pub build: u32,
    /// The host's network address.
    pub remote_address: String,
    /// When the session began.
    pub connected_at: Millis,
    /// True if the host was asked to decline the runs that exceed its concurrency limit.
    pub strict_limit: bool,
    /// True if the host can skip a turn whose predecessor has failed.
    pub conditional_turns: bool,
    /// True if the host's protocol version is older than 1.5.
    pub before_version_15: bool,
}

impl HostInfo {
    /// Returns true if the session is that of `callboard proxy`.
    pub(crate) fn is_proxy(&self) -> bool {
        self.sdk.starts_with("callboard-proxy ")
    }
}

/// A worker's handle to a host session.
#[derive(Debug)]
pub struct SessionLink {
    /// The session.
    pub id: SessionId,
    /// Information about the host.
    pub info: HostInfo,
    frames: mpsc::Sender<Vec<NodeFrame>>,
    credits: AtomicU32,
    in_flight: AtomicU32,
    /// The background turns in flight. It falls only when the workers have seen the results, so later than `in_flight`.
    background: AtomicU32,
    /// The interactive runs that no background run has followed yet.
    overtakes: AtomicU32,
    turns: AtomicU64,
    failed_turns: AtomicU64,
    /// The tick at which the latest pause ends, or 0 if there has been none.
    paused_until: AtomicU64,
    /// True if a worker tried to reserve credit and got none.
    starved: AtomicBool,
    draining: AtomicBool,
    closed: AtomicBool,
}

impl SessionLink {
    /// Creates a link that queues frames to `frames` and allows up to `credits` turns in flight.
    #[must_use]
    pub fn new(
        id: SessionId,
        info: HostInfo,
        credits: u32,
        frames: mpsc::Sender<Vec<NodeFrame>>,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            info,
            frames,
            credits: AtomicU32::new(credits),
            in_flight: AtomicU32::new(0),
            background: AtomicU32::new(0),
            overtakes: AtomicU32::new(0),
            turns: AtomicU64::new(0),
            failed_turns: AtomicU64::new(0),
            paused_until: AtomicU64::new(0),
            starved: AtomicBool::new(false),
            draining: AtomicBool::new(false),
            closed: AtomicBool::new(false),
        })
    }

    /// Reserves up to `wanted` credits and returns the number reserved.
    pub fn reserve(&self, wanted: u32, priority: Priority) -> u32 {
        if self.draining.load(Ordering::Acquire) || self.is_closed() || self.is_paused() {
            return 0;
        }
        let credits = self.credits.load(Ordering::Relaxed);
        // Turns that wait behind their own actor would use up a strict limit, while other actors could run.
        let limit = wanted.min(if self.info.strict_limit { 1 } else { self.available(priority) });
        let mut reserved = 0;
        let update = self.in_flight.try_update(Ordering::AcqRel, Ordering::Relaxed, |in_flight| {
            reserved = credits.saturating_sub(in_flight).min(limit);
            (reserved > 0).then_some(in_flight + reserved)
        });
        if update.is_err() {
            self.starved.store(true, Ordering::Release);
            return 0;
        }
        reserved
    }

    /// Reserves up to `wanted` credits for conditional turns. They wait behind their own actor, so they leave half of the
    /// credits to turns that can start at once.
    pub fn reserve_conditional(&self, wanted: u32) -> u32 {
        let spare = wanted.min((self.credits() / 2).saturating_sub(self.in_flight()));
        if spare == 0 || !self.info.conditional_turns || self.info.strict_limit {
            return 0;
        }
        self.reserve(spare, Priority::Background)
    }

    /// Returns the number of free credits that turns of this priority may use.
    #[must_use]
    pub fn available(&self, priority: Priority) -> u32 {
        let credits = self.credits();
        let in_flight = self.in_flight();
        let free = credits.saturating_sub(in_flight);
        if priority == Priority::Interactive || self.info.strict_limit {
            return free;
        }
        let used = self.background.load(Ordering::Relaxed).min(in_flight);
        free.min((credits - credits / CREDITS_PER_RESERVED).saturating_sub(used))
    }

    /// Counts an interactive run that was sent while background calls were waiting.
    pub fn add_overtake(&self) {
        if self.overtakes.load(Ordering::Relaxed) < self.credits().max(OVERTAKES_MAX) {
            self.overtakes.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns true if the next run should be a background run.
    #[must_use]
    pub fn owes_background_run(&self) -> bool {
        self.overtakes.load(Ordering::Relaxed) >= OVERTAKES_MAX
    }

    /// Counts a background run against the overtakes. Returns false if the session owed none.
    pub fn settle_overtakes(&self) -> bool {
        let settle = |count: u32| count.checked_sub(OVERTAKES_MAX);
        self.overtakes.try_update(Ordering::Relaxed, Ordering::Relaxed, settle).is_ok()
    }

    /// Records that reserved credits are used by background turns.
    pub fn add_background(&self, turns: u32) {
        self.background.fetch_add(turns, Ordering::Relaxed);
    }

    /// Records that background turns have ended.
    pub fn remove_background(&self, turns: u32) {
        self.background.fetch_sub(turns, Ordering::Relaxed);
    }

    /// Stops reservations for a short time, because the host has declined a run of this size.
    pub fn pause_after_decline(&self, run_bytes: usize) {
        let millis = DECLINE_PAUSE_MS + (run_bytes / DECLINED_BYTES_PER_MS) as u64;
        self.paused_until.fetch_max(Tick::now().plus_millis(millis).0, Ordering::Release);
    }

    /// Returns the key by which sessions are ordered for the next run. A host that other nodes have filled looks idle to
    /// this node, so recent declines count before the turns in flight.
    #[must_use]
    pub fn load(&self) -> (Option<Tick>, u32) {
        let until = Tick(self.paused_until.load(Ordering::Relaxed));
        let is_recent = until.0 != 0 && Tick::now() < until.plus_millis(DECLINE_MEMORY_MS);
        (is_recent.then_some(until), self.in_flight())
    }

    fn is_paused(&self) -> bool {
        let until = self.paused_until.load(Ordering::Acquire);
        until != 0 && Tick::now() < Tick(until)
    }

    /// Releases reserved credits, because turns have completed or fewer were sent than reserved.
    pub fn release(&self, turns: u32) {
        let _ = self.in_flight.try_update(Ordering::AcqRel, Ordering::Relaxed, |in_flight| {
            Some(in_flight.saturating_sub(turns))
        });
    }

    /// Returns true if a reservation has failed since the previous call, and clears the flag.
    pub fn was_starved(&self) -> bool {
        self.starved.swap(false, Ordering::AcqRel)
    }

    /// Returns the number of turns in flight.
    #[must_use]
    pub fn in_flight(&self) -> u32 {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Counts a turn that has ended.
    pub fn count_turn(&self, has_failed: bool) {
        self.turns.fetch_add(1, Ordering::Relaxed);
        if has_failed {
            self.failed_turns.fetch_add(1, Ordering::Release);
        }
    }

    /// Returns the number of turns that have ended, and how many of them have failed.
    #[must_use]
    pub fn turn_counts(&self) -> (u64, u64) {
        // Read the failures first, so that they never exceed the total.
        let failed = self.failed_turns.load(Ordering::Acquire);
        (self.turns.load(Ordering::Relaxed), failed)
    }

    /// Returns the maximum number of turns in flight.
    #[must_use]
    pub fn credits(&self) -> u32 {
        self.credits.load(Ordering::Relaxed)
    }

    /// Sets the maximum number of turns in flight.
    pub fn set_credits(&self, turns: u32) {
        self.credits.store(turns, Ordering::Relaxed);
    }

    /// Returns true if the session is draining and takes no more turns.
    #[must_use]
    pub fn is_draining(&self) -> bool {
        self.draining.load(Ordering::Acquire)
    }

    /// Stops sending turns to this host.
    pub fn start_draining(&self) {
        self.draining.store(true, Ordering::Release);
    }

    /// Returns true once the link is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.closed.load(Ordering::Acquire)
    }

    /// Closes the link, because its stream has ended or must end.
    pub fn close(&self) {
        self.closed.store(true, Ordering::Release);
    }

    /// Closes the link and wakes its stream, which would otherwise not notice until the next frame.
    pub fn cut_off(&self) {
        self.close();
        self.send(Vec::new());
    }

    /// Queues frames. If thousands of batches pile up, the link is closed and the host's turns run elsewhere.
    pub fn send(&self, frames: Vec<NodeFrame>) {
        if self.frames.try_send(frames).is_err() {
            self.close();
        }
    }
}
