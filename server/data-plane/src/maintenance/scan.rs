//! Advances the builds that this node coordinates. They take turns, one step each, and every step can be repeated.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_statestore::{IndexBackfill, Scan, ScanPage, ScanRow};
use callboard_types::{CallError, Tick, TypeView, limits, queries::Build};
use futures::future::join_all;
use metrics::gauge;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep},
};

use super::{
    Maintenance, Pace, RETRY_DELAY,
    task::{Goal, Task},
};
use crate::{
    activation::operate::{AdminOperation, octets},
    call::{Payload, ReplyTo, generate_id},
    catalog::TypeRuntime,
    derived::document,
    metrics::BUILDS,
    queries::metadata::is_coordinator,
    store::{off_thread, read_error},
    worker::shutting_down,
    workers::RoutedCall,
};

/// How long one step reads actors.
const STEP_TIME: Duration = Duration::from_secs(2);
/// The memory for the index entries of one step. The more entries are sorted together, the fewer pages they touch.
const STEP_BYTES: usize = 16 * 1_024 * 1_024;
/// The approximate memory of an entry, without its value.
const ENTRY_BYTES: usize = 200;
/// The number of rows per read or write while the node commits calls, which may have to wait for one such write.
const BUSY_ROWS: usize = 128;
/// The number of rows per read or write while the node is idle.
const IDLE_ROWS: usize = 2_048;

