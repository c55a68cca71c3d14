//! Columns, and what differs in them between databases.

use sea_orm_migration::{prelude::*, sea_orm::DbBackend};

/// Longest name, key or id in MySQL: three of them and two numbers fit into the 3,072 bytes of an InnoDB index.
const MYSQL_NAME_BYTES: u32 = 768;

/// What differs between databases.
#[derive(Clone, Copy)]
pub(crate) struct Dialect(pub(crate) DbBackend);

impl Dialect {
    /// True for a server that several nodes write to: nobody is its only writer, and what helps one to be is left out.
    pub(crate) fn is_shared(self) -> bool {
        self.0 != DbBackend::Sqlite
    }

    pub(crate) fn is_mysql(self) -> bool {
        self.0 == DbBackend::MySql
    }

    /// The beginning of a table.
    pub(crate) fn table(self, name: impl IntoIden) -> TableCreateStatement {
        let mut table = Table::create().table(name.into_iden()).if_not_exists().take();
        if self.is_mysql() {
            // Whatever the server's defaults are: transactions, and long keys.
            table.engine("InnoDB").extra("ROW_FORMAT=DYNAMIC");
        }
        table
    }

    /// Adds a column with the size of a blob where the database would have to read the blob to tell it.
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

    /// A name or key: text that is compared byte for byte.
    pub(crate) fn name(self, column: impl IntoIden) -> ColumnDef {
        if self.is_mysql() {
            // Even its binary collations of text take "a" and "a " for the same.
            return ColumnDef::new(column).var_binary(MYSQL_NAME_BYTES).not_null().take();
        }
        let collation = match self.is_shared() {
            true => "COLLATE \"C\"",
            false => "COLLATE BINARY",
        };
        ColumnDef::new(column).text().not_null().extra(collation).take()
    }

    /// Text that a host chose. PostgreSQL's text holds no NUL, and a host must not be able to make commits fail.
    pub(crate) fn foreign_text(self, column: impl IntoIden) -> ColumnDef {
        match self.is_shared() {
            true => self.bytes_if_any(column),
            false => ColumnDef::new(column).text().take(),
        }
    }

    /// Something encoded.
    pub(crate) fn bytes(self, column: impl IntoIden) -> ColumnDef {
        self.bytes_if_any(column).not_null().take()
    }

    /// The same, or nothing. MySQL's plain blob ends at 64 KiB.
    pub(crate) fn bytes_if_any(self, column: impl IntoIden) -> ColumnDef {
        match self.is_mysql() {
            true => ColumnDef::new(column).custom(Alias::new("longblob")).take(),
            false => ColumnDef::new(column).blob().take(),
        }
    }
}

/// A number.
pub(crate) fn number(column: impl IntoIden) -> ColumnDef {
    ColumnDef::new(column).big_integer().not_null().take()
}
