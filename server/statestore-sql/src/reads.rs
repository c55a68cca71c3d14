//! The queries that list and count rows. sea-orm builds them from the entities, for all databases.

use std::sync::Arc;

use bytes::Bytes;
use callboard_migrations::Engine;
use callboard_migrations::entities::{
    actors, broadcast, dead_letter, history, inbox, log_entry, outbox, shard_fence, spill_slot,
    store_meta,
};
use callboard_statestore::{
    ActorSummary, BroadcastRow, DeadLetterRow, Error, HistoryAt, HistoryRow, InboxEntry, InboxRow,
    OutboxRow,
};
use callboard_types::{ActorId, Epoch, Millis, NodeId, Revision, ShardId};
use sea_orm::{
    ColumnTrait as _, DbBackend, Iterable as _,
    sea_query::{Asterisk, Expr, ExprTrait as _, Func, Order, Query, SelectStatement},
};

use crate::{
    columns::Columns,
    counter::{id, signed, unsigned},
    fences::Fence,
    select::{
        Select, SelectExt as _, follows, from, literal, of_actor, of_shard, of_type, page, size,
    },
};

/// Builds the queries for one kind of database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reads(pub(crate) DbBackend);

impl Reads {
    /// Lists the actors of a type in key order, from the first key that can have the prefix and follows `after`.
    pub(crate) fn actors(
        self,
        (system, actor_type): (&str, &str),
        prefix: &str,
        after: &str,
        limit: usize,
    ) -> Select<ActorSummary> {
        use actors::Column::{Key, Outcomes, State, UpdatedAt};
        let mut query = of_type(actors::Entity, system, actor_type);
        query.columns([Key, actors::Column::Revision, UpdatedAt]).expr(size(self.0, State));
        query.expr(Func::cust("octet_length").arg(Expr::col(Outcomes)));
        query.and_where(if after >= prefix { Key.gt(after) } else { Key.gte(prefix) });
        query.and_where(is_not_deleted()).first(limit, &[Key]);
        let template =
            ActorId { system: system.into(), actor_type: actor_type.into(), key: "".into() };
        Select::new(self.0, &query, move |row| {
            Ok(ActorSummary {
                id: ActorId { key: row.text(0)?.into(), ..template.clone() },
                revision: Revision(row.counter(1)?),
                updated_at: Millis(row.number(2)?),
                state_bytes: row.nullable_number(3)?.map_or(0, unsigned),
                outcomes_bytes: row.counter(4)?,
            })
        })
    }

    pub(crate) fn keys(self, shard: &ShardId, after: &str, limit: usize) -> Select<String> {
        use actors::Column::{Key, Shard, System, Type};
        let mut query = of_shard(actors::Entity, shard);
        query.column(Key).and_where(Key.gt(after)).and_where(is_not_deleted());
        // With all columns in the order, only the shard's index can provide it.
        query.first(limit, &[System, Type, Shard, Key]);
        Select::new(self.0, &query, |row| Ok(row.text(0)?.to_owned()))
    }

    pub(crate) fn count_actors(self, system: &str, actor_type: &str) -> Select<u64> {
        let mut query = of_type(actors::Entity, system, actor_type);
        query.expr(Expr::col(Asterisk).count()).and_where(is_not_deleted());
        Select::new(self.0, &query, |row| row.counter(0))
    }

    pub(crate) fn log_bytes(self, system: &str, actor_type: &str) -> Select<u64> {
        let integer = if self.0 == DbBackend::MySql { "SIGNED" } else { "bigint" };
        let mut query = log_by_age(system, actor_type);
        query.expr(Func::cast_as(log_entry::Column::DataBytes.sum(), integer));
        Select::new(self.0, &query, |row| Ok(row.nullable_number(0)?.map_or(0, unsigned)))
    }

    pub(crate) fn inbox(self, shard: &ShardId, after: u64, limit: usize) -> Select<InboxRow> {
        self.calls(shard, inbox::Column::Sequence.gt(signed(after)), limit)
    }

    pub(crate) fn inbox_row(self, shard: &ShardId, sequence: u64) -> Select<InboxRow> {
        self.calls(shard, inbox::Column::Sequence.eq(signed(sequence)), 1)
    }

