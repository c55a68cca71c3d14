//! Commits a batch in one transaction.

use std::collections::{BTreeMap, HashMap};

use callboard_statestore::{
    ActorCommit, BroadcastChange, CommitBatch, CommitResult, Error, HistoryInsert, InboxInsert,
    OutboxDone, SpillPack, StateBlob,
};
use callboard_types::{ActorId, Millis, Revision, shard::key_hash};

use super::Writer;
use crate::{
    columns::Columns,
    counter::{signed, unsigned},
    ring,
    sqlite::{
        connection::{Parameters, StoreConnection},
        sql::{ACTOR_COLUMNS, BEGIN, Shape, Statements, chunks, padded},
    },
    workflow::dead_letters,
};

/// The maximum number of actor rows per statement. Each row has 13 parameters, and a statement can have 32,766.
const ROWS_MAX: usize = 256;
/// The maximum number of packs per statement. It is low, because every combination of spill table and row count needs
/// its own prepared statement.
const PACKS_MAX: usize = 64;

/// How a transaction ended.
enum Attempt {
    Committed,
    /// A row did not have the expected revision, so nothing was written.
    Mismatch,
}

/// The part of a batch that goes into the transaction.
struct IncludedItems<'a> {
    actors: Vec<&'a ActorCommit>,
    inbox: Vec<&'a InboxInsert>,
    outbox_done: Vec<&'a OutboxDone>,
    broadcasts: Vec<&'a BroadcastChange>,
    /// Packs by table.
    spill: BTreeMap<usize, Vec<(&'a ActorId, &'a SpillPack)>>,
    /// The spill tables whose upper bound rises, with the new bound.
    slots: Vec<(usize, i64)>,
}

impl Writer {
    /// Commits the items that pass the fence and revision checks. Returns a result for every item.
    pub(super) async fn commit(&mut self, batch: CommitBatch) -> Result<Vec<CommitResult>, Error> {
        let mut results = self.fences.check_batch(&batch);
        if self.commit_alone(&batch, &results).await? {
            return Ok(results);
        }
        // Sorting by id writes adjacent B-tree rows together.
        let mut order: Vec<usize> = (0..batch.actors.len()).collect();
        order.sort_unstable_by(|a, b| batch.actors[*a].id.cmp(&batch.actors[*b].id));
        let mut mismatched = false;
        loop {
            let included = self.include(&batch, &order, &results);
            if !results.contains(&CommitResult::Committed) {
                return Ok(results);
            }
            let attempt = self.attempt(&included).await;
            match self.close_attempt(attempt, &included).await? {
                Attempt::Committed => return Ok(results),
                Attempt::Mismatch if mismatched => {
                    return Err(Error::Fatal(
                        "an actor's row was changed from outside this node during a commit".into(),
                    ));
                }
                Attempt::Mismatch => {
                    self.find_mismatches(&batch, &mut results).await?;
                    mismatched = true;
                }
            }
        }
    }

    /// Fast path for the most common batch on a lightly loaded node: one turn of one existing actor. It needs one round
    /// trip to the connection's thread instead of three. Returns false for any other batch, or if the row's revision
    /// does not match.
    async fn commit_alone(
        &mut self,
        batch: &CommitBatch,
        results: &[CommitResult],
    ) -> Result<bool, Error> {
        let ([item], [CommitResult::Committed]) = (&batch.actors[..], results) else {
            return Ok(false);
        };
        if item.previous == Revision::ZERO || !only_updates_actor_row(item) {
            return Ok(false);
        }
        let mut parameters = Parameters::with_capacity(13);
        parameters.number(signed(item.record.revision.0));
        rest_of_row(&mut parameters, item);
        parameters
            .text(&item.id.system)
            .text(&item.id.actor_type)
            .text(&item.id.key)
            .number(signed(item.previous.0))
            .number(signed(self.epoch));
        let text = self.statements.get(Shape::UpdateOne);
        let updated = self.connection.execute(text, parameters).await?;
        self.count(row_bytes(item) as u64);
        Ok(updated == 1)
    }

