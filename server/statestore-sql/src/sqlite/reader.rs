//! The reader tasks. Each has its own connection, so a read never waits for a commit.

use std::{collections::HashMap, sync::Arc};

use bytes::Bytes;
use callboard_statestore::{ActorRecord, ActorSummary, Error, InboxRow};
use callboard_types::{ActorId, Millis, ShardId, shard::key_hash};
use sqlx::sqlite::{SqliteConnectOptions, SqliteRow};
use tokio::sync::mpsc;

use crate::{
    columns::{self, Columns},
    counter::{signed, unsigned},
    health,
    requests::{Listing, ReadRequest, Reply},
    ring::{self, Ring},
    sqlite::{
        connect,
        connection::{Parameters, StoreConnection},
        fences,
        sql::{Shape, Statements, padded},
        writer::cluster_id,
    },
};

mod workflow;

const SIZE: &str = "SELECT page_count * page_size FROM pragma_page_count, pragma_page_size";
/// The maximum number of keys per statement.
const KEYS_MAX: usize = 256;
/// The maximum number of spill lookups per statement. Each is one term of a compound SELECT, and SQLite allows 500
/// terms.
const QUERIES_MAX: usize = 32;

/// A reader and its connection.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) connection: StoreConnection,
    pub(crate) ring: Arc<Ring>,
    pub(crate) statements: Statements,
    pub(crate) for_dumps: SqliteConnectOptions,
}

impl Reader {
    /// Serves requests until the store is closed or all senders are dropped.
    pub(crate) async fn run(
        mut self,
        mut requests: mpsc::Receiver<ReadRequest>,
    ) -> StoreConnection {
        while let Some(request) = requests.recv().await {
            match request {
                ReadRequest::Load(ids, reply) => {
                    let rows = self.load(&ids).await;
                    self.respond(reply, rows);
                }
                ReadRequest::Spilled(queries, reply) => {
                    let packs = self.spilled(&queries).await;
                    self.respond(reply, packs);
                }
                ReadRequest::Inbox(shard, after, limit, reply) => {
                    let rows = self.inbox(&shard, after, limit).await;
                    self.respond(reply, rows);
                }
                ReadRequest::InboxIndex(shard, after, limit, reply) => {
                    let rows = self.inbox_range(Shape::InboxIndex, &shard, after, limit).await;
                    let entries = rows.and_then(|rows| rows.iter().map(columns::entry).collect());
                    self.respond(reply, entries);
                }
                ReadRequest::List(listing, reply) => {
                    let rows = self.list(&listing).await;
                    self.respond(reply, rows);
                }
                ReadRequest::Outbox(deliveries, reply) => {
                    let rows = self.outbox(&deliveries).await;
                    self.respond(reply, rows);
                }
                ReadRequest::OutboxOf(shard, key, limit, reply) => {
                    let rows = self.outbox_of(&shard, &key, limit).await;
                    self.respond(reply, rows);
                }
                ReadRequest::OutboxBounds(shard, after, reply) => {
                    let ends = self.outbox_bounds(&shard, after).await;
                    self.respond(reply, ends);
                }
                ReadRequest::Broadcasts(shard, after, limit, reply) => {
                    let rows = self.broadcasts(&shard, after, limit).await;
                    self.respond(reply, rows);
                }
                ReadRequest::Keys(shard, after, limit, reply) => {
                    let keys = self.keys(&shard, after, limit).await;
                    self.respond(reply, keys);
                }
                ReadRequest::History(id, at, limit, reply) => {
                    let rows = self.history(&id, at, limit).await;
                    self.respond(reply, rows);
                }
                ReadRequest::DeadLetters(query, reply) => {
                    let rows = self.dead_letters(query).await;
                    self.respond(reply, rows);
                }
                ReadRequest::DeadLetter(id, reply) => {
                    let row = self.dead_letter(id).await;
                    self.respond(reply, row);
                }
                ReadRequest::Cluster(reply) => {
                    let id = cluster_id(&mut self.connection).await;
                    self.respond(reply, id);
                }
                ReadRequest::Size(reply) => {
                    let rows = self.connection.run_static(SIZE).await;
                    let size =
                        rows.and_then(|rows| rows.first().map_or(Ok(0), |row| row.number(0)));
                    self.respond(reply, size.map(unsigned));
                }
                ReadRequest::Epochs(reply) => {
                    let fences = fences::read(&mut self.connection).await;
                    self.respond(reply, fences.map(|fences| fences.epochs()));
                }
                ReadRequest::Orm(reply) => {
                    let pool = connect::pool(self.for_dumps.clone()).await;
                    self.respond(reply, pool);
                }
                ReadRequest::Close => break,
            }
        }
        self.connection
    }

