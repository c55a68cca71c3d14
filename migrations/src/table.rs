//! Turns entities into table definitions for each kind of database.

use std::{array, sync::LazyLock};

use sea_orm::{
    ColumnTrait, ColumnType, DbBackend, EntityTrait, IdenStatic, Iterable as _,
    sea_query::{
        self, ColumnDef, Expr, Index, IndexCreateStatement, StringLen, TableCreateStatement,
    },
};

use crate::Engine;

/// The number of spill tables (`spill_000` to `spill_127`), which hold the older outcomes that were moved out of actor
/// rows. Commits wait while a table is emptied, so many small tables keep those pauses short.
pub const SPILL_TABLES: usize = 128;

/// The maximum length of a name, key or id in MySQL. Three such values and two numbers fit into the 3,072 bytes of an
/// InnoDB index key.
const MYSQL_NAME_BYTES: u32 = 768;

/// Returns the name of spill table number `slot`.
///
/// # Panics
/// Panics if `slot` is not less than [`SPILL_TABLES`].
#[must_use]
pub fn spill_table(slot: usize) -> &'static str {
    static NAMES: LazyLock<[String; SPILL_TABLES]> =
        LazyLock::new(|| array::from_fn(|slot| format!("spill_{slot:03}")));
    &NAMES[slot]
}

/// Returns the name of the index of spill table number `slot`.
///
/// # Panics
/// Panics if `slot` is not less than [`SPILL_TABLES`].
#[must_use]
pub fn spill_index(slot: usize) -> &'static str {
    static NAMES: LazyLock<[String; SPILL_TABLES]> =
        LazyLock::new(|| array::from_fn(|slot| format!("{}_find", spill_table(slot))));
    &NAMES[slot]
}

/// Returns the name of the generated column in which MySQL stores a blob's size. InnoDB would otherwise read the whole blob
/// to compute its length.
#[must_use]
pub fn size_column(blob: &str) -> String {
    format!("{blob}_bytes")
}

/// How a field of an entity is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An `i64`.
    Number,
    /// A `String`: a name or key that is compared byte by byte. MySQL stores it as bytes, because even its binary text
    /// collations treat "a" and "a " as equal.
    Name,
    /// A `Text` column: text that a host supplies. Shared databases store it as bytes, because PostgreSQL rejects NUL in
    /// text and a host must not be able to make commits fail.
    UntrustedText,
    /// A `String(StringLen::Max)` column: text in every database.
    Text,
    /// A `Vec<u8>`, with its maximum length if it is part of a key.
    Bytes(Option<u32>),
}

impl Kind {
    /// Returns the kind of an entity's column.
    pub fn of(column: impl ColumnTrait) -> Self {
        match column.def().get_column_type() {
            ColumnType::BigInteger => Self::Number,
            ColumnType::String(StringLen::Max) => Self::Text,
            ColumnType::String(_) => Self::Name,
            ColumnType::Text => Self::UntrustedText,
            ColumnType::VarBinary(StringLen::N(length)) => Self::Bytes(Some(*length)),
            _ => Self::Bytes(None),
        }
    }

    /// Returns true if the database stores this kind as text.
    #[must_use]
    pub fn is_text(self, backend: DbBackend) -> bool {
        match self {
            Self::Number | Self::Bytes(_) => false,
            Self::Name => backend != DbBackend::MySql,
            Self::UntrustedText => backend == DbBackend::Sqlite,
            Self::Text => true,
        }
    }
}

/// A column of a [`Table`].
#[derive(Clone, Debug)]
pub struct Column {
    /// The name in the database.
    pub name: &'static str,
    /// How the values are stored.
    pub kind: Kind,
    is_nullable: bool,
    default: Option<Expr>,
}

impl Column {
    pub(crate) fn of(column: impl ColumnTrait) -> Self {
        let definition = column.def();
        Self {
            name: column.as_str(),
            kind: Kind::of(column),
            is_nullable: definition.is_null(),
            default: definition.get_column_default().cloned(),
        }
    }

