//! The store's thread, which opens the database, starts the threads that run SQL, and closes the database after them.
//! Requests do not pass through it.

use std::{
    sync::{Arc, atomic::AtomicUsize},
    thread,
};

use callboard_statestore::Error;
use sea_orm::DbBackend;
use tokio::{
    runtime,
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};

use crate::{
    QUEUE_CAPACITY, SqlStore, SqliteOptions,
    health::Health,
    own_thread,
    queries::{EXTRA_CONNECTIONS, Pool},
    reads::Reads,
    ring::Ring,
    sqlite::{
        checkpoint::Checkpointer,
        classify, connect,
        connection::StoreConnection,
        data_dir::{DataDir, OpenFiles},
        query_reader::QueryReader,
        reader::Reader,
        writer::{Database, Writer},
    },
};

/// The number of read connections. With two, a long listing does not delay activations.
const READERS: usize = 2;

/// Starts the thread and waits until the database is open.
pub(crate) async fn start(options: SqliteOptions) -> Result<SqlStore, Error> {
    own_thread::start(move |opened| run(options, opened)).await
}

/// Opens the store and waits until its threads stop.
async fn run(options: SqliteOptions, opened: oneshot::Sender<Result<SqlStore, Error>>) {
    let (threads, store) = match open(&options).await {
        Ok(parts) => parts,
        Err(error) => {
            let _gone = opened.send(Err(error));
            return;
        }
    };
    // If the caller has stopped waiting, the handle is dropped here and the threads stop immediately.
    let _gone = opened.send(Ok(store));
    threads.finish().await;
}

/// The running threads, and the resources that must outlive them.
struct Threads {
    running: Vec<Running>,
    query_pool: JoinHandle<()>,
    data_dir: Arc<DataDir>,
    ended: watch::Sender<bool>,
}

impl Threads {
    /// Waits for the threads and closes their connections. The writer's connection is closed last. Closing the last
    /// connection removes the write-ahead log.
    async fn finish(self) {
        if let Err(error) = self.query_pool.await {
            tracing::error!(%error, "a task of the store failed");
        }
        let mut connections = vec![];
        for thread in self.running {
            connections.extend(thread.await);
        }
        for connection in connections {
            if let Err(error) = connection.close() {
                tracing::warn!(%error, "a connection of the store did not close cleanly");
            }
        }
        drop(self.data_dir);
        self.ended.send_replace(true);
    }
}

async fn open(options: &SqliteOptions) -> Result<(Threads, SqlStore), Error> {
    let data_dir = Arc::new(DataDir::lock(&options.data_dir)?);
    let pool = connect::open(&data_dir, options).await?;
    let connect = |cache_kib| connect::connection(&data_dir, options, cache_kib);
    let writer_connection = connect(options.cache_kib)?;
    let reader_connections: Vec<_> =
        (0..READERS).map(|_| connect(options.cache_kib / 4)).collect::<Result<_, _>>()?;
    // Checkpoints copy from file to file, so a small cache is enough.
    let checkpoint_connection = connect(64)?;
    pool.close().await.map_err(classify::db)?;

    let ring = Arc::new(Ring::new(options.outcome_window));
    let health = Arc::new(Health::default());
    let database = Database::open(writer_connection, Arc::clone(&ring))?;
    let (checkpointer, checkpoints) = Checkpointer::open(
        checkpoint_connection,
        data_dir.log(),
        options.wal_limit,
        Arc::clone(&health),
    )?;
    let mut running = vec![spawn("store-wal", move || checkpointer.run())?];
    let mut read_queues = vec![];
    for (number, connection) in reader_connections.into_iter().enumerate() {
        let (queue, requests) = mpsc::channel(QUEUE_CAPACITY);
        let reader = Reader {
            connection,
            ring: Arc::clone(&ring),
            for_dumps: connect::for_dumps(&data_dir, options),
            runtime: runtime::Handle::current(),
        };
        read_queues.push(queue);
        running.push(spawn(&format!("store-reader-{number}"), move || reader.run(requests))?);
    }
    let marks = Arc::default();
    let files = OpenFiles::of(&data_dir)?;
    let (queries, query_pool) = Pool::start(options.concurrent_queries + EXTRA_CONNECTIONS, {
        let data_dir = Arc::clone(&data_dir);
        let options = Arc::new(options.clone());
        let gate = checkpoints.read_gates();
        let marks = Arc::clone(&marks);
        let files = files.clone();
        move || QueryReader::new(&data_dir, &options, &marks, files.clone(), gate())
    });
    let (jobs, requests) = mpsc::channel(QUEUE_CAPACITY);
    let writer = Writer::new(database, checkpoints, Arc::clone(&health), Arc::clone(&marks), files);
    running.push(spawn("store-writer", move || writer.run(requests))?);
    let (ended, has_ended) = watch::channel(false);
    let threads = Threads { running, query_pool, data_dir, ended };
    let store = SqlStore {
        monitor: jobs.clone(),
        marks,
        writer: jobs,
        write_partitions: 1,
        has_connection_limit: false,
        readers: read_queues,
        next_reader: AtomicUsize::new(0),
        reads: Reads(DbBackend::Sqlite),
        ring,
        queries,
        health,
        ended: has_ended,
    };
    Ok((threads, store))
}

/// Receives a thread's connection when the thread ends, or an error if it panicked.
type Running = oneshot::Receiver<StoreConnection>;

fn spawn(
    name: &str,
    run: impl FnOnce() -> StoreConnection + Send + 'static,
) -> Result<Running, Error> {
    let (ended, running) = oneshot::channel();
    let spawned = thread::Builder::new().name(name.into()).spawn(move || {
        let _gone = ended.send(run());
    });
    spawned.map_err(|error| Error::Refused(format!("the thread {name} did not start: {error}")))?;
    Ok(running)
}
