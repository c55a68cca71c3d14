//! Moves events from a broker into the outbox of a cursor, from where the node delivers them to their actors.

mod capacity;
mod deduplicator;
mod log;
mod open_log;
mod partition;
mod position;
mod progress;
pub(crate) mod queue;
mod seek;
pub(crate) mod target;
mod timing;
pub(crate) mod webhook;
mod writer;

use std::sync::Arc;

use self::target::Target;
use crate::{broker::Source, definition::Definition, error::Result, task::Task};

pub(crate) async fn run(task: &Arc<Task>, definition: &Definition) -> Result<()> {
    let Some(target) = task.unless_stopped(Target::watch(task, &definition.settings)).await? else {
        return Ok(());
    };
    match definition.source(task.context())? {
        Source::Logs(logs) => task.unless_stopped(Box::pin(log::run(target, logs))).await.map(drop),
        Source::Queue(connect) if task.should_connect() => {
            Box::pin(queue::run(target, connect)).await
        }
        Source::Queue(_) => stand_by(task).await,
        Source::Webhook(_) => Box::pin(webhook::run(target, definition)).await,
    }
}

/// Waits while another process reads the source.
pub(crate) async fn stand_by(task: &Task) -> Result<()> {
    task.monitor().assign([]);
    task.wait_for_ownership(true).await;
    Ok(())
}
