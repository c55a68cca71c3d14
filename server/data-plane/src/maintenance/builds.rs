//! Advances the builds that this node coordinates, and replicates their progress.

use std::{sync::Arc, time::Duration};

use callboard_types::{CallError, Millis, TypeView, queries::Build};
use futures::{StreamExt as _, stream::FuturesUnordered};
use metrics::gauge;
use tokio::{sync::Semaphore, time::sleep};

use super::{
    Maintenance, RETRY_DELAY,
    lag::{Positions, Probe},
    scan::Step,
    task::Task,
};
use crate::{
    declarations::machine::builds::Goal, metrics::BUILDS, queries::metadata::is_coordinator,
    store::read_error,
};

/// The number of concurrent steps for projections. Such a step can wait for a busy actor. Steps for indexes run one at a
/// time, because each holds many entries in memory.
const PROJECTION_STEPS_MAX: usize = 4;
/// The first delay while a projection processes the states that were sent. It doubles up to [`RETRY_DELAY`].
const CATCH_UP_DELAY: Duration = Duration::from_millis(20);
/// How long a build waits for its projection before it reports a problem.
const STALLED_AFTER: Duration = Duration::from_secs(10);

/// Advances the index and projection builds that this node coordinates. Runs until it is dropped.
pub(super) async fn run(node: &Maintenance) {
    let of_indexes = Semaphore::new(1);
    let of_projections = Semaphore::new(PROJECTION_STEPS_MAX);
    let mut reader = node.router.catalog_reader();
    let mut running = Vec::new();
    let mut steps = FuturesUnordered::new();
    loop {
        let catalog = reader.load_full();
        let mut tasks = Task::all(&catalog);
        tasks.retain(|task| is_coordinator(&catalog.view, &task.owner.view));
        gauge!(BUILDS).set(tasks.len() as f64);
        for task in tasks.into_iter().filter(Task::is_confirmed) {
            let name = (task.owner.view.id, task.goal.clone());
            if running.contains(&name) {
                continue;
            }
            running.push(name.clone());
            let permits =
                if matches!(task.goal, Goal::Indexes(_)) { &of_indexes } else { &of_projections };
            steps.push(async move {
                let mut progress = Progress { node, task };
                if let Err(error) = progress.advance(permits).await {
                    progress.fail(&error).await;
                }
                name
            });
        }
        tokio::select! {
            Some(ended) = steps.next() => running.retain(|name| *name != ended),
            () = reader.changed() => {}
        }
    }
}

/// A build whose `task.build` follows the recorded progress.
struct Progress<'a> {
    node: &'a Maintenance,
    task: Task,
}

impl Progress<'_> {
    async fn advance(&mut self, permits: &Semaphore) -> Result<(), CallError> {
        let Some(scanned) = self.task.scanned.clone() else { return self.record(None).await };
        let permit = permits.acquire().await;
        let clock = self.node.router.clock();
        let started = clock.now();
        let (build, more) =
            Step::new(self.node, &scanned, &self.task.build).run(&self.task.goal).await?;
        drop(permit);
        if let Goal::Feed(feed) = self.task.goal {
            self.record(Some(build.clone())).await?;
            // The scan stays at most two steps ahead of the projection, or the outbox would take all states at once.
            // After the last step, queries must not see a projection that lacks any of them.
            self.wait_for_projection(feed, &scanned.view, if more { started } else { clock.now() })
                .await?;
        }
        self.record(more.then_some(build)).await
    }

    /// Waits until the feed has no pending change from before this time, or until its build has ended otherwise.
    async fn wait_for_projection(
        &mut self,
        feed: u64,
        source_type: &TypeView,
        until: Millis,
    ) -> Result<(), CallError> {
        let projection = &*Arc::clone(&self.task.owner);
        let mut delay = CATCH_UP_DELAY;
        let mut waited = Duration::ZERO;
        let mut positions = Positions::default();
        loop {
            let current = self
                .node
                .router
                .catalog()
                .view
                .queries
                .get(&projection.view.id)
                .cloned()
                .unwrap_or_default();
            let building_feed =
                current.projection.feeds.iter().find(|it| it.id == feed && it.build.is_some());
            let Some(building_feed) = building_feed else { return Ok(()) };
            let probe = Probe {
                store: &*self.node.store,
                projection,
                source: &building_feed.source,
                source_type,
            };
            let is_behind = probe.has_change_until(until, &mut positions).await;
            if !is_behind.map_err(|error| read_error(&error))? {
                return Ok(());
            }
            if waited >= STALLED_AFTER {
                let error = "the projection has not applied the states that were sent; check that it has a host, and see \
                    `callboard failures`";
                self.record(Some(Build { error: error.to_owned(), ..self.task.build.clone() }))
                    .await?;
            }
            sleep(delay).await;
            waited += delay;
            delay = (delay * 2).min(RETRY_DELAY);
        }
    }

    /// Records the progress, unless another node has advanced the build in the meantime. `None` completes the build.
    async fn record(&mut self, next: Option<Build>) -> Result<(), CallError> {
        let task = &self.task;
        let update = self.node.metadata.update(task.owner.view.id, |queries| {
            task.goal.record(queries, &task.build, next.as_ref());
            Ok(())
        });
        update.await?;
        self.task.build = next.unwrap_or_default();
        Ok(())
    }

    /// Shows the error to operators, and delays the next attempt.
    async fn fail(mut self, error: &CallError) {
        let TypeView { system, name, .. } = &*self.task.owner.view;
        if self.task.build.error.is_empty() {
            tracing::warn!(%system, r#type = %name, %error, "a step of a build failed; retrying");
        }
        // If this fails too, the log has the error.
        let _ =
            self.record(Some(Build { error: error.to_string(), ..self.task.build.clone() })).await;
        sleep(RETRY_DELAY).await;
    }
}