    fn include<'a>(
        &self,
        batch: &'a CommitBatch,
        order: &[usize],
        results: &[CommitResult],
    ) -> IncludedItems<'a> {
        let committed = |at: usize| results[at] == CommitResult::Committed;
        let actors: Vec<&ActorCommit> =
            order.iter().filter(|at| committed(**at)).map(|at| &batch.actors[*at]).collect();
        // The remaining results are in the same order as the batch's other items.
        let mut rest = (batch.actors.len()..results.len()).map(committed);
        let mut next = || rest.next().unwrap_or(false);
        let inbox = batch.inbox.iter().filter(|_| next()).collect();
        let outbox_done = batch.outbox_done.iter().filter(|_| next()).collect();
        let broadcasts = batch.broadcasts.iter().filter(|_| next()).collect();
        let mut spill: BTreeMap<usize, Vec<_>> = BTreeMap::new();
        let mut ends: BTreeMap<usize, i64> = BTreeMap::new();
        for (item, pack) in
            actors.iter().flat_map(|item| item.spill.iter().map(|pack| (&item.id, pack)))
        {
            let (slot, end) = self.ring.place(pack.until);
            spill.entry(slot).or_default().push((item, pack));
            if end > self.slots[slot] {
                let latest = ends.entry(slot).or_default();
                *latest = end.max(*latest);
            }
        }
        // Raises the bounds before writing, so that readers never miss a committed pack.
        for (slot, end) in &ends {
            self.ring.extend(*slot, *end);
        }
        let slots = ends.into_iter().collect();
        IncludedItems { actors, inbox, outbox_done, broadcasts, spill, slots }
    }

    /// Writes everything inside a transaction and leaves it open. Returns false if a row's revision does not match.
    async fn attempt(&mut self, included: &IncludedItems<'_>) -> Result<bool, Error> {
        if included.actors.is_empty() {
            let rows = self.connection.run_static(BEGIN).await?;
            self.check_writer_epoch(rows.first().map_or(Ok(0), |row| row.number(0))?)?;
        }
        let mut rest = &included.actors[..];
        let mut begin = true;
        for rows in chunks(rest.len(), ROWS_MAX) {
            let (now, later) = rest.split_at(rows);
            if !self.upsert(now, begin).await? {
                return Ok(false);
            }
            (rest, begin) = (later, false);
        }
        self.insert_inbox(&included.inbox).await?;
        self.delete_completed_calls(&included.actors).await?;
        self.write_workflow(&included.actors).await?;
        self.complete_deliveries(&included.outbox_done).await?;
        self.write_dead_letters(&dead_letters(&included.actors, &included.outbox_done)).await?;
        self.apply_broadcast_steps(&included.broadcasts).await?;
        for (slot, packs) in &included.spill {
            self.spill(*slot, packs).await?;
        }
        write_slots(&mut self.connection, &mut self.statements, &included.slots).await?;
        Ok(true)
    }

    async fn close_attempt(
        &mut self,
        attempt: Result<bool, Error>,
        included: &IncludedItems<'_>,
    ) -> Result<Attempt, Error> {
        match attempt {
            Ok(true) => {
                self.end(Ok(())).await?;
                for (slot, end) in &included.slots {
                    self.slots[*slot] = *end;
                }
                let rows: usize = included.actors.iter().map(|item| row_bytes(item)).sum();
                let calls: usize = (included.inbox.iter()).map(|item| item.call.len() + 256).sum();
                // Deletions and broadcast steps touch few pages.
                let others = (included.outbox_done.len() + included.broadcasts.len()) * 256;
                self.count((rows + calls + others) as u64);
                Ok(Attempt::Committed)
            }
            Ok(false) => {
                self.roll_back().await;
                Ok(Attempt::Mismatch)
            }
            Err(error) => {
                self.roll_back().await;
                Err(error)
            }
        }
    }

    /// Upserts rows. Returns false if a stored row is missing or has an unexpected revision.
    async fn upsert(&mut self, items: &[&ActorCommit], begin: bool) -> Result<bool, Error> {
        let mut parameters = Parameters::with_capacity(items.len() * ACTOR_COLUMNS.len());
        for item in items {
            parameters
                .text(&item.id.system)
                .text(&item.id.actor_type)
                .text(&item.id.key)
                .number(i64::from(item.shard))
                .number(signed(item.record.revision.0))
                .number(signed(item.previous.0));
            rest_of_row(&mut parameters, item);
        }
        let rows = items.len();
        let text = self.statements.get(Shape::Upsert { rows, begin });
        let answer = self.connection.rows(text, parameters).await?;
        if begin {
            self.check_writer_epoch(answer.first().map_or(Ok(0), |row| row.number(0))?)?;
        }
        let counts = answer.last().ok_or_else(|| {
            Error::Fatal("the database did not report how many rows were written".into())
        })?;
        let (written, strays) = (counts.number(0)?, counts.number(1)?);
        Ok(written == signed(rows as u64) && strays == 0)
    }

    /// Sets the result to `RevisionMismatch` for each actor whose stored revision is not the expected one.
    async fn find_mismatches(
        &mut self,
        batch: &CommitBatch,
        results: &mut [CommitResult],
    ) -> Result<(), Error> {
        let mut by_type: HashMap<_, Vec<usize>> = HashMap::new();
        for (at, item) in batch.actors.iter().enumerate() {
            if results[at] == CommitResult::Committed {
                let name = (&item.id.system, &item.id.actor_type);
                by_type.entry(name).or_default().push(at);
            }
        }
        for ((system, actor_type), members) in by_type {
            for part in members.chunks(ROWS_MAX) {
                let keys = padded(part.len());
                let mut parameters = Parameters::with_capacity(keys + 2);
                parameters.text(system).text(actor_type);
                for at in 0..keys {
                    let item = &batch.actors[part[at.min(part.len() - 1)]];
                    parameters.text(&item.id.key);
                }
                let text = self.statements.get(Shape::Revisions { keys });
                let mut stored: HashMap<String, u64> = HashMap::new();
                for row in self.connection.rows(text, parameters).await? {
                    stored.insert(row.text(0)?.to_owned(), unsigned(row.number(1)?));
                }
                for at in part {
                    let item = &batch.actors[*at];
                    let stored = Revision(stored.get(&*item.id.key).copied().unwrap_or(0));
                    if stored != item.previous {
                        results[*at] = CommitResult::RevisionMismatch { stored };
                    }
                }
            }
        }
        Ok(())
    }

    async fn insert_inbox(&mut self, inserts: &[&InboxInsert]) -> Result<(), Error> {
        let mut rest = inserts;
        for rows in chunks(inserts.len(), ROWS_MAX) {
            let (now, later) = rest.split_at(rows);
            let mut parameters = Parameters::with_capacity(rows * 6);
            for item in now {
                parameters
                    .text(&item.id.system)
                    .text(&item.id.actor_type)
                    .number(i64::from(item.shard))
                    .number(signed(item.sequence))
                    .text(&item.id.key)
                    .bytes(&item.call);
            }
            let text = self.statements.get(Shape::InsertInbox { rows });
            self.connection.execute(text, parameters).await?;
            rest = later;
        }
        Ok(())
    }

    async fn delete_completed_calls(&mut self, items: &[&ActorCommit]) -> Result<(), Error> {
        let mut by_shard: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for item in items.iter().filter(|item| !item.inbox_done.is_empty()) {
            let shard = (&item.id.system, &item.id.actor_type, item.shard);
            by_shard.entry(shard).or_default().extend(&item.inbox_done);
        }
        for ((system, actor_type, shard), done) in by_shard {
            for part in done.chunks(ROWS_MAX) {
                let sequences = padded(part.len());
                let mut parameters = Parameters::with_capacity(sequences + 3);
                parameters.text(system).text(actor_type).number(i64::from(shard));
                for at in 0..sequences {
                    parameters.number(signed(part[at.min(part.len() - 1)]));
                }
                let text = self.statements.get(Shape::DeleteInbox { sequences });
                self.connection.execute(text, parameters).await?;
            }
        }
        Ok(())
    }

    async fn spill(&mut self, slot: usize, packs: &[(&ActorId, &SpillPack)]) -> Result<(), Error> {
        let mut rest = packs;
        for rows in chunks(packs.len(), PACKS_MAX) {
            let (now, later) = rest.split_at(rows);
            let mut parameters = Parameters::with_capacity(rows * 8);
            for (id, pack) in now {
                parameters
                    .number(key_hash(&id.key).cast_signed())
                    .number(i64::from(ring::is_wide(pack.from, pack.until)))
                    .number(pack.until.0)
                    .number(pack.from.0)
                    .text(&id.system)
                    .text(&id.actor_type)
                    .text(&id.key)
                    .bytes(&pack.data);
            }
            let text = self.statements.get(Shape::InsertPacks { slot, rows });
            self.connection.execute(text, parameters).await?;
            rest = later;
        }
        Ok(())
    }
}

