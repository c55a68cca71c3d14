//! Computes the times at which a schedule fires, as pure functions of its spec.

mod cron;
mod months;

use std::sync::Arc;

use callboard_types::{CallError, Millis};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::months::Months;
use super::{
    check,
    zones::{self, Zone},
};
use crate::machine::schedules::{NextTime, Overlap, Schedule, Spec, UNTIL_NEXT, When};

/// The maximum number of missed occurrences that are counted one by one. Further occurrences are skipped without being
/// counted.
const COUNTED_MAX: u64 = 10_000;
/// The threshold for detecting that the clock was set back, in milliseconds. A schedule is affected if its last
/// recorded time is more than this far in the future.
const SET_BACK_MS: i64 = 10_000;

/// The calculator for the due times of one schedule.
#[derive(Debug)]
pub(crate) struct Times {
    rule: Rule,
    /// The earliest allowed time for the first occurrence.
    from: Millis,
    ends_at: Millis,
    jitter_ms: u32,
    seed: u64,
}

#[derive(Debug)]
enum Rule {
    Once(Millis),
    Every { base: Millis, interval: i64 },
    Months(Months),
    Cron { line: Box<cron::Line>, zone: Zone },
}

/// The result of advancing a schedule past an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The next occurrence, if any.
    pub(crate) next: Option<NextTime>,
    /// The number of occurrences that were skipped.
    pub(crate) missed: u64,
}

/// Returns the first time after `after` that matches a cron line in UTC, if there is one.
///
/// # Errors
/// `InvalidArgument` if the line is invalid.
pub fn next_cron_time(line: &str, after: Millis) -> Result<Option<Millis>, CallError> {
    Ok(cron::next_match(&cron::parse(line)?, &zones::find("UTC")?, after))
}

impl Times {
    /// Creates the calculator for a spec that was set at `since`. `system` and `name` seed the jitter.
    ///
    /// # Errors
    /// `InvalidArgument` if the cron line or the time zone is invalid.
    pub(crate) fn of(
        system: &str,
        name: &str,
        spec: &Spec,
        since: Millis,
    ) -> Result<Self, CallError> {
        let from = spec.starts_at.unwrap_or(Millis(i64::MIN));
        let rule = match &spec.when {
            When::At(at) => Rule::Once(*at),
            When::After(delay) => Rule::Once(since.plus(i64::try_from(*delay).unwrap_or(i64::MAX))),
            When::Every(interval) => {
                let interval = i64::try_from(*interval).unwrap_or(i64::MAX).max(1);
                // Without a start time, the first occurrence is one interval after `since`.
                let base = spec.starts_at.unwrap_or_else(|| since.plus(interval));
                Rule::Every { base, interval }
            }
            When::Months { count, zone } => {
                let start = spec.starts_at.unwrap_or(since);
                let months =
                    Months::new(start, spec.starts_at.is_some(), *count, zones::find(zone)?);
                Rule::Months(months.ok_or_else(|| check::never_fires(spec))?)
            }
            When::Cron { line, zone } => {
                Rule::Cron { line: Box::new(cron::parse(line)?), zone: zones::find(zone)? }
            }
        };
        let seed = xxh3_64_with_seed(name.as_bytes(), xxh3_64_with_seed(system.as_bytes(), 0));
        let ends_at = spec.ends_at.unwrap_or(Millis::LAST).min(Millis::LAST);
        Ok(Self { rule, from, ends_at, jitter_ms: spec.jitter_ms, seed })
    }

    /// Returns the spec and the calculator of an existing schedule. The spec was validated when the schedule was
    /// created.
    pub(crate) fn of_schedule(schedule: &Schedule) -> Option<(Spec, Self)> {
        let spec = schedule.spec();
        let mut times =
            Self::of(schedule.system(), schedule.name(), &spec, schedule.since()).ok()?;
        // Align the recurrence rule with the stored due time. The first due time was computed shortly before `since`,
        // so a rule based on `since` gives slightly later times, and the same occurrence would fire twice.
        match (&mut times.rule, schedule.next()) {
            (Rule::Once(time) | Rule::Every { base: time, .. }, Some(next)) => *time = next.nominal,
            (Rule::Months(months), Some(next)) if spec.starts_at.is_none() => {
                months.align(next.nominal);
            }
            _ => {}
        }
        Some((spec, times))
    }

    /// Returns the first occurrence of a schedule that is created at `now`.
    pub(crate) fn first(&self, now: Millis) -> Option<NextTime> {
        let first = match self.rule {
            Rule::Once(at) => Some(at).filter(|at| *at >= self.from && *at <= self.ends_at),
            _ => self.after(now),
        };
        first.map(|nominal| self.with_jitter(nominal))
    }

