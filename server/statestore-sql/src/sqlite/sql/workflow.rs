//! Statements that write and read the outbox, broadcasts, history and dead letters.
//!
//! A statement selects several rows with one condition on the full key of each, as in
//! `(a = ? AND b = ?) OR (a = ? AND b = ?)`. Each row then costs one index lookup.

use callboard_migrations::tables::{Actors, Broadcast, BroadcastDone, DeadLetter, History, Outbox};
use callboard_types::limits;
use sea_orm::sea_query::{
    Condition, Expr, ExprTrait, Func, IntoIden, OnConflict, Order, Query, SelectStatement,
};

use super::{bound, insert, text};

/// Parameters of an outbox row.
const OUTBOX: [Outbox; 7] = [
    Outbox::System,
    Outbox::Type,
    Outbox::Shard,
    Outbox::Sequence,
    Outbox::DueAt,
    Outbox::Key,
    Outbox::Item,
];
/// The columns that are read from an outbox row.
const DELIVERY: [Outbox; 4] = [Outbox::Key, Outbox::Sequence, Outbox::DueAt, Outbox::Item];
/// Parameters of a dead letter.
const DEAD_LETTER: [DeadLetter; 6] = [
    DeadLetter::Id,
    DeadLetter::System,
    DeadLetter::Type,
    DeadLetter::Key,
    DeadLetter::DiedAt,
    DeadLetter::Letter,
];
/// Parameters of a past state.
const PAST: [History; 9] = [
    History::System,
    History::Type,
    History::Key,
    History::Revision,
    History::SettledAt,
    History::ContentType,
    History::TypeUrl,
    History::Tags,
    History::State,
];
/// The key columns of a broadcast message.
const MESSAGE: [Broadcast; 4] =
    [Broadcast::System, Broadcast::Type, Broadcast::Shard, Broadcast::Id];

/// A statement and its number of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// Marks actor rows as deleted, or clears that mark.
    Tombstones { rows: usize, deleted: bool },
    /// Inserts outbox rows.
    InsertOutbox { rows: usize },
    /// Removes outbox rows.
    DeleteOutbox { rows: usize },
    /// Inserts dead letters, skipping existing ids.
    InsertDeadLetters { rows: usize },
    /// Inserts broadcast messages, skipping any that exist or are done.
    RecordBroadcast { rows: usize },
    /// Updates a message's delivery cursor.
    AdvanceBroadcast,
    /// Records the ids of messages as done.
    FinishBroadcast { rows: usize },
    /// Removes messages.
    DeleteBroadcast { rows: usize },
    /// Inserts past states.
    InsertHistory { rows: usize },
    /// Removes past states below a revision.
    PruneHistoryByRevision { rows: usize },
    /// Removes past states older than a time.
    PruneHistoryByTime { rows: usize },
    /// Reads a shard's outbox rows that are due immediately.
    Immediate,
    /// Reads a shard's delayed outbox rows that are due.
    Delayed,
    /// Reads one actor's outbox rows. Parameters: system, type, shard, key, limit.
    OfActor,
    /// Reads an outbox's next due time and highest sequence number.
    OutboxBounds,
    /// Reads a shard's pending messages.
    Broadcasts,
    /// Lists the keys of a shard's actors, skipping deleted ones.
    Keys,
    /// Lists the history entries below a revision, without their states.
    PastBelow,
    /// Reads the past state at a revision.
    PastRevision,
    /// Reads the newest past state at or before a time.
    PastTime,
    /// Reads the dead letters of a system, or of one of its types.
    DeadLetters { of_type: bool },
    /// Reads one dead letter.
    DeadLetter,
    /// Removes a dead letter.
    DropDeadLetter,
    /// Counts expired message ids, up to a limit.
    CountExpiredIds,
    /// Deletes expired message ids, up to a limit.
    ExpireBroadcastIds,
}

