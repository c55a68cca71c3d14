//! The pool of connections for read transactions. It opens connections on demand and closes idle ones.
//!
//! Each transaction is a task on the store's runtime that owns its connection. A caller therefore cannot leave a transaction
//! open or a response unread, whenever it stops waiting.

use std::{collections::VecDeque, future, time::Duration};

use async_trait::async_trait;
use callboard_statestore::Error;
use callboard_types::limits;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::{JoinHandle, JoinSet},
    time::{Instant, sleep, sleep_until},
};

use super::{QueryRequest, ReadTransaction};
use crate::{
    QUEUE_CAPACITY,
    health::{self, Health},
    requests::Reply,
};

/// The number of connections in addition to those of running queries: one for log reads and one for maintenance.
pub(crate) const EXTRA_CONNECTIONS: usize = 2;
/// How long an unused connection stays open.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// How long a read may continue after its transaction was abandoned. Waiting briefly is cheaper than reconnecting.
const ABANDONED_READ_MAX: Duration = Duration::from_secs(2);

/// A backend's connection for read transactions.
#[async_trait]
pub(crate) trait QueryConnection: Send + Sized + 'static {
    /// True if dropping the connection stops a running read.
    const IS_CANCELLABLE: bool;

    /// Connects if necessary, and takes a snapshot.
    async fn begin(&mut self) -> Result<(), Error>;
    /// Runs a read and sends its result.
    async fn serve(&mut self, request: QueryRequest);
    /// Ends the transaction, if one is open.
    async fn end(&mut self);
    async fn close(self);
}

/// The handle of a pool. Dropping it closes the pool.
#[derive(Debug)]
pub(crate) struct Pool {
    waiting: mpsc::Sender<Reply<ReadTransaction>>,
    is_closed: watch::Sender<bool>,
}

impl Pool {
    /// Starts a pool of at most `size` connections on the current runtime. `create` must not connect yet. The task ends
    /// after all connections are closed.
    pub(crate) fn start<C: QueryConnection>(
        size: usize,
        create: impl Fn() -> C + Send + 'static,
    ) -> (Self, JoinHandle<()>) {
        let (waiting, queue) = mpsc::channel(QUEUE_CAPACITY);
        let (is_closed, closing) = watch::channel(false);
        (Self { waiting, is_closed }, tokio::spawn(dispatch(size, create, queue, closing)))
    }

    /// Waits for a free connection and begins a transaction.
    pub(crate) async fn begin(&self, health: &Health) -> Result<ReadTransaction, Error> {
        health.check()?;
        let stopped = || health::read_error(health.stopped_error());
        let (reply, answer) = oneshot::channel();
        self.waiting.send(reply).await.map_err(|_| stopped())?;
        answer.await.map_err(|_| stopped())?.map_err(health::read_error)
    }

    /// Ends all transactions, including those whose handles are still held.
    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
    }
}

async fn closed(closing: &mut watch::Receiver<bool>) {
    let _dropped = closing.wait_for(|is_closed| *is_closed).await;
}

async fn dispatch<C: QueryConnection>(
    size: usize,
    create: impl Fn() -> C,
    mut queue: mpsc::Receiver<Reply<ReadTransaction>>,
    mut closing: watch::Receiver<bool>,
) {
    // The most recently used connection is reused first, so that the others expire under light load.
    let mut idle: VecDeque<(C, Instant)> = VecDeque::new();
    let mut running: JoinSet<Option<C>> = JoinSet::new();
    loop {
        let expiry = idle.front().map(|(_, expiry)| *expiry);
        tokio::select! {
            biased;
            () = closed(&mut closing) => break,
            Some(ended) = running.join_next() => {
                idle.extend(ended.ok().flatten().map(|connection| (connection, Instant::now() + IDLE_MAX)));
            }
            Some(reply) = queue.recv(), if running.len() < size => {
                if !reply.is_closed() {
                    let connection = idle.pop_back().map_or_else(&create, |(connection, _)| connection);
                    running.spawn(run_transaction(connection, reply, closing.clone()));
                }
            }
            () = sleep_until(expiry.unwrap_or_else(Instant::now)), if expiry.is_some() => {
                if let Some((connection, _)) = idle.pop_front() {
                    connection.close().await;
                }
            }
        }
    }
    drop(queue);
    while let Some(ended) = running.join_next().await {
        idle.extend(ended.ok().flatten().map(|connection| (connection, Instant::now())));
    }
    for (connection, _) in idle {
        connection.close().await;
    }
}

/// Runs one transaction. Returns the connection, unless a read had to be cancelled.
async fn run_transaction<C: QueryConnection>(
    mut connection: C,
    reply: Reply<ReadTransaction>,
    mut closing: watch::Receiver<bool>,
) -> Option<C> {
    let (requests, mut queue) = mpsc::channel(1);
    let (mut handle, _is_held) = oneshot::channel();
    let result = connection.begin().await;
    // After an error, or if the caller has stopped waiting, the handle is dropped here and the loop ends at once.
    let _gone = reply.send(result.map(|()| ReadTransaction { requests, _is_held }));
    let deadline = Instant::now() + Duration::from_millis(limits::QUERY_TIME_MAX_MS);
    loop {
        let mut abandoned = std::pin::pin!(async {
            tokio::select! {
                () = handle.closed() => {}
                () = closed(&mut closing) => {}
                () = sleep_until(deadline) => {}
            }
        });
        let request = tokio::select! {
            biased;
            () = &mut abandoned => break,
            Some(request) = queue.recv() => request,
        };
        let cancelled = async {
            if !C::IS_CANCELLABLE {
                future::pending::<()>().await;
            }
            abandoned.await;
            sleep(ABANDONED_READ_MAX).await;
        };
        tokio::select! {
            () = connection.serve(request) => {}
            () = cancelled => return None,
        }
    }
    connection.end().await;
    Some(connection)
}
