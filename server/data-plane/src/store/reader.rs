//! Performs store reads for the workers, in batches: actor rows, spilled outcomes, and shard claims with their inboxes.
//! The reader also raises the shards' low-water marks (the time before which calls are rejected as too old), and
//! deletes the outcomes that expire as a result.

use std::{sync::Arc, time::Duration};

use callboard_statestore::{
    ActorRecord, ClaimResult, Error, InboxEntry, ShardClaim, StateStore, is_full_page,
};
use callboard_types::{ActorId, Millis, ShardId, TypeView, limits, shard::key_hash};
use futures::{
    StreamExt as _,
    future::{BoxFuture, OptionFuture},
    stream::FuturesUnordered,
};
use tokio::sync::{Semaphore, watch};

use super::{
    Logs, ReadFailure,
    dead_letters::SharedCounter,
    log_reader::LogReader,
    look_ups::{LookUps, Search},
    read_queue::{InboxRead, OutboxRead, ReadJob, ReadJobs, ScanRead},
};
use crate::{
    activation::run::LogRequest,
    budget::{Budget, MemoryCategory},
    channels::machine_scan::{KEYS_PAGE, ROWS_PAGE},
    deliveries::machine::{Page, StoredRow},
    workers::{
        ClaimedShard, LoadedRow, Message, ScanPage, ScanReadResult, Slot, StoredCall, Workers,
    },
};

/// The delay before a failed read is retried, in milliseconds.
const RETRY_MS: u64 = 100;
/// The number of failed attempts of one read after which the node reports that it is not ready.
const OUTAGE_ATTEMPTS: u64 = 5;
/// The maximum delay before a read that the store rejected is retried, in milliseconds.
const REJECTED_RETRY_MAX_MS: u64 = 10_000;
/// The delay between loads while memory is full, in milliseconds.
const MEMORY_FULL_PAUSE_MS: u64 = 5;
/// The number of inbox index entries per read.
const INDEX_PAGE: usize = 5_000;
/// The number of outbox rows per read.
const OUTBOX_PAGE: usize = 500;
/// The time after which the read of a page no longer holds back other pages. Its connection may have failed.
const SLOW_PAGE: Duration = Duration::from_millis(50);
/// The maximum number of inboxes that are read concurrently.
const INBOXES_AT_A_TIME: usize = 16;

/// The task of a store reader.
pub struct Reader {
    reads: Reads,
    jobs: ReadJobs,
}

/// Executes reads of every kind, and retries each until it succeeds.
struct Reads {
    store: Arc<dyn StateStore>,
    workers: Workers,
    budget: Budget,
    fatal: watch::Sender<Option<String>>,
    failure: ReadFailure,
    dead_letters: SharedCounter,
    /// The permit to read a page of a backlog.
    page_permit: Semaphore,
    logs: LogReader,
}

#[derive(Default)]
struct JobsByKind {
    loads: Vec<(usize, Slot, ActorId)>,
    look_ups: LookUps,
    claims: Vec<(usize, (u32, u64), Vec<ShardClaim>)>,
    scans: Vec<(usize, u64, ShardId, ScanRead)>,
    low_water: Vec<(Vec<ShardClaim>, Millis)>,
    outboxes: Vec<(usize, OutboxRead)>,
    logs: Vec<(usize, Slot, ActorId, Box<LogRequest>)>,
    inboxes: Vec<(usize, InboxRead)>,
    dead_letters: Vec<(usize, Arc<TypeView>)>,
}

impl Reader {
    /// Creates a reader for the jobs from a channel.
    #[must_use]
    pub fn new(
        store: Arc<dyn StateStore>,
        workers: Workers,
        jobs: ReadJobs,
        budget: Budget,
        fatal: watch::Sender<Option<String>>,
        failure: ReadFailure,
    ) -> Self {
        let dead_letters = SharedCounter::default();
        let page_permit = Semaphore::new(1);
        let logs = LogReader::new(budget.clone());
        Self {
            reads: Reads {
                store,
                workers,
                budget,
                fatal,
                failure,
                dead_letters,
                page_permit,
                logs,
            },
            jobs,
        }
    }

