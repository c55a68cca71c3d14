//! Read transactions for queries, logs and statistics. They can run for minutes, so they have their own connections
//! (`queries/pool.rs`) and never delay an activation.

use async_trait::async_trait;
use callboard_statestore::{
    EntryPage, Error, KeyRead, LogEntry, LogRead, Scan, ScanPage, Snapshot,
};
use callboard_types::{ActorId, limits};
use tokio::sync::{mpsc, oneshot};

use crate::{columns::Row, requests::Reply};

mod pool;
mod ranges;

pub(crate) use pool::{EXTRA_CONNECTIONS, Pool, QueryConnection};
pub(crate) use ranges::{ScanBy, ScanRange, ranges};

/// A read within a transaction.
pub(crate) enum QueryRequest {
    Scan(Scan, Reply<ScanPage>),
    Entries(Scan, Reply<EntryPage>),
    Count(Scan, Reply<u64>),
    Get(KeyRead, Reply<ScanPage>),
    Log(ActorId, LogRead, Reply<(Vec<LogEntry>, bool)>),
    Select(sea_orm::Statement, Reply<Vec<Row>>),
}

/// The handle of an open read transaction. The pool ends the transaction when the handle is dropped.
#[derive(Debug)]
pub(crate) struct ReadTransaction {
    requests: mpsc::Sender<QueryRequest>,
    /// Signals the drop to the pool, even while a request runs.
    _is_held: oneshot::Receiver<()>,
}

impl ReadTransaction {
    pub(crate) async fn read<T>(
        &self,
        request: impl FnOnce(Reply<T>) -> QueryRequest,
    ) -> Result<T, Error> {
        let ended = || {
            Error::Unavailable(format!(
                "the snapshot has ended, because the store was closed or the snapshot is older than {} s",
                limits::QUERY_TIME_MAX_MS / 1_000
            ))
        };
        let (reply, answer) = oneshot::channel();
        self.requests.send(request(reply)).await.map_err(|_| ended())?;
        answer.await.map_err(|_| ended())?.map_err(crate::health::read_error)
    }
}

#[async_trait]
impl Snapshot for ReadTransaction {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        self.read(|reply| QueryRequest::Scan(scan.clone(), reply)).await
    }

    async fn entries(&mut self, scan: &Scan) -> Result<EntryPage, Error> {
        if scan.index.is_none() {
            return Ok(EntryPage::default());
        }
        self.read(|reply| QueryRequest::Entries(scan.clone(), reply)).await
    }

    async fn count(&mut self, scan: &Scan) -> Result<u64, Error> {
        if scan.index.is_none() {
            return Ok(0);
        }
        self.read(|reply| QueryRequest::Count(scan.clone(), reply)).await
    }

    async fn get(&mut self, read: &KeyRead) -> Result<ScanPage, Error> {
        if read.keys.is_empty() {
            return Ok(ScanPage::default());
        }
        self.read(|reply| QueryRequest::Get(read.clone(), reply)).await
    }
}
