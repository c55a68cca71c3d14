//! The writes that are not commits, for all databases. Each runs in a transaction that its caller opens and commits.
//!
//! A deletion skips the rows that another transaction has locked, because waiting for a commit could cause a deadlock.

use bytes::Bytes;
use callboard_migrations::entities::{
    broadcast_done, dead_letter, index_entry, log_entry, log_trim, shard_fence, spill_slot,
    store_meta,
};
use callboard_statestore::{DeadLetterRow, Error};
use callboard_types::{ActorId, Millis, limits::DELIVERED_WINDOW_MS};
use sea_orm::{
    ColumnTrait as _, DbBackend, Iterable as _, Statement, StatementBuilder,
    sea_query::{
        Condition, Expr, Func, LockBehavior, LockType, OnConflict, Query, SelectStatement,
    },
};

use crate::{
    budget::{Budget, DELETE_ROWS_MAX, TRIMS_MAX},
    columns::Row,
    counter::{bits, signed},
    marks::{CLUSTER_ROW, MarkRecord, MarkStep, Marks},
    reads::{Reads, log_by_age},
    rows::{Action, Rows, Write},
    select::{Select, SelectExt as _, follows, from, of_actor},
    transfer::record,
    writes,
};

/// The maximum number of broadcast ids that one transaction deletes. On SQLite, commits wait while it runs.
const EXPIRE_IDS_MAX: usize = 1_000;

/// A connection that runs statements.
pub(crate) trait Executor {
    type Error: From<Error>;

