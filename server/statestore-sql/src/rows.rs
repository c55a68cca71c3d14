//! Describes a statement that handles many rows at once, by the columns of an entity. Each database builds its own SQL from
//! this description, so the text and the values cannot disagree.

use std::{fmt, marker::PhantomData};

use bytes::Bytes;
use callboard_migrations::{Kind, entities::shard_fence};
use callboard_types::{ActorId, Millis, ShardId};
use sea_orm::{EntityTrait, IdenStatic as _, Iterable as _, Value};

use crate::counter::signed;

/// One value of a parameter.
#[derive(Clone, Copy)]
pub(crate) enum Cell<'a> {
    Null,
    Number(i64),
    Text(&'a str),
    Bytes(&'a [u8]),
}

/// Hides the value, because the PostgreSQL driver formats the parameters of every statement for its debug log.
impl fmt::Debug for Cell<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("_")
    }
}

macro_rules! cell_from {
    ($($value:ident: $source:ty => $cell:expr,)*) => {$(
        impl<'a> From<$source> for Cell<'a> {
            fn from($value: $source) -> Self {
                $cell
            }
        }
    )*};
}
cell_from!(
    number: i64 => Self::Number(number),
    number: u32 => Self::Number(number.into()),
    counter: u64 => Self::Number(signed(counter)),
    time: Millis => Self::Number(time.0),
    text: &'a str => Self::Text(text),
    bytes: &'a [u8] => Self::Bytes(bytes),
    bytes: &'a Bytes => Self::Bytes(bytes),
    value: &'a Value => match value {
        Value::Int(Some(number)) => Self::Number((*number).into()),
        Value::Unsigned(Some(number)) => (*number).into(),
        Value::BigInt(Some(number)) => (*number).into(),
        Value::BigUnsigned(Some(number)) => (*number).into(),
        Value::String(Some(text)) => Self::Text(text),
        Value::Bytes(Some(bytes)) => Self::Bytes(bytes),
        _ => Self::Null,
    },
);

impl<'a, T: Into<Cell<'a>>> From<Option<T>> for Cell<'a> {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}

/// Returns the parameters of a statement that sea-orm has built.
pub(crate) fn cells(statement: &sea_orm::Statement) -> impl Iterator<Item = Cell<'_>> {
    statement.values.iter().flat_map(|values| &values.0).map(Cell::from)
}

/// What a statement does with a column's values. An insert stores the values of all columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The values are stored.
    Value,
    /// An index finds the stored rows that compare to the value with this operator.
    Find(&'static str),
    /// Of the rows that were found, only those that compare with this operator are updated.
    Check(&'static str),
}

/// A column of an entity, with one value per row.
#[derive(Debug)]
pub(crate) struct Column<'a> {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    pub(crate) role: Role,
    pub(crate) cells: Vec<Cell<'a>>,
}

/// Returns the SQL for the value of the column at a position, which starts at 1.
pub(crate) type Placeholder<'a> = &'a dyn Fn(usize) -> String;

/// The rows of a statement.
#[derive(Debug)]
pub(crate) struct Rows<'a> {
    pub(crate) table: &'static str,
    /// The index that finds the rows, by its name in MySQL.
    pub(crate) index: &'static str,
    pub(crate) columns: Vec<Column<'a>>,
}

impl<'a> Rows<'a> {
    /// Starts with one row per item, and no columns.
    pub(crate) fn of<E: EntityTrait, R>(entity: E, items: &[R]) -> Builder<'_, 'a, E, R> {
        let rows = Self { table: entity.table_name(), index: "PRIMARY", columns: Vec::new() };
        Builder { rows, items, entity: PhantomData }
    }

    pub(crate) fn len(&self) -> usize {
        self.columns.first().map_or(0, |column| column.cells.len())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Formats each column with its position, and joins the results.
    pub(crate) fn join(
        &self,
        separator: &str,
        item: &dyn Fn(usize, &Column<'_>) -> Option<String>,
    ) -> String {
        let items = self.columns.iter().zip(1..).filter_map(|(column, at)| item(at, column));
        Vec::from_iter(items).join(separator)
    }

    /// Lists the names of all columns.
    pub(crate) fn names(&self) -> String {
        self.join(", ", &|_, column| Some(column.name.to_owned()))
    }

    /// Lists the values of all columns.
    pub(crate) fn values(&self, value: Placeholder<'_>) -> String {
        self.join(", ", &|at, _| Some(value(at)))
    }

    /// Returns the condition that finds a stored row, whose alias is `r`.
    pub(crate) fn condition(&self, value: Placeholder<'_>) -> String {
        self.join(" AND ", &|at, column| match column.role {
            Role::Find(operator) => Some(format!("r.{} {operator} {}", column.name, value(at))),
            Role::Value | Role::Check(_) => None,
        })
    }

    /// Returns the further conditions of an update, each with a leading AND.
    pub(crate) fn checks(&self, alias: &str, value: Placeholder<'_>) -> String {
        self.join("", &|at, Column { name, role, .. }| match role {
            Role::Check(operator) => Some(format!(" AND {alias}.{name} {operator} {}", value(at))),
            Role::Value | Role::Find(_) => None,
        })
    }

    /// Returns the list after SET. `assign` formats one assignment from a column's name and position.
    pub(crate) fn assignments(&self, assign: &dyn Fn(&str, usize) -> String) -> String {
        self.join(", ", &|at, column| (column.role == Role::Value).then(|| assign(column.name, at)))
    }
}

/// Adds the columns of the entity `E`, and computes their values from items of type `R`.
pub(crate) struct Builder<'r, 'a, E, R> {
    pub(crate) rows: Rows<'a>,
    items: &'r [R],
    entity: PhantomData<E>,
}

impl<'a, E: EntityTrait, R: Copy> Builder<'_, 'a, E, R> {
    pub(crate) fn with<T: Into<Cell<'a>>>(
        self,
        column: E::Column,
        role: Role,
        cell: impl Fn(R) -> T,
    ) -> Self {
        self.named(column.as_str(), Kind::of(column), role, &|item| cell(item).into())
    }

