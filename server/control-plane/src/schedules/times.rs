//! When a schedule is to fire: pure functions of its spec.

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
use crate::machine::schedules::{Next, Overlap, Schedule, Spec, UNTIL_NEXT, When};

/// The last instant of the year 9999. Nothing is due later.
pub(crate) const LAST: Millis = Millis(253_402_300_799_999);
/// Occurrences that are counted one by one. Of more, the rest is passed over without being counted.
const COUNTED_MAX: u64 = 10_000;
/// A schedule that saw a time by more than this later than now was there when the clock was set back, in milliseconds.
const SET_BACK_MS: i64 = 10_000;

/// The times of one schedule.
#[derive(Debug)]
pub(crate) struct Times {
    rule: Rule,
    /// The first occurrence is at this time or later.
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

/// What follows an occurrence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// What comes next.
    pub(crate) next: Option<Next>,
    /// How many were passed over.
    pub(crate) missed: u64,
}

impl Times {
    /// The times of a spec of a schedule of this name, which was given the spec at `since`.
    ///
    /// # Errors
    /// `InvalidArgument` says what is wrong with the cron line or its time zone.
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
                // Without a start the first one is an interval away.
                let base = spec.starts_at.unwrap_or_else(|| since.plus(interval));
                Rule::Every { base, interval }
            }
            When::Months { count, zone } => {
                let start = spec.starts_at.unwrap_or(since);
                let months =
                    Months::new(start, spec.starts_at.is_some(), *count, zones::find(zone)?);
                Rule::Months(months.ok_or_else(|| check::never(spec))?)
            }
            When::Cron { line, zone } => {
                Rule::Cron { line: Box::new(cron::parse(line)?), zone: zones::find(zone)? }
            }
        };
        let seed = xxh3_64_with_seed(name.as_bytes(), xxh3_64_with_seed(system.as_bytes(), 0));
        let ends_at = spec.ends_at.unwrap_or(LAST).min(LAST);
        Ok(Self { rule, from, ends_at, jitter_ms: spec.jitter_ms, seed })
    }

    /// The times of a schedule that is there: its spec was checked when it was made.
    pub(crate) fn of_schedule(schedule: &Schedule) -> Option<(Spec, Self)> {
        let spec = schedule.spec();
        let mut times =
            Self::of(schedule.system(), schedule.name(), &spec, schedule.since()).ok()?;
        // The first time was computed before the schedule was agreed on: what counts from then on goes by it, or it
        // would come twice.
        match (&mut times.rule, schedule.next()) {
            (Rule::Once(time) | Rule::Every { base: time, .. }, Some(next)) => *time = next.nominal,
            (Rule::Months(months), Some(next)) if spec.starts_at.is_none() => {
                months.align(next.nominal);
            }
            _ => {}
        }
        Some((spec, times))
    }

    /// The first time of a schedule that is made now.
    pub(crate) fn first(&self, now: Millis) -> Option<Next> {
        let first = match self.rule {
            Rule::Once(at) => Some(at).filter(|at| *at >= self.from && *at <= self.ends_at),
            _ => self.after(now),
        };
        first.map(|nominal| self.put_off(nominal))
    }

    /// The first time of a schedule that repeats which is later than `after`, without jitter.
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

    /// Puts an occurrence off, by as much at every attempt.
    fn put_off(&self, nominal: Millis) -> Next {
        let jitter_ms = if self.jitter_ms == 0 {
            0
        } else {
            let drawn = xxh3_64_with_seed(&nominal.0.to_le_bytes(), self.seed);
            u32::try_from(drawn % (u64::from(self.jitter_ms) + 1)).unwrap_or(self.jitter_ms)
        };
        Next { nominal, jitter_ms }
    }

    /// What follows an occurrence that ended at `now`.
    pub(crate) fn after_end(&self, overlap: Overlap, nominal: Millis, now: Millis) -> Step {
        if overlap == Overlap::Allow {
            let next = self.after(nominal).map(|next| self.put_off(next));
            return Step { next, missed: 0 };
        }
        let (passed, latest, next) = self.pass(nominal, now);
        match (overlap, latest) {
            (Overlap::Queue, Some(latest)) => Step { next: Some(latest), missed: passed - 1 },
            _ => Step { next, missed: passed },
        }
    }

    /// What follows an occurrence that nobody fired, if at `now` everything that is older than the spec's window is too
    /// late. The occurrence is counted. Of those that are late and not too late, the latest is made up for; with
    /// [`Overlap::Allow`] all of them. The latest of all is not too late before the next one is due, if the spec says so.
    pub(crate) fn after_miss(&self, spec: &Spec, nominal: Millis, now: Millis) -> Step {
        let (passed, latest, next) = self.pass(nominal, now.plus(-spec.window()).plus(-1));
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
        let (passed, latest, _) = self.pass(first.nominal, now);
        Step { next: Some(latest.unwrap_or(first)), missed: missed + passed }
    }

    /// What follows a pause that ends at `now`, if the occurrence was not due when it began.
    pub(crate) fn after_pause(&self, nominal: Millis, now: Millis) -> Step {
        if due(self.put_off(nominal)) > now {
            return Step { next: Some(self.put_off(nominal)), missed: 0 };
        }
        let (passed, _, next) = self.pass(nominal, now);
        Step { next, missed: passed + 1 }
    }

    /// The time that takes the place of one that lies farther ahead than it can, now that the clock was set back. Nobody
    /// is to wait for longer than twice as long as usual.
    fn again_after(&self, spec: &Spec, nominal: Millis, now: Millis) -> Option<Millis> {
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

    /// How many follow `nominal` that are due at `now` or before, the latest of them, and the first that is not.
    fn pass(&self, nominal: Millis, now: Millis) -> (u64, Option<Next>, Option<Next>) {
        let (mut passed, mut latest, mut at) = (0, None, nominal);
        // Intervals are counted without walking them; those whose jitter may matter are left to the walk.
        if let Rule::Every { interval, .. } = self.rule {
            let until = now.0.saturating_sub(self.jitter_ms.into()).min(self.ends_at.0);
            let steps = (until.saturating_sub(at.0) / interval).max(0);
            if steps > 0 {
                (passed, at) = (steps.unsigned_abs(), at.plus(steps * interval));
                latest = Some(self.put_off(at));
            }
        }
        let mut walked = 0;
        loop {
            let next = self.after(at).map(|next| self.put_off(next));
            let Some(due_next) = next.filter(|next| due(*next) <= now) else {
                return (passed, latest, next);
            };
            (passed, walked, latest, at) = (passed + 1, walked + 1, next, due_next.nominal);
            if walked == COUNTED_MAX {
                let far = now.plus(-i64::from(self.jitter_ms) - 1);
                at = at.max(far);
            }
        }
    }
}