pub(super) fn build(flow: Flow) -> String {
    match flow {
        Flow::Tombstones { rows, deleted } => tombstones(rows, deleted),
        Flow::InsertOutbox { rows } => text(&insert(Outbox::Table, OUTBOX, rows)),
        Flow::DeleteOutbox { rows } => {
            let key = [Outbox::System, Outbox::Type, Outbox::Shard, Outbox::Sequence];
            delete(Outbox::Table, any_of(key, rows))
        }
        Flow::InsertDeadLetters { rows } => {
            let known = OnConflict::column(DeadLetter::Id).do_nothing().to_owned();
            text(insert(DeadLetter::Table, DEAD_LETTER, rows).on_conflict(known))
        }
        Flow::RecordBroadcast { rows } => record(rows),
        Flow::AdvanceBroadcast => advance(),
        Flow::FinishBroadcast { rows } => finish(rows),
        Flow::DeleteBroadcast { rows } => delete(Broadcast::Table, any_of(MESSAGE, rows)),
        Flow::InsertHistory { rows } => {
            let key = [History::System, History::Type, History::Key, History::Revision];
            let known = OnConflict::columns(key).do_nothing().to_owned();
            text(insert(History::Table, PAST, rows).on_conflict(known))
        }
        Flow::PruneHistoryByRevision { rows } => prune_history(History::Revision, rows),
        Flow::PruneHistoryByTime { rows } => prune_history(History::SettledAt, rows),
        Flow::Immediate => immediate(),
        Flow::Delayed => delayed(),
        Flow::OfActor => of_actor(),
        Flow::OutboxBounds => outbox_bounds(),
        Flow::Broadcasts => broadcasts(),
        Flow::Keys => keys(),
        Flow::PastBelow => {
            let below = Expr::col(History::Revision).lt(bound());
            let lines = past().and_where(below).order_by(History::Revision, Order::Desc).take();
            text(&limited(lines))
        }
        Flow::PastRevision => {
            let revision = Expr::col(History::Revision).eq(bound());
            text(&limited(past_states().and_where(revision).take()))
        }
        Flow::PastTime => {
            let until = Expr::col(History::SettledAt).lte(bound());
            let mut newest = past_states().and_where(until).take();
            newest.order_by(History::SettledAt, Order::Desc);
            text(&limited(newest.order_by(History::Revision, Order::Desc).take()))
        }
        Flow::DeadLetters { of_type } => dead_letters(of_type),
        Flow::DeadLetter => {
            let id = Expr::col(DeadLetter::Id).eq(bound());
            text(&Query::select().columns(DEAD_LETTER).from(DeadLetter::Table).and_where(id).take())
        }
        Flow::DropDeadLetter => {
            let id = Condition::all().add(Expr::col(DeadLetter::Id).eq(bound()));
            delete(DeadLetter::Table, id)
        }
        // SQLite's DELETE has no LIMIT, so a subquery selects the rows by rowid.
        Flow::CountExpiredIds => format!("SELECT count(*) FROM ({})", old()),
        Flow::ExpireBroadcastIds => {
            format!("DELETE FROM \"broadcast_done\" WHERE \"rowid\" IN ({})", old())
        }
    }
}

/// Builds a condition that matches any of `rows` keys.
fn any_of<C: IntoIden + Copy, const N: usize>(key: [C; N], rows: usize) -> Condition {
    let one = || {
        let equal = key.iter().map(|column| Expr::col(*column).eq(bound()));
        equal.fold(Condition::all(), Condition::add)
    };
    (0..rows).map(|_| one()).fold(Condition::any(), Condition::add)
}

fn delete(table: impl IntoIden, rows: Condition) -> String {
    text(&Query::delete().from_table(table.into_iden()).cond_where(rows).take())
}

/// Builds a query for one page. The page ends at the row limit (the last parameter), or with the row that reaches
/// [`limits::PAGE_BYTES`]. Sizes are computed without reading the blobs.
fn page<C: IntoIden + Copy>(rows: &SelectStatement, item: C, order: &[C]) -> String {
    let mut sizes = rows.clone();
    sizes.clear_selects().columns(order.iter().copied());
    sizes.expr_as(Func::cust("octet_length").arg(Expr::col(item)), "size");
    let order: Vec<String> =
        order.iter().map(|column| format!("\"{}\"", column.into_iden())).collect();
    format!(
        "{} LIMIT (SELECT COUNT(*) FROM (SELECT SUM(\"size\") OVER (ORDER BY {}) - \"size\" AS \"before\" FROM ({})) \
         WHERE \"before\" < {})",
        text(rows),
        order.join(", "),
        numbered(&text(&limited(sizes))),
        limits::PAGE_BYTES,
    )
}

/// Numbers the placeholders (`?1`, `?2`, ...), so that a subquery reuses the parameters of the outer query.
fn numbered(text: &str) -> String {
    let mut parts = text.split('?');
    let first = parts.next().unwrap_or_default().to_owned();
    parts.zip(1..).fold(first, |text, (part, number)| format!("{text}?{number}{part}"))
}

/// Adds a LIMIT, as the last parameter.
fn limited(mut select: SelectStatement) -> SelectStatement {
    select.limit(1).take()
}