/// Returns true if a commit only updates an actor's row to a new revision, without deleting the actor.
fn only_updates_actor_row(item: &ActorCommit) -> bool {
    item.spill.is_empty()
        && item.inbox_done.is_empty()
        && item.outbox.is_empty()
        && item.dead_letters.is_empty()
        && item.history.is_empty()
        && item.history_cutoff.is_none()
        && !item.record.deleted
        && item.record.revision > item.previous
}

/// Stores the upper bounds of spill tables.
pub(super) async fn write_slots(
    connection: &mut StoreConnection,
    statements: &mut Statements,
    slots: &[(usize, i64)],
) -> Result<(), Error> {
    if slots.is_empty() {
        return Ok(());
    }
    let mut parameters = Parameters::with_capacity(slots.len() * 2);
    for (slot, end) in slots {
        parameters.number(signed(*slot as u64)).number(*end);
    }
    let text = statements.get(Shape::Slots { rows: slots.len() });
    connection.execute(text, parameters).await.map(|_| ())
}

/// Appends the columns that the upsert and the single-row update have in common.
fn rest_of_row(parameters: &mut Parameters, item: &ActorCommit) {
    let record = &item.record;
    let Millis(updated_at) = record.updated_at;
    let Millis(spilled_until) = record.spilled_until;
    parameters.number(updated_at).number(spilled_until);
    match &record.state {
        Some(StateBlob { content_type, type_url, .. }) => {
            parameters.string(content_type.clone()).string(type_url.clone())
        }
        None => parameters.null().string(String::new()),
    };
    parameters.bytes(&record.tags).bytes(&record.outcomes);
    match &record.state {
        Some(state) => parameters.bytes(&state.data),
        None => parameters.null(),
    };
}

/// Estimates how many bytes an actor's commit adds to the log, which stores whole pages.
fn row_bytes(item: &ActorCommit) -> usize {
    let state = item.record.state.as_ref().map_or(0, |state| state.data.len());
    let spill: usize = item.spill.iter().map(|pack| pack.data.len() + 4_096).sum();
    let sent: usize = item.outbox.iter().map(|row| row.item.len() + 256).sum();
    let past = |past: &HistoryInsert| past.state.as_ref().map_or(0, |state| state.data.len());
    let history: usize = item.history.iter().map(|kept| past(kept) + 4_096).sum();
    let dead_letters: usize =
        item.dead_letters.iter().map(|dead_letter| dead_letter.payload.len() + 512).sum();
    state + item.record.outcomes.len() + spill + sent + dead_letters + history + 4_096
}