    /// Runs until all queue handles are dropped or the store fails permanently.
    ///
    /// Lookups accumulate while earlier ones are in progress, so that they are batched. Claims and scans run
    /// concurrently with the lookups, because a takeover of many shards must not delay other actors. The number of
    /// concurrent claims and scans is bounded by the number of shards being claimed or scanned.
    pub async fn run(self) {
        let Self { reads, mut jobs } = self;
        let mut received = Vec::new();
        let mut claims: FuturesUnordered<BoxFuture<'_, Option<()>>> = FuturesUnordered::new();
        let mut look_ups: Option<BoxFuture<'_, Option<()>>> = None;
        let mut open = true;
        while open || !claims.is_empty() || look_ups.is_some() {
            let ended = tokio::select! {
                biased;
                ended = OptionFuture::from(look_ups.as_mut()), if look_ups.is_some() => {
                    look_ups = None;
                    ended.flatten()
                }
                Some(ended) = claims.next() => ended,
                count = jobs.recv_many(&mut received, 64), if open && look_ups.is_none() => {
                    open = count > 0;
                    let mut sorted = JobsByKind::default();
                    for (worker, jobs) in received.drain(..) {
                        jobs.into_iter().for_each(|job| sorted.add(worker, job));
                    }
                    for (worker, which, shards) in std::mem::take(&mut sorted.claims) {
                        claims.push(Box::pin(reads.claim(worker, which, shards)));
                    }
                    for (worker, read) in std::mem::take(&mut sorted.outboxes) {
                        claims.push(Box::pin(reads.outbox(worker, read)));
                    }
                    for (worker, read) in std::mem::take(&mut sorted.inboxes) {
                        claims.push(Box::pin(reads.inbox(worker, read)));
                    }
                    for (worker, slot, id, request) in std::mem::take(&mut sorted.logs) {
                        claims.push(Box::pin(reads.log(worker, slot, id, request)));
                    }
                    for (worker, scanner, shard, read) in std::mem::take(&mut sorted.scans) {
                        claims.push(Box::pin(reads.scan(worker, scanner, shard, read)));
                    }
                    for (worker, actor_type) in std::mem::take(&mut sorted.dead_letters) {
                        claims.push(Box::pin(reads.count_dead_letters(worker, actor_type)));
                    }
                    look_ups = Some(Box::pin(reads.look_up_all(sorted)));
                    Some(())
                }
            };
            if ended.is_none() {
                return;
            }
        }
    }
}

impl Reads {
    /// Runs the loads, outcome lookups and low-water updates of a batch. Returns `None` if the store failed permanently.
    async fn look_up_all(&self, sorted: JobsByKind) -> Option<()> {
        let mut loads = &sorted.loads[..];
        while !loads.is_empty() {
            let capacity =
                self.budget.below(limits::MEMORY_REFUSES_PERCENT) / limits::STATE_BYTES_MAX as u64;
            let actors_max = usize::try_from(capacity).unwrap_or(usize::MAX);
            let (batch, later) =
                loads.split_at(actors_max.clamp(1, limits::LOAD_ACTORS_MAX).min(loads.len()));
            self.load(batch).await?;
            loads = later;
            if actors_max == 0 {
                // Memory is full, but loading cannot stop, because calls are waiting for these actors. Load one actor
                // at a time, and pause so that idle actors can be evicted.
                tokio::time::sleep(Duration::from_millis(MEMORY_FULL_PAUSE_MS)).await;
            }
        }
        if !sorted.look_ups.is_empty() {
            self.look_up(sorted.look_ups).await?;
        }
        for (claims, to) in sorted.low_water {
            self.retry_until_done(|| self.store.raise_low_water(&claims, to)).await?;
            // If the store is unavailable, skip the expiry instead of retrying it. A running backup blocks expiry, and
            // retrying here would hold up shard claims until the backup ends.
            let expire = || async move {
                match self.store.expire().await {
                    Err(Error::Unavailable(why)) => {
                        tracing::debug!(why, "failed to expire outcomes; will retry later");
                        Ok(false)
                    }
                    done => done,
                }
            };
            while self.retry_until_done(expire).await? {
                tokio::task::yield_now().await;
            }
        }
        Some(())
    }

    async fn claim(
        &self,
        worker: usize,
        (type_id, number): (u32, u64),
        claims: Vec<ShardClaim>,
    ) -> Option<()> {
        let answers = self.retry_until_done(|| self.store.claim(&claims)).await?;
        // Read the inboxes concurrently. A takeover claims many shards, and their calls wait until all inboxes are
        // read.
        let mut reads: Vec<BoxFuture<'_, Option<ClaimedShard>>> = Vec::new();
        for (claim, claimed) in claims.iter().zip(answers) {
            reads.push(Box::pin(self.take_over(claim, claimed)));
        }
        let shards: Vec<_> =
            futures::stream::iter(reads).buffered(INBOXES_AT_A_TIME).collect().await;
        let shards = shards.into_iter().collect::<Option<Vec<_>>>()?;
        self.workers.send(worker, Message::Claimed { type_id, number, shards }).await;
        Some(())
    }