/// Parameters of each row: system, type, key.
fn tombstones(rows: usize, deleted: bool) -> String {
    let value = if deleted { "\"revision\" + 1" } else { "0" };
    let update = Query::update()
        .table(Actors::Table)
        .value(Actors::Deleted, Expr::cust(value))
        // Removing a state can leave pages nearly empty, and SQLite merges such pages only when a row is deleted.
        // Assigning the rowid to itself makes SQLite delete and reinsert the row.
        .value("rowid", Expr::cust("rowid"))
        .cond_where(any_of([Actors::System, Actors::Type, Actors::Key], rows))
        .take();
    text(&update)
}

/// Parameters of each row: system, type, shard, id, sequence, arrival time, message.
fn record(rows: usize) -> String {
    // Written by hand, because sea-query cannot name the columns of a VALUES list in this position.
    let values = vec!["(?, ?, ?, ?, ?, ?, '', ?)"; rows].join(", ");
    format!(
        "WITH w(s, t, h, i, q, c, k, m) AS (VALUES {values}) INSERT INTO \"broadcast\" (\"system\", \"type\", \
         \"shard\", \"id\", \"sequence\", \"came_at\", \"cursor\", \"item\") SELECT * FROM w WHERE NOT EXISTS \
         (SELECT 1 FROM \"broadcast_done\" d WHERE d.\"system\" = s AND d.\"type\" = t AND d.\"shard\" = h \
         AND d.\"id\" = i) ON CONFLICT DO NOTHING"
    )
}

/// Parameters: cursor, system, type, shard, id.
fn advance() -> String {
    let update = Query::update()
        .table(Broadcast::Table)
        .value(Broadcast::Cursor, bound())
        .cond_where(any_of(MESSAGE, 1))
        .take();
    text(&update)
}

/// Parameters of each row: system, type, shard, id.
fn finish(rows: usize) -> String {
    let came = Query::select()
        .columns(MESSAGE)
        .column(Broadcast::CameAt)
        .from(Broadcast::Table)
        .cond_where(any_of(MESSAGE, rows))
        .take();
    let columns = [
        BroadcastDone::System,
        BroadcastDone::Type,
        BroadcastDone::Shard,
        BroadcastDone::Id,
        BroadcastDone::CameAt,
    ];
    let mut note = Query::insert().into_table(BroadcastDone::Table).columns(columns).take();
    let noted = note.select_from(came).expect("as many columns as are inserted");
    text(noted.on_conflict(OnConflict::new().do_nothing().to_owned()))
}

/// Parameters of each row: system, type, key, cutoff.
fn prune_history(column: History, rows: usize) -> String {
    let one = || {
        Condition::all()
            .add(Expr::col(History::System).eq(bound()))
            .add(Expr::col(History::Type).eq(bound()))
            .add(Expr::col(History::Key).eq(bound()))
            .add(Expr::col(column).lt(bound()))
    };
    let any = (0..rows).map(|_| one()).fold(Condition::any(), Condition::add);
    delete(History::Table, any)
}

/// Reads immediate rows by primary key. Parameters: system, type, shard, the sequence to start after, limit.
fn immediate() -> String {
    let select = Query::select()
        .columns(DELIVERY)
        .from(Outbox::Table)
        .cond_where(any_of([Outbox::System, Outbox::Type, Outbox::Shard], 1))
        .and_where(Expr::col(Outbox::DueAt).lte(Expr::cust("0")))
        .and_where(Expr::col(Outbox::Sequence).gt(bound()))
        .order_by(Outbox::Sequence, Order::Asc)
        .take();
    page(&select, Outbox::Item, &[Outbox::Sequence])
}

/// Reads delayed rows by their own index. Parameters: system, type, shard, the due time and sequence to start after,
/// the latest due time, limit.
fn delayed() -> String {
    let place = Expr::tuple([Expr::col(Outbox::DueAt), Expr::col(Outbox::Sequence)]);
    let select = Query::select()
        .columns(DELIVERY)
        .from(Outbox::Table)
        .cond_where(any_of([Outbox::System, Outbox::Type, Outbox::Shard], 1))
        .and_where(Expr::col(Outbox::DueAt).gt(Expr::cust("0")))
        .and_where(place.gt(Expr::tuple([bound(), bound()])))
        .and_where(Expr::col(Outbox::DueAt).lte(bound()))
        .order_by(Outbox::DueAt, Order::Asc)
        .order_by(Outbox::Sequence, Order::Asc)
        .take();
    page(&select, Outbox::Item, &[Outbox::DueAt, Outbox::Sequence])
}