    /// Returns the first nominal time (without jitter) that is later than `after`.
    pub(crate) fn after(&self, after: Millis) -> Option<Millis> {
        let after = after.max(self.from.plus(-1));
        let next = match &self.rule {
            Rule::Once(at) => (*at > after).then_some(*at),
            Rule::Every { base, interval } => {
                let passed = after.0.saturating_sub(base.0);
                let steps = if passed < 0 { 0 } else { passed / interval + 1 };
                Some(base.plus(steps.saturating_mul(*interval)))
            }
            Rule::Months(months) => months.after(after),
            Rule::Cron { line, zone } => cron::next_match(line, zone, after),
        };
        next.filter(|next| *next <= self.ends_at)
    }

    /// Adds jitter to a nominal time. The jitter is deterministic, so every attempt gets the same result.
    fn with_jitter(&self, nominal: Millis) -> NextTime {
        let jitter_ms = if self.jitter_ms == 0 {
            0
        } else {
            let hash = xxh3_64_with_seed(&nominal.0.to_le_bytes(), self.seed);
            u32::try_from(hash % (u64::from(self.jitter_ms) + 1)).unwrap_or(self.jitter_ms)
        };
        NextTime { nominal, jitter_ms }
    }

    /// Advances past an occurrence that completed at `now`.
    pub(crate) fn after_end(&self, overlap: Overlap, nominal: Millis, now: Millis) -> Step {
        if overlap == Overlap::Allow {
            let next = self.after(nominal).map(|next| self.with_jitter(next));
            return Step { next, missed: 0 };
        }
        let (passed, latest, next) = self.skip_due(nominal, now);
        match (overlap, latest) {
            (Overlap::Queue, Some(latest)) => Step { next: Some(latest), missed: passed - 1 },
            _ => Step { next, missed: passed },
        }
    }

    /// Advances past an occurrence that was not fired in time, and counts it as missed.
    ///
    /// Later occurrences may be overdue too:
    ///
    /// * Those that are older than the spec's catch-up window also count as missed.
    /// * Of those within the window, only the latest fires. With [`Overlap::Allow`], all of them fire.
    /// * If the window is [`UNTIL_NEXT`], the latest overdue occurrence fires as long as the next one is not due yet.
    pub(crate) fn after_miss(&self, spec: &Spec, nominal: Millis, now: Millis) -> Step {
        let (passed, latest, next) = self.skip_due(nominal, now.plus(-spec.window()).plus(-1));
        let missed = passed + 1;
        if let Some(latest) = latest.filter(|_| spec.window_ms == UNTIL_NEXT)
            && next.is_none_or(|next| due(next) > now)
        {
            return Step { next: Some(latest), missed: passed };
        }
        let Some(first) = next.filter(|next| due(*next) <= now && spec.overlap != Overlap::Allow)
        else {
            return Step { next, missed };
        };
        let (passed, latest, _) = self.skip_due(first.nominal, now);
        Step { next: Some(latest.unwrap_or(first)), missed: missed + passed }
    }

    /// Advances past a pause that ends at `now`. `nominal` is the pending occurrence, which was not yet due when the
    /// pause began.
    pub(crate) fn after_pause(&self, nominal: Millis, now: Millis) -> Step {
        if due(self.with_jitter(nominal)) > now {
            return Step { next: Some(self.with_jitter(nominal)), missed: 0 };
        }
        let (passed, _, next) = self.skip_due(nominal, now);
        Step { next, missed: passed + 1 }
    }

    /// Returns an earlier time to replace `nominal` after the clock was set back. The time is corrected only if
    /// `nominal` is more than twice the schedule's usual interval away; otherwise the result is `None`.
    fn corrected_after_set_back(
        &self,
        spec: &Spec,
        nominal: Millis,
        now: Millis,
    ) -> Option<Millis> {
        let next = match (&self.rule, &spec.when) {
            (Rule::Once(_), When::After(delay)) => {
                now.plus(i64::try_from(*delay).unwrap_or(i64::MAX))
            }
            (Rule::Once(_), _) => return None,
            (Rule::Every { base, interval }, _) => {
                let steps = (now.0 - base.0).div_euclid(*interval) + 1;
                Some(base.plus(steps * interval)).filter(|next| *next >= self.from)?
            }
            (Rule::Months(_) | Rule::Cron { .. }, _) => self.after(now)?,
        };
        let usual = match self.after(nominal) {
            Some(following) => following.0 - nominal.0,
            None => 0,
        };
        (next < nominal && nominal.0 - now.0 > usual.saturating_mul(2)).then_some(next)
    }