    async fn take_over(&self, claim: &ShardClaim, claimed: ClaimResult) -> Option<ClaimedShard> {
        let mut inbox: Vec<StoredCall> = Vec::new();
        let mut has_more = matches!(claimed, ClaimResult::Held { .. });
        while has_more {
            let after = inbox.last().map_or(0, |call| call.sequence);
            let read_page = || self.store.inbox_index(&claim.shard, after, INDEX_PAGE);
            let page = self.retry_until_done(read_page).await?;
            has_more = page.len() == INDEX_PAGE;
            inbox.extend(page.into_iter().map(|InboxEntry { sequence, key, bytes }| StoredCall {
                sequence,
                key_hash: key_hash(&key),
                bytes,
            }));
        }
        let shard = claim.shard.number;
        let epoch = claim.epoch;
        let mut last_row = 0;
        if matches!(claimed, ClaimResult::Held { .. }) {
            let ends = || self.store.outbox_bounds(&claim.shard, Millis(i64::MAX));
            last_row = self.retry_until_done(ends).await?.1;
        }
        Some(ClaimedShard { shard, epoch, claimed, inbox, last_row })
    }

    /// Reads the pages of backlogs one at a time. The pages of all shards at once would occupy every read connection, and
    /// then keep a worker busy for a long round.
    async fn page<T>(&self, mut read: BoxFuture<'_, T>) -> T {
        let permit = self.page_permit.acquire().await;
        if let Ok(page) = tokio::time::timeout(SLOW_PAGE, &mut read).await {
            return page;
        }
        drop(permit);
        read.await
    }

    async fn log(
        &self,
        worker: usize,
        slot: Slot,
        id: ActorId,
        request: Box<LogRequest>,
    ) -> Option<()> {
        let id = &id;
        let logs = Logs::of_workflow(&*self.store);
        let page = |read| self.retry_while_unavailable(move || logs.read(id, read));
        let rows = match request.with_state {
            true => {
                self.retry_while_unavailable(|| self.store.load(std::slice::from_ref(id))).await?
            }
            false => Ok(Vec::new()),
        };
        let mut log = self.logs.read(&request, page).await?;
        match rows {
            Ok(rows) => log.state = rows.into_iter().find_map(|row| row?.state).map(Box::new),
            Err(why) => log.entries = Err(why),
        }
        self.workers.send(worker, Message::LogRead(slot, log)).await;
        Some(())
    }

    async fn inbox(&self, worker: usize, read: InboxRead) -> Option<()> {
        let InboxRead { place, shard, epoch, after, limit, bytes } = read;
        let rows =
            self.retry_until_done(|| self.page(self.store.inbox(&shard, after, limit))).await?;
        let message = Message::InboxRead { place, epoch, limit, bytes, rows };
        self.workers.send(worker, message).await;
        Some(())
    }

    /// Reads one page of a shard's due outbox rows. The last page includes the next due time.
    async fn outbox(&self, worker: usize, read: OutboxRead) -> Option<()> {
        let OutboxRead { place, shard, number, after, until } = read;
        let rows = self
            .retry_until_done(|| self.page(self.store.outbox(&shard, after, until, OUTBOX_PAGE)))
            .await?;
        let more = is_full_page(OUTBOX_PAGE, rows.iter().map(|row| row.item.len()));
        let next_due = match more {
            true => None,
            false => self.retry_until_done(|| self.store.outbox_bounds(&shard, until)).await?.0,
        };
        let rows = rows.into_iter().map(|row| StoredRow {
            key: row.key,
            sequence: row.sequence,
            due_at: row.due_at,
            item: row.item,
        });
        let page = Page { number, rows: rows.collect(), more, next_due };
        self.workers.send(worker, Message::OutboxRead { place, page }).await;
        Some(())
    }

    async fn count_dead_letters(&self, worker: usize, actor_type: Arc<TypeView>) -> Option<()> {
        let by_shard = self.dead_letters.count(&*self.store, &actor_type).await;
        self.workers.send(worker, Message::DeadLettersCounted(actor_type.id, by_shard)).await;
        Some(())
    }

    /// Reads one page for a broadcast scan. There is at most one such read per shard.
    async fn scan(
        &self,
        worker: usize,
        scanner: u64,
        shard: ShardId,
        read: ScanRead,
    ) -> Option<()> {
        let found = match read {
            ScanRead::Rows(after) => {
                let read_page = || self.store.broadcasts(&shard, after, ROWS_PAGE);
                let rows = self.retry_until_done(read_page).await?;
                let has_more = is_full_page(ROWS_PAGE, rows.iter().map(|row| row.item.len()));
                ScanPage::Rows(rows, has_more)
            }
            ScanRead::Keys(number, after) => {
                let read_page = || self.page(self.store.keys(&shard, &after, KEYS_PAGE));
                ScanPage::Keys(number, self.retry_until_done(read_page).await?)
            }
        };
        self.workers.send(worker, Message::ScanRead(ScanReadResult { scanner, found })).await;
        Some(())
    }

