//! Progress messages of long-running commands.

use std::time::Duration;

use tokio::time::Instant;

use crate::output::Reporter;

/// Prints the progress of a long-running command at intervals.
pub(crate) struct Progress {
    reporter: Reporter,
    last: Instant,
}

impl Progress {
    const INTERVAL: Duration = Duration::from_secs(5);

    pub(crate) fn new(reporter: Reporter) -> Self {
        Self { reporter, last: Instant::now() }
    }

    pub(crate) fn report(&mut self, text: &str) {
        if self.last.elapsed() >= Self::INTERVAL {
            self.last = Instant::now();
            self.reporter.note(text);
        } else {
            self.reporter.detail(text);
        }
    }
}
