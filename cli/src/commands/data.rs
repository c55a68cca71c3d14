//! `callboard export|import|purge`: bulk operations on actors.

mod export;
mod import;
mod input;
mod line;
mod purge;
mod selection;

use std::time::Duration;

pub(crate) use export::ExportArgs;
pub(crate) use import::ImportArgs;
pub(crate) use purge::PurgeArgs;
pub(crate) use selection::{check_tags, tag};
use tokio::time::Instant;

use crate::{failure::Failure, output::Talk};

/// Returns the item of `batch` that the node's error refers to, if the error has an index.
fn culprit<'a, T>(failure: &Failure, batch: &'a [T]) -> Option<&'a T> {
    batch.get(failure.fact("index")?.parse::<usize>().ok()?)
}

/// Prints the progress of a long-running command at intervals.
struct Progress {
    talk: Talk,
    last: Instant,
}

impl Progress {
    const EVERY: Duration = Duration::from_secs(5);

    fn new(talk: Talk) -> Self {
        Self { talk, last: Instant::now() }
    }

    fn say(&mut self, text: &str) {
        if self.last.elapsed() >= Self::EVERY {
            self.last = Instant::now();
            self.talk.note(text);
        } else {
            self.talk.detail(text);
        }
    }
}