    fn calls(self, shard: &ShardId, sequences: Expr, limit: usize) -> Select<InboxRow> {
        let query = accepted_calls(shard, sequences, limit).column(inbox::Column::Call).take();
        let shard = shard.clone();
        Select::new(self.0, &query, move |row| {
            let id = ActorId {
                system: Arc::clone(&shard.system),
                actor_type: Arc::clone(&shard.actor_type),
                key: row.text(1)?.into(),
            };
            Ok(InboxRow { id, sequence: row.counter(0)?, call: row.bytes(2)? })
        })
    }

    pub(crate) fn inbox_index(
        self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Select<InboxEntry> {
        let mut query = accepted_calls(shard, inbox::Column::Sequence.gt(signed(after)), limit);
        Select::new(self.0, query.expr(size(self.0, inbox::Column::Call)), |row| {
            let key = row.text(1)?.to_owned();
            Ok(InboxEntry { sequence: row.counter(0)?, key, bytes: row.counter(2)? })
        })
    }

    /// Returns true if the outbox rows that are due immediately are missing from the index `outbox_due`.
    pub(crate) fn has_partial_indexes(self) -> bool {
        self.0 != DbBackend::MySql
    }

    /// Reads the outbox rows that are due immediately, by the primary key.
    pub(crate) fn immediate(self, shard: &ShardId, after: u64, limit: usize) -> Select<OutboxRow> {
        use outbox::Column::{DueAt, Sequence};
        let mut query = of_shard(outbox::Entity, shard);
        query.and_where(DueAt.lte(0_i64)).and_where(Sequence.gt(signed(after)));
        self.deliveries(query, &[Sequence], limit)
    }

    /// Reads the due rows that the index `outbox_due` contains.
    pub(crate) fn due(
        self,
        shard: &ShardId,
        (due_at, sequence): (Millis, u64),
        until: Millis,
        limit: usize,
    ) -> Select<OutboxRow> {
        use outbox::Column::{DueAt, Sequence};
        let mut query = of_shard(outbox::Entity, shard);
        query.by_index("outbox_due").and_where(follows(
            self.0,
            [DueAt, Sequence],
            [due_at.0.into(), signed(sequence).into()],
        ));
        query.and_where_option(self.has_partial_indexes().then(is_delayed));
        query.and_where(DueAt.lte(until.0));
        self.deliveries(query, &[DueAt, Sequence], limit)
    }

    pub(crate) fn outbox_of(self, shard: &ShardId, key: &str, limit: usize) -> Select<OutboxRow> {
        use outbox::Column::{DueAt, Key, Sequence};
        let query =
            of_shard(outbox::Entity, shard).by_index("PRIMARY").and_where(Key.eq(key)).take();
        self.deliveries(query, &[DueAt, Sequence], limit)
    }

    pub(crate) fn outbox_row(self, shard: &ShardId, sequence: u64) -> Select<OutboxRow> {
        use outbox::Column::Sequence;
        let query = of_shard(outbox::Entity, shard).and_where(Sequence.eq(signed(sequence))).take();
        self.deliveries(query, &[Sequence], 1)
    }

    fn deliveries(
        self,
        rows: SelectStatement,
        order: &[outbox::Column],
        limit: usize,
    ) -> Select<OutboxRow> {
        use outbox::Column::{DueAt, Item, Key, Sequence};
        let query = page(self.0, outbox::Entity, rows, &[Key, Sequence, DueAt, Item], order, limit);
        Select::new(self.0, &query, |row| {
            Ok(OutboxRow {
                key: row.text(0)?.to_owned(),
                sequence: row.counter(1)?,
                due_at: Millis(row.number(2)?),
                item: row.bytes(3)?,
            })
        })
    }

    /// Reads the next due time of a delayed outbox row, and the highest sequence number.
    pub(crate) fn outbox_bounds(
        self,
        shard: &ShardId,
        after: Millis,
    ) -> Select<(Option<Millis>, u64)> {
        use outbox::Column::{DueAt, Sequence};
        let mut due = of_shard(outbox::Entity, shard);
        due.column(DueAt).and_where(DueAt.gt(after.0)).and_where(is_delayed()).first(1, &[DueAt]);
        let mut highest = of_shard(outbox::Entity, shard);
        highest.column(Sequence).order_by(Sequence, Order::Desc).limit(1);
        Select::new(self.0, Query::select().exprs([due, highest]), |row| {
            Ok((row.nullable_number(0)?.map(Millis), row.nullable_number(1)?.map_or(0, unsigned)))
        })
    }

    /// Sorts without an index, because a shard has few pending messages.
    pub(crate) fn broadcasts(
        self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Select<BroadcastRow> {
        use broadcast::Column::{Cursor, Id, Item, Sequence};
        let rows = of_shard(broadcast::Entity, shard).and_where(Sequence.gt(signed(after))).take();
        let columns = [Id, Sequence, Cursor, Item];
        let query = page(self.0, broadcast::Entity, rows, &columns, &[Sequence, Id], limit);
        Select::new(self.0, &query, |row| {
            Ok(BroadcastRow {
                id: row.text(0)?.to_owned(),
                sequence: row.counter(1)?,
                cursor: row.text(2)?.to_owned(),
                item: row.bytes(3)?,
            })
        })
    }

    pub(crate) fn history(self, id: &ActorId, at: HistoryAt, limit: usize) -> Select<HistoryRow> {
        use history::Column::{ContentType, Revision as Number, SettledAt, State, Tags, TypeUrl};
        let mut query = of_actor(history::Entity, id);
        query.columns([Number, SettledAt]).expr(size(self.0, State));
        match at {
            HistoryAt::Below(revision) => query.and_where(Number.lt(signed(revision.0))),
            HistoryAt::Revision(revision) => query.and_where(Number.eq(signed(revision.0))),
            HistoryAt::Time(time) => {
                query.and_where(SettledAt.lte(time.0)).order_by(SettledAt, Order::Desc)
            }
        };
        query.order_by(Number, Order::Desc).limit(limit as u64);
        let has_state = !matches!(at, HistoryAt::Below(_));
        if has_state {
            query.columns([ContentType, TypeUrl, State, Tags]).limit(limit.min(1) as u64);
        }
        Select::new(self.0, &query, move |row| {
            Ok(HistoryRow {
                revision: Revision(row.counter(0)?),
                at: Millis(row.number(1)?),
                state_bytes: row.nullable_number(2)?.map_or(0, unsigned),
                state: if has_state { row.state([3, 4, 5])? } else { None },
                tags: if has_state { row.bytes(6)? } else { Bytes::new() },
            })
        })
    }

    /// Reads the dead letters of a type, or of a whole system if `source_type` is empty.
    pub(crate) fn dead_letters(
        self,
        (system, source_type): (&str, &str),
        after: &str,
        limit: usize,
    ) -> Select<DeadLetterRow> {
        use dead_letter::Column::{Id, System, Type};
        let mut rows = from(dead_letter::Entity);
        rows.and_where(System.eq(system)).and_where(Id.gt(after));
        match source_type {
            "" => rows.by_index("dead_letter_system"),
            _ => rows.by_index("dead_letter_type").and_where(Type.eq(source_type)),
        };
        let columns = Vec::from_iter(dead_letter::Column::iter());
        let query = page(self.0, dead_letter::Entity, rows, &columns, &[Id], limit);
        Select::new(self.0, &query, decode_dead_letter)
    }

    pub(crate) fn dead_letter(self, id: &str) -> Select<DeadLetterRow> {
        let mut query = from(dead_letter::Entity);
        query.columns(dead_letter::Column::iter()).and_where(dead_letter::Column::Id.eq(id));
        Select::new(self.0, &query, decode_dead_letter)
    }

    pub(crate) fn fences(self) -> Select<(ShardId, Fence)> {
        use shard_fence::Column::{Shard, System, Type};
        let mut query = from(shard_fence::Entity);
        Select::new(self.0, query.column(Shard).columns(FENCE).columns([System, Type]), |row| {
            let shard = ShardId {
                system: row.text(4)?.into(),
                actor_type: row.text(5)?.into(),
                number: u32::try_from(row.number(0)?).unwrap_or(u32::MAX),
            };
            Ok((shard, decode_fence(row)?))
        })
    }

    /// Reads the number and the upper bound of each spill table that is not empty.
    pub(crate) fn slots(self) -> Select<(usize, i64)> {
        Select::new(self.0, &filled_slots(), |row| Ok((row.position(0)?, row.number(1)?)))
    }

    /// Reads the names and values of some rows of `store_meta`.
    pub(crate) fn meta(self, names: &[&str]) -> Select<(String, String)> {
        use store_meta::Column::{Name, Value};
        let mut query = from(store_meta::Entity);
        query.columns([Name, Value]).and_where(Name.is_in(names.iter().copied()));
        Select::new(self.0, &query, |row| Ok((row.text(0)?.to_owned(), row.text(1)?.to_owned())))
    }

    /// Asks whether [`size`](Self::size) works, unless it always does. Most releases of CockroachDB have no
    /// `pg_database_size`, and in YugabyteDB it returns NULL.
    pub(crate) fn reports_size(self) -> Option<Select<bool>> {
        (self.0 == DbBackend::Postgres).then(|| {
            Select::new(self.0, Query::select().expr(Expr::cust("version()")), |row| {
                Ok(!Engine::from_postgres_version(row.text(0)?).is_distributed())
            })
        })
    }

    /// Reads the size of the database in bytes.
    pub(crate) fn size(self) -> Select<u64> {
        let size = match self.0 {
            DbBackend::Sqlite => {
                "(SELECT page_count * page_size FROM pragma_page_count, pragma_page_size)"
            }
            DbBackend::MySql => {
                "(SELECT CAST(COALESCE(SUM(data_length + index_length), 0) AS SIGNED) FROM information_schema.tables \
                 WHERE table_schema = DATABASE())"
            }
            // Querying the sizes of individual tables would wait for their locks.
            _ => "pg_database_size(current_database())",
        };
        Select::new(self.0, Query::select().expr(Expr::cust(size)), |row| row.counter(0))
    }
}

fn is_not_deleted() -> Expr {
    Expr::col(actors::Column::Deleted).ne(Expr::col(actors::Column::Revision).add(literal(1)))
}

/// Returns the condition of the partial index `outbox_due`. It must follow any other lower bound on `due_at`, because SQLite
/// starts its index range at the first one.
fn is_delayed() -> Expr {
    Expr::col(outbox::Column::DueAt).gt(literal(0))
}

fn accepted_calls(shard: &ShardId, sequences: Expr, limit: usize) -> SelectStatement {
    use inbox::Column::{Key, Sequence};
    let mut query = of_shard(inbox::Entity, shard);
    query.columns([Sequence, Key]).and_where(sequences).first(limit, &[Sequence]).take()
}

/// Starts a query of a type's log entries that uses the index `log_entry_age`, which is partial.
pub(crate) fn log_by_age(system: &str, actor_type: &str) -> SelectStatement {
    let mut query = of_type(log_entry::Entity, system, actor_type);
    query.and_where(Expr::col(log_entry::Column::DataBytes).gte(literal(0)));
    query.by_index("log_entry_age").take()
}

pub(crate) fn filled_slots() -> SelectStatement {
    use spill_slot::Column::{HoldsUntil, Slot};
    from(spill_slot::Entity).columns([Slot, HoldsUntil]).and_where(HoldsUntil.gt(0_i64)).take()
}

fn decode_dead_letter(row: &dyn Columns) -> Result<DeadLetterRow, Error> {
    Ok(DeadLetterRow {
        id: row.text(0)?.to_owned(),
        source: row.actor_id(1)?,
        died_at: Millis(row.number(4)?),
        payload: row.bytes(5)?,
    })
}

/// The columns that [`decode_fence`] decodes, from index 1.
pub(crate) const FENCE: [shard_fence::Column; 3] =
    [shard_fence::Column::Epoch, shard_fence::Column::Node, shard_fence::Column::LowWater];

pub(crate) fn decode_fence(row: &dyn Columns) -> Result<Fence, Error> {
    Ok(Fence {
        epoch: Epoch(row.counter(1)?),
        node: NodeId(id(row.number(2)?)),
        low_water: Millis(row.number(3)?),
    })
}
