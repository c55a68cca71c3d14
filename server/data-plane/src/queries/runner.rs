//! Runs one read against the store.
//!
//! A query reads from one snapshot, so it counts each actor once, even if that actor's entry moves meanwhile. Large pages
//! are evaluated on blocking threads, because the threads that receive queries also serve calls.

use std::{collections::HashSet, sync::Arc, time::Duration};

use callboard_query::{Execution, Interest, Page, Table};
use callboard_statestore::{Error, Scan, StateStore};
use callboard_types::{
    CallError, ErrorKind, Tick,
    actor_id::check_key,
    limits,
    queries::{Incomplete, LOG_ACTION, QUERY_ACTION, TypeQueries},
};
use futures::future::OptionFuture;
use metrics::{counter, histogram};
use tokio::time::{Instant, timeout_at};

use super::{
    access::Audience,
    capacity::{Capacity, ReadPermit, Stage, is_shared},
    log::{self, LogRange},
    metadata::{MetadataWriter, ensure_secret},
    read::Read,
};
use crate::{
    budget::MemoryCategory,
    call::Payload,
    catalog::{TypeRuntime, upstream},
    commit_hints::Topic,
    derived::document,
    metrics::{QUERY_SCANNED_TOTAL, READ_SECONDS, READS_TOTAL},
    router::{Router, not_synced},
    store::{Logs, off_thread, off_thread_if_large, read_error},
};

/// How long a query waits for a build. The indexes of a small type are then usable right after its host has started.
const BUILD_WAIT: Duration = Duration::from_secs(3);
/// How long a declared query waits for its index before it reads all actors instead.
const SCAN_WAIT: Duration = Duration::from_millis(250);
/// The retry delay that a query suggests during a build, in milliseconds.
const BUILD_RETRY_MS: u32 = 1_000;
/// The fixed cost of evaluating a row, expressed in bytes of state.
const ROW_BYTES: usize = 128;

/// Receives the topics on which a result depends, before the store is read.
type OnTopics<'a> = &'a mut (dyn FnMut(Vec<Topic>) + Send);

/// Converts the error of a scan. A rejection is only logged, because it can name an actor that the caller may not see.
fn scan_error(error: &Error) -> CallError {
    if !matches!(error, Error::Rejected(_)) {
        return read_error(error);
    }
    tracing::warn!(%error, "a query failed to read the store");
    CallError::new(ErrorKind::Internal, "the query cannot read a stored actor; see the node's log")
}

/// Returns false if a build has counted more actors than a declared query may read.
fn fits_scan_budget(actor_type: &TypeRuntime) -> bool {
    let mut builds = actor_type.queries.current_indexes().filter_map(|index| index.build.as_ref());
    builds.all(|build| build.total <= limits::QUERY_SCAN_ROWS_DEFAULT)
}

/// The result of a read.
pub(super) struct ReadResult {
    pub(super) payload: Payload,
    /// The page of a query.
    pub(super) page: Option<Page>,
    /// The position of the last entry in a page of a log.
    pub(super) last_position: Option<u64>,
    /// True if the result can change without a commit.
    pub(super) uses_time: bool,
}

/// A running query. The blocking threads share it, and so keep its permit even after the query is cancelled.
struct Running {
    read: Read,
    audience: Audience,
    _permit: ReadPermit,
}

/// An execution that has all the rows that it needs.
struct Scanned {
    execution: Execution,
    /// The approximate size of its input.
    bytes: usize,
    incomplete: Option<Incomplete>,
}

pub(super) struct Runner {
    pub(super) router: Router,
    store: Arc<dyn StateStore>,
    metadata: MetadataWriter,
    pub(super) capacity: Capacity,
}

impl Runner {
    pub(super) fn new(
        router: Router,
        store: Arc<dyn StateStore>,
        metadata: MetadataWriter,
    ) -> Self {
        Self { router, store, metadata, capacity: Capacity::default() }
    }

    async fn permit(&self, stage: Stage, read: &Read) -> ReadPermit {
        let is_shared = is_shared(&self.router.catalog());
        self.capacity.acquire(stage, &read.target.system, is_shared).await
    }

    /// Returns the newest version of the type that a read concerns.
    pub(super) fn type_of(&self, read: &Read) -> Result<Arc<TypeRuntime>, CallError> {
        let catalog = self.router.catalog();
        // Without a lease, the catalog may list an index that the other nodes no longer maintain.
        if !self.router.lease().is_valid_for(Tick::now(), catalog.view.version) {
            return Err(not_synced());
        }
        let runtime = catalog.require(&read.target.system, &read.target.actor_type)?;
        catalog.check_queryable(&runtime.definition)?;
        Ok(Arc::clone(runtime))
    }

