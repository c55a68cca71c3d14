//! `callboard export|import|purge`: bulk operations on actors.

mod export;
mod import;
mod input;
mod line;
mod purge;
mod selection;
mod spawn;

use std::time::Duration;

pub(crate) use export::ExportArgs;
pub(crate) use import::ImportArgs;
pub(crate) use purge::PurgeArgs;
pub(crate) use selection::{check_tags, tag};
use tokio::time::Instant;

use crate::{failure::Failure, output::Reporter};

/// Returns the item of `batch` that the node's error refers to, if the error has an index.
fn failed_item<'a, T>(failure: &Failure, batch: &'a [T]) -> Option<&'a T> {
    batch.get(failure.metadata_value("index")?.parse::<usize>().ok()?)
}

/// Prints the progress of a long-running command at intervals.
struct Progress {
    reporter: Reporter,
    last: Instant,
}

impl Progress {
    const INTERVAL: Duration = Duration::from_secs(5);

    fn new(reporter: Reporter) -> Self {
        Self { reporter, last: Instant::now() }
    }

    fn report(&mut self, text: &str) {
        if self.last.elapsed() >= Self::INTERVAL {
            self.last = Instant::now();
            self.reporter.note(text);
        } else {
            self.reporter.detail(text);
        }
    }
}
