//! Runs one step of a build over the next stored actors. Every step can be repeated.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use callboard_statestore::{IndexBackfill, Scan, ScanPage, ScanRow};
use callboard_types::{CallError, Tick, limits, queries::Build};
use futures::future::join_all;
use tokio::{sync::oneshot, time::Instant};

use super::{Maintenance, Pace};
use crate::{
    activation::operate::{AdminOperation, octets},
    call::{ReplyTo, generate_id},
    catalog::TypeRuntime,
    declarations::machine::builds::Goal,
    derived::scanned_document,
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
/// The lowest and the highest number of rows per write while the node commits calls.
const BUSY_ROWS: (usize, usize) = (16, 256);
/// The intended duration of such a write, for which a commit may have to wait.
const BUSY_WRITE: Duration = Duration::from_millis(1);
/// The number of rows per read while the node commits calls. Larger reads take a core for long enough to delay calls.
const BUSY_READ_ROWS: usize = 64;
/// The number of rows per read or write while the node is idle.
const IDLE_ROWS: usize = 2_048;

pub(super) struct Step<'a> {
    node: &'a Maintenance,
    actor_type: &'a Arc<TypeRuntime>,
    build: Build,
    pace: Pace<'a>,
    is_busy: bool,
}

impl<'a> Step<'a> {
    pub(super) fn new(
        node: &'a Maintenance,
        actor_type: &'a Arc<TypeRuntime>,
        from: &Build,
    ) -> Self {
        let build = Build { error: String::new(), ..from.clone() };
        Self { node, actor_type, build, pace: Pace::new(&node.hints), is_busy: true }
    }

    /// Returns the progress after the step, and whether more actors follow.
    pub(super) async fn run(mut self, goal: &Goal) -> Result<(Build, bool), CallError> {
        let is_first = self.build.done == 0;
        let generation = self.actor_type.compiled.derivations.generation;
        let has_more = match goal {
            Goal::Indexes(ids) => self.fill_indexes(ids).await?,
            Goal::Clear(_) => self.call_actors(AdminOperation::Clear, generation).await?,
            Goal::Switch(to) => self.call_actors(AdminOperation::Switch, *to).await?,
            Goal::Feed(id) => {
                // The projection may have been deployed before the version of the source that it needs.
                let feed =
                    self.actor_type.compiled.derivations.feeds.iter().find(|feed| feed.id == *id);
                if let Some(Err(error)) = feed.map(|feed| &feed.format) {
                    return Err(error.clone());
                }
                self.call_actors(AdminOperation::Project, *id).await?
            }
        };
        if has_more && is_first {
            // The total is only shown to operators, so a failed count does not stop the build.
            let count = self
                .node
                .store
                .count_actors(&self.actor_type.view.system, &self.actor_type.view.name)
                .await;
            let deleted = if matches!(goal, Goal::Clear(_)) { self.build.done } else { 0 };
            self.build.total = count.map_or(0, |count| count + deleted);
        }
        Ok((self.build, has_more))
    }

    async fn pause(&mut self) {
        self.is_busy = self.pace.pause().await;
    }

    fn rows(&self, if_busy: usize) -> usize {
        if self.is_busy { if_busy } else { IDLE_ROWS }
    }

    async fn next_actors(&mut self, limit: usize) -> Result<ScanPage, CallError> {
        let scan = Scan {
            system: Arc::clone(&self.actor_type.view.system),
            actor_type: Arc::clone(&self.actor_type.view.name),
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
        let began = Instant::now();
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut has_more = true;
        while has_more && bytes < STEP_BYTES && began.elapsed() < STEP_TIME {
            let page = self.next_actors(self.rows(BUSY_READ_ROWS)).await?;
            let actor_type = Arc::clone(self.actor_type);
            let ids = ids.to_vec();
            has_more = page.more;
            let page_entries =
                off_thread(move || entries_of(&actor_type, &ids, &page.rows)).await?;
            bytes += page_entries
                .iter()
                .flat_map(|it| &it.entries)
                .map(|(_, value)| value.len() + ENTRY_BYTES)
                .sum::<usize>();
            entries.extend(page_entries);
            self.pause().await;
        }
        let mut sorted = off_thread(move || {
            entries.sort_by(|one, other| one.entries.cmp(&other.entries));
            Ok(entries.into_iter())
        })
        .await?;
        let mut rows = BUSY_ROWS.0;
        let mut fastest = STEP_TIME;
        while sorted.len() > 0 {
            let batch = sorted.by_ref().take(self.rows(rows)).collect();
            let started = Instant::now();
            self.node.store.backfill_index(batch).await.map_err(|error| read_error(&error))?;
            // With a slow disk or a distant database, even the smallest write takes longer than intended.
            let took = started.elapsed();
            fastest = fastest.min(took);
            let is_slow = took > BUSY_WRITE.max(fastest * 3 / 2);
            let next = if is_slow { rows * 3 / 4 } else { rows + 2 };
            rows = next.clamp(BUSY_ROWS.0, BUSY_ROWS.1);
            self.pause().await;
        }
        Ok(has_more)
    }

    /// Runs an operation on the next actors, at their owners. Returns true if more actors follow.
    async fn call_actors(
        &mut self,
        operation: AdminOperation,
        argument: u64,
    ) -> Result<bool, CallError> {
        let argument = octets(argument.to_be_bytes().into());
        let router = &self.node.router;
        let started = Instant::now();
        let mut has_more = true;
        while has_more && started.elapsed() < STEP_TIME {
            router.budget().admit()?;
            let page = self.next_actors(limits::LOAD_ACTORS_MAX).await?;
            let mut outcomes = Vec::new();
            has_more = page.more;
            let now = (Tick::now(), router.clock().now());
            let mut queues: Vec<_> = (0..router.queues()).map(|_| Vec::new()).collect();
            for row in page.rows {
                let (to, outcome) = oneshot::channel();
                let call =
                    operation.call(argument.clone(), generate_id(now.1), now, ReplyTo::Unary(to));
                let routed =
                    RoutedCall::route(router.node(), Arc::clone(self.actor_type), &row.key, call)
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
            if has_more {
                self.pause().await;
            }
        }
        Ok(has_more)
    }
}

/// Returns one item per entry, so that the entries of all actors can be sorted.
fn entries_of(
    actor_type: &TypeRuntime,
    indexes: &[u64],
    rows: &[ScanRow],
) -> Result<Vec<IndexBackfill>, CallError> {
    let table = actor_type.compiled.written()?;
    let mut backfills = Vec::with_capacity(rows.len());
    for row @ ScanRow { key, revision, .. } in rows {
        let id = actor_type.view.actor_id(key);
        let shard = actor_type.view.shard_of(key);
        let entries = table.entries(scanned_document(row)).into_iter();
        backfills.extend(entries.filter(|entry| indexes.contains(&entry.index)).map(|entry| {
            IndexBackfill {
                id: id.clone(),
                shard,
                revision: *revision,
                entries: vec![(entry.index, entry.value)],
            }
        }));
    }
    Ok(backfills)
}
