//! Decides when to capture the node's data and when to begin a new base, and writes the restore points.

use std::{sync::atomic::Ordering, time::Duration};

use bytes::Bytes;
use callboard_types::Millis;
use tokio::time::Instant;

use super::{
    Capture, Context, Metadata,
    attach::Continued,
    handle::Coverage,
    pages::{Pages, RECORD_BYTES},
    spool::Label,
};
use crate::{
    Error, Moment,
    format::{Header, Point, Record},
    show_time,
};

/// The time between two restore points, unless a reply waits for one.
const INTERVAL: Duration = Duration::from_secs(1);
/// The time between two steps of a base that only replaces an older one.
const BASE_STEP_PAUSE: Duration = Duration::from_millis(200);
/// The age at which a base is replaced if anything has changed. Data expires only base by base.
const BASE_AGE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// A restore's *cost* is the bytes that it downloads, plus this much for each request.
const SEGMENT_COST: u64 = 32 * 1024;
/// A base is replaced when the later segments cost this many times as much as the base, and at least [`LATER_COST_MIN`].
const LATER_COST_FACTOR: u64 = 4;
const LATER_COST_MIN: u64 = 256 * 1024 * 1024;
/// The page hashes are saved when the segments since the last time cost this much, plus 64 bytes per page.
const HASHES_COST: u64 = 8 * 1024 * 1024;

pub(super) struct Capturer<'a> {
    context: &'a Context<'a>,
    pages: Pages,
    base: BaseSchedule,
    /// The moment of the last restore point.
    moment: Moment,
    unchanged_until: Millis,
    /// What the last restore point covers. `None` if later records have no restore point yet.
    covered: Option<Coverage>,
    has_snapshot: bool,
    captured_at: Instant,
    /// The cost up to the last time that the page hashes were saved.
    hashes_saved_at: Option<u64>,
}

/// When the next base is due. Positions in the log are given as the total cost up to there.
struct BaseSchedule {
    due_at_cost: u64,
    due_at: Instant,
    has_changes: bool,
    is_missing: bool,
    /// Where the unfinished base began.
    started_at_cost: Option<u64>,
}

impl BaseSchedule {
    fn after(context: &Context<'_>, base_cost: u64, later_cost: u64, age: Duration) -> Self {
        let allowed = LATER_COST_MIN.max(base_cost * LATER_COST_FACTOR);
        let age_max = BASE_AGE_MAX.min(context.options.retention);
        Self {
            due_at_cost: cost(context) + allowed.saturating_sub(later_cost),
            due_at: Instant::now() + age_max.saturating_sub(age),
            has_changes: false,
            is_missing: base_cost == 0,
            started_at_cost: None,
        }
    }

    fn is_due(&self, context: &Context<'_>) -> bool {
        let is_outdated = cost(context) >= self.due_at_cost || Instant::now() >= self.due_at;
        self.started_at_cost.is_none() && (self.is_missing || self.has_changes && is_outdated)
    }
}

fn cost(context: &Context<'_>) -> u64 {
    context.spool.borrow().added_bytes + context.uploaded.get().number * SEGMENT_COST
}

impl<'a> Capturer<'a> {
    pub(super) fn new(context: &'a Context<'a>, claim: &Header, found: Option<Continued>) -> Self {
        let found = found.unwrap_or_default();
        let later_cost = found.later_bytes + found.later_segments * SEGMENT_COST;
        let moment = claim.timeline.latest();
        Self {
            context,
            pages: Pages::new(found.hashes),
            base: BaseSchedule::after(context, found.base_bytes, later_cost, found.base_age),
            moment,
            unchanged_until: if claim.is_final { context.handle.created_at } else { moment.time },
            covered: None,
            has_snapshot: false,
            captured_at: Instant::now(),
            hashes_saved_at: None,
        }
    }

    pub(super) async fn run(mut self) -> Result<(), Error> {
        let Context { handle, spool, .. } = self.context;
        loop {
            let is_drained = spool.borrow().is_empty();
            let is_finishing = handle.is_finishing.load(Ordering::SeqCst);
            let is_current = self.check_current(is_drained);
            if is_drained && is_current && is_finishing {
                self.save_hashes();
                self.context.is_complete.set(true);
                self.context.has_records.notify_one();
                return Ok(());
            }
            let allowed = HASHES_COST + 64 * self.pages.hashes.page_count() as u64;
            let is_unsaved =
                self.hashes_saved_at.is_none_or(|at| cost(self.context) > at + allowed);
            if is_drained && is_unsaved && self.covered.is_some() {
                self.save_hashes();
            }
            let starts_base = spool.borrow().is_short()
                && (handle.is_base_requested.swap(false, Ordering::SeqCst)
                    || self.base.is_due(self.context));
            let ticket = handle.tickets.load(Ordering::SeqCst);
            let is_awaited = self.covered.is_none_or(|covered| covered.ticket < ticket);
            let pause = if starts_base || is_drained && (is_awaited || is_finishing) {
                Some(Duration::ZERO)
            } else if is_drained && self.pages.is_sweeping() {
                Some(BASE_STEP_PAUSE)
            } else {
                // Without a restore point, further records would only keep the sweep from getting its turn.
                let is_useful = !is_current && self.covered.is_some() && !spool.borrow().is_full();
                is_useful.then_some(INTERVAL)
            };
            let wait = pause.map_or(INTERVAL, |it| it.saturating_sub(self.captured_at.elapsed()));
            if wait.is_zero() {
                self.capture(starts_base, ticket).await?;
            } else {
                let _due = tokio::time::timeout(wait, handle.wake.notified()).await;
            }
        }
    }

