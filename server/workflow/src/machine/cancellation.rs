//! The place of a run's cancellation among the events that its function receives.

use super::order::Rank;

/// A cancellation stops the operations at once, but the function first receives the events that occurred earlier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cancellation {
    #[default]
    None,
    /// Its place and its time.
    Undelivered(Rank, i64),
    /// New operations are refused.
    Delivered,
}

impl Cancellation {
    pub(super) fn is_undelivered(self) -> bool {
        matches!(self, Self::Undelivered(..))
    }

    pub(super) fn undelivered_at(self) -> Option<i64> {
        if let Self::Undelivered(_, at) = self { Some(at) } else { None }
    }
}
