//! The SQLite statements. sea-query builds the text of each [`Shape`] once per connection.
//!
//! A statement writes or looks up one row, and runs once per row. Running it again is only a function call. A statement
//! that writes several rows would be slower, because SQLite copies each page that it changes to a statement journal.

use std::{cell::RefCell, collections::HashMap, sync::Arc};

use callboard_migrations::tables::{Actors, Inbox, ShardFence, Spill, SpillSlot, spill_table};
use sea_orm::sea_query::{
    Alias, Condition, Expr, ExprTrait, Func, InsertStatement, IntoIden, OnConflict, Order, Query,
    QueryStatementWriter, SelectStatement, SqliteQueryBuilder,
};

use crate::queries::ScanBy;

pub(crate) mod queries;
mod workflow;

pub(crate) use workflow::Flow;

/// The columns that every commit of an actor writes. None of them is indexed, so an update touches no index.
const ACTOR_VALUES: [Actors; 8] = [
    Actors::Revision,
    Actors::UpdatedAt,
    Actors::SpilledUntil,
    Actors::ContentType,
    Actors::TypeUrl,
    Actors::Tags,
    Actors::Outcomes,
    Actors::State,
];
const ACTOR_KEY: [Actors; 3] = [Actors::System, Actors::Type, Actors::Key];

/// A statement that a connection can cache.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Sql {
    Text(&'static str),
    Built(Shape),
}

impl From<&'static str> for Sql {
    fn from(text: &'static str) -> Self {
        Self::Text(text)
    }
}

impl From<Shape> for Sql {
    fn from(shape: Shape) -> Self {
        Self::Built(shape)
    }
}

impl From<Flow> for Sql {
    fn from(flow: Flow) -> Self {
        Self::Built(Shape::Flow(flow))
    }
}

/// A statement whose text is built on first use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Shape {
    /// Writes an actor's row if it is missing or has revision 0.
    InsertActor,
    /// Updates an actor's row if it has the expected revision.
    UpdateActor,
    /// Reads an actor by key.
    Load,
    /// Reads an actor's revision by key.
    Revision,
    /// Inserts an accepted call.
    InsertInbox,
    /// Removes an accepted call.
    DeleteInbox,
    /// Reads a shard's accepted calls after a sequence number, in order.
    Inbox,
    /// Like `Inbox`, but returns each call's size instead of its contents.
    InboxIndex,
    /// Inserts a pack into a spill table.
    InsertPack { slot: usize },
    /// Searches a spill table for the packs that may hold a call's outcome.
    FindPacks { slot: usize },
    /// Writes the upper bound of a spill table.
    Slot,
    /// Writes a fence row.
    Fence,
    /// Lists the actors of one type in key order.
    List { after_is_excluded: bool },
    /// Reads a range of actors or index entries.
    Scan { by: ScanBy, descending: bool },
    /// Reads a range of an actor's log.
    ReadLog { descending: bool },
    /// A statement for the outbox, broadcasts, history or dead letters.
    Flow(Flow),
}

/// A cache of statement texts.
#[derive(Debug, Default)]
pub(crate) struct Texts(RefCell<HashMap<Shape, Arc<str>>>);

impl Texts {
    /// Returns the text of a statement, building it on first use.
    pub(crate) fn get(&self, shape: Shape) -> Arc<str> {
        Arc::clone(self.0.borrow_mut().entry(shape).or_insert_with(|| build(shape).into()))
    }
}

fn build(shape: Shape) -> String {
    match shape {
        Shape::InsertActor => insert_actor(),
        Shape::UpdateActor => update_actor(),
        Shape::Load => {
            select_actor([Actors::Key].into_iter().chain(ACTOR_VALUES).chain([Actors::Deleted]))
        }
        Shape::Revision => select_actor([Actors::Revision]),
        Shape::InsertInbox => {
            let columns = [
                Inbox::System,
                Inbox::Type,
                Inbox::Shard,
                Inbox::Sequence,
                Inbox::Key,
                Inbox::Call,
            ];
            text(&insert(Inbox::Table, columns))
        }
        Shape::DeleteInbox => {
            delete(Inbox::Table, equal([Inbox::System, Inbox::Type, Inbox::Shard, Inbox::Sequence]))
        }
        Shape::Inbox => text(inbox().column(Inbox::Call)),
        Shape::InboxIndex => {
            text(inbox().expr(Func::cust("octet_length").arg(Expr::col(Inbox::Call))))
        }
        Shape::InsertPack { slot } => {
            let columns = [
                Spill::KeyHash,
                Spill::Wide,
                Spill::UntilMs,
                Spill::FromMs,
                Spill::System,
                Spill::Type,
                Spill::Key,
                Spill::Data,
            ];
            text(&insert(Alias::new(spill_table(slot)), columns))
        }
        Shape::FindPacks { slot } => spilled(slot),
        Shape::Slot => {
            let columns = [SpillSlot::Slot, SpillSlot::HoldsUntil];
            let replace =
                OnConflict::column(SpillSlot::Slot).update_column(SpillSlot::HoldsUntil).to_owned();
            text(insert(SpillSlot::Table, columns).on_conflict(replace))
        }
        Shape::Fence => text(&fence()),
        Shape::List { after_is_excluded } => list(after_is_excluded),
        Shape::Scan { by, descending } => queries::scan(by, descending),
        Shape::ReadLog { descending } => queries::read_log(descending),
        Shape::Flow(flow) => workflow::build(flow),
    }
}

