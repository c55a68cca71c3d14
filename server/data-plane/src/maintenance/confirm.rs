//! Confirms builds for the shards that this node owns.

use std::time::Duration;

use callboard_types::{CallError, TypeView};
use tokio::{sync::oneshot, time::sleep};

use super::{Maintenance, RETRY_DELAY, task::Task};
use crate::{worker::shutting_down, workers::Message};

/// The first delay while shards are being claimed. It doubles up to [`RETRY_DELAY`].
const CLAIM_DELAY: Duration = Duration::from_millis(10);

pub(super) async fn run(node: &Maintenance) {
    let mut catalog = node.router.catalog_reader();
    let mut delay = CLAIM_DELAY;
    loop {
        let mut has_work = false;
        for task in Task::all(&catalog.load_full()) {
            let Some(scanned) = &task.scanned else { continue };
            let mut own_shards = (0..)
                .zip(&*scanned.view.shards)
                .filter(|(_, owner)| owner.node == node.router.node());
            if own_shards.any(|(shard, _)| !task.build.confirmed.contains(&shard)) {
                has_work = true;
                if let Err(error) = confirm(node, &task, &scanned.view).await {
                    tracing::debug!(r#type = %scanned.view.name, %error, "failed to confirm a build; retrying");
                }
            }
        }
        if has_work {
            sleep(delay).await;
            delay = (delay * 2).min(RETRY_DELAY);
        } else {
            delay = CLAIM_DELAY;
            catalog.changed().await;
        }
    }
}

async fn confirm(node: &Maintenance, task: &Task, actor_type: &TypeView) -> Result<(), CallError> {
    let workers = node.router.workers();
    let mut shards = Vec::new();
    // A catalog is in each worker's inbox before anyone else can read it, so the workers know the build by now.
    for worker in 0..workers.count() {
        let (claimed, numbers) = oneshot::channel();
        let (flushed, ended) = oneshot::channel();
        workers.send(worker, Message::Flush { type_id: actor_type.id, claimed, flushed }).await;
        shards.extend(ended.await.and(numbers.await).map_err(|_| shutting_down())?);
    }
    let record = node.metadata.update(task.owner.view.id, |queries| {
        task.goal.confirm(queries, &shards);
        Ok(())
    });
    record.await
}
