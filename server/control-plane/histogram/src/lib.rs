//! A minimal replacement for the part of the `base2histogram` crate that openraft uses.
//!
//! On first use, the original crate builds lookup tables for all sixteen of its resolutions, although openraft needs
//! only one. The tables permanently take 26 MiB, which is half the memory budget of an idle node. This replacement has
//! one bucket per power of two and no tables. Remove it when openraft or the original crate stops building them.

use std::{fmt, marker::PhantomData};

const BUCKETS: usize = u64::BITS as usize + 1;

/// A histogram that buckets values by bit length, so its percentiles are accurate to within a factor of two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Histogram<T = ()> {
    buckets: [u64; BUCKETS],
    slots: PhantomData<T>,
}

/// The sample count and percentiles of a histogram.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PercentileStats {
    /// The number of recorded values.
    pub samples: u64,
    /// An upper bound on the median.
    pub p50: u64,
    /// An upper bound on the 90th percentile.
    pub p90: u64,
    /// An upper bound on the 99th percentile.
    pub p99: u64,
    /// An upper bound on the 99.9th percentile.
    pub p99_9: u64,
}

/// A text summary of named histograms, with one line for each.
#[derive(Clone, Debug, Default)]
pub struct AsciiChart {
    lines: Vec<(String, PercentileStats)>,
}

// === impl Histogram ===

impl<T> Default for Histogram<T> {
    fn default() -> Self {
        Self::new()
    }
}

impl<T> Histogram<T> {
    /// Creates an empty histogram.
    #[must_use]
    pub fn new() -> Self {
        Self { buckets: [0; BUCKETS], slots: PhantomData }
    }

    /// Records a value.
    pub fn record(&mut self, value: u64) {
        self.record_n(value, 1);
    }

    /// Records a value `count` times.
    pub fn record_n(&mut self, value: u64, count: u64) {
        let bits = (u64::BITS - value.leading_zeros()) as usize;
        self.buckets[bits] = self.buckets[bits].saturating_add(count);
    }

    /// Returns the sample count and percentiles.
    #[must_use]
    pub fn percentile_stats(&self) -> PercentileStats {
        PercentileStats {
            samples: self.buckets.iter().fold(0, |sum, count| sum.saturating_add(*count)),
            p50: self.per_mille(500),
            p90: self.per_mille(900),
            p99: self.per_mille(990),
            p99_9: self.per_mille(999),
        }
    }

    /// Returns the upper bound of the bucket that contains the quantile `share` / 1000, or 0 if the histogram is empty.
    fn per_mille(&self, share: u128) -> u64 {
        let total: u128 = self.buckets.iter().map(|count| u128::from(*count)).sum();
        let rank = (total * share).div_ceil(1_000);
        let mut seen = 0;
        let reached = self.buckets.iter().position(|count| {
            seen += u128::from(*count);
            rank > 0 && seen >= rank
        });
        match reached {
            None | Some(0) => 0,
            Some(bits) => u64::MAX >> (BUCKETS - 1 - bits),
        }
    }
}

// === impl PercentileStats ===

impl fmt::Display for PercentileStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { samples, p50, p90, p99, p99_9 } = self;
        write!(f, "[samples: {samples}, P50: {p50}, P90: {p90}, P99: {p99}, P99.9: {p99_9}]")
    }
}

// === impl AsciiChart ===

impl AsciiChart {
    /// Creates an empty chart.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a histogram.
    #[must_use]
    #[expect(clippy::needless_pass_by_value, reason = "openraft passes the histogram by value")]
    pub fn add<T>(mut self, name: &str, histogram: Histogram<T>) -> Self {
        self.lines.push((name.to_owned(), histogram.percentile_stats()));
        self
    }

    /// Renders the chart as text.
    #[must_use]
    pub fn detailed(&self) -> impl fmt::Display {
        let lines = self.lines.iter().map(|(name, stats)| format!("{name}: {stats}\n"));
        lines.collect::<String>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_right_within_a_factor_of_two() {
        let mut histogram = Histogram::<()>::new();
        assert_eq!(histogram.percentile_stats(), PercentileStats::default());
        (0..1_000).for_each(|value| histogram.record(value));
        let stats = histogram.percentile_stats();
        assert_eq!(
            stats,
            PercentileStats { samples: 1_000, p50: 511, p90: 1_023, p99: 1_023, p99_9: 1_023 }
        );
        histogram.record_n(u64::MAX, 2_000);
        assert_eq!(histogram.percentile_stats().p50, u64::MAX);
    }

    #[test]
    fn a_histogram_stays_small() {
        assert!(size_of::<Histogram>() < 1024);
    }
}