    /// Returns true if nothing has changed since the last restore point.
    fn check_current(&mut self, is_drained: bool) -> bool {
        let handle = self.context.handle;
        let change_count = handle.source.change_count();
        let Some(covered) = self.covered.filter(|it| it.change_count == change_count) else {
            return false;
        };
        self.unchanged_until = Millis::now();
        if is_drained {
            handle.on_current(Coverage { at: Instant::now(), ..covered }, self.moment.time);
        }
        true
    }

    /// Call it only while the spool is empty, because the hashes then match the bucket.
    fn save_hashes(&mut self) {
        self.context.options.local.save_hashes(self.context.uploaded.get(), &self.pages.hashes);
        self.hashes_saved_at = Some(cost(self.context));
    }

    async fn capture(&mut self, starts_base: bool, ticket: u64) -> Result<(), Error> {
        let Context { handle, spool, options, .. } = self.context;
        if starts_base {
            self.pages.start_base();
            self.base.started_at_cost = Some(cost(self.context));
        }
        self.captured_at = Instant::now();
        let needs_snapshot = starts_base || !self.has_snapshot;
        let Capture { mut pages, metadata, change_count, time } =
            handle.source.capture(needs_snapshot).await?;
        self.has_snapshot = true;
        self.pages.observe(&mut pages);
        let coverage = Coverage { at: self.captured_at, change_count, ticket };
        let is_unchanged = self.covered.take().is_some_and(|it| it.change_count == change_count);
        if is_unchanged && !self.pages.is_sweeping() {
            self.covered = Some(coverage);
            return Ok(());
        }
        let may_sweep = spool.borrow().is_short();
        self.add_metadata(metadata, starts_base)?;
        self.pages.copy(&mut pages, may_sweep, &mut spool.borrow_mut(), &*options.cipher)?;
        if self.pages.is_complete() {
            self.add_point(time, pages.page_size, pages.page_count, coverage)?;
        }
        self.context.has_records.notify_one();
        Ok(())
    }

    fn add(&self, record: &Record, label: Label) -> Result<(), Error> {
        let sealed = record.seal(&*self.context.options.cipher)?;
        self.context.spool.borrow_mut().push(sealed, label);
        Ok(())
    }

    fn add_metadata(&self, metadata: Metadata, starts_base: bool) -> Result<(), Error> {
        let snapshot = match metadata {
            Metadata::Unchanged => return Ok(()),
            Metadata::Commands(data) => {
                return self.add(&Record::Commands(data.into()), Label::Data);
            }
            Metadata::Snapshot(snapshot) => Bytes::from(snapshot),
        };
        for (at, part) in snapshot.chunks(RECORD_BYTES).enumerate() {
            let is_first = at == 0;
            let label = if is_first && starts_base { Label::BaseStart } else { Label::Data };
            self.add(&Record::Metadata { is_first, data: snapshot.slice_ref(part) }, label)?;
        }
        Ok(())
    }

    fn add_point(
        &mut self,
        time: Millis,
        page_size: u32,
        page_count: u32,
        coverage: Coverage,
    ) -> Result<(), Error> {
        let moment = self.moment.next(time);
        if moment.time < self.moment.time {
            tracing::warn!(
                from = show_time(self.moment.time),
                to = show_time(time),
                "the clock was set back; restoring a time in between needs --period"
            );
        }
        self.base.has_changes = true;
        let ended_base = self.base.started_at_cost.filter(|_| !self.pages.is_sweeping());
        if let Some(start) = ended_base {
            let base_cost = cost(self.context) - start;
            self.base = BaseSchedule::after(self.context, base_cost, 0, Duration::ZERO);
            self.hashes_saved_at = None;
        }
        let point = Point {
            moment,
            unchanged_until: std::mem::replace(&mut self.unchanged_until, time),
            page_size,
            page_count,
            checksum: self.pages.hashes.checksum(),
            ends_base: ended_base.is_some(),
        };
        self.moment = moment;
        self.covered = Some(coverage);
        self.add(&Record::Point(point), Label::Point(point, coverage))
    }
}
