//! Plans one query, and performs the reads that its execution asks for.
//!
//! All reads use one snapshot, so the query counts each actor once, even if that actor's entry moves meanwhile. Large
//! results are evaluated on blocking threads, because the threads that receive queries also serve calls.

use std::{collections::HashSet, sync::Arc};

use callboard_query::{Answer, Execution, Interest, Span, Table};
use callboard_statestore::{EntryPage, Error, KeyRead, Scan, ScanPage, Snapshot, StateStore};
use callboard_types::{
    CallError, ErrorKind, Millis, limits,
    queries::{Incomplete, QUERY_ACTION},
};
use metrics::counter;

use super::{
    access::Audience,
    capacity::ReadPermit,
    read::Read,
    runner::{OnTopics, ReadResult, Runner},
};
use crate::{
    catalog::{TypeRuntime, upstream},
    commit_hints::Topic,
    derived::scanned_document,
    metrics::QUERY_SCANNED_TOTAL,
    store::{off_thread, off_thread_if_large, read_error},
};

/// The fixed cost of evaluating an actor or an entry, expressed in bytes of state.
const ROW_BYTES: usize = 128;

/// A running query. It moves to a blocking thread as a whole, and so keeps its permit even after it is cancelled.
pub(super) struct QueryRun {
    read: Read,
    audience: Audience,
    execution: Execution,
    next: Option<callboard_query::Read>,
    /// The type of each join.
    joined: Vec<Arc<str>>,
    now: Millis,
    /// The approximate size of the input so far.
    bytes: usize,
    incomplete: Option<Incomplete>,
    /// True if the type is a projection in a rebuild.
    is_rebuilding: bool,
    _permit: ReadPermit,
}

/// The result of one read of the store.
enum Fetched {
    /// Actors of the queried type, or of the join at this position.
    Actors(ScanPage, Option<usize>),
    Entries(EntryPage),
    Count(u64),
}

impl QueryRun {
    /// With `may_scan`, the query may read all actors instead of an index, if the type is small enough.
    pub(super) async fn plan(
        runner: &Runner,
        (read, audience, permit): (&Read, &Audience, ReadPermit),
        may_scan: bool,
        is_live: bool,
    ) -> Result<Self, CallError> {
        let actor_type = runner.type_of(read)?;
        let catalog = Arc::clone(&runner.router.catalog());
        let now = runner.router.clock().advanced_now();
        let read = read.clone();
        let audience = audience.clone();
        off_thread(move || {
            let mut request = read.request(&actor_type)?;
            let is_rebuilding = actor_type.queries.projection.status.switch.is_some();
            request.has_old_nodes = catalog.view.before_version_14;
            request.is_live = is_live;
            request.sees_all = audience.sees_all(&read.target.actor_type);
            request.needs_states = is_rebuilding;
            if may_scan && fits_scan_budget(&actor_type) {
                request.allow_scan();
            }
            let joined: Vec<Arc<str>> = request.query().joined_types().map(Arc::from).collect();
            for name in &joined {
                let other = catalog.require(&read.target.system, name)?;
                catalog.check_queryable(&other.definition)?;
                request.joined.push(Arc::clone(other.compiled.readable(QUERY_ACTION)?));
            }
            let caller = audience.principal.as_deref();
            let plan = |table: &Arc<Table>| Execution::new(table, &request, caller, now);
            let mut execution = actor_type.compiled.plan(&read.action, plan)?;
            let next = execution.next_read()?;
            let incomplete = None;
            Ok(Self {
                read,
                audience,
                execution,
                next,
                joined,
                now,
                bytes: 0,
                incomplete,
                is_rebuilding,
                _permit: permit,
            })
        })
        .await
    }

    /// Reads the store, and returns the page.
    pub(super) async fn finish(
        mut self,
        runner: &Runner,
        store: &dyn StateStore,
        mut live: Option<OnTopics<'_>>,
    ) -> Result<ReadResult, CallError> {
        // The keys of lookups are not known yet, and a commit after the snapshot must not be missed.
        if let Some(on_topics) = &mut live {
            on_topics(self.topics(None));
        }
        self.check_usable(runner)?;
        let mut snapshot = store.snapshot().await.map_err(|error| read_error(&error))?;
        let mut is_first = true;
        while let Some(next) = self.next.take() {
            let fetched =
                self.fetch(&mut *snapshot, next).await.map_err(|error| scan_error(&error))?;
            if std::mem::take(&mut is_first) {
                // The database may take its snapshot only with the first statement, after any delay.
                self.check_usable(runner)?;
            }
            self.bytes += fetched.cost(self.read.argument.len());
            self =
                off_thread_if_large(self.bytes, move || self.feed(&fetched).map(|()| self)).await?;
        }
        drop(snapshot);
        if let Some(on_topics) = live.filter(|_| !self.joined.is_empty()) {
            on_topics(self.topics(Some(&self.execution.looked_up_keys())));
        }
        off_thread_if_large(self.bytes, move || {
            let Self { execution, read, now, incomplete, _permit, .. } = self;
            let plan = read.wants_plan().then(|| execution.explain());
            let changes_at = execution.changes_in_ms().map(|it| Millis(now.0.saturating_add(it)));
            let page = execution.finish()?.marked(incomplete);
            counter!(QUERY_SCANNED_TOTAL).increment(page.scanned());
            let payload = page.encode().into();
            Ok(ReadResult { payload, page: Some(page), plan, changes_at, ..ReadResult::default() })
        })
        .await
    }