    pub(crate) fn value<T: Into<Cell<'a>>>(self, column: E::Column, cell: impl Fn(R) -> T) -> Self {
        self.with(column, Role::Value, cell)
    }

    pub(crate) fn equal<T: Into<Cell<'a>>>(self, column: E::Column, cell: impl Fn(R) -> T) -> Self {
        self.with(column, Role::Find("="), cell)
    }

    /// Adds the three columns that identify an actor.
    pub(crate) fn actor(self, id: impl Fn(R) -> &'a ActorId) -> Self {
        self.actor_type(|item| (&id(item).system, &id(item).actor_type)).named(
            "key",
            Kind::Name,
            Role::Find("="),
            &|item| Cell::Text(&id(item).key),
        )
    }

    /// Adds the three columns that identify a shard.
    pub(crate) fn shard(self, id: impl Fn(R) -> &'a ShardId) -> Self {
        self.actor_type(|item| (&id(item).system, &id(item).actor_type))
            .common(shard_fence::Column::Shard, &|item| id(item).number.into())
    }

    /// Like [`shard`](Self::shard), for items that have an actor and a shard number.
    pub(crate) fn shard_of(self, place: impl Fn(R) -> (&'a ActorId, u32)) -> Self {
        self.actor_type(|item| (&place(item).0.system, &place(item).0.actor_type))
            .common(shard_fence::Column::Shard, &|item| place(item).1.into())
    }

    fn actor_type(self, names: impl Fn(R) -> (&'a str, &'a str)) -> Self {
        self.common(shard_fence::Column::System, &|item| names(item).0.into())
            .common(shard_fence::Column::Type, &|item| names(item).1.into())
    }

    /// Adds a column that has the same name in all tables.
    fn common(self, column: shard_fence::Column, cell: &dyn Fn(R) -> Cell<'a>) -> Self {
        self.named(column.as_str(), Kind::of(column), Role::Find("="), cell)
    }

    /// Adds a column that the entity does not have.
    pub(crate) fn named(
        mut self,
        name: &'static str,
        kind: Kind,
        role: Role,
        cell: &dyn Fn(R) -> Cell<'a>,
    ) -> Self {
        let cells = self.items.iter().map(|item| cell(*item)).collect();
        self.rows.columns.push(Column { name, kind, role, cells });
        self
    }

    pub(crate) fn write(self, action: Action) -> Write<'a> {
        Write { action, rows: self.rows }
    }
}

/// How rows are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    /// Inserts the rows. A duplicate key is a fatal error.
    Insert,
    /// Inserts the rows whose key does not exist.
    InsertMissing,
    /// Inserts log entries. A duplicate key fails only the commit.
    Append,
    /// Inserts actor rows, or replaces those that have revision 0.
    CreateActors,
    Update,
    /// An update of the deletion marker of actor rows.
    Tombstone,
    Delete,
    /// Inserts the broadcast messages that neither exist nor are done.
    RecordBroadcasts,
    /// Copies the ids of stored broadcast messages to `broadcast_done`.
    FinishBroadcasts,
}

/// A statement that writes rows, of which there may be none.
#[derive(Debug)]
pub(crate) struct Write<'a> {
    pub(crate) action: Action,
    pub(crate) rows: Rows<'a>,
}

/// Lists columns of the stored row `r`.
pub(crate) fn stored(columns: impl IntoIterator<Item: sea_orm::IdenStatic>) -> String {
    Vec::from_iter(columns.into_iter().map(|column| format!("r.{}", column.as_str()))).join(", ")
}

/// Starts an insert of all columns of an entity. It names them, because a newer release may have added a column.
pub(crate) fn insert_into<E: EntityTrait>(entity: E, quote: char) -> String {
    let names =
        Vec::from_iter(E::Column::iter().map(|it| format!("{quote}{}{quote}", it.as_str())));
    format!("INSERT INTO {} ({})", entity.table_name(), names.join(", "))
}
