//! A connection of the query pool.

use async_trait::async_trait;
use callboard_statestore::{EntryPage, Error, KeyRead, LogEntry, LogRead, Scan, ScanPage};
use callboard_types::ActorId;

use super::{
    dialect::{Failure, Transaction},
    lookup::RangeRead,
    reconnect::{ReconnectingSession, SnapshotRead},
};
use crate::{
    budget::Budget,
    columns::{self, Row},
    queries::{QueryConnection, QueryRequest, ScanBy, ScanRange, ranges},
    rows::Cell,
};

pub(super) struct QueryReader {
    pub(super) link: ReconnectingSession,
}

#[async_trait]
impl QueryConnection for QueryReader {
    const IS_CANCELLABLE: bool = true;

    async fn begin(&mut self) -> Result<(), Error> {
        self.link.begin_as(Transaction::Snapshot).await.map_err(Failure::into_error)?;
        self.link.verify_mark().await.map_err(Failure::into_error)
    }

    async fn serve(&mut self, request: QueryRequest) {
        match request {
            QueryRequest::Scan(scan, reply) => drop(reply.send(self.scan(&scan).await)),
            QueryRequest::Entries(scan, reply) => drop(reply.send(self.entries(&scan).await)),
            QueryRequest::Count(scan, reply) => drop(reply.send(self.count(&scan).await)),
            QueryRequest::Get(read, reply) => drop(reply.send(self.get(&read).await)),
            QueryRequest::Log(id, read, reply) => drop(reply.send(self.read_log(&id, read).await)),
            QueryRequest::Select(statement, reply) => {
                drop(reply.send(self.link.in_snapshot(SnapshotRead::Select(&statement)).await));
            }
        }
    }

    async fn end(&mut self) {
        self.link.roll_back().await;
    }

    async fn close(self) {
        self.link.close().await;
    }
}

impl QueryReader {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        let mut rows = Vec::new();
        let mut budget = Budget::page(scan.limit.max(1));
        for range in &ranges(scan) {
            let (by, cells) = parameters(scan, range);
            let range_read = RangeRead::Scan { by, descending: scan.descending };
            for row in self.page(range_read, cells, &mut budget).await? {
                rows.push(columns::scanned(&*row)?);
            }
            if budget.is_exceeded {
                break;
            }
        }
        Ok(ScanPage { rows, more: budget.is_exceeded })
    }

    /// An entry has a maximum size, so the limit alone bounds the page.
    async fn entries(&mut self, scan: &Scan) -> Result<EntryPage, Error> {
        let limit = scan.limit.max(1);
        let mut entries = Vec::new();
        for range in &ranges(scan) {
            let read = |by| RangeRead::Entries { by, descending: scan.descending };
            for row in
                self.read_index(scan, range, read, (limit + 1 - entries.len()) as u64).await?
            {
                entries.push(columns::index_entry(&*row)?);
            }
            if entries.len() > limit {
                entries.pop();
                return Ok(EntryPage { entries, more: true });
            }
        }
        Ok(EntryPage { entries, more: false })
    }

    async fn count(&mut self, scan: &Scan) -> Result<u64, Error> {
        let mut count = 0;
        for range in &ranges(scan) {
            let limit = scan.limit.max(1) as u64 - count;
            let rows = self.read_index(scan, range, |by| RangeRead::Count { by }, limit).await?;
            count += rows.first().map_or(Ok(0), |row| row.counter(0))?;
        }
        Ok(count)
    }

    async fn read_index(
        &mut self,
        scan: &Scan,
        range: &ScanRange<'_>,
        read: impl FnOnce(ScanBy) -> RangeRead,
        limit: u64,
    ) -> Result<Vec<Row>, Error> {
        let (by, mut cells) = parameters(scan, range);
        cells.splice(..0, [limit.into(), Cell::Number(0)]);
        self.link.in_snapshot(SnapshotRead::Range(read(by), &cells)).await
    }

    async fn get(&mut self, read: &KeyRead) -> Result<ScanPage, Error> {
        let mut budget = Budget::page(read.keys.len());
        let mut cells = vec![Cell::Text(&read.system), Cell::Text(&read.actor_type)];
        cells.extend(read.keys.iter().map(|key| Cell::Text(key)));
        let rows = self.page(RangeRead::Get, cells, &mut budget).await?;
        let rows: Result<_, _> = rows.iter().map(|row| columns::scanned(&**row)).collect();
        Ok(ScanPage { rows: rows?, more: budget.is_exceeded })
    }

    async fn read_log(
        &mut self,
        id: &ActorId,
        read: LogRead,
    ) -> Result<(Vec<LogEntry>, bool), Error> {
        let mut budget = Budget::page(read.limit);
        let mut cells =
            vec![Cell::Text(&id.system), Cell::Text(&id.actor_type), Cell::Text(&id.key)];
        cells.extend([Cell::from(read.after), read.before.into(), read.not_before.into()]);
        let rows =
            self.page(RangeRead::Log { descending: read.newest_first }, cells, &mut budget).await?;
        let entries: Result<_, _> = rows.iter().map(|row| columns::log_entry(&**row)).collect();
        Ok((entries?, budget.is_exceeded))
    }

    /// Reads the rows that fit into a budget.
    ///
    /// The first read returns all sizes, but only the contents of small rows, so it transfers at most one page. If the page
    /// has larger rows, a second read of the same snapshot fetches exactly the rows that fit.
    async fn page(
        &mut self,
        read: RangeRead,
        mut cells: Vec<Cell<'_>>,
        budget: &mut Budget,
    ) -> Result<Vec<Row>, Error> {
        let small = budget.bytes_per_row();
        cells.splice(..0, [(budget.limit() as u64).into(), small.into()]);
        let found = self.link.in_snapshot(SnapshotRead::Range(read, &cells)).await?;
        let sized: Result<_, Error> =
            found.into_iter().map(|row| Ok((row.number(0)?, row))).collect();
        let page = budget.take(sized?);
        if page.iter().all(|row| row.number(0).is_ok_and(|size| size <= small)) {
            return Ok(page);
        }
        cells.splice(..2, [(page.len() as u64).into(), i64::MAX.into()]);
        self.link.in_snapshot(SnapshotRead::Range(read, &cells)).await
    }
}

/// Returns the parameters of a range that follow the limit and the size.
fn parameters<'a>(scan: &'a Scan, range: &'a ScanRange<'_>) -> (ScanBy, Vec<Cell<'a>>) {
    let mut cells = vec![Cell::Text(&scan.system), Cell::Text(&scan.actor_type)];
    let by = match range {
        ScanRange::Actors { from, to } => {
            cells.extend([Cell::Text(from), Cell::Text(to)]);
            ScanBy::Actors
        }
        ScanRange::Values { index, from, to } => {
            cells.extend([Cell::Bytes(from), Cell::Bytes(to), Cell::Number(*index)]);
            ScanBy::Values
        }
        ScanRange::Keys { index, value, from, to } => {
            cells.extend([
                Cell::Text(from),
                Cell::Text(to),
                Cell::Number(*index),
                Cell::Bytes(value),
            ]);
            ScanBy::Keys
        }
    };
    (by, cells)
}
