//! Summarises whole tables, in the same way on every kind of database.

use callboard_migrations::{Kind, Table};
use callboard_statestore::Error;
use futures::TryStreamExt as _;
use sea_orm::sea_query::{Asterisk, Expr, ExprTrait as _, Query};
use xxhash_rust::xxh3::xxh3_128;

use crate::{
    SqlStore,
    dump::{Cell, Connection, failed, kinds, next_rows, select_all},
};

/// The number of a table's rows, and the sum of their hashes, which does not depend on their order.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) rows: u64,
    sum: u128,
}

impl Digest {
    /// Reads the tables in the connection's open transaction, and then closes the connection.
    pub(super) async fn of_tables(
        mut connection: Connection,
        tables: &[Table],
        progress: &(dyn Fn(u64) + Sync),
    ) -> Result<Vec<Self>, Error> {
        let mut digests = Vec::new();
        let mut encoded = Vec::new();
        for table in tables {
            let mut digest = Self::default();
            let kinds = kinds(table);
            let mut stored = connection.rows(&select_all(table), &kinds);
            while let Some(rows) = next_rows(&mut stored).await? {
                for row in &rows {
                    encoded.clear();
                    encoded = postcard::serialize_with_flavor(row, encoded).map_err(failed)?;
                    digest.sum = digest.sum.wrapping_add(xxh3_128(&encoded));
                }
                digest.rows += rows.len() as u64;
                progress(rows.len() as u64);
                // SQLite's rows may always be ready, and the move's heartbeats run on this thread.
                tokio::task::yield_now().await;
            }
            digests.push(digest);
        }
        connection.end().await?;
        connection.close().await.map(|()| digests)
    }
}

/// Counts the rows of each table.
pub(super) async fn count(store: &SqlStore, tables: &[Table]) -> Result<Vec<u64>, Error> {
    let mut connection = Connection::open(store).await?;
    connection.begin().await?;
    let mut counts = Vec::new();
    for table in tables {
        let select = Query::select().expr(Expr::col(Asterisk).count()).from(table.name).take();
        match connection.rows(&select, &[Kind::Number]).try_concat().await?[..] {
            [Cell::Number(count)] => counts.push(count.unsigned_abs()),
            _ => return Err(failed(format!("the rows of {} were not counted", table.name))),
        }
    }
    connection.end().await?;
    connection.close().await.map(|()| counts)
}