fn text(statement: &impl QueryStatementWriter) -> String {
    // Only the text is used; the values are dummies.
    statement.build(SqliteQueryBuilder).0
}

/// A bound parameter. Its value is given when the statement runs.
fn bound() -> Expr {
    Expr::val(1)
}

/// Builds a condition that compares each column with a parameter.
fn equal(columns: impl IntoIterator<Item: IntoIden>) -> Condition {
    let terms = columns.into_iter().map(|column| Expr::col(column.into_iden()).eq(bound()));
    terms.fold(Condition::all(), Condition::add)
}

fn insert(table: impl IntoIden, columns: impl IntoIterator<Item: IntoIden>) -> InsertStatement {
    let (columns, values): (Vec<_>, Vec<_>) =
        columns.into_iter().map(|column| (column, bound())).unzip();
    Query::insert().into_table(table.into_iden()).columns(columns).values_panic(values).take()
}

fn delete(table: impl IntoIden, rows: Condition) -> String {
    text(&Query::delete().from_table(table.into_iden()).cond_where(rows).take())
}

/// Parameters: [`ACTOR_VALUES`], system, type, key, shard.
fn insert_actor() -> String {
    let replace = OnConflict::columns(ACTOR_KEY)
        .update_columns(ACTOR_VALUES)
        .action_and_where(Expr::col((Actors::Table, Actors::Revision)).eq(Expr::cust("0")))
        .to_owned();
    let columns = ACTOR_VALUES.into_iter().chain(ACTOR_KEY).chain([Actors::Shard]);
    text(insert(Actors::Table, columns).on_conflict(replace))
}

/// Parameters: [`ACTOR_VALUES`], system, type, key, the expected revision.
fn update_actor() -> String {
    let update = Query::update()
        .table(Actors::Table)
        .values(ACTOR_VALUES.map(|column| (column, bound())))
        .cond_where(equal(ACTOR_KEY.into_iter().chain([Actors::Revision])))
        .take();
    text(&update)
}

/// Parameters: system, type, key.
fn select_actor(columns: impl IntoIterator<Item = Actors>) -> String {
    text(Query::select().columns(columns).from(Actors::Table).cond_where(equal(ACTOR_KEY)))
}

/// Parameters: system, type, shard, after, limit.
fn inbox() -> SelectStatement {
    Query::select()
        .columns([Inbox::Sequence, Inbox::Key])
        .from(Inbox::Table)
        .and_where(Expr::col(Inbox::System).eq(bound()))
        .and_where(Expr::col(Inbox::Type).eq(bound()))
        .and_where(Expr::col(Inbox::Shard).eq(bound()))
        .and_where(Expr::col(Inbox::Sequence).gt(bound()))
        .order_by(Inbox::Sequence, Order::Asc)
        .limit(1)
        .take()
}

/// Builds a spill lookup. Parameters: key hash, creation time, latest end of a narrow pack, key hash, creation time, latest
/// start, system, type, key.
fn spilled(slot: usize) -> String {
    let narrow = Condition::all()
        .add(Expr::col(Spill::KeyHash).eq(bound()))
        .add(Expr::col(Spill::Wide).eq(Expr::cust("0")))
        .add(Expr::col(Spill::UntilMs).gte(bound()))
        .add(Expr::col(Spill::UntilMs).lte(bound()));
    let wide = Condition::all()
        .add(Expr::col(Spill::KeyHash).eq(bound()))
        .add(Expr::col(Spill::Wide).eq(Expr::cust("1")))
        .add(Expr::col(Spill::UntilMs).gte(bound()));
    let select = Query::select()
        .column(Spill::Data)
        .from(Alias::new(spill_table(slot)))
        .cond_where(Condition::any().add(narrow).add(wide))
        .and_where(Expr::col(Spill::FromMs).lte(bound()))
        .and_where(Expr::col(Spill::System).eq(bound()))
        .and_where(Expr::col(Spill::Type).eq(bound()))
        .and_where(Expr::col(Spill::Key).eq(bound()))
        .take();
    text(&select)
}

fn fence() -> InsertStatement {
    let columns = [
        ShardFence::System,
        ShardFence::Type,
        ShardFence::Shard,
        ShardFence::Epoch,
        ShardFence::Node,
        ShardFence::LowWater,
    ];
    let replace = OnConflict::columns([ShardFence::System, ShardFence::Type, ShardFence::Shard])
        .update_columns([ShardFence::Epoch, ShardFence::Node, ShardFence::LowWater])
        .to_owned();
    insert(ShardFence::Table, columns).on_conflict(replace).take()
}

/// Parameters: system, type, the key to start from, limit.
fn list(after_is_excluded: bool) -> String {
    let key = Expr::col(Actors::Key);
    let start = if after_is_excluded { key.gt(bound()) } else { key.gte(bound()) };
    let select = Query::select()
        .columns([Actors::Key, Actors::Revision, Actors::UpdatedAt])
        .expr(Func::cust("octet_length").arg(Expr::col(Actors::State)))
        .from(Actors::Table)
        .and_where(Expr::col(Actors::System).eq(bound()))
        .and_where(Expr::col(Actors::Type).eq(bound()))
        .and_where(start)
        .and_where(workflow::is_not_deleted())
        .order_by(Actors::Key, Order::Asc)
        .limit(1)
        .take();
    text(&select)
}

#[cfg(test)]
mod tests;
