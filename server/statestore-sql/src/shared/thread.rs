//! The store's thread, which prepares the database, runs the tasks and shuts them down.

use std::sync::{Arc, atomic::AtomicUsize};

use callboard_statestore::Error;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};

use super::{
    Dialect, SharedOptions,
    address::{Address, Family},
    dispatch::Dispatcher,
    query_reader::QueryReader,
    reader::Reader,
    reconnect::ReconnectingSession,
    server::Server,
    writer::Writer,
};
use crate::{
    QUEUE_CAPACITY, SqlStore,
    health::Health,
    mysql, own_thread, postgres,
    queries::Pool,
    reads::Reads,
    requests::{ReadRequest, WriteRequest},
    ring::Ring,
};

/// Returns the address and the dialect of a database.
pub(crate) fn parse(options: &SharedOptions) -> Result<(Address, &'static dyn Dialect), Error> {
    let address = Address::parse(&options.url)
        .map_err(|why| Error::Refused(format!("store.url is invalid: {why}")))?;
    let dialect = dialect_of(address.family);
    Ok((address, dialect))
}

pub(super) fn dialect_of(family: Family) -> &'static dyn Dialect {
    match family {
        Family::Postgres => &postgres::Postgres,
        Family::MySql => &mysql::MySql,
    }
}

/// Returns a connection that belongs to no store.
pub(crate) fn session(options: &SharedOptions) -> Result<ReconnectingSession, Error> {
    let (address, dialect) = parse(options)?;
    Ok(ReconnectingSession::lazy(&Arc::new(Server::new(options, address, dialect)?)))
}

/// Starts the thread and waits until the database is open.
pub(crate) async fn start(
    options: SharedOptions,
    address: Address,
    dialect: &'static dyn Dialect,
) -> Result<SqlStore, Error> {
    options.check()?;
    let server = Arc::new(Server::new(&options, address, dialect)?);
    own_thread::start(move |opened| run(options, server, opened)).await
}

/// Opens the store and runs its tasks until they stop.
async fn run(
    options: SharedOptions,
    server: Arc<Server>,
    opened: oneshot::Sender<Result<SqlStore, Error>>,
) {
    let (tasks, ended, store) = match open(&options, server).await {
        Ok(parts) => parts,
        Err(error) => {
            let _gone = opened.send(Err(error));
            return;
        }
    };
    // If the caller has stopped waiting, the handle is dropped here and the tasks stop immediately.
    let _gone = opened.send(Ok(store));
    for task in tasks {
        if let Err(error) = task.await {
            tracing::error!(%error, "a task of the store failed");
        }
    }
    ended.send_replace(true);
}

type Parts = (Vec<JoinHandle<()>>, watch::Sender<bool>, SqlStore);

async fn open(options: &SharedOptions, server: Arc<Server>) -> Result<Parts, Error> {
    let is_behind_pooler = Box::pin(server.prepare()).await?;
    let connections = options.connections(is_behind_pooler);
    tracing::debug!(?connections, is_behind_pooler, "connecting to the database");
    let health = Arc::new(Health::default());
    let ring = Arc::new(Ring::new(options.outcome_window));
    let mut writers = Vec::with_capacity(connections.writers);
    for _ in 0..connections.writers {
        writers.push(Writer::open(&server, &ring, &health).await?);
    }
    let mut links = Vec::with_capacity(connections.readers);
    for _ in 0..connections.readers {
        links.push(ReconnectingSession::open(&server).await?);
    }
    let (writer, jobs) = mpsc::channel::<WriteRequest>(QUEUE_CAPACITY);
    let mut tasks = vec![tokio::spawn(Dispatcher::new(writers, Arc::clone(&health)).run(jobs))];
    let (monitor, steps) = mpsc::channel::<WriteRequest>(QUEUE_CAPACITY);
    let monitoring = vec![Writer::for_monitoring(&server, &ring)];
    tasks.push(tokio::spawn(Dispatcher::new(monitoring, Arc::clone(&health)).run(steps)));
    let marks = Arc::clone(&server.marks);
    let reads = Reads(server.dialect.backend());
    let mut readers = vec![];
    for link in links {
        let (ask, asked) = mpsc::channel::<ReadRequest>(QUEUE_CAPACITY);
        let reader = Reader { link };
        tasks.push(tokio::spawn(reader.run(asked)));
        readers.push(ask);
    }
    let (queries, pool) = Pool::start(connections.queries, move || QueryReader {
        link: ReconnectingSession::lazy(&server),
    });
    tasks.push(pool);
    let (ended, has_ended) = watch::channel(false);
    let store = SqlStore {
        writer,
        monitor,
        marks,
        write_partitions: connections.writers,
        has_connection_limit: is_behind_pooler || options.max_connections > 0,
        readers,
        next_reader: AtomicUsize::new(0),
        reads,
        ring,
        queries,
        health,
        ended: has_ended,
    };
    Ok((tasks, ended, store))
}
