//! The store's thread, which opens the database, runs the tasks and shuts them down in order.

use std::sync::{Arc, atomic::AtomicUsize};

use callboard_migrations::tables::SPILL_TABLES;
use callboard_statestore::Error;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};

use crate::{
    QUEUE_CAPACITY, SqlStore, SqliteOptions,
    columns::Columns,
    counter::unsigned,
    health::Health,
    own_thread,
    requests::{ReadRequest, WriteRequest},
    ring::Ring,
    sqlite::{
        self,
        checkpoint::Checkpointer,
        connect,
        connection::StoreConnection,
        data_dir::DataDir,
        reader::Reader,
        sql::Statements,
        writer::{WriteVolume, Writer},
    },
};

/// The number of read connections. With two, a long listing does not delay activations.
const READERS: usize = 2;
const SLOTS: &str = "SELECT \"slot\", \"holds_until\" FROM \"spill_slot\"";

/// Starts the thread and waits until the database is open.
pub(crate) async fn start(options: SqliteOptions) -> Result<SqlStore, Error> {
    own_thread::start(move |opened| run(options, opened)).await
}

/// Opens the store and runs its tasks until they stop.
async fn run(options: SqliteOptions, opened: oneshot::Sender<Result<SqlStore, Error>>) {
    let (tasks, store) = match open(&options).await {
        Ok(parts) => parts,
        Err(error) => {
            let _gone = opened.send(Err(error));
            return;
        }
    };
    // If the caller has stopped waiting, the handle is dropped here and the tasks stop immediately.
    let _gone = opened.send(Ok(store));
    tasks.finish().await;
}

/// The running tasks, and the resources that must outlive them.
struct Tasks {
    writer: JoinHandle<StoreConnection>,
    readers: Vec<JoinHandle<StoreConnection>>,
    checkpointer: JoinHandle<StoreConnection>,
    stop: watch::Sender<bool>,
    data_dir: DataDir,
    ended: watch::Sender<bool>,
}

impl Tasks {
    /// Waits for the tasks and closes their connections. The writer's connection is closed last. Closing the last
    /// connection removes the write-ahead log.
    async fn finish(self) {
        let mut connections = vec![];
        let writer = self.writer.await;
        self.stop.send_replace(true);
        for task in self.readers.into_iter().chain([self.checkpointer]) {
            connections.extend(task.await);
        }
        connections.extend(writer);
        for connection in connections {
            if let Err(error) = connection.close().await {
                tracing::warn!(%error, "a connection of the store did not close cleanly");
            }
        }
        drop(self.data_dir);
        self.ended.send_replace(true);
    }
}

async fn open(options: &SqliteOptions) -> Result<(Tasks, SqlStore), Error> {
    let data_dir = DataDir::lock(&options.data_dir)?;
    let pool = connect::open(&data_dir, options).await?;
    let mut writer_connection = connect::connection(&pool, options.cache_kib).await?;
    let mut reader_connections = Vec::with_capacity(READERS);
    for _ in 0..READERS {
        reader_connections.push(connect::connection(&pool, options.cache_kib / 4).await?);
    }
    // Checkpoints copy from file to file, so a small cache is enough.
    let checkpoint_connection = connect::connection(&pool, 64).await?;
    pool.close().await.map_err(crate::sqlite::classify::db)?;

    let epoch = connect::raise_epoch(&mut writer_connection).await?;
    let fences = sqlite::fences::read(&mut writer_connection).await?;
    let ring = Arc::new(Ring::new(options.outcome_window));
    let slots = read_slots(&mut writer_connection, &ring).await?;
    let health = Arc::new(Health::default());
    let written = Arc::new(WriteVolume::default());
    let (jobs, job_queue) = mpsc::channel::<WriteRequest>(QUEUE_CAPACITY);
    let (stop, stopped) = watch::channel(false);
    let (ended, has_ended) = watch::channel(false);

    let mut checkpointer = Checkpointer {
        connection: checkpoint_connection,
        log: data_dir.log(),
        wal_limit: options.wal_limit,
        log_bytes_min: 0,
        written: Arc::clone(&written),
        writer: jobs.downgrade(),
        health: Arc::clone(&health),
    };
    checkpointer.at_startup().await?;
    let writer = Writer {
        connection: writer_connection,
        epoch,
        fences,
        ring: Arc::clone(&ring),
        slots,
        statements: Statements::default(),
        health: Arc::clone(&health),
        written,
    };
    let mut read_queues = vec![];
    let mut readers = vec![];
    for connection in reader_connections {
        let (ask, asked) = mpsc::channel::<ReadRequest>(QUEUE_CAPACITY);
        let reader = Reader {
            connection,
            ring: Arc::clone(&ring),
            statements: Statements::default(),
            for_dumps: connect::for_dumps(&data_dir, options),
        };
        read_queues.push(ask);
        readers.push(tokio::spawn(reader.run(asked)));
    }
    let tasks = Tasks {
        writer: tokio::spawn(writer.run(job_queue)),
        readers,
        checkpointer: tokio::spawn(checkpointer.run(stopped)),
        stop,
        data_dir,
        ended,
    };
    let store = SqlStore {
        writer: jobs,
        write_partitions: 1,
        readers: read_queues,
        next_reader: AtomicUsize::new(0),
        health,
        ended: has_ended,
    };
    Ok((tasks, store))
}

async fn read_slots(
    connection: &mut StoreConnection,
    ring: &Ring,
) -> Result<[i64; SPILL_TABLES], Error> {
    let mut slots = [0; SPILL_TABLES];
    for row in connection.run_static(SLOTS).await? {
        let slot = usize::try_from(unsigned(row.number(0)?)).unwrap_or(usize::MAX);
        let end = row.number(1)?;
        let Some(place) = slots.get_mut(slot) else {
            return Err(Error::Fatal(format!(
                "the spill_slot table refers to spill table {slot}, which does not exist"
            )));
        };
        *place = end;
        ring.extend(slot, end);
    }
    Ok(slots)
}
