//! The reader tasks. Each has its own connection, so a read never waits for a commit.

use bytes::Bytes;
use callboard_migrations::SPILL_TABLES;
use callboard_statestore::{ActorRecord, Error};
use callboard_types::{ActorId, Millis};
use tokio::sync::mpsc;

use super::{
    dialect::Failure,
    lookup::Lookup,
    reconnect::{ReconnectingSession, retry_on_conflict},
};
use crate::{
    columns, health,
    maintenance::Executor as _,
    reads::Reads,
    requests::{ReadRequest, Reply},
    writes,
};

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
                ReadRequest::Select(statement, reply) => {
                    ask!(self, reply, self.link.query(&statement));
                }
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
        let mut records = vec![None; ids.len()];
        for (at, row) in
            self.link.look_up(Lookup::Load, &writes::actor_keys(&Vec::from_iter(ids))).await?
        {
            records[at] = Some(columns::actor(&*row)?);
        }
        Ok(records)
    }

    async fn spilled(&mut self, queries: &[(ActorId, Millis)]) -> Result<Vec<Vec<Bytes>>, Failure> {
        let mut packs = vec![vec![]; queries.len()];
        // The tables' upper bounds are read each time, because other nodes also fill and empty the tables.
        let tables = self.link.select(Reads(self.link.backend()).slots()).await?;
        for (slot, holds_until) in tables.into_iter().filter(|(slot, _)| *slot < SPILL_TABLES) {
            let indexes =
                Vec::from_iter((0..queries.len()).filter(|at| queries[*at].1.0 < holds_until));
            let search =
                writes::pack_search(slot, &Vec::from_iter(indexes.iter().map(|at| &queries[*at])));
            for (at, row) in self.link.look_up(Lookup::FindPacks, &search).await? {
                packs[indexes[at]].push(row.bytes(1)?);
            }
        }
        Ok(packs)
    }
}