    async fn load(&self, loads: &[(usize, Slot, ActorId)]) -> Option<()> {
        let ids: Vec<ActorId> = loads.iter().map(|(_, _, id)| id.clone()).collect();
        let rows = self.read_each(&ids, |ids| self.store.load(ids)).await?;
        let mut per_worker: Vec<Vec<LoadedRow>> = Vec::new();
        per_worker.resize_with(self.workers.count(), Vec::new);
        for ((worker, slot, _), mut row) in loads.iter().zip(rows) {
            if let Ok(Some(ActorRecord { state: Some(state), .. })) = &mut row {
                state.data =
                    self.budget.hold(MemoryCategory::States, std::mem::take(&mut state.data));
            }
            per_worker[*worker].push((*slot, row));
        }
        for (worker, rows) in per_worker.into_iter().enumerate() {
            if !rows.is_empty() {
                self.workers.send(worker, Message::Loaded(rows)).await;
            }
        }
        Some(())
    }

    async fn look_up(&self, look_ups: LookUps) -> Option<()> {
        let queries = look_ups.queries();
        let packs = self.read_each(&queries, |queries| self.store.spilled(queries)).await?;
        for (worker, results) in look_ups.results(packs) {
            self.workers.send(worker, Message::LookedUp(results)).await;
        }
        Some(())
    }

    /// Reads items in one batch, or individually if the store rejects the batch. Returns one result per item, in order.
    async fn read_each<'a, Q, T, F>(
        &'a self,
        asked: &'a [Q],
        read: impl Fn(&'a [Q]) -> F,
    ) -> Option<Vec<Result<T, String>>>
    where
        F: Future<Output = Result<Vec<T>, Error>>,
    {
        if let Ok(found) = self.retry_while_unavailable(|| read(asked)).await? {
            return Some(found.into_iter().map(Ok).collect());
        }
        let mut results = Vec::with_capacity(asked.len());
        for one in asked.chunks(1) {
            let found = self.retry_while_unavailable(|| read(one)).await?;
            results.push(found.and_then(|found| {
                found.into_iter().next().ok_or_else(|| "the store returned no result".to_owned())
            }));
        }
        Some(results)
    }

    /// Retries a read until it succeeds. Returns `None` if the store has failed permanently.
    async fn retry_until_done<T, F>(&self, mut read: impl FnMut() -> F) -> Option<T>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut pause = RETRY_MS;
        loop {
            match self.retry_while_unavailable(&mut read).await? {
                Ok(value) => return Some(value),
                // An operator has to fix the cause.
                Err(why) => tracing::error!(why, "the store rejected a read; retrying"),
            }
            tokio::time::sleep(Duration::from_millis(pause)).await;
            pause = (pause * 2).min(REJECTED_RETRY_MAX_MS);
        }
    }

    /// Retries a read until the store completes or rejects it. Returns `None` if the store has failed permanently.
    async fn retry_while_unavailable<T, F>(
        &self,
        mut read: impl FnMut() -> F,
    ) -> Option<Result<T, String>>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut attempts = 0;
        let result = loop {
            match read().await {
                Ok(value) => break Ok(value),
                Err(Error::Rejected(why)) => break Err(why),
                Err(error @ (Error::Fatal(_) | Error::Refused(_))) => {
                    tracing::error!(%error, "the state store failed");
                    self.fatal.send_replace(Some(error.to_string()));
                    return None;
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to read from the store; retrying");
                    attempts += 1;
                    if attempts >= OUTAGE_ATTEMPTS {
                        self.failure.store(Some(Arc::new(error.to_string())));
                    }
                }
            }
            tokio::time::sleep(Duration::from_millis(RETRY_MS)).await;
        };
        if attempts >= OUTAGE_ATTEMPTS {
            self.failure.store(None);
        }
        Some(result)
    }
}

impl JobsByKind {
    fn add(&mut self, worker: usize, job: ReadJob) {
        match job {
            ReadJob::Load { slot, id, .. } => self.loads.push((worker, slot, id)),
            ReadJob::LookUp { slot, reloads, id, request_id, created_at, .. } => {
                self.look_ups.add(Search { worker, slot, reloads, id, created_at }, request_id);
            }
            ReadJob::Claim { type_id, number, claims } => {
                self.claims.push((worker, (type_id, number), claims));
            }
            ReadJob::CountDeadLetters(actor_type) => self.dead_letters.push((worker, actor_type)),
            ReadJob::Log(slot, id, request) => self.logs.push((worker, slot, id, request)),
            ReadJob::Inbox(read) => self.inboxes.push((worker, read)),
            ReadJob::Outbox(read) => self.outboxes.push((worker, read)),
            ReadJob::Scan { scanner, shard, read } => {
                self.scans.push((worker, scanner, shard, read));
            }
            ReadJob::RaiseLowWater { claims, to } => self.low_water.push((claims, to)),
        }
    }
}
