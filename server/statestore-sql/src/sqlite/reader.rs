//! The reader threads. Each has its own connection, so a read never waits for a commit.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use callboard_statestore::{ActorRecord, Error};
use callboard_types::{ActorId, Millis};
use rusqlite::Row;
use sqlx::sqlite::SqliteConnectOptions;
use tokio::{runtime, sync::mpsc};

use crate::{
    columns::{self, Columns as _},
    health,
    requests::{ReadRequest, Reply},
    ring::Ring,
    rows::{Rows, stored},
    sqlite::{connect, connection::StoreConnection, executor, sql},
    writes,
};

/// The maximum number of lookups per read transaction. Sharing a transaction saves the system calls for its lock, but the
/// write-ahead log cannot restart while the transaction is open.
const LOOKUPS_MAX: usize = 256;

/// A reader and its connection.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) connection: StoreConnection,
    pub(crate) ring: Arc<Ring>,
    pub(crate) for_dumps: SqliteConnectOptions,
    /// The store's runtime, which opens the connection pools for dumps.
    pub(crate) runtime: runtime::Handle,
}

impl Reader {
    /// Serves requests until the store is closed or all senders are dropped, and returns the connection.
    pub(crate) fn run(self, mut requests: mpsc::Receiver<ReadRequest>) -> StoreConnection {
        while let Some(request) = requests.blocking_recv() {
            match request {
                ReadRequest::Load(ids, reply) => respond(reply, self.load(&ids)),
                ReadRequest::Spilled(queries, reply) => respond(reply, self.spilled(&queries)),
                ReadRequest::Select(statement, reply) => {
                    respond(reply, executor::query(&self.connection, &statement));
                }
                ReadRequest::Orm(reply) => {
                    respond(reply, self.runtime.block_on(connect::pool(self.for_dumps.clone())));
                }
                ReadRequest::Close => break,
            }
        }
        self.connection
    }

    fn load(&self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        let keys = writes::actor_keys(&Vec::from_iter(ids));
        let text = sql::look_up(&format!("0, {}", stored(columns::ACTOR)), &keys);
        let records = self.look_up(&text, &keys, |row| columns::actor(row))?;
        Ok(records.into_iter().map(|mut rows| rows.pop()).collect())
    }

    fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        let mut results = vec![vec![]; queries.len()];
        let mut by_slot: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (at, (_, created)) in queries.iter().enumerate() {
            for slot in self.ring.candidates(*created) {
                by_slot.entry(slot).or_default().push(at);
            }
        }
        for (slot, positions) in by_slot {
            let search = writes::pack_search(
                slot,
                &Vec::from_iter(positions.iter().map(|at| &queries[*at])),
            );
            let packs = self.look_up(&sql::find_packs(&search), &search, |row| row.bytes(0))?;
            for (at, packs) in positions.into_iter().zip(packs) {
                results[at].extend(packs);
            }
        }
        Ok(results)
    }

    /// Runs a query once for each key, in as few read transactions as [`LOOKUPS_MAX`] allows.
    fn look_up<T>(
        &self,
        text: &str,
        keys: &Rows<'_>,
        decode: impl Fn(&Row<'_>) -> Result<T, Error>,
    ) -> Result<Vec<Vec<T>>, Error> {
        let mut statement = self.connection.prepare(text)?;
        let mut results = Vec::with_capacity(keys.len());
        while results.len() < keys.len() {
            self.connection.transaction("BEGIN", || {
                for at in (results.len()..keys.len()).take(LOOKUPS_MAX) {
                    results.push(statement.rows(executor::parameters(keys, at), &decode)?);
                }
                Ok(())
            })?;
        }
        Ok(results)
    }
}

fn respond<T>(reply: Reply<T>, result: Result<T, Error>) {
    let _gone = reply.send(result.map_err(health::read_error));
}
