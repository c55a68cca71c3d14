//! The reader tasks. Each has its own connection, so a read never waits for a commit.

use bytes::Bytes;
use callboard_migrations::tables::SPILL_TABLES;
use callboard_statestore::{ActorRecord, ActorSummary, Error, InboxEntry, InboxRow};
use callboard_types::{ActorId, Epoch, Millis, ShardId, shard::key_hash};
use tokio::sync::mpsc;

use super::{
    dialect::Failure,
    reconnect::{ReconnectingSession, retry_on_conflict},
    rows::{Parameters, Row, keys},
    sql::{self, Statement},
};
use crate::{
    columns::{self, Columns},
    counter::{signed, unsigned},
    health,
    requests::{Listing, ReadRequest, Reply},
    ring,
};

mod workflow;

/// A reader and its connection.
#[derive(Debug)]
pub(crate) struct Reader {
    pub(crate) link: ReconnectingSession,
}

/// Runs a read and sends the result. Retries on a new connection if the old one was dead, because the server may have
/// restarted since its last use.
macro_rules! ask {
    ($reader:ident, $reply:ident, $question:expr) => {{
        let answer = retry_on_conflict!(async {
            loop {
                let used = $reader.link.ready().await?;
                match $question.await {
                    Err(Failure::Lost(_)) if used => {}
                    answer => break answer,
                }
            }
        });
        $reader.respond($reply, answer);
    }};
}

impl Reader {
    /// Serves requests until the store is closed or all senders are dropped.
    pub(crate) async fn run(mut self, mut requests: mpsc::Receiver<ReadRequest>) {
        while let Some(request) = requests.recv().await {
            match request {
                ReadRequest::Load(ids, reply) => ask!(self, reply, self.load(&ids)),
                ReadRequest::Spilled(queries, reply) => ask!(self, reply, self.spilled(&queries)),
                ReadRequest::Inbox(shard, after, limit, reply) => {
                    ask!(self, reply, self.inbox(&shard, after, limit));
                }
                ReadRequest::InboxIndex(shard, after, limit, reply) => {
                    ask!(self, reply, self.inbox_index(&shard, after, limit));
                }
                ReadRequest::List(listing, reply) => ask!(self, reply, self.list(&listing)),
                ReadRequest::Outbox(asked, reply) => ask!(self, reply, self.outbox(&asked)),
                ReadRequest::OutboxOf(shard, key, limit, reply) => {
                    ask!(self, reply, self.outbox_of(&shard, &key, limit));
                }
                ReadRequest::OutboxBounds(shard, after, reply) => {
                    ask!(self, reply, self.outbox_bounds(&shard, after));
                }
                ReadRequest::Broadcasts(shard, after, limit, reply) => {
                    ask!(self, reply, self.broadcasts(&shard, after, limit));
                }
                ReadRequest::Keys(shard, after, limit, reply) => {
                    ask!(self, reply, self.keys(&shard, &after, limit));
                }
                ReadRequest::History(id, at, limit, reply) => {
                    ask!(self, reply, self.history(&id, at, limit));
                }
                ReadRequest::DeadLetters(asked, reply) => {
                    ask!(self, reply, self.dead_letters(&asked));
                }
                ReadRequest::DeadLetter(id, reply) => ask!(self, reply, self.dead_letter(&id)),
                ReadRequest::Cluster(reply) => ask!(self, reply, self.cluster()),
                ReadRequest::Size(reply) => ask!(self, reply, self.size()),
                ReadRequest::Epochs(reply) => ask!(self, reply, self.epochs()),
                ReadRequest::Orm(reply) => {
                    let pool = Box::pin(self.link.server.orm()).await;
                    self.respond(reply, pool);
                }
                ReadRequest::Close => break,
            }
        }
        self.link.close().await;
    }

    fn respond<T>(&self, reply: Reply<T>, answer: Result<T, Error>) {
        let _gone = reply.send(answer.map_err(health::read_error));
    }

    async fn load(&mut self, ids: &[ActorId]) -> Result<Vec<Option<ActorRecord>>, Failure> {
        let mut found = vec![None; ids.len()];
        if ids.is_empty() {
            return Ok(found);
        }
        let ids: Vec<&ActorId> = ids.iter().collect();
        for row in self.link.rows(Statement::Load, keys(&ids)).await? {
            if let Some(place) = found.get_mut(row.position(0)?.wrapping_sub(1)) {
                *place = Some(columns::actor(&row)?);
            }
        }
        Ok(found)
    }

