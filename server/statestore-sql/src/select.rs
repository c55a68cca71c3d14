//! Building blocks for the queries that sea-orm builds for all databases.

use callboard_migrations::size_column;
use callboard_statestore::Error;
use callboard_types::{ActorId, ShardId, limits};
use sea_orm::{
    ColumnTrait, DbBackend, EntityTrait, IdenStatic as _, Iterable as _, PrimaryKeyToColumn as _,
    Statement, Value,
    sea_query::{
        Asterisk, Expr, ExprTrait as _, Func, Order, Query, SelectStatement, WindowStatement,
        extension::mysql::{IndexHintScope, MySqlSelectStatementExt as _},
    },
};

use crate::columns::{Columns, Row};

type Decode<T> = dyn Fn(&dyn Columns) -> Result<T, Error> + Send + Sync;

/// A query, and the decoding of its rows.
pub(crate) struct Select<T> {
    pub(crate) statement: Statement,
    pub(crate) decoder: Decoder<T>,
}

pub(crate) struct Decoder<T>(Box<Decode<T>>);

impl<T> Select<T> {
    pub(crate) fn new(
        backend: DbBackend,
        query: &SelectStatement,
        decode: impl Fn(&dyn Columns) -> Result<T, Error> + Send + Sync + 'static,
    ) -> Self {
        Self { statement: backend.build(query), decoder: Decoder(Box::new(decode)) }
    }
}

impl<T> Decoder<T> {
    pub(crate) fn decode(&self, rows: &[Row]) -> Result<Vec<T>, Error> {
        rows.iter().map(|row| (self.0)(&**row)).collect()
    }
}

/// Starts a query of all rows of a table.
pub(crate) fn from(entity: impl EntityTrait) -> SelectStatement {
    Query::select().from(entity).take()
}

/// Starts a query of the rows of an actor type.
pub(crate) fn of_type(entity: impl EntityTrait, system: &str, actor_type: &str) -> SelectStatement {
    let mut query = from(entity);
    query.and_where(Expr::col("system").eq(system)).and_where(Expr::col("type").eq(actor_type));
    query
}

/// Starts a query of the rows of a shard.
pub(crate) fn of_shard(entity: impl EntityTrait, shard: &ShardId) -> SelectStatement {
    let mut query = of_type(entity, &shard.system, &shard.actor_type);
    query.and_where(Expr::col("shard").eq(shard.number)).take()
}

/// Starts a query of the rows of an actor.
pub(crate) fn of_actor(entity: impl EntityTrait, id: &ActorId) -> SelectStatement {
    of_type(entity, &id.system, &id.actor_type).and_where(Expr::col("key").eq(&*id.key)).take()
}

/// Returns a number that is part of a statement's text. A partial index is used only if its condition is written this way.
pub(crate) fn literal(number: i32) -> Expr {
    Expr::Constant(number.into())
}

/// Returns the size of a blob, without reading the blob.
pub(crate) fn size(backend: DbBackend, blob: impl ColumnTrait) -> Expr {
    match backend {
        DbBackend::MySql => Expr::col(size_column(blob.as_str())),
        _ => Func::cust("octet_length").arg(Expr::col(blob)).into(),
    }
}

/// Returns the condition that a row follows a position in the order of two columns.
pub(crate) fn follows<C: ColumnTrait>(
    backend: DbBackend,
    [first, second]: [C; 2],
    [first_value, second_value]: [Value; 2],
) -> Expr {
    match backend {
        // MySQL does not use a row comparison for an index range.
        DbBackend::MySql => {
            first.gt(first_value.clone()).or(first.eq(first_value).and(second.gt(second_value)))
        }
        _ => Expr::tuple([Expr::col(first), Expr::col(second)])
            .gt(Expr::tuple([Expr::val(first_value), Expr::val(second_value)])),
    }
}

/// Further steps of building a query.
pub(crate) trait SelectExt {
    /// Reads the first rows in the ascending order of some columns.
    fn first<C: ColumnTrait>(&mut self, limit: usize, order: &[C]) -> &mut Self;
    /// Makes MySQL use an index. InnoDB locks each row that it scans, and its planner prefers a scan for small tables.
    fn by_index(&mut self, name: &'static str) -> &mut Self;
}

impl SelectExt for SelectStatement {
    fn first<C: ColumnTrait>(&mut self, limit: usize, order: &[C]) -> &mut Self {
        self.order_by_columns(order.iter().map(|column| (*column, Order::Asc))).limit(limit as u64)
    }

    fn by_index(&mut self, name: &'static str) -> &mut Self {
        self.force_index(name, IndexHintScope::All)
    }
}

/// Reads one page of `rows`, with the given columns, of which the last is a blob. The page ends after `limit` rows, or with
/// the row that reaches [`limits::PAGE_BYTES`]. The blobs beyond the page are not read.
pub(crate) fn page<E: EntityTrait>(
    backend: DbBackend,
    entity: E,
    mut rows: SelectStatement,
    columns: &[E::Column],
    order: &[E::Column],
    limit: usize,
) -> SelectStatement {
    let (blob, others) = columns.split_last().expect("a page has columns");
    rows.columns(E::Column::iter().filter(|column| column.as_str() != blob.as_str()));
    // PostgreSQL reads a large value only when it returns it. The other databases need a second lookup for that.
    let contents = if backend == DbBackend::Postgres {
        rows.column(*blob);
        Expr::col(*blob)
    } else {
        let mut lookup = from(entity).column(*blob).take();
        for key in E::PrimaryKey::iter().map(E::PrimaryKey::into_column) {
            lookup.and_where(key.into_expr().equals(("page", key)));
        }
        lookup.into()
    };
    rows.expr_as(size(backend, *blob), "size").first(limit, order);
    let order = || order.iter().map(|column| (*column, Order::Asc));
    let window = WindowStatement::new().order_by_columns(order()).take();
    let mut totals =
        Query::select().column(("sized", Asterisk)).from_subquery(rows, "sized").take();
    totals.expr_window_as(Func::sum(Expr::col("size")), window, "total");
    Query::select()
        .columns(others.iter().copied())
        .expr(contents)
        .from_subquery(totals, "page")
        .and_where(Expr::col("total").sub(Expr::col("size")).lt(limits::PAGE_BYTES as u64))
        .order_by_columns(order())
        .take()
}