    /// Returns the topics of the result. Without the keys of the joins, it depends on their whole types.
    fn topics(&self, looked_up: Option<&[Vec<&str>]>) -> Vec<Topic> {
        let system = &self.read.target.system;
        let own = Topic::of_type(system, &self.read.target.actor_type);
        let Interest { is_whole_type, keys, topics: hashes } = self.execution.interest();
        let mut topics = vec![own.of_declarations()];
        topics.extend(is_whole_type.then_some(own));
        topics.extend(keys.iter().map(|key| own.of_key(key)));
        topics.extend(hashes.into_iter().map(Topic::of_hash));
        for (join, name) in self.joined.iter().enumerate() {
            let other = Topic::of_type(system, name);
            topics.push(other.of_declarations());
            match looked_up.and_then(|it| it.get(join)) {
                Some(keys) => topics.extend(keys.iter().map(|key| other.of_key(key))),
                None => topics.push(other),
            }
        }
        topics
    }

    async fn fetch(
        &self,
        snapshot: &mut dyn Snapshot,
        read: callboard_query::Read,
    ) -> Result<Fetched, Error> {
        use callboard_query::Read::{Actors, Count, Entries, Keys};
        let system = Arc::clone(&self.read.target.system);
        let own = &self.read.target.actor_type;
        let scan = |Span { index, from, to, descending, limit }| Scan {
            system: Arc::clone(&system),
            actor_type: Arc::clone(own),
            index,
            from,
            to,
            descending,
            limit,
        };
        Ok(match read {
            Actors(span) => Fetched::Actors(snapshot.scan(&scan(span)).await?, None),
            Entries(span) => Fetched::Entries(snapshot.entries(&scan(span)).await?),
            Count(span) => Fetched::Count(snapshot.count(&scan(span)).await?),
            Keys { join, keys } => {
                let actor_type = Arc::clone(join.map_or(own, |it| &self.joined[it]));
                Fetched::Actors(snapshot.get(&KeyRead { system, actor_type, keys }).await?, join)
            }
        })
    }

    fn feed(&mut self, fetched: &Fetched) -> Result<(), CallError> {
        let Self { read, audience, execution, .. } = self;
        match fetched {
            Fetched::Count(count) => execution.feed(Answer::Count(*count), &|_| true)?,
            Fetched::Entries(EntryPage { entries, more }) => {
                let entries: Vec<_> =
                    entries.iter().map(|(value, key)| (&value[..], &key[..])).collect();
                let sees_all = audience.sees_all(&read.target.actor_type);
                execution.feed(Answer::Entries(&entries, *more), &|key| {
                    sees_all || audience.sees(read, key)
                })?;
            }
            Fetched::Actors(ScanPage { rows, more }, join) => {
                // An actor that only the next generation has is stored without a state.
                let unfilled = rows.iter().filter(|row| self.is_rebuilding && row.state.is_none());
                let unfilled: HashSet<&str> = unfilled.map(|row| row.key.as_str()).collect();
                let is_visible = |key: &str| match join {
                    Some(join) => audience.sees_looked_up(read, &self.joined[*join], key),
                    None => !unfilled.contains(key) && audience.sees(read, key),
                };
                let rows: Vec<_> =
                    rows.iter().map(|row| (&*row.value, scanned_document(row))).collect();
                execution.feed(Answer::Actors(&rows, *more), &is_visible)?;
            }
        }
        self.next = self.execution.next_read()?;
        Ok(())
    }

    /// Checks that commits still maintain the indexes, and that the type is not a projection in its first build. Also notes
    /// the marks of the projections that the query reads.
    fn check_usable(&mut self, runner: &Runner) -> Result<(), CallError> {
        let actor_type = runner.type_of(&self.read)?;
        let projection = &actor_type.queries.projection;
        let not_ready = |text: String| Err(CallError::new(ErrorKind::IndexNotReady, text));
        // The build waits for the projection's own turns, so these must not wait for the build.
        if let Some(build) = projection.blocking_build().filter(|_| !self.read.is_from_own_type) {
            let name = &actor_type.view.name;
            // The build's error is left out, because it can name an actor that the caller may not see.
            return not_ready(match build.error.as_str() {
                "" => format!("the projection {name} is being built ({build})"),
                _ => format!(
                    "the build of the projection {name} is blocked; `callboard projections list` shows why"
                ),
            });
        }
        if !actor_type.queries.are_ready(&self.execution.indexes()) {
            return not_ready(
                "the query's index has just been removed. Retry the query".to_owned(),
            );
        }
        self.is_rebuilding |= projection.status.switch.is_some();
        let system = &self.read.target.system;
        for name in self.joined.iter().chain([&self.read.target.actor_type]) {
            self.incomplete = mark(runner, &*runner.queryable(system, name)?).or(self.incomplete);
        }
        Ok(())
    }
}

impl Fetched {
    /// Estimates the work of evaluating the rows, in bytes. The parameters count for each actor, because each may be
    /// compared with all of them.
    fn cost(&self, argument_bytes: usize) -> usize {
        match self {
            Self::Actors(page, _) => {
                page.rows.iter().map(|it| ROW_BYTES + it.size() + argument_bytes).sum()
            }
            Self::Entries(page) => page.entries.len() * (ROW_BYTES + argument_bytes),
            Self::Count(_) => 0,
        }
    }
}

/// Returns the mark of a projection, or else that of a projection among its sources.
fn mark(runner: &Runner, actor_type: &TypeRuntime) -> Option<Incomplete> {
    let projection = &actor_type.queries.projection;
    projection.incomplete().or_else(|| {
        let catalog = runner.router.catalog();
        upstream::inherited_mark(&catalog.view, &actor_type.view.system, projection).map(|it| it.0)
    })
}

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