/// When an occurrence is due.
fn due(next: Next) -> Millis {
    next.nominal.plus(next.jitter_ms.into())
}

/// When a spec would fire.
///
/// # Errors
/// As [`Times::of`].
pub(crate) fn preview(spec: &Spec, after: Millis, count: usize) -> Result<Vec<Millis>, CallError> {
    let times = Times::of("", "", spec, after)?;
    let count =
        spec.max_firings.map_or(count, |most| count.min(usize::try_from(most).unwrap_or(count)));
    let mut at = times.first(after).map(|next| next.nominal);
    let mut found = Vec::new();
    while let Some(time) = at.filter(|_| found.len() < count) {
        found.push(time);
        at = times.after(time);
    }
    Ok(found)
}

/// True if another occurrence is due by now beside the one that comes next.
pub(crate) fn is_followed(schedule: &Schedule, now: Millis) -> bool {
    let (Some(next), Some((spec, times))) = (schedule.next(), Times::of_schedule(schedule)) else {
        return false;
    };
    let following = || times.after(next.nominal).map(|following| times.put_off(following));
    !spec.is_one_shot() && following().is_some_and(|following| due(following) <= now)
}

/// True if the clock was set back to `now` after something happened to a schedule.
pub(crate) fn was_set_back(schedule: &Schedule, now: Millis) -> bool {
    schedule.seen() > now.plus(SET_BACK_MS)
}

/// What comes next of a schedule that was there when the clock was set back to `now`; None if that stays as it is.
pub(crate) fn after_set_back(schedule: &Schedule, now: Millis) -> Option<Next> {
    // An earlier time would lie before the pause began, and so would fire. It is corrected when the schedule resumes.
    let pending =
        schedule.next().filter(|next| next.due() > now && schedule.paused_at().is_none())?;
    let (spec, times) = Times::of_schedule(schedule)?;
    times.again_after(&spec, pending.nominal, now).map(|next| times.put_off(next))
}

/// What comes next of a schedule that goes by the clocks of a zone, if its rules are others by now than when that was
/// computed; None if nothing changes.
pub(crate) fn after_new_rules(schedule: &Schedule, now: Millis) -> Option<Next> {
    // A time before the last change or firing was corrected after the clock was set back, and must stay.
    let pending = schedule.next().filter(|next| next.nominal > now.max(schedule.seen()))?;
    let (_, times) = Times::of_schedule(schedule)?;
    if !matches!(times.rule, Rule::Months(_) | Rule::Cron { .. }) {
        return None;
    }
    // What fired already does not fire again, whatever the clock does.
    let next = times.after(now.max(schedule.seen()))?;
    (next != pending.nominal).then(|| times.put_off(next))
}

/// What the end of an own occurrence leads to.
pub(crate) fn after_end(schedule: &Arc<Schedule>, number: u64, now: Millis) -> Step {
    let none = Step { next: None, missed: 0 };
    let own = schedule.next().filter(|next| next.number == number);
    let (Some(own), Some((spec, times))) = (own, Times::of_schedule(schedule)) else {
        return none;
    };
    if spec.is_one_shot() {
        return none;
    }
    let step = times.after_end(spec.overlap, own.nominal, now);
    // If the clock was set back during a long call, the leader's scans may be over by now.
    let ahead = step.next.filter(|_| own.nominal > now.plus(SET_BACK_MS));
    let earlier = ahead.and_then(|next| times.again_after(&spec, next.nominal, now));
    Step { next: earlier.map(|next| times.put_off(next)).or(step.next), ..step }
}

#[cfg(test)]
mod tests;