    fn backend(&self) -> DbBackend;
    async fn query(&mut self, statement: &Statement) -> Result<Vec<Row>, Self::Error>;
    async fn write(&mut self, write: &Write<'_>) -> Result<(), Self::Error>;

    async fn select<T>(&mut self, select: Select<T>) -> Result<Vec<T>, Self::Error> {
        Ok(select.decoder.decode(&self.query(&select.statement).await?)?)
    }

    async fn execute(&mut self, statement: impl StatementBuilder) -> Result<(), Self::Error> {
        let statement = self.backend().build(&statement);
        self.query(&statement).await.map(drop)
    }
}

/// An idempotent piece of maintenance.
#[derive(Debug)]
pub(crate) enum Task {
    /// Deletes the fence rows of the given system and type.
    ForgetShards(String, String),
    InsertDeadLetters(Vec<DeadLetterRow>),
    /// Deletes a dead letter. The result is true if it existed.
    DropDeadLetter(String),
    /// Deletes some old log entries of the given system and type. The result is true if more remain.
    ExpireLog(String, String, Millis),
    /// Deletes some log entries that deferred trims hide. The result is true if more may remain.
    ContinueTrims,
    /// Runs a step of the move with this id.
    Move(String, record::Step),
}

impl Task {
    /// Runs the task. The result is false unless the variant documents its meaning.
    pub(crate) async fn run<E: Executor>(&self, db: &mut E) -> Result<bool, E::Error> {
        match self {
            Self::ForgetShards(system, actor_type) => {
                let mut delete = Query::delete().from_table(shard_fence::Entity).take();
                delete.and_where(shard_fence::Column::System.eq(system));
                delete.and_where(shard_fence::Column::Type.eq(actor_type));
                db.execute(delete).await.map(|()| false)
            }
            Self::InsertDeadLetters(rows) => {
                db.write(&writes::dead_letters(&Vec::from_iter(rows))).await.map(|()| false)
            }
            Self::DropDeadLetter(id) => {
                let is_named = || dead_letter::Column::Id.eq(id);
                let mut lock = from(dead_letter::Entity);
                lock.column(dead_letter::Column::Id).and_where(is_named()).lock_exclusive();
                let rows = db.select(Select::new(db.backend(), &lock, |_| Ok(()))).await?;
                let delete =
                    Query::delete().from_table(dead_letter::Entity).and_where(is_named()).take();
                db.execute(delete).await.map(|()| !rows.is_empty())
            }
            Self::ExpireLog(system, actor_type, before) => {
                expire_log(db, system, actor_type, *before).await
            }
            Self::ContinueTrims => continue_trims(db).await,
            Self::Move(id, step) => step.run(db, id).await,
        }
    }
}

pub(crate) fn skip_locked(query: &mut SelectStatement) -> &SelectStatement {
    query.lock_with_behavior(LockType::Update, LockBehavior::SkipLocked)
}

async fn expire_log<E: Executor>(
    db: &mut E,
    system: &str,
    actor_type: &str,
    before: Millis,
) -> Result<bool, E::Error> {
    use log_entry::Column::{AppendedAt, DataBytes, Key, Position, System, Type};
    let mut budget = Budget::deletion();
    let mut oldest = log_by_age(system, actor_type);
    oldest.columns([System, Type, Key, Position, DataBytes]).and_where(AppendedAt.lt(before.0));
    oldest.first(budget.limit(), &[AppendedAt, Position]);
    let oldest = Select::new(db.backend(), skip_locked(&mut oldest), |row| {
        Ok((row.number(4)?, (row.actor_id(0)?, row.number(3)?)))
    });
    let mut expired = budget.take(db.select(oldest).await?);
    expired.sort_unstable();
    let runs = expired.chunk_by(|a, b| a.0 == b.0 && a.1 + 1 == b.1);
    let ranges = Vec::from_iter(runs.map(|run| (&run[0].0, run[0].1, run[run.len() - 1].1 + 1)));
    db.write(&writes::trim_log(&ranges)).await?;
    Ok(budget.is_exceeded)
}

/// Deletes the log entries that deferred trims hide, within one deletion budget. Returns true if more may remain.
async fn continue_trims<E: Executor>(db: &mut E) -> Result<bool, E::Error> {
    use log_entry::Column::{DataBytes, Position};
    use log_trim::Column::{EndPosition, Key, StartPosition, System, Type};
    let mut budget = Budget::deletion();
    let mut deferred = from(log_trim::Entity);
    deferred.columns(log_trim::Column::iter()).first(TRIMS_MAX, &[System, Type, Key, EndPosition]);
    let deferred = Select::new(db.backend(), skip_locked(&mut deferred), |row| {
        Ok((row.actor_id(0)?, row.number(3)?, row.number(4)?))
    });
    let trims: Vec<(ActorId, i64, i64)> = db.select(deferred).await?;
    for &(ref id, start, end) in &trims {
        let mut sizes = of_actor(log_entry::Entity, id);
        sizes.columns([DataBytes, Position]).by_index("PRIMARY").first(budget.limit(), &[Position]);
        sizes.and_where(Position.gte(start)).and_where(Position.lt(end));
        let sizes = Select::new(db.backend(), &sizes, |row| Ok((row.number(0)?, row.number(1)?)));
        let next = budget.take(db.select(sizes).await?).last().map_or(start, |last| last + 1);
        if next > start {
            db.write(&writes::trim_log(&[(id, start, next)])).await?;
        }
        let trim = Condition::all()
            .add(System.eq(&*id.system))
            .add(Type.eq(&*id.actor_type))
            .add(Key.eq(&*id.key))
            .add(EndPosition.eq(end));
        if budget.is_exceeded {
            let mut advance = Query::update().table(log_trim::Entity).take();
            advance.value(StartPosition, next).cond_where(trim);
            return db.execute(advance).await.map(|()| true);
        }
        let finish = Query::delete().from_table(log_trim::Entity).cond_where(trim).take();
        db.execute(finish).await?;
    }
    Ok(trims.len() == TRIMS_MAX)
}

/// The value and the key of an index entry.
pub(crate) type IndexPosition = (Bytes, String);

/// Deletes the first entries of an index that follow a position. Returns the last of them if more may remain.
pub(crate) async fn drop_index_part<E: Executor>(
    db: &mut E,
    index: u64,
    after: Option<IndexPosition>,
) -> Result<Option<IndexPosition>, E::Error> {
    use index_entry::Column::{IndexId, Key, Value};
    let mut next = from(index_entry::Entity);
    next.columns([Value, Key]).by_index("PRIMARY").and_where(IndexId.eq(bits(index)));
    if let Some((value, key)) = after {
        next.and_where(follows(db.backend(), [Value, Key], [value.to_vec().into(), key.into()]));
    }
    next.first(DELETE_ROWS_MAX, &[Value, Key]);
    let next = Select::new(db.backend(), skip_locked(&mut next), |row| {
        Ok((row.bytes(0)?, row.text(1)?.to_owned()))
    });
    let entries = db.select(next).await?;
    let rows = Vec::from_iter(entries.iter().map(|(value, key)| (bits(index), &**value, &**key)));
    db.write(&writes::index_entries(Action::Delete, &rows)).await?;
    Ok(entries.into_iter().nth(DELETE_ROWS_MAX - 1))
}

/// Deletes some ids of broadcasts that can no longer be delivered again. Returns true if more may remain.
pub(crate) async fn expire_broadcast_ids<E: Executor>(
    db: &mut E,
    low_water: Millis,
) -> Result<bool, E::Error> {
    use broadcast_done::Column::{CameAt, Id, Shard, System, Type};
    let mut oldest = from(broadcast_done::Entity);
    oldest.columns([System, Type, Shard, Id]).by_index("broadcast_done_age");
    oldest.and_where(CameAt.lt(low_water.0.saturating_sub(DELIVERED_WINDOW_MS)));
    oldest.first(EXPIRE_IDS_MAX, &[CameAt]);
    let oldest = Select::new(db.backend(), skip_locked(&mut oldest), |row| {
        Ok((
            row.text(0)?.to_owned(),
            row.text(1)?.to_owned(),
            row.number(2)?,
            row.text(3)?.to_owned(),
        ))
    });
    let ids = db.select(oldest).await?;
    let delete = Rows::of(broadcast_done::Entity, &Vec::from_iter(&ids))
        .equal(System, |(system, ..)| &**system)
        .equal(Type, |(_, actor_type, ..)| &**actor_type)
        .equal(Shard, |(.., shard, _)| *shard)
        .equal(Id, |(.., id)| &**id)
        .write(Action::Delete);
    db.write(&delete).await?;
    Ok(ids.len() == EXPIRE_IDS_MAX)
}

/// Builds the statement that raises a spill table's upper bound to at least `end`.
pub(crate) fn extend_slot(backend: DbBackend, slot: usize, end: i64) -> Statement {
    use spill_slot::Column::{HoldsUntil, Slot};
    let higher = Func::greatest([HoldsUntil.into_expr(), Expr::val(end)]);
    let mut insert =
        Query::insert().into_table(spill_slot::Entity).columns([Slot, HoldsUntil]).take();
    insert.values_panic([signed(slot as u64).into(), end.into()]);
    backend.build(insert.on_conflict(OnConflict::column(Slot).value(HoldsUntil, higher).to_owned()))
}

/// Records that a spill table is empty.
pub(crate) async fn clear_slot<E: Executor>(db: &mut E, slot: usize) -> Result<(), E::Error> {
    use spill_slot::Column::{HoldsUntil, Slot};
    let mut update = Query::update().table(spill_slot::Entity).take();
    update.value(HoldsUntil, 0_i64).and_where(Slot.eq(signed(slot as u64)));
    db.execute(update).await?;
    metrics::counter!(crate::metric_names::SPILL_TABLES_EMPTIED_TOTAL).increment(1);
    Ok(())
}

/// Reads the cluster's rows of `store_meta`, and the mark in the row with this name.
pub(crate) async fn read_mark<E: Executor>(db: &mut E, row: &str) -> Result<MarkRecord, E::Error> {
    Ok(MarkRecord::decode(db.select(MarkRecord::select(db.backend(), row)).await?)?)
}

/// Runs a step on the marks. `known` is the node's mark from before the transaction began.
pub(crate) async fn mark<E: Executor>(
    db: &mut E,
    marks: &Marks,
    step: &MarkStep,
    known: u64,
) -> Result<MarkRecord, E::Error> {
    let mut record = read_mark(db, &marks.row_for(step)).await?;
    for (name, value) in marks.apply(step, known, &mut record) {
        set_meta(db, &name, &value).await?;
    }
    Ok(record)
}

/// Records a cluster id, unless one is recorded already. Returns the recorded one.
pub(crate) async fn record_cluster<E: Executor>(db: &mut E, id: &str) -> Result<String, E::Error> {
    let mut keep = OnConflict::column(store_meta::Column::Name);
    keep.do_nothing_on([store_meta::Column::Name]);
    insert_meta(db, CLUSTER_ROW, id, keep).await?;
    let stored = db.select(Reads(db.backend()).meta(&[CLUSTER_ROW])).await?.pop();
    let lost = "the cluster id was not stored; check the database's triggers and row-level policies on store_meta";
    Ok(stored.ok_or_else(|| Error::Fatal(lost.into()))?.1)
}

pub(crate) async fn set_meta<E: Executor>(
    db: &mut E,
    name: &str,
    value: &str,
) -> Result<(), E::Error> {
    let mut replace = OnConflict::column(store_meta::Column::Name);
    replace.update_column(store_meta::Column::Value);
    insert_meta(db, name, value, replace).await
}

async fn insert_meta<E: Executor>(
    db: &mut E,
    name: &str,
    value: &str,
    on_conflict: OnConflict,
) -> Result<(), E::Error> {
    let mut insert = Query::insert().into_table(store_meta::Entity).take();
    insert.columns(store_meta::Column::iter()).values_panic([name.into(), value.into()]);
    insert.on_conflict(on_conflict);
    db.execute(insert).await
}