    fn respond<T>(&self, reply: Reply<T>, answer: Result<T, Error>) {
        let _gone = reply.send(answer.map_err(health::read_error));
    }

    async fn load(&mut self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Error> {
        let mut found = vec![None; ids.len()];
        let mut by_type: HashMap<_, HashMap<&str, Vec<usize>>> = HashMap::new();
        for (at, id) in ids.iter().enumerate() {
            let keys = by_type.entry((&id.system, &id.actor_type)).or_default();
            keys.entry(&id.key).or_default().push(at);
        }
        for ((system, actor_type), wanted) in by_type {
            // Queries each distinct key once, using its first position.
            let places: Vec<usize> = wanted.values().map(|places| places[0]).collect();
            for part in places.chunks(KEYS_MAX) {
                let keys = padded(part.len());
                let mut parameters = Parameters::with_capacity(keys + 2);
                parameters.text(system).text(actor_type);
                for at in 0..keys {
                    parameters.text(&ids[part[at.min(part.len() - 1)]].key);
                }
                let text = self.statements.get(Shape::Load { keys });
                for row in self.connection.rows(text, parameters).await? {
                    let record = columns::actor(&row)?;
                    let places = wanted.get(row.text(0)?).map_or(&[][..], Vec::as_slice);
                    for at in places {
                        found[*at] = Some(record.clone());
                    }
                }
            }
        }
        Ok(found)
    }

    async fn spilled(&mut self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Error> {
        let mut found = vec![vec![]; queries.len()];
        let mut by_slot: HashMap<usize, Vec<usize>> = HashMap::new();
        for (at, (_, created)) in queries.iter().enumerate() {
            for slot in self.ring.candidates(*created) {
                by_slot.entry(slot).or_default().push(at);
            }
        }
        for (slot, members) in by_slot {
            for part in members.chunks(QUERIES_MAX) {
                let count = padded(part.len());
                let mut parameters = Parameters::with_capacity(count * 10);
                for at in 0..count {
                    // Pad the statement to its size with queries that match nothing. Repeating a real query would
                    // duplicate its results.
                    let place = part.get(at).copied();
                    let (id, created) = &queries[place.unwrap_or(part[0])];
                    let hash = key_hash(&id.key).cast_signed();
                    let known = created.0 != 0;
                    let narrow_end = match place {
                        Some(_) if known => ring::narrow_end(*created),
                        Some(_) => i64::MAX,
                        None => i64::MIN,
                    };
                    let from_max = if known { created.0 } else { i64::MAX };
                    let wide_from = if place.is_some() { created.0 } else { i64::MAX };
                    parameters
                        .number(place.map_or(-1, |place| signed(place as u64)))
                        .number(hash)
                        .number(created.0)
                        .number(narrow_end)
                        .number(hash)
                        .number(wide_from)
                        .number(from_max)
                        .text(&id.system)
                        .text(&id.actor_type)
                        .text(&id.key);
                }
                let text = self.statements.get(Shape::FindPacks { slot, queries: count });
                for row in self.connection.rows(text, parameters).await? {
                    let place = usize::try_from(row.number(0)?).ok();
                    if let Some(packs) = place.and_then(|place| found.get_mut(place)) {
                        packs.push(row.bytes(1)?);
                    }
                }
            }
        }
        Ok(found)
    }

    async fn inbox(
        &mut self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxRow>, Error> {
        let rows = self.inbox_range(Shape::Inbox, shard, after, limit).await?;
        rows.iter().map(|row| columns::call(shard, row)).collect()
    }

    async fn inbox_range(
        &mut self,
        shape: Shape,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<SqliteRow>, Error> {
        let mut parameters = Parameters::with_capacity(5);
        parameters
            .text(&shard.system)
            .text(&shard.actor_type)
            .number(i64::from(shard.number))
            .number(signed(after))
            .number(signed(limit as u64));
        let text = self.statements.get(shape);
        self.connection.rows(text, parameters).await
    }

    async fn list(&mut self, listing: &Listing) -> Result<Vec<ActorSummary>, Error> {
        let (start, after_is_excluded) = listing.start();
        let mut parameters = Parameters::with_capacity(4);
        parameters
            .text(&listing.system)
            .text(&listing.actor_type)
            .string(start.clone())
            .number(signed(listing.limit as u64));
        let text = self.statements.get(Shape::List { after_is_excluded });
        columns::summaries(listing, &self.connection.rows(text, parameters).await?)
    }
}
