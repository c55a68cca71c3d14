//! Works out when the passing of time can change a result, so that a live query with `:now` sleeps until then.
//!
//! A bound such as `dueAt < :now` moves forward with the clock, and the result changes when it passes an actor's value. That
//! actor is either one that the query has examined, or the next one beyond the end of an index range.

use jiff::Span;

use crate::{
    filter::Tested,
    value::{
        Value,
        calendar::{self, Buckets},
        time::{NANOS_PER_MILLI, NANOS_PER_SECOND},
    },
};

/// How far ahead a jump of a time expression is searched for, in nanoseconds.
const HORIZON: i128 = 24 * 3_600 * NANOS_PER_SECOND;

/// One operation of a time expression.
#[derive(Debug)]
pub(crate) enum TimeStep {
    Add(Span),
    Truncate(Buckets),
}

/// Returns `None` if the result is out of range.
pub(crate) fn apply(start: i128, steps: &[TimeStep]) -> Option<i128> {
    steps.iter().try_fold(start, |time, step| match step {
        TimeStep::Add(interval) => calendar::add(time, *interval),
        TimeStep::Truncate(buckets) => buckets.start(time),
    })
}

/// A bound of a field that advances as fast as the clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MovingBound {
    pub slot: usize,
    /// The bound's value now, in nanoseconds since 1970.
    pub time: i128,
    pub is_upper: bool,
}

/// How a query depends on `:now`.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClockUse {
    pub bounds: Vec<MovingBound>,
    /// The nanoseconds for which the result is known to last, or `None` for no limit.
    valid_for: Option<i128>,
}

impl ClockUse {
    /// Adds an expression that starts from `now`. `bound` has a field's slot, and true for an upper bound.
    pub(crate) fn add(&mut self, now: i128, steps: &[TimeStep], bound: Option<(usize, bool)>) {
        if steps.iter().any(|it| matches!(it, TimeStep::Truncate(_))) {
            return self.limit(constant_for(now, |time| apply(time, steps)));
        }
        let Some(((slot, is_upper), time)) = bound.zip(apply(now, steps)) else {
            return self.limit(0);
        };
        self.bounds.push(MovingBound { slot, time, is_upper });
        // Months differ in length, so a bound that is months away jumps at the end of some.
        let has_months = |step: &TimeStep| matches!(step, TimeStep::Add(it) if it.get_months() != 0 || it.get_years() != 0);
        if steps.iter().any(has_months) {
            self.limit(constant_for(now, |time| Some(apply(time, steps)? - time)));
        }
    }

    /// Records that the result may change after this many nanoseconds.
    pub(crate) fn limit(&mut self, nanos: i128) {
        self.valid_for = Some(self.valid_for.map_or(nanos, |known| known.min(nanos)));
    }

    /// Takes an actor into account, whether or not it matches now.
    pub(crate) fn observe(&mut self, row: &impl Tested) {
        for position in 0..self.bounds.len() {
            let bound = self.bounds[position];
            row.values(bound.slot).iter().for_each(|value| self.observe_value(bound, value));
        }
    }

    pub(crate) fn observe_value(&mut self, bound: MovingBound, value: &Value) {
        if let Some(time) = value.to_time().filter(|it| *it >= bound.time) {
            self.limit(time - bound.time);
        }
    }

    /// Returns the number of milliseconds after which the result may have changed.
    pub(crate) fn changes_in_ms(&self) -> Option<i64> {
        // An exclusive bound takes effect only in the following millisecond.
        self.valid_for.map(|it| i64::try_from(it / NANOS_PER_MILLI + 1).unwrap_or(i64::MAX))
    }
}

/// Returns the nanoseconds for which a function keeps its value, up to the horizon.
fn constant_for(now: i128, function: impl Fn(i128) -> Option<i128>) -> i128 {
    let current = function(now);
    let mut same: i128 = 0;
    let mut different = HORIZON / NANOS_PER_MILLI;
    while same + 1 < different {
        let middle = same.midpoint(different);
        match function(now + middle * NANOS_PER_MILLI) == current {
            true => same = middle,
            false => different = middle,
        }
    }
    same * NANOS_PER_MILLI
}