    /// Skips the occurrences after `nominal` that are due by `now`. Returns their number, the latest of them, and the
    /// first occurrence that is not due yet.
    fn skip_due(&self, nominal: Millis, now: Millis) -> (u64, Option<NextTime>, Option<NextTime>) {
        let mut passed = 0;
        let mut latest = None;
        let mut at = nominal;
        // Count fixed intervals by division. The loop below handles the occurrences close enough to `now` for jitter to
        // matter.
        if let Rule::Every { interval, .. } = self.rule {
            let until = now.0.saturating_sub(self.jitter_ms.into()).min(self.ends_at.0);
            let steps = (until.saturating_sub(at.0) / interval).max(0);
            if steps > 0 {
                (passed, at) = (steps.unsigned_abs(), at.plus(steps * interval));
                latest = Some(self.with_jitter(at));
            }
        }
        let mut walked = 0;
        loop {
            let next = self.after(at).map(|next| self.with_jitter(next));
            let Some(due_next) = next.filter(|next| due(*next) <= now) else {
                return (passed, latest, next);
            };
            (passed, walked, latest, at) = (passed + 1, walked + 1, next, due_next.nominal);
            // Stop counting, and jump to the occurrences that jitter may have delayed past `now`.
            if walked == COUNTED_MAX {
                let jitter_start = now.plus(-i64::from(self.jitter_ms) - 1);
                at = at.max(jitter_start);
            }
        }
    }
}

/// Returns the due time of an occurrence, including its jitter.
fn due(next: NextTime) -> Millis {
    next.nominal.plus(next.jitter_ms.into())
}

/// Returns up to `count` times after `after` at which a spec would fire.
///
/// # Errors
/// The same as [`Times::of`].
pub(crate) fn preview(spec: &Spec, after: Millis, count: usize) -> Result<Vec<Millis>, CallError> {
    let times = Times::of("", "", spec, after)?;
    let count =
        spec.max_firings.map_or(count, |most| count.min(usize::try_from(most).unwrap_or(count)));
    let mut at = times.first(after).map(|next| next.nominal);
    let mut occurrences = Vec::new();
    while let Some(time) = at.filter(|_| occurrences.len() < count) {
        occurrences.push(time);
        at = times.after(time);
    }
    Ok(occurrences)
}

/// Returns true if the occurrence after the pending one is also due by `now`.
pub(crate) fn is_following_due(schedule: &Schedule, now: Millis) -> bool {
    let (Some(next), Some((spec, times))) = (schedule.next(), Times::of_schedule(schedule)) else {
        return false;
    };
    let following = || times.after(next.nominal).map(|following| times.with_jitter(following));
    !spec.is_one_shot() && following().is_some_and(|following| due(following) <= now)
}

/// Returns true if the clock was set back to `now` after the schedule last changed or fired.
pub(crate) fn was_set_back(schedule: &Schedule, now: Millis) -> bool {
    schedule.last_activity() > now.plus(SET_BACK_MS)
}

/// Returns a schedule's corrected next occurrence after the clock was set back to `now`, or `None` if no correction is
/// needed.
pub(crate) fn after_set_back(schedule: &Schedule, now: Millis) -> Option<NextTime> {
    // Skip paused schedules; they are corrected when they resume. A corrected time would lie before the start of the
    // pause, and an occurrence that was due before the pause still fires.
    let pending =
        schedule.next().filter(|next| next.due() > now && schedule.paused_at().is_none())?;
    let (spec, times) = Times::of_schedule(schedule)?;
    times.corrected_after_set_back(&spec, pending.nominal, now).map(|next| times.with_jitter(next))
}

/// Returns a schedule's corrected next occurrence if its time zone's rules changed after that occurrence was computed,
/// or `None` if no correction is needed.
pub(crate) fn after_new_rules(schedule: &Schedule, now: Millis) -> Option<NextTime> {
    // Skip a due time that is earlier than the schedule's last change or firing. Such a time comes from a correction
    // after the clock was set back, and must be kept.
    let pending =
        schedule.next().filter(|next| next.nominal > now.max(schedule.last_activity()))?;
    let (_, times) = Times::of_schedule(schedule)?;
    if !matches!(times.rule, Rule::Months(_) | Rule::Cron { .. }) {
        return None;
    }
    // Never repeat an occurrence that has already fired, even if the clock went back.
    let next = times.after(now.max(schedule.last_activity()))?;
    (next != pending.nominal).then(|| times.with_jitter(next))
}

/// Advances a schedule after its occurrence `number` has completed. If `number` is not the pending regular occurrence
/// (for example, it was triggered manually), the result has no next occurrence.
pub(crate) fn after_end(schedule: &Arc<Schedule>, number: u64, now: Millis) -> Step {
    let no_step = Step { next: None, missed: 0 };
    let current = schedule.next().filter(|next| next.number == number);
    let (Some(current), Some((spec, times))) = (current, Times::of_schedule(schedule)) else {
        return no_step;
    };
    if spec.is_one_shot() {
        return no_step;
    }
    let step = times.after_end(spec.overlap, current.nominal, now);
    // If the clock was set back during the call, correct the next time here. After a long call, the leader's correction
    // scans may already have finished.
    let ahead = step.next.filter(|_| current.nominal > now.plus(SET_BACK_MS));
    let earlier = ahead.and_then(|next| times.corrected_after_set_back(&spec, next.nominal, now));
    Step { next: earlier.map(|next| times.with_jitter(next)).or(step.next), ..step }
}

#[cfg(test)]
mod tests;
