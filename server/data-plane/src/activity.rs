//! The report that a component gives to the test clock: whether it has unfinished work, and when it next has work.

use callboard_types::Tick;

/// The background work of one or more components.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Activity {
    /// A description of some unfinished work, for error messages. `None` if all work is done or waits for a due time.
    pub unfinished: Option<String>,
    /// When the next work is due, on the real monotonic clock.
    pub next_due: Tick,
    /// A counter that increases with each delivery. It reveals work that began and ended between two reports.
    pub progress: u64,
}

impl Activity {
    /// The report of a component without any work.
    pub const IDLE: Self = Self { unfinished: None, next_due: Tick::NEVER, progress: 0 };

    /// Combines two reports. If both have unfinished work, the longer description is kept. It is the one that
    /// names an actor or a type.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        Self {
            unfinished: self.unfinished.into_iter().chain(other.unfinished).max_by_key(String::len),
            next_due: self.next_due.min(other.next_due),
            progress: self.progress + other.progress,
        }
    }
}
