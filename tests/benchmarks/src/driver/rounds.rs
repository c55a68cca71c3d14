//! Interleaved measurements. A machine's speed drifts, so each round measures every variant once, and ratios are computed
//! within a round.

use crate::{driver::table::Row, error::Error};

/// Calls `measure` with the index of each variant in each round. Returns the samples by variant, then by round. Every
/// second round runs backwards, so that a steady drift favours no variant.
pub(super) async fn interleave<T>(
    rounds: u32,
    variants: usize,
    mut measure: impl AsyncFnMut(usize) -> Result<T, Error>,
) -> Result<Vec<Vec<T>>, Error> {
    let mut samples: Vec<Vec<T>> = (0..variants).map(|_| Vec::new()).collect();
    for round in 0..rounds {
        for step in 0..variants {
            let variant = if round.is_multiple_of(2) { step } else { variants - 1 - step };
            samples[variant].push(Box::pin(measure(variant)).await?);
        }
    }
    Ok(samples)
}

/// A limit for a median.
#[derive(Clone, Copy)]
pub(super) enum Target {
    AtLeast(f64),
    AtMost(f64),
}

/// One figure from each round, sorted. Never empty.
pub(super) struct Series(Vec<f64>);

impl Series {
    /// Takes a figure from each sample.
    pub(super) fn of<T>(samples: impl IntoIterator<Item = T>, figure: impl Fn(T) -> f64) -> Self {
        let mut figures: Vec<f64> = samples.into_iter().map(figure).collect();
        figures.sort_by(f64::total_cmp);
        Self(figures)
    }

    /// Divides a figure of one variant by that of another in the same round.
    pub(super) fn ratios<T>(over: &[T], under: &[T], figure: impl Fn(&T) -> f64) -> Self {
        Self::of(over.iter().zip(under), |(over, under)| figure(over) / figure(under))
    }

    pub(super) fn median(&self) -> f64 {
        f64::midpoint(self.0[(self.0.len() - 1) / 2], self.0[self.0.len() / 2])
    }

    /// Returns a row with the median and the range.
    pub(super) fn row(&self, name: impl Into<String>, unit: &str, target: Option<Target>) -> Row {
        let low = self.0[0];
        let median = self.median();
        let high = self.0[self.0.len() - 1];
        let digits = if median < 100.0 { 2 } else { 0 };
        let text = format!("{median:.digits$} {unit} ({low:.digits$} to {high:.digits$})");
        let row = Row::figure(name, text);
        match target {
            Some(Target::AtLeast(min)) => row.with_target(format!("≥ {min} {unit}"), median >= min),
            Some(Target::AtMost(max)) => row.with_target(format!("≤ {max} {unit}"), median <= max),
            None => row,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::table::RowStatus;

    #[test]
    fn a_target_applies_to_the_median_of_the_ratios_within_rounds() {
        let ratios = Series::ratios(&[10.0, 30.0, 40.0], &[5.0, 30.0, 10.0], |rate| *rate);
        let row = ratios.row("rate", "x", Some(Target::AtLeast(2.5)));
        assert_eq!(row.measured, "2.00 x (1.00 to 4.00)");
        assert_eq!(row.status, RowStatus::Missed);
    }
}