pub(super) async fn run(node: &Maintenance) {
    let mut reader = node.router.catalog_reader();
    loop {
        let catalog = reader.load_full();
        let mut tasks = Task::all(&catalog);
        tasks.retain(|task| is_coordinator(&catalog.view, &task.owner.view));
        gauge!(BUILDS).set(tasks.len() as f64);
        tasks.retain(Task::is_confirmed);
        if tasks.is_empty() {
            reader.changed().await;
        }
        for task in tasks {
            if let Err(error) = advance(node, &task).await {
                let TypeView { system, name, .. } = &*task.owner.view;
                if task.build.error.is_empty() {
                    tracing::warn!(%system, r#type = %name, %error, "a step of a build failed; retrying");
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Runs one step of a build, and records its progress or its error.
async fn advance(node: &Maintenance, task: &Task) -> Result<(), CallError> {
    let stepped = match &task.scanned {
        Some(of) => {
            let build = Build { error: String::new(), ..task.build.clone() };
            Step { node, of, build, pace: Pace::new(&node.hints), rows: BUSY_ROWS }
                .run(&task.goal)
                .await
        }
        None => Ok(None),
    };
    let next = stepped
        .clone()
        .unwrap_or_else(|error| Some(Build { error: error.to_string(), ..task.build.clone() }));
    let record = node.metadata.update(task.owner.view.id, |queries| {
        // A build has changed if another node has coordinated it in the meantime.
        let builds = task.goal.builds(queries).into_iter();
        builds
            .filter(|build| build.as_ref() == Some(&task.build))
            .for_each(|build| build.clone_from(&next));
        Ok(())
    });
    record.await.and(stepped.map(drop))
}

struct Step<'a> {
    node: &'a Maintenance,
    of: &'a Arc<TypeRuntime>,
    build: Build,
    pace: Pace<'a>,
    /// The size of the next read or write.
    rows: usize,
}

impl Step<'_> {
    /// Returns the progress after the step, or `None` if the build is complete.
    async fn run(mut self, goal: &Goal) -> Result<Option<Build>, CallError> {
        let is_first = self.build.done == 0;
        let more = match goal {
            Goal::Indexes(ids) => self.fill_indexes(ids).await?,
            Goal::Clear(generation) => {
                self.call_actors(AdminOperation::Clear, octets(generation.to_be_bytes().into()))
                    .await?
            }
            Goal::Feed(_) => self.call_actors(AdminOperation::Project, Payload::default()).await?,
        };
        if more && is_first {
            // The total is only shown to operators, so a failed count does not stop the build.
            let count =
                self.node.store.count_actors(&self.of.view.system, &self.of.view.name).await;
            let deleted = if matches!(goal, Goal::Clear(_)) { self.build.done } else { 0 };
            self.build.total = count.map_or(0, |count| count + deleted);
        }
        Ok(more.then_some(self.build))
    }

    async fn pause(&mut self) {
        self.rows = if self.pace.pause().await { BUSY_ROWS } else { IDLE_ROWS };
    }

    async fn next_actors(&mut self, limit: usize) -> Result<ScanPage, CallError> {
        let scan = Scan {
            system: Arc::clone(&self.of.view.system),
            actor_type: Arc::clone(&self.of.view.name),
            index: None,
            from: (Bytes::new(), format!("{}\0", self.build.after).into()),
            // UTF-8 never contains this byte.
            to: (Bytes::new(), Bytes::from_static(&[0xff])),
            descending: false,
            limit,
        };
        let store = &self.node.store;
        let page = async { store.snapshot().await?.scan(&scan).await }
            .await
            .map_err(|error| read_error(&error))?;
        if let Some(last) = page.rows.last() {
            self.build.after.clone_from(&last.key);
            self.build.done += page.rows.len() as u64;
        }
        Ok(page)
    }

    /// Writes the entries of the next actors. Returns true if more actors follow.
    async fn fill_indexes(&mut self, ids: &[u64]) -> Result<bool, CallError> {
        let (began, mut entries, mut bytes, mut more) = (Instant::now(), Vec::new(), 0, true);
        while more && bytes < STEP_BYTES && began.elapsed() < STEP_TIME {
            let (page, of, ids) =
                (self.next_actors(self.rows).await?, Arc::clone(self.of), ids.to_vec());
            more = page.more;
            let found = off_thread(move || entries_of(&of, &ids, &page.rows)).await?;
            bytes += found
                .iter()
                .flat_map(|it| &it.entries)
                .map(|(_, value)| value.len() + ENTRY_BYTES)
                .sum::<usize>();
            entries.extend(found);
            self.pause().await;
        }
        let mut sorted = off_thread(move || {
            entries.sort_by(|one, other| one.entries.cmp(&other.entries));
            Ok(entries.into_iter())
        })
        .await?;
        while sorted.len() > 0 {
            let batch = sorted.by_ref().take(self.rows).collect();
            self.node.store.backfill_index(batch).await.map_err(|error| read_error(&error))?;
            self.pause().await;
        }
        Ok(more)
    }

    /// Runs an operation on the next actors, at their owners. Returns true if more actors follow.
    async fn call_actors(
        &mut self,
        operation: AdminOperation,
        argument: Payload,
    ) -> Result<bool, CallError> {
        let (router, began, mut more) = (&self.node.router, Instant::now(), true);
        while more && began.elapsed() < STEP_TIME {
            router.budget().admit()?;
            let (page, mut outcomes) =
                (self.next_actors(limits::LOAD_ACTORS_MAX).await?, Vec::new());
            more = page.more;
            let now = (Tick::now(), router.clock().now());
            let mut queues: Vec<_> = (0..router.queues()).map(|_| Vec::new()).collect();
            for row in page.rows {
                let (to, outcome) = oneshot::channel();
                let call =
                    operation.call(argument.clone(), generate_id(now.1), now, ReplyTo::Unary(to));
                let routed = RoutedCall::route(router.node(), Arc::clone(self.of), &row.key, call)
                    .map_err(|it| it.1)?;
                queues[router.queue_for(&routed)].push(routed);
                outcomes.push(async move {
                    let outcome = outcome.await.map_err(|_| shutting_down())?;
                    outcome.map(drop).map_err(|error| CallError {
                        message: format!("actor {:?}: {}", row.key, error.message),
                        ..error
                    })
                });
            }
            for (queue, calls) in
                queues.into_iter().enumerate().filter(|(_, calls)| !calls.is_empty())
            {
                router.send(queue, calls).await;
            }
            join_all(outcomes).await.into_iter().collect::<Result<(), _>>()?;
            if more {
                self.pause().await;
            }
        }
        Ok(more)
    }
}

/// Returns one item per entry, so that the entries of all actors can be sorted.
fn entries_of(
    of: &TypeRuntime,
    indexes: &[u64],
    rows: &[ScanRow],
) -> Result<Vec<IndexBackfill>, CallError> {
    let (table, mut found) = (of.compiled.written()?, Vec::with_capacity(rows.len()));
    for ScanRow { key, revision, state, tags, .. } in rows {
        let (id, shard) = (of.view.actor_id(key), of.view.shard_of(key));
        let entries = table.entries(document(key, state.as_ref(), tags)).into_iter();
        found.extend(entries.filter(|entry| indexes.contains(&entry.index)).map(|entry| {
            IndexBackfill {
                id: id.clone(),
                shard,
                revision: *revision,
                entries: vec![(entry.index, entry.value)],
            }
        }));
    }
    Ok(found)
}
