//! The reader threads. Each has its own connection, so a read never waits for a commit.

use std::{collections::BTreeMap, slice, sync::Arc};

use bytes::Bytes;
use callboard_statestore::{ActorRecord, ActorSummary, Error};
use callboard_types::{ActorId, Millis, ShardId, shard::key_hash};
use rusqlite::{Row, ToSql};
use sqlx::sqlite::SqliteConnectOptions;
use tokio::{runtime, sync::mpsc};

use crate::{
    columns::{self, Columns},
    counter::signed,
    health,
    requests::{Listing, ReadRequest, Reply},
    ring::{self, Ring},
    sqlite::{
        connect,
        connection::StoreConnection,
        fences,
        sql::{Flow, Shape, Sql},
        writer::cluster_id,
    },
};

mod workflow;

const SIZE: &str = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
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
        let connection = &self.connection;
        while let Some(request) = requests.blocking_recv() {
            match request {
                ReadRequest::Load(ids, reply) => respond(reply, self.load(&ids)),
                ReadRequest::Spilled(queries, reply) => respond(reply, self.spilled(&queries)),
                ReadRequest::Inbox(shard, after, limit, reply) => {
                    let decode = |row: &Row<'_>| columns::call(&shard, row);
                    respond(reply, self.page(Shape::Inbox, &shard, signed(after), limit, decode));
                }
                ReadRequest::InboxIndex(shard, after, limit, reply) => {
                    let decode = |row: &Row<'_>| columns::entry(row);
                    let rows = self.page(Shape::InboxIndex, &shard, signed(after), limit, decode);
                    respond(reply, rows);
                }
                ReadRequest::List(listing, reply) => respond(reply, self.list(&listing)),
                ReadRequest::Outbox(query, reply) => {
                    respond(reply, workflow::outbox(connection, &query));
                }
                ReadRequest::OutboxOf(shard, key, limit, reply) => {
                    let decode = |row: &Row<'_>| columns::delivery(row);
                    respond(reply, self.page(Flow::OfActor, &shard, key, limit, decode));
                }
                ReadRequest::OutboxBounds(shard, after, reply) => {
                    respond(reply, workflow::outbox_bounds(connection, &shard, after));
                }
                ReadRequest::Broadcasts(shard, after, limit, reply) => {
                    let decode = |row: &Row<'_>| columns::broadcast(row);
                    let rows = self.page(Flow::Broadcasts, &shard, signed(after), limit, decode);
                    respond(reply, rows);
                }
                ReadRequest::Keys(shard, after, limit, reply) => {
                    let decode = |row: &Row<'_>| row.text(0).map(ToOwned::to_owned);
                    respond(reply, self.page(Flow::Keys, &shard, after, limit, decode));
                }
                ReadRequest::History(id, at, limit, reply) => {
                    respond(reply, workflow::history(connection, &id, at, limit));
                }
                ReadRequest::DeadLetters(query, reply) => {
                    respond(reply, workflow::dead_letters(connection, &query));
                }
                ReadRequest::DeadLetter(id, reply) => {
                    respond(reply, workflow::dead_letter(connection, &id));
                }
                ReadRequest::Cluster(reply) => respond(reply, cluster_id(connection)),
                ReadRequest::Size(reply) => respond(reply, connection.counter(SIZE, ())),
                ReadRequest::Epochs(reply) => {
                    respond(reply, fences::read(connection).map(|fences| fences.epochs()));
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
        let mut found = Vec::with_capacity(ids.len());
        let mut statement = self.connection.prepare(Shape::Load)?;
        self.look_up(ids, |id| {
            let key = (&*id.system, &*id.actor_type, &*id.key);
            found.push(statement.row(key, |row| columns::actor(row))?);
            Ok(())
        })?;
        Ok(found)
    }

    fn spilled(&self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        let mut found = vec![vec![]; queries.len()];
        let mut by_slot: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
        for (at, (_, created)) in queries.iter().enumerate() {
            for slot in self.ring.candidates(*created) {
                by_slot.entry(slot).or_default().push(at);
            }
        }
        for (slot, positions) in by_slot {
            let mut statement = self.connection.prepare(Shape::FindPacks { slot })?;
            self.look_up(&positions, |&at| {
                let (id, created) = &queries[at];
                let hash = key_hash(&id.key).cast_signed();
                let (narrow_end, from_max) = match created.0 {
                    // The creation time is unknown, so any pack may hold the outcome.
                    0 => (i64::MAX, i64::MAX),
                    known => (ring::narrow_end(*created), known),
                };
                let values = (
                    hash,
                    created.0,
                    narrow_end,
                    hash,
                    created.0,
                    from_max,
                    &*id.system,
                    &*id.actor_type,
                    &*id.key,
                );
                found[at].extend(statement.rows(values, |row| row.bytes(0))?);
                Ok(())
            })?;
        }
        Ok(found)
    }

    /// Runs `lookup` for each item, in as few read transactions as [`LOOKUPS_MAX`] allows.
    fn look_up<T>(
        &self,
        items: &[T],
        mut lookup: impl FnMut(&T) -> Result<(), Error>,
    ) -> Result<(), Error> {
        items.chunks(LOOKUPS_MAX).try_for_each(|part| {
            self.connection.transaction("BEGIN", || part.iter().try_for_each(&mut lookup))
        })
    }

    /// Runs a query whose parameters are a shard, one more value and a row limit.
    fn page<T>(
        &self,
        sql: impl Into<Sql>,
        shard: &ShardId,
        value: impl ToSql,
        limit: usize,
        decode: impl FnMut(&Row<'_>) -> Result<T, Error>,
    ) -> Result<Vec<T>, Error> {
        let values =
            (&*shard.system, &*shard.actor_type, shard.number, value, signed(limit as u64));
        self.connection.prepare(sql)?.rows(values, decode)
    }

    fn list(&self, listing: &Listing) -> Result<Vec<ActorSummary>, Error> {
        let (start, after_is_excluded) = listing.start();
        let values = (&*listing.system, &*listing.actor_type, start, signed(listing.limit as u64));
        let mut statement = self.connection.prepare(Shape::List { after_is_excluded })?;
        let rows =
            statement.rows(values, |row| columns::summaries(listing, slice::from_ref(row)))?;
        Ok(rows.into_iter().flatten().collect())
    }
}

fn respond<T>(reply: Reply<T>, result: Result<T, Error>) {
    let _gone = reply.send(result.map_err(health::read_error));
}
