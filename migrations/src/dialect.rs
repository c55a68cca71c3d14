//! Column and table definitions that differ between databases.

use sea_orm_migration::{prelude::*, sea_orm::DbBackend};

/// The maximum length of a name, key or id in MySQL. Three such values and two numbers fit into the 3,072 bytes of an
/// InnoDB index key.
const MYSQL_NAME_BYTES: u32 = 768;

/// Builds schema definitions for one kind of database.
#[derive(Clone, Copy)]
pub(crate) struct Dialect(pub(crate) DbBackend);

impl Dialect {
    /// Returns true for a database server that several nodes write to. Its schema omits the features that assume a
    /// single writer.
    pub(crate) fn is_shared(self) -> bool {
        self.0 != DbBackend::Sqlite
    }

    pub(crate) fn is_mysql(self) -> bool {
        self.0 == DbBackend::MySql
    }

    /// Starts a `CREATE TABLE IF NOT EXISTS` statement.
    pub(crate) fn table(self, name: impl IntoIden) -> TableCreateStatement {
        let mut table = Table::create().table(name.into_iden()).if_not_exists().take();
        if self.is_mysql() {
            // Set these explicitly, whatever the server's defaults: transactions need InnoDB, and long keys need
            // DYNAMIC.
            table.engine("InnoDB").extra("ROW_FORMAT=DYNAMIC");
        }
        table
    }

    /// Adds a generated column that stores a blob's size, but only on databases that would otherwise read the whole
    /// blob to compute its length.
    pub(crate) fn with_size(
        self,
        mut table: TableCreateStatement,
        blob: impl IntoIden,
    ) -> TableCreateStatement {
        if self.is_mysql() {
            let blob = blob.into_iden();
            let mut size = ColumnDef::new(Alias::new(format!("{blob}_bytes")));
            table.col(size.big_integer().extra(format!("AS (length(`{blob}`)) STORED")));
        }
        table
    }

    /// Defines a column for a name or key: text that is compared byte by byte.
    pub(crate) fn name(self, column: impl IntoIden) -> ColumnDef {
        if self.is_mysql() {
            // Use VARBINARY, because even MySQL's binary text collations treat "a" and "a " as equal.
            return ColumnDef::new(column).var_binary(MYSQL_NAME_BYTES).not_null().take();
        }
        let collation = match self.is_shared() {
            true => "COLLATE \"C\"",
            false => "COLLATE BINARY",
        };
        ColumnDef::new(column).text().not_null().extra(collation).take()
    }

    /// Defines a column for text that a host supplies. Shared databases store it as bytes, because PostgreSQL rejects
    /// NUL in text and a host must not be able to make commits fail.
    pub(crate) fn untrusted_text(self, column: impl IntoIden) -> ColumnDef {
        match self.is_shared() {
            true => self.nullable_bytes(column),
            false => ColumnDef::new(column).text().take(),
        }
    }

    /// Defines a non-null binary column.
    pub(crate) fn bytes(self, column: impl IntoIden) -> ColumnDef {
        self.nullable_bytes(column).not_null().take()
    }

    /// Defines a nullable binary column. MySQL needs `longblob`, because its `blob` is limited to 64 KiB.
    pub(crate) fn nullable_bytes(self, column: impl IntoIden) -> ColumnDef {
        match self.is_mysql() {
            true => ColumnDef::new(column).custom(Alias::new("longblob")).take(),
            false => ColumnDef::new(column).blob().take(),
        }
    }
}

/// Defines a non-null 64-bit integer column.
pub(crate) fn number(column: impl IntoIden) -> ColumnDef {
    ColumnDef::new(column).big_integer().not_null().take()
}