    pub(crate) fn define(&self, engine: Engine) -> ColumnDef {
        let mut column = ColumnDef::new(self.name);
        match (self.kind, engine) {
            (Kind::Number, _) => column.big_integer(),
            (Kind::Name, Engine::MySql) => column.var_binary(MYSQL_NAME_BYTES),
            (Kind::Name, Engine::Sqlite) => column.text().extra("COLLATE BINARY"),
            // CockroachDB rejects the collation "C" on a column. Its default order is by bytes.
            (Kind::Name, Engine::Cockroach) => column.text(),
            (Kind::Name, _) => column.text().extra("COLLATE \"C\""),
            // If the database's default collation is binary, the driver would not read the column as text.
            (Kind::Text, Engine::MySql) => column.text().extra("COLLATE utf8mb4_general_ci"),
            (Kind::Text, _) | (Kind::UntrustedText, Engine::Sqlite) => column.text(),
            (Kind::Bytes(Some(length)), Engine::MySql) => column.var_binary(length),
            // MySQL's `blob` is limited to 64 KiB.
            (_, Engine::MySql) => column.custom("longblob"),
            _ => column.blob(),
        };
        if !self.is_nullable {
            column.not_null();
        }
        if let Some(default) = self.default.clone() {
            column.default(default);
        }
        column
    }
}

/// An entity's table, without the entity's type.
#[derive(Clone, Debug)]
pub struct Table {
    /// The name in the database.
    pub name: &'static str,
    /// The columns, in order.
    pub columns: Vec<Column>,
    key: Vec<&'static str>,
}

impl Table {
    /// Describes an entity.
    pub fn of<E: EntityTrait>(entity: E) -> Self {
        Self {
            name: entity.table_name(),
            columns: E::Column::iter().map(Column::of).collect(),
            key: E::PrimaryKey::iter().map(|key| key.as_str()).collect(),
        }
    }

    /// Describes a spill table, without its id column.
    #[must_use]
    pub fn spill(slot: usize) -> Self {
        use crate::entities::spill;
        Self { name: spill_table(slot), ..Self::of(spill::Entity).without(spill::Column::Id) }
    }

    /// Returns the columns of the primary key, in order. A spill table has none.
    #[must_use]
    pub fn key(&self) -> &[&'static str] {
        &self.key
    }

    /// Leaves a column out.
    #[must_use]
    pub fn without(mut self, column: impl IdenStatic) -> Self {
        self.columns.retain(|other| other.name != column.as_str());
        self.key.retain(|name| *name != column.as_str());
        self
    }

    /// Builds the `CREATE TABLE IF NOT EXISTS` statement.
    pub(crate) fn create(&self, engine: Engine) -> TableCreateStatement {
        self.create_after(None, engine)
    }

    /// Like [`create`](Self::create), with another column in front.
    pub(crate) fn create_after(
        &self,
        first: Option<ColumnDef>,
        engine: Engine,
    ) -> TableCreateStatement {
        let mut table = sea_query::Table::create().table(self.name).if_not_exists().take();
        if engine == Engine::MySql {
            // Set these explicitly, whatever the server's defaults: transactions need InnoDB, and long keys need DYNAMIC.
            table.engine("InnoDB").extra("ROW_FORMAT=DYNAMIC");
        }
        for column in first.into_iter().chain(self.columns.iter().map(|it| it.define(engine))) {
            table.col(column);
        }
        if !self.key.is_empty() {
            let mut key = Index::create();
            self.key.iter().fold(&mut key, |key, name| key.col(*name));
            table.primary_key(&mut key);
        }
        table
    }

    /// Like [`create`](Self::create), and adds the [size column](size_column) of a blob on MySQL.
    pub(crate) fn create_with_size(
        &self,
        blob: impl IdenStatic,
        engine: Engine,
    ) -> TableCreateStatement {
        let mut table = self.create(engine);
        if engine == Engine::MySql {
            let blob = blob.as_str();
            let mut size = ColumnDef::new(size_column(blob));
            table.col(size.big_integer().extra(format!("AS (length(`{blob}`)) STORED")));
        }
        table
    }
}

/// Builds a `CREATE INDEX IF NOT EXISTS` statement for columns of one entity.
pub(crate) fn index<C: ColumnTrait>(name: &str, columns: &[C]) -> IndexCreateStatement {
    let mut index = Index::create().name(name).if_not_exists().take();
    for column in columns {
        index.table(column.entity_name()).col(*column);
    }
    index
}
