//! `callboard export|import|purge`: bulk operations on actors.

mod export;
mod from_backup;
mod import;
mod input;
mod line;
mod log;
mod projections;
mod purge;
mod selection;
mod spawn;
mod spool;

pub(crate) use export::ExportArgs;
pub(crate) use from_backup::{RestoreActorsArgs, VerifyArgs};
pub(crate) use import::ImportArgs;
pub(crate) use purge::PurgeArgs;
pub(crate) use selection::{check_tags, tag};

use crate::failure::Failure;

/// Returns the item of `batch` that the node's error refers to, if the error has an index.
fn failed_item<'a, T>(failure: &Failure, batch: &'a [T]) -> Option<&'a T> {
    batch.get(failure.metadata_value("index")?.parse::<usize>().ok()?)
}
