//! A connection of the query pool. Its statements run on the blocking threads of the store's runtime.

use std::sync::Arc;

use async_trait::async_trait;
use callboard_statestore::{EntryPage, Error, KeyRead, LogEntry, LogRead, Scan, ScanPage};
use callboard_types::ActorId;
use rusqlite::ToSql;
use tokio::task::spawn_blocking;

use super::{
    SqliteOptions,
    checkpoint::ReadGate,
    connect,
    connection::StoreConnection,
    data_dir::{DataDir, OpenFiles},
    executor::{self, now},
    sql,
};
use crate::{
    budget::Budget,
    columns::{self, Columns},
    counter::signed,
    maintenance::read_mark,
    marks::Marks,
    queries::{QueryConnection, QueryRequest, ScanBy, ScanRange, ranges},
};

pub(super) struct QueryReader {
    data_dir: Arc<DataDir>,
    options: Arc<SqliteOptions>,
    marks: Arc<Marks>,
    files: OpenFiles,
    gate: ReadGate,
    connection: Option<StoreConnection>,
}

impl QueryReader {
    pub(super) fn new(
        data_dir: &Arc<DataDir>,
        options: &Arc<SqliteOptions>,
        marks: &Arc<Marks>,
        files: OpenFiles,
        gate: ReadGate,
    ) -> Self {
        Self {
            data_dir: Arc::clone(data_dir),
            options: Arc::clone(options),
            marks: Arc::clone(marks),
            files,
            gate,
            connection: None,
        }
    }
}

#[async_trait]
impl QueryConnection for QueryReader {
    const IS_CANCELLABLE: bool = false;

    async fn begin(&mut self) -> Result<(), Error> {
        self.gate.wait().await;
        let data_dir = Arc::clone(&self.data_dir);
        let options = Arc::clone(&self.options);
        let open = self.connection.take();
        let marks = Arc::clone(&self.marks);
        let files = self.files.clone();
        let task = spawn_blocking(move || {
            // The writer's next check fails the store.
            files.check_in_place().map_err(Error::Unavailable)?;
            // Every commit invalidates a reader's cache, so a large cache would gain little.
            let connect = || connect::connection(&data_dir, &options, options.cache_kib / 8);
            let connection = open.map_or_else(connect, Ok)?;
            connection.execute("BEGIN", ())?;
            let known_mark = marks.known();
            // SQLite takes the snapshot at the first read.
            let record = now(read_mark(&mut &connection, &marks.own_row()))?;
            marks.verify(known_mark, &record).map(|()| connection)
        });
        let failed =
            |error| Error::Unavailable(format!("a read transaction did not start: {error}"));
        self.connection = Some(task.await.map_err(failed)??);
        Ok(())
    }

    async fn serve(&mut self, request: QueryRequest) {
        let Some(connection) = self.connection.take() else { return };
        let served = spawn_blocking(move || {
            serve(&connection, request);
            connection
        });
        self.connection = served.await.ok();
    }

    async fn end(&mut self) {
        // This only releases a lock, so it does not block. If it fails, closing the connection ends the transaction.
        self.connection.take_if(|connection| connection.execute("ROLLBACK", ()).is_err());
    }

    async fn close(self) {}
}

fn serve(connection: &StoreConnection, request: QueryRequest) {
    match request {
        QueryRequest::Scan(asked, reply) => drop(reply.send(scan(connection, &asked))),
        QueryRequest::Entries(asked, reply) => drop(reply.send(entries(connection, &asked))),
        QueryRequest::Count(asked, reply) => drop(reply.send(count(connection, &asked))),
        QueryRequest::Get(read, reply) => drop(reply.send(get(connection, &read))),
        QueryRequest::Log(id, read, reply) => drop(reply.send(read_log(connection, &id, read))),
        QueryRequest::Select(statement, reply) => {
            drop(reply.send(executor::query(connection, &statement)));
        }
    }
}

fn scan(connection: &StoreConnection, scan: &Scan) -> Result<ScanPage, Error> {
    let (rows, more) = page(connection, scan, sql::scan, columns::scanned)?;
    Ok(ScanPage { rows, more })
}

fn entries(connection: &StoreConnection, scan: &Scan) -> Result<EntryPage, Error> {
    let (entries, more) = page(connection, scan, sql::entries, columns::index_entry)?;
    Ok(EntryPage { entries, more })
}

/// Reads the first rows of a scan. Also returns whether more follow.
fn page<T>(
    connection: &StoreConnection,
    scan: &Scan,
    statement: fn(ScanBy, bool) -> String,
    decode: fn(&dyn Columns) -> Result<T, Error>,
) -> Result<(Vec<T>, bool), Error> {
    let mut rows = Vec::new();
    let mut budget = Budget::page(scan.limit.max(1));
    for range in &ranges(scan) {
        let (by, values) = parameters(scan, range);
        let mut statement = connection.prepare(&statement(by, scan.descending))?;
        rows.extend(statement.rows_within(&mut budget, &*values, |row| decode(row))?);
        if budget.is_exceeded {
            break;
        }
    }
    Ok((rows, budget.is_exceeded))
}

fn count(connection: &StoreConnection, scan: &Scan) -> Result<u64, Error> {
    let mut count = 0;
    for range in &ranges(scan) {
        let limit = signed(scan.limit.max(1) as u64 - count);
        let (by, mut values) = parameters(scan, range);
        values[0] = &limit;
        let mut statement = connection.prepare(&sql::count(by))?;
        count += statement.row(&*values, |row| row.counter(0))?.unwrap_or(0);
    }
    Ok(count)
}

fn parameters<'a>(scan: &'a Scan, range: &'a ScanRange<'_>) -> (ScanBy, Vec<&'a dyn ToSql>) {
    let Scan { system, actor_type, .. } = scan;
    match range {
        ScanRange::Actors { from, to } => (ScanBy::Actors, vec![system, actor_type, from, to]),
        ScanRange::Values { index, from, to } => {
            (ScanBy::Values, vec![system, actor_type, from, to, index])
        }
        ScanRange::Keys { index, value, from, to } => {
            (ScanBy::Keys, vec![system, actor_type, from, to, index, value])
        }
    }
}

fn get(connection: &StoreConnection, read: &KeyRead) -> Result<ScanPage, Error> {
    let mut rows = Vec::new();
    let mut budget = Budget::page(read.keys.len());
    let mut statement = connection.prepare(&sql::get())?;
    for key in &read.keys {
        let values = (&*read.system, &*read.actor_type, key);
        rows.extend(statement.rows_within(&mut budget, values, |row| columns::scanned(row))?);
        if budget.is_exceeded {
            break;
        }
    }
    Ok(ScanPage { rows, more: budget.is_exceeded })
}

fn read_log(
    connection: &StoreConnection,
    id: &ActorId,
    read: LogRead,
) -> Result<(Vec<LogEntry>, bool), Error> {
    let mut budget = Budget::page(read.limit);
    let after = signed(read.after);
    let before = signed(read.before);
    let values = (&*id.system, &*id.actor_type, &*id.key, after, before, read.not_before.0);
    let mut statement = connection.prepare(&sql::read_log(read.newest_first))?;
    let entries = statement.rows_within(&mut budget, values, |row| columns::log_entry(row))?;
    Ok((entries, budget.is_exceeded))
}