fn of_actor() -> String {
    let select = Query::select()
        .columns(DELIVERY)
        .from(Outbox::Table)
        .cond_where(any_of([Outbox::System, Outbox::Type, Outbox::Shard, Outbox::Key], 1))
        .order_by(Outbox::DueAt, Order::Asc)
        .order_by(Outbox::Sequence, Order::Asc)
        .take();
    page(&select, Outbox::Item, &[Outbox::DueAt, Outbox::Sequence])
}

/// Parameters: system, type, shard, the due time to start after, system, type, shard.
fn outbox_bounds() -> String {
    let of = |end: Expr| {
        Query::select()
            .expr(end)
            .from(Outbox::Table)
            .cond_where(any_of([Outbox::System, Outbox::Type, Outbox::Shard], 1))
            .take()
    };
    let mut due = of(Func::min(Expr::col(Outbox::DueAt)).into());
    due.and_where(Expr::col(Outbox::DueAt).gt(Expr::cust("0")));
    due.and_where(Expr::col(Outbox::DueAt).gt(bound()));
    let last = of(Func::max(Expr::col(Outbox::Sequence)).into());
    let both = [due, last].map(|end| Expr::SubQuery(None, Box::new(end.into())));
    text(&Query::select().exprs(both).take())
}

/// Sorts without an index, because a shard has few pending messages. Parameters: system, type, shard, the sequence to
/// start after, limit.
fn broadcasts() -> String {
    let select = Query::select()
        .columns([Broadcast::Id, Broadcast::Sequence, Broadcast::Cursor, Broadcast::Item])
        .from(Broadcast::Table)
        .cond_where(any_of([Broadcast::System, Broadcast::Type, Broadcast::Shard], 1))
        .and_where(Expr::col(Broadcast::Sequence).gt(bound()))
        .order_by(Broadcast::Sequence, Order::Asc)
        .take();
    page(&select, Broadcast::Item, &[Broadcast::Sequence])
}

/// Returns a condition that excludes deleted actors.
pub(super) fn is_not_deleted() -> Expr {
    Expr::col(Actors::Deleted).ne(Expr::cust("\"revision\" + 1"))
}

/// Parameters: system, type, shard, the key to start after, limit.
fn keys() -> String {
    let select = Query::select()
        .column(Actors::Key)
        .from(Actors::Table)
        .cond_where(any_of([Actors::System, Actors::Type, Actors::Shard], 1))
        .and_where(Expr::col(Actors::Key).gt(bound()))
        .and_where(is_not_deleted())
        .order_by(Actors::Key, Order::Asc)
        .take();
    // Without the index hint, the planner sometimes scans the keys of all shards.
    let from = "FROM \"actors\"";
    text(&limited(select)).replacen(from, &format!("{from} INDEXED BY \"actors_shard\""), 1)
}

/// Parameters: system, type, key.
fn past() -> SelectStatement {
    Query::select()
        .columns([History::Revision, History::SettledAt])
        .expr(Func::cust("octet_length").arg(Expr::col(History::State)))
        .from(History::Table)
        .cond_where(any_of([History::System, History::Type, History::Key], 1))
        .take()
}

fn past_states() -> SelectStatement {
    past().columns([History::ContentType, History::TypeUrl, History::Tags, History::State]).take()
}

/// Parameters: system, type (only if `of_type`), the id to start after, limit.
fn dead_letters(of_type: bool) -> String {
    let mut select = Query::select()
        .columns(DEAD_LETTER)
        .from(DeadLetter::Table)
        .and_where(Expr::col(DeadLetter::System).eq(bound()))
        .take();
    if of_type {
        select.and_where(Expr::col(DeadLetter::Type).eq(bound()));
    }
    select.and_where(Expr::col(DeadLetter::Id).gt(bound()));
    select.order_by(DeadLetter::Id, Order::Asc);
    page(&select, DeadLetter::Letter, &[DeadLetter::Id])
}

/// Selects the rowids of expired message ids. Parameters: the arrival time cutoff, limit.
fn old() -> String {
    let select = Query::select()
        .expr(Expr::cust("\"rowid\""))
        .from(BroadcastDone::Table)
        .and_where(Expr::col(BroadcastDone::CameAt).lt(bound()))
        .order_by(BroadcastDone::CameAt, Order::Asc)
        .take();
    text(&limited(select))
}
