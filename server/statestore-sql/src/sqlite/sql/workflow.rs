//! Statements that write and read the outbox, broadcasts, history and dead letters.

use callboard_migrations::tables::{Actors, Broadcast, BroadcastDone, DeadLetter, History, Outbox};
use callboard_types::limits;
use sea_orm::sea_query::{
    Condition, Expr, ExprTrait, Func, IntoIden, OnConflict, Order, Query, SelectStatement,
};

use super::{ACTOR_KEY, bound, delete, equal, insert, text};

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

/// A statement of this module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flow {
    /// Marks an actor's row as deleted, or clears that mark.
    Tombstone,
    /// Inserts an outbox row.
    InsertOutbox,
    /// Removes an outbox row.
    DeleteOutbox,
    /// Inserts a dead letter, unless its id exists.
    InsertDeadLetter,
    /// Inserts a broadcast message, unless it exists or is done.
    RecordBroadcast,
    /// Updates a message's delivery cursor.
    AdvanceBroadcast,
    /// Records a message's id as done.
    FinishBroadcast,
    /// Removes a message.
    DeleteBroadcast,
    /// Inserts a past state.
    InsertHistory,
    /// Removes past states below a revision.
    PruneHistoryByRevision,
    /// Removes past states older than a time.
    PruneHistoryByTime,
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
        Flow::Tombstone => tombstone(),
        Flow::InsertOutbox => text(&insert(Outbox::Table, OUTBOX)),
        Flow::DeleteOutbox => {
            let key = [Outbox::System, Outbox::Type, Outbox::Shard, Outbox::Sequence];
            delete(Outbox::Table, equal(key))
        }
        Flow::InsertDeadLetter => {
            let known = OnConflict::column(DeadLetter::Id).do_nothing().to_owned();
            text(insert(DeadLetter::Table, DEAD_LETTER).on_conflict(known))
        }
        Flow::RecordBroadcast => RECORD.to_owned(),
        Flow::AdvanceBroadcast => advance(),
        Flow::FinishBroadcast => finish(),
        Flow::DeleteBroadcast => delete(Broadcast::Table, equal(MESSAGE)),
        Flow::InsertHistory => {
            let key = [History::System, History::Type, History::Key, History::Revision];
            let known = OnConflict::columns(key).do_nothing().to_owned();
            text(insert(History::Table, PAST).on_conflict(known))
        }
        Flow::PruneHistoryByRevision => prune_history(History::Revision),
        Flow::PruneHistoryByTime => prune_history(History::SettledAt),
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

/// Parameters: whether the actor is deleted, system, type, key.
fn tombstone() -> String {
    let value = Expr::case(bound(), Expr::cust("\"revision\" + 1")).finally(Expr::cust("0"));
    let update = Query::update()
        .table(Actors::Table)
        .value(Actors::Deleted, value)
        // Removing a state can leave pages nearly empty, and SQLite merges such pages only when a row is deleted.
        // Assigning the rowid to itself makes SQLite delete and reinsert the row.
        .value("rowid", Expr::cust("rowid"))
        .cond_where(equal(ACTOR_KEY))
        .take();
    text(&update)
}

/// Parameters: system, type, shard, id, sequence, arrival time, message.
const RECORD: &str = "INSERT INTO \"broadcast\" (\"system\", \"type\", \"shard\", \"id\", \"sequence\", \"came_at\", \
    \"cursor\", \"item\") SELECT ?1, ?2, ?3, ?4, ?5, ?6, '', ?7 WHERE NOT EXISTS (SELECT 1 FROM \"broadcast_done\" \
    WHERE \"system\" = ?1 AND \"type\" = ?2 AND \"shard\" = ?3 AND \"id\" = ?4) ON CONFLICT DO NOTHING";

/// Parameters: cursor, system, type, shard, id.
fn advance() -> String {
    let update = Query::update()
        .table(Broadcast::Table)
        .value(Broadcast::Cursor, bound())
        .cond_where(equal(MESSAGE))
        .take();
    text(&update)
}

/// Parameters: system, type, shard, id.
fn finish() -> String {
    let came = Query::select()
        .columns(MESSAGE)
        .column(Broadcast::CameAt)
        .from(Broadcast::Table)
        .cond_where(equal(MESSAGE))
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

/// Parameters: system, type, key, cutoff.
fn prune_history(column: History) -> String {
    let actor = equal([History::System, History::Type, History::Key]);
    delete(History::Table, actor.add(Expr::col(column).lt(bound())))
}

/// Reads immediate rows by primary key. Parameters: system, type, shard, the sequence to start after, limit.
fn immediate() -> String {
    let select = Query::select()
        .columns(DELIVERY)
        .from(Outbox::Table)
        .cond_where(equal([Outbox::System, Outbox::Type, Outbox::Shard]))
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
        .cond_where(equal([Outbox::System, Outbox::Type, Outbox::Shard]))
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
        .cond_where(equal([Outbox::System, Outbox::Type, Outbox::Shard, Outbox::Key]))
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
            .cond_where(equal([Outbox::System, Outbox::Type, Outbox::Shard]))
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
        .cond_where(equal([Broadcast::System, Broadcast::Type, Broadcast::Shard]))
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
        .cond_where(equal([Actors::System, Actors::Type, Actors::Shard]))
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
        .cond_where(equal([History::System, History::Type, History::Key]))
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