    /// Runs a read. `live` is set for the refresh of a live read.
    pub(super) async fn run(
        &self,
        read: &Read,
        audience: &Audience,
        live: Option<OnTopics<'_>>,
    ) -> Result<ReadResult, CallError> {
        let started = Instant::now();
        let mut catalog = self.router.catalog_reader();
        let queue = match read.action.as_str() {
            QUERY_ACTION => Some(Stage::AdHoc),
            _ if live.is_none() => None,
            LOG_ACTION => Some(Stage::Following),
            _ => Some(Stage::Refreshing),
        };
        let is_live = live.is_some();
        let mut ignore = drop;
        let on_topics: OnTopics<'_> = match live {
            Some(on_topics) => on_topics,
            None => &mut ignore,
        };
        let mut may_scan = false;
        let result = loop {
            let permit = OptionFuture::from(queue.map(|stage| self.permit(stage, read))).await;
            let result = match read.is_log() {
                true => self.read_log(read, is_live, on_topics).await,
                false => self.query(read, audience, may_scan, on_topics).await,
            };
            drop(permit);
            match result {
                Err(error) if error.kind == ErrorKind::IndexNotReady => {
                    let can_scan = !may_scan && read.action != QUERY_ACTION;
                    let wait = if can_scan { SCAN_WAIT } else { BUILD_WAIT };
                    if timeout_at(started + wait, catalog.changed()).await.is_ok() {
                        continue;
                    }
                    if !can_scan {
                        break Err(error.retry_after(BUILD_RETRY_MS));
                    }
                    may_scan = true;
                }
                result => break result,
            }
        };
        let kind = if read.is_log() { "log" } else { "query" };
        let outcome = result.as_ref().map_or_else(|error| error.kind.reason(), |_| "ok");
        counter!(READS_TOTAL, "kind" => kind, "outcome" => outcome).increment(1);
        histogram!(READ_SECONDS, "kind" => kind).record(started.elapsed());
        let mut result = result?;
        result.payload.data =
            self.router.budget().hold(MemoryCategory::Replies, result.payload.data);
        Ok(result)
    }

    async fn read_log(
        &self,
        read: &Read,
        is_followed: bool,
        on_topics: OnTopics<'_>,
    ) -> Result<ReadResult, CallError> {
        let actor_type = self.type_of(read)?;
        let mut id = read.target.clone();
        if id.key.is_empty() {
            id.key = actor_type.only_key()?;
        }
        check_key(&id.key)?;
        let range = LogRange::parse(&read.argument)?
            .to_read(actor_type.queries.log, self.router.clock().advanced_now());
        on_topics(vec![Topic::of_type(&id.system, &id.actor_type).of_key(&id.key)]);
        let logs = Logs::new(&*self.store, &actor_type.definition);
        let (entries, more) = logs.read(&id, range).await.map_err(|error| read_error(&error))?;
        // Without a restore, a follower may wait for a position that the log has not reached yet.
        if is_followed && entries.is_empty() && self.metadata.directory.was_store_restored() {
            log::check_position(logs, &id, range.after).await?;
        }
        self.router.budget().admit()?;
        let (payload, last_position) =
            off_thread(move || log::encode_page(&actor_type, &entries, more)).await?;
        Ok(ReadResult { payload, page: None, last_position, uses_time: false })
    }

    /// Plans and runs a query. With `may_scan`, it may read all actors instead of an index, if the type is small enough.
    async fn query(
        &self,
        read: &Read,
        audience: &Audience,
        may_scan: bool,
        on_topics: OnTopics<'_>,
    ) -> Result<ReadResult, CallError> {
        let runtime = self.type_of(read)?;
        if runtime.queries.revision == 0 {
            // A type that declares nothing has no secret for its cursors yet.
            let create = self.metadata.update(runtime.view.id, |queries| {
                ensure_secret(queries);
                Ok(())
            });
            create.await?;
        }
        let permit = self.permit(Stage::Running, read).await;
        self.router.budget().admit()?;
        let actor_type = self.type_of(read)?;
        let now = self.router.clock().advanced_now();
        let shared =
            Arc::new(Running { read: read.clone(), audience: audience.clone(), _permit: permit });
        let planning = Arc::clone(&shared);
        let has_old_nodes = self.router.catalog().view.before_version_14;
        let (execution, uses_time) = off_thread(move || {
            let mut request = planning.read.request(&actor_type)?;
            request.has_legacy_cursor = has_old_nodes;
            if may_scan && fits_scan_budget(&actor_type) {
                request.allow_scan();
            }
            let caller = planning.audience.principal.as_deref();
            let plan = |table: &Arc<Table>| Execution::new(table, &request, caller, now);
            let execution = actor_type.compiled.plan(&planning.read.action, plan)?;
            Ok((execution, request.query().uses_time()))
        })
        .await?;
        let of_type = Topic::of_type(&read.target.system, &read.target.actor_type);
        on_topics(match execution.interest() {
            Interest::Type => vec![of_type],
            Interest::Keys(keys) => keys.iter().map(|key| of_type.of_key(key)).collect(),
            Interest::Topics(hashes) => hashes.into_iter().map(Topic::of_hash).collect(),
        });
        let Scanned { execution, bytes, incomplete } = self.scan(execution, &shared).await?;
        off_thread_if_large(bytes, move || {
            let _running = shared;
            let page = execution.finish()?.marked(incomplete);
            counter!(QUERY_SCANNED_TOTAL).increment(page.scanned());
            Ok(ReadResult {
                payload: page.encode().into(),
                page: Some(page),
                last_position: None,
                uses_time,
            })
        })
        .await
    }

    /// Passes rows to an execution until it has enough.
    async fn scan(
        &self,
        mut execution: Execution,
        shared: &Arc<Running>,
    ) -> Result<Scanned, CallError> {
        let read = &shared.read;
        let before = self.check_usable(read, execution.index())?;
        let mut incomplete = self.mark(read, &before);
        let mut is_rebuilding = before.projection.status.switch.is_some();
        let mut snapshot = self.store.snapshot().await.map_err(|error| read_error(&error))?;
        let mut is_first = true;
        let mut bytes = 0;
        while let Some(callboard_query::Read { index, from, to, descending, limit }) =
            execution.next_read()
        {
            let system = Arc::clone(&read.target.system);
            let actor_type = Arc::clone(&read.target.actor_type);
            let scan = Scan { system, actor_type, index, from, to, descending, limit };
            let page = snapshot.scan(&scan).await.map_err(|error| scan_error(&error))?;
            if std::mem::take(&mut is_first) {
                // The database may take its snapshot only with the first statement, after any delay.
                let after = self.check_usable(read, execution.index())?;
                incomplete = self.mark(read, &after).or(incomplete);
                is_rebuilding |= after.projection.status.switch.is_some();
            }
            let shared = Arc::clone(shared);
            // The parameters count for each row, because each row may be compared with all of them.
            let states = page
                .rows
                .iter()
                .map(|row| row.state.as_ref().map_or(0, |it| it.data.len()) + row.tags.len());
            bytes += states.map(|state| ROW_BYTES + state + read.argument.len()).sum::<usize>();
            execution = off_thread_if_large(bytes, move || {
                let rows = page
                    .rows
                    .iter()
                    .map(|row| (&*row.value, document(&row.key, row.state.as_ref(), &row.tags)));
                // An actor that only the next generation has is stored without a state.
                let unfilled = page.rows.iter().filter(|row| is_rebuilding && row.state.is_none());
                let unfilled: HashSet<&str> = unfilled.map(|row| row.key.as_str()).collect();
                execution.feed(&rows.collect::<Vec<_>>(), page.more, &|key| {
                    !unfilled.contains(key) && shared.audience.sees(&shared.read, key)
                })?;
                Ok(execution)
            })
            .await?;
        }
        Ok(Scanned { execution, bytes, incomplete })
    }

    /// Returns the mark of a projection, or else that of a projection among its sources.
    fn mark(&self, read: &Read, type_queries: &TypeQueries) -> Option<Incomplete> {
        type_queries.projection.incomplete().or_else(|| {
            let catalog = self.router.catalog();
            let inherited = upstream::inherited_mark(
                &catalog.view,
                &read.target.system,
                &type_queries.projection,
            );
            inherited.map(|(mark, _)| mark)
        })
    }

    /// Checks that commits still maintain the index, and that the type is not a projection in its first build. Returns the
    /// current metadata.
    fn check_usable(&self, read: &Read, index: Option<u64>) -> Result<Arc<TypeQueries>, CallError> {
        let actor_type = self.type_of(read)?;
        // The build waits for the projection's own turns, so these must not wait for the build.
        let text = if let Some(build) =
            actor_type.queries.projection.blocking_build().filter(|_| !read.is_from_own_type)
        {
            let name = &actor_type.view.name;
            // The build's error is left out, because it can name an actor that the caller may not see.
            match build.error.as_str() {
                "" => format!("the projection {name} is being built ({build})"),
                _ => format!(
                    "the build of the projection {name} is blocked; `callboard projections list` shows why"
                ),
            }
        } else if index
            .is_some_and(|id| actor_type.queries.current_indexes().all(|index| index.id != id))
        {
            "the query's index has just been removed. Retry the query".to_owned()
        } else {
            return Ok(Arc::clone(&actor_type.queries));
        };
        Err(CallError::new(ErrorKind::IndexNotReady, text))
    }
}
