//! Runs one read against the store, once it has a permit and its index is ready.

use std::{sync::Arc, time::Duration};

use callboard_query::Page;
use callboard_statestore::StateStore;
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis, Tick,
    actor_id::check_key,
    queries::{LOG_ACTION, QUERY_ACTION},
};
use futures::future::OptionFuture;
use metrics::{counter, histogram};
use tokio::time::{Instant, timeout_at};

use super::{
    access::Audience,
    calls,
    capacity::{Capacity, ReadPermit, Stage, is_shared},
    log::{self, LogBounds, LogRange},
    metadata::{MetadataWriter, ensure_secret},
    query_run::QueryRun,
    read::Read,
};
use crate::{
    budget::MemoryCategory,
    call::Payload,
    catalog::TypeRuntime,
    commit_hints::Topic,
    metrics::{READ_SECONDS, READS_TOTAL},
    router::{Router, not_synced},
    store::{Logs, off_thread, read_error},
};

/// How long a query waits for a build. The indexes of a small type are then usable right after its host has started.
const BUILD_WAIT: Duration = Duration::from_secs(3);
/// How long a declared query waits for its index before it reads all actors instead.
const SCAN_WAIT: Duration = Duration::from_millis(250);
/// The retry delay that a query suggests during a build, in milliseconds.
const BUILD_RETRY_MS: u32 = 1_000;
/// The shortest time after which the clock makes a live read run again, in milliseconds.
const CLOCK_PAUSE_MS: i64 = 1_000;

/// Receives the topics on which a result depends, before the store is read. A query with lookups narrows them afterwards.
pub(super) type OnTopics<'a> = &'a mut (dyn FnMut(Vec<Topic>) + Send);

/// The result of a read.
#[derive(Default)]
pub(super) struct ReadResult {
    pub(super) payload: Payload,
    /// The page of a query.
    pub(super) page: Option<Page>,
    /// The description of a query's plan, if the caller has asked for it.
    pub(super) plan: Option<String>,
    /// The position of the last entry in a page of a log.
    pub(super) last_position: Option<u64>,
    pub(super) bounds: Option<LogBounds>,
    /// The time at which the result may change without a commit.
    pub(super) changes_at: Option<Millis>,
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
        self.queryable(&read.target.system, &read.target.actor_type)
    }

    /// Returns the newest version of a type, if it can be read now.
    pub(super) fn queryable(
        &self,
        system: &str,
        actor_type: &str,
    ) -> Result<Arc<TypeRuntime>, CallError> {
        let catalog = self.router.catalog();
        // Without a lease, the catalog may list an index that the other nodes no longer maintain.
        if !self.router.lease().is_valid_for(Tick::now(), catalog.view.version) {
            return Err(not_synced());
        }
        let runtime = catalog.require(system, actor_type)?;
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
        let earliest_change = self.router.clock().advanced_now().plus(CLOCK_PAUSE_MS);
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
                false if read.is_calls() => self.read_calls(read).await,
                false => self.query((read, audience), may_scan, is_live.then_some(on_topics)).await,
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
        let kind = if read.is_log() || read.is_calls() { "log" } else { "query" };
        let outcome = result.as_ref().map_or_else(|error| error.kind.reason(), |_| "ok");
        counter!(READS_TOTAL, "kind" => kind, "outcome" => outcome).increment(1);
        histogram!(READ_SECONDS, "kind" => kind).record(started.elapsed());
        let mut result = result?;
        result.changes_at = result.changes_at.map(|it| it.max(earliest_change));
        result.payload.data =
            self.router.budget().hold(MemoryCategory::Replies, result.payload.data);
        Ok(result)
    }

    /// Returns the actor whose log or call history a read concerns.
    fn actor_of(&self, read: &Read) -> Result<(Arc<TypeRuntime>, ActorId), CallError> {
        let actor_type = self.type_of(read)?;
        let mut id = read.target.clone();
        if id.key.is_empty() {
            id.key = actor_type.only_key()?;
        }
        check_key(&id.key)?;
        Ok((actor_type, id))
    }

    async fn read_calls(&self, read: &Read) -> Result<ReadResult, CallError> {
        let (actor_type, id) = self.actor_of(read)?;
        let now = self.router.clock().advanced_now();
        let payload = calls::read(&*self.store, (&actor_type, &id), &read.argument, now).await?;
        Ok(ReadResult { payload, ..ReadResult::default() })
    }

    async fn read_log(
        &self,
        read: &Read,
        is_followed: bool,
        on_topics: OnTopics<'_>,
    ) -> Result<ReadResult, CallError> {
        let (actor_type, id) = self.actor_of(read)?;
        let asked = LogRange::parse(&read.argument)?;
        let now = self.router.clock().advanced_now();
        let range = asked.to_read(actor_type.queries.log, now);
        let of_type = Topic::of_type(&id.system, &id.actor_type);
        on_topics(vec![of_type.of_declarations(), of_type.of_key(&id.key)]);
        let bounds =
            asked.wants_bounds().then(|| LogBounds::read(&*self.store, &actor_type, &id, now));
        let bounds =
            OptionFuture::from(bounds).await.transpose().map_err(|error| read_error(&error))?;
        let (mut bounds, expiry) = bounds.unzip();
        let logs = Logs::new(&*self.store, &actor_type.definition);
        let (entries, more) = logs.read(&id, range).await.map_err(|error| read_error(&error))?;
        bounds.iter_mut().for_each(|it| it.exists |= !entries.is_empty());
        // Without a restore, a follower may wait for a position that the log has not reached yet.
        if is_followed && entries.is_empty() && self.metadata.directory.was_store_restored() {
            log::check_position(logs, &id, range.after).await?;
        }
        self.router.budget().admit()?;
        let (payload, last_position) =
            off_thread(move || log::encode_page(&actor_type, &entries, more, bounds)).await?;
        Ok(ReadResult {
            payload,
            last_position,
            bounds,
            changes_at: expiry.flatten(),
            ..ReadResult::default()
        })
    }

    /// Plans and runs a query. With `may_scan`, it may read all actors instead of an index, if the type is small enough.
    async fn query(
        &self,
        (read, audience): (&Read, &Audience),
        may_scan: bool,
        live: Option<OnTopics<'_>>,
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
        let run = QueryRun::plan(self, (read, audience, permit), may_scan, live.is_some()).await?;
        run.finish(self, &*self.store, live).await
    }
}