    async fn spilled(&mut self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Failure> {
        let mut found = vec![vec![]; queries.len()];
        // The tables' upper bounds are read each time, because other nodes also fill and empty the tables.
        let mut tables = vec![];
        for row in self.link.rows(sql::SLOTS, Parameters::default()).await? {
            tables.push((row.position(0)?, row.number(1)?));
        }
        for (slot, holds_until) in tables {
            let mut asked: Vec<usize> = (0..queries.len()).collect();
            asked.retain(|at| queries[*at].1.0 < holds_until);
            if asked.is_empty() || slot >= SPILL_TABLES {
                continue;
            }
            let parameters = lookup(asked.iter().map(|at| &queries[*at]));
            for row in self.link.rows(Statement::FindPacks(slot), parameters).await? {
                let at = asked.get(row.position(0)?.wrapping_sub(1)).copied();
                if let Some(packs) = at.and_then(|at| found.get_mut(at)) {
                    packs.push(row.bytes(1)?);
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
    ) -> Result<Vec<InboxRow>, Failure> {
        let rows = self.link.rows(sql::INBOX, inbox_range(shard, after, limit)).await?;
        rows.iter().map(|row| Ok(columns::call(shard, row)?)).collect()
    }

    async fn inbox_index(
        &mut self,
        shard: &ShardId,
        after: u64,
        limit: usize,
    ) -> Result<Vec<InboxEntry>, Failure> {
        let rows = self.link.rows(sql::INBOX_INDEX, inbox_range(shard, after, limit)).await?;
        rows.iter().map(|row| Ok(columns::entry(row)?)).collect()
    }

    async fn list(&mut self, listing: &Listing) -> Result<Vec<ActorSummary>, Failure> {
        let (start, after_is_excluded) = listing.start();
        let text = if after_is_excluded { sql::LIST_AFTER } else { sql::LIST_FROM };
        let parameters = Parameters::default()
            .and(&*listing.system)
            .and(&*listing.actor_type)
            .and(start.as_str())
            .and(signed(listing.limit as u64));
        Ok(columns::summaries(listing, &self.link.rows(text, parameters).await?)?)
    }

    async fn cluster(&mut self) -> Result<Option<String>, Failure> {
        let rows = self.link.rows(sql::CLUSTER, Parameters::default()).await?;
        let name = rows.first().map(|row| row.text(0).map(ToOwned::to_owned));
        Ok(name.transpose()?)
    }

    async fn size(&mut self) -> Result<u64, Failure> {
        let rows = self.link.rows(Statement::Size, Parameters::default()).await?;
        Ok(unsigned(rows.first().map_or(Ok(0), |row| row.number(0))?))
    }

    async fn epochs(&mut self) -> Result<Vec<(ShardId, Epoch)>, Failure> {
        let rows = self.link.rows(sql::EPOCHS, Parameters::default()).await?;
        let row = |row: &Row| {
            let shard = ShardId {
                system: row.text(0)?.into(),
                actor_type: row.text(1)?.into(),
                number: u32::try_from(row.number(2)?).unwrap_or(u32::MAX),
            };
            Ok((shard, Epoch(unsigned(row.number(3)?))))
        };
        rows.iter().map(row).collect()
    }
}

/// Builds the parameters: system, type, shard, the sequence number to start after, limit.
fn inbox_range(shard: &ShardId, after: u64, limit: usize) -> Parameters<'_> {
    Parameters::default()
        .and(&*shard.system)
        .and(&*shard.actor_type)
        .and(i64::from(shard.number))
        .and(signed(after))
        .and(signed(limit as u64))
}

/// Builds the parameters for searching a spill table: key hash, creation time, latest end of a narrow pack, latest
/// start, system, type, key.
fn lookup<'a>(queries: impl Iterator<Item = &'a (ActorId, Millis)>) -> Parameters<'a> {
    let mut hashes = vec![];
    let mut created = vec![];
    let mut ends = vec![];
    let mut latest = vec![];
    let mut systems = vec![];
    let mut types = vec![];
    let mut keys = vec![];
    for (id, at) in queries {
        // A creation time of zero means "unknown", so all of the actor's packs must match.
        let is_known = at.0 != 0;
        hashes.push(key_hash(&id.key).cast_signed());
        created.push(at.0);
        ends.push(if is_known { ring::narrow_end(*at) } else { i64::MAX });
        latest.push(if is_known { at.0 } else { i64::MAX });
        systems.push(&*id.system);
        types.push(&*id.actor_type);
        keys.push(&*id.key);
    }
    let times = Parameters::default().and(hashes).and(created).and(ends).and(latest);
    times.and(systems).and(types).and(keys)
}
