//! A connection of the query pool.

use async_trait::async_trait;
use callboard_statestore::{Error, LogEntry, LogRead, Scan, ScanPage};
use callboard_types::ActorId;

use super::{
    dialect::{Failure, Transaction},
    reconnect::ReconnectingSession,
    rows::{self, Parameters, Row},
    sql::queries::{COUNT_ACTORS, QueryStatement},
};
use crate::{
    budget::Budget,
    columns::{self, Columns},
    counter::signed,
    queries::{QueryConnection, QueryRequest, ScanBy, ScanRange, Total, ranges},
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
            QueryRequest::Log(id, read, reply) => drop(reply.send(self.read_log(&id, read).await)),
            QueryRequest::Total(total, system, actor_type, reply) => {
                let _gone = reply.send(self.total(total, &system, &actor_type).await);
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
            let names = Parameters::default().and(&*scan.system).and(&*scan.actor_type);
            let (by, parameters) = match range {
                ScanRange::Actors { from, to } => (ScanBy::Actors, names.and(&**from).and(&**to)),
                ScanRange::Values { index, from, to } => {
                    (ScanBy::Values, names.and(&**from).and(*to).and(*index))
                }
                ScanRange::Keys { index, value, from, to } => {
                    (ScanBy::Keys, names.and(&**from).and(&**to).and(*index).and(*value))
                }
            };
            let statement = QueryStatement::Scan { by, descending: scan.descending };
            for row in self.page(statement, parameters, &mut budget).await? {
                rows.push(columns::scanned(&row)?);
            }
            if budget.is_exceeded {
                break;
            }
        }
        Ok(ScanPage { rows, more: budget.is_exceeded })
    }

    async fn read_log(
        &mut self,
        id: &ActorId,
        read: LogRead,
    ) -> Result<(Vec<LogEntry>, bool), Error> {
        let mut budget = Budget::page(read.limit);
        let parameters =
            rows::key(id).and(signed(read.after)).and(signed(read.before)).and(read.not_before.0);
        let statement = QueryStatement::ReadLog { descending: read.newest_first };
        let rows = self.page(statement, parameters, &mut budget).await?;
        Ok((rows.iter().map(columns::log_entry).collect::<Result<_, _>>()?, budget.is_exceeded))
    }

    async fn total(&mut self, total: Total, system: &str, actor_type: &str) -> Result<u64, Error> {
        let statement = match total {
            Total::Actors => COUNT_ACTORS,
            Total::LogBytes => QueryStatement::LogBytes.into(),
        };
        let parameters = Parameters::default().and(system).and(actor_type);
        let rows = self.link.snapshot_rows(statement, &parameters).await?;
        rows.first().map_or(Ok(0), |row| row.counter(0))
    }

    /// Reads the rows that fit into a budget.
    ///
    /// The first read returns all sizes, but only the contents of small rows, so it transfers at most one page. If the page
    /// has larger rows, a second read of the same snapshot fetches exactly the rows that fit.
    async fn page(
        &mut self,
        statement: QueryStatement,
        mut parameters: Parameters<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<Row>, Error> {
        let small = budget.bytes_per_row();
        parameters.0.splice(..0, [budget.limit().into(), small.into()]);
        let found = self.link.snapshot_rows(statement.into(), &parameters).await?;
        let found = rows::within(budget, found)?;
        if found.iter().all(|row| row.number(0).is_ok_and(|size| size <= small)) {
            return Ok(found);
        }
        parameters.0.splice(..2, [signed(found.len() as u64).into(), i64::MAX.into()]);
        self.link.snapshot_rows(statement.into(), &parameters).await
    }
}
