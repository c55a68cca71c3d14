//! The rows of the table, in groups that share processes. Each row's target is defined next to its measurement.

mod agents;
mod backup;
mod cluster;
mod compared;
mod connectors;
mod data;
mod databases;
mod durable;
mod fairness;
mod help_desk;
mod idle;
mod insight;
mod joins;
mod messaging;
mod queries;
mod quota;
mod schedules;
mod sdk;
mod secure;
mod services;
mod start;
mod store_move;
mod stored;
mod threads;
mod volatile;

use crate::{
    driver::{Bench, table::Row},
    error::Error,
};
use compared::Load;
use fairness::{Backlog, Speed};

/// Rows that are measured together.
pub(crate) struct Group {
    /// The row names.
    pub(crate) rows: &'static [&'static str],
    kind: Kind,
}

#[derive(Clone, Copy)]
enum Kind {
    Echo,
    Volatile,
    Secure,
    Services,
    Listeners,
    Sustained,
    Commit,
    Sqlite(Load),
    Postgres(Load),
    Fairness(Backlog, Speed),
    IdleCpu { nodes: usize },
    Threads { nodes: usize },
    IdleDurable,
    Stored,
    IndexCost,
    IndexBuild,
    QueryPage,
    QueryLive,
    HelpDesk { on_postgres: bool },
    LogAppend,
    Mcp,
    CallHistory,
    Tokens,
    HotKey,
    Resting,
    Start,
    Sdk,
    Forwarding,
    ClusterDurable,
    Databases,
    Losses,
    Joins,
    Effects,
    Pipe,
    Broadcast,
    Quota,
    Data,
    Backup(backup::Load),
    Restore,
    Move { load: &'static str },
    Insight,
    Schedules,
    ClusterSchedules,
    Connectors,
}

/// Every group, in the order of the table.
pub(crate) const GROUPS: &[Group] = &[
    Group { rows: &["dev-start"], kind: Kind::Start },
    Group { rows: &["echo"], kind: Kind::Echo },
    Group {
        rows: &["volatile-stream-256", "volatile-add-stream-256", "volatile-unary-64"],
        kind: Kind::Volatile,
    },
    Group { rows: &["secure"], kind: Kind::Secure },
    Group { rows: &["services"], kind: Kind::Services },
    Group { rows: &["listeners"], kind: Kind::Listeners },
    Group { rows: &["store-commit-1"], kind: Kind::Commit },
    Group { rows: &["durable-latency-1"], kind: Kind::Sqlite(Load::Single) },
    Group { rows: &["durable-stream-256"], kind: Kind::Sqlite(Load::Stream(256)) },
    Group { rows: &["durable-http-256"], kind: Kind::Sqlite(Load::Http(256)) },
    Group { rows: &["postgres-latency-1"], kind: Kind::Postgres(Load::Single) },
    Group { rows: &["postgres-stream-64"], kind: Kind::Postgres(Load::Stream(64)) },
    Group { rows: &["postgres-stream-256"], kind: Kind::Postgres(Load::Stream(256)) },
    Group { rows: &["fairness-async"], kind: Kind::Fairness(Backlog::Async, Speed::INSTANT) },
    Group { rows: &["fairness-async-slow"], kind: Kind::Fairness(Backlog::Async, Speed::SLOW) },
    Group { rows: &["fairness-tells"], kind: Kind::Fairness(Backlog::Tells, Speed::INSTANT) },
    Group { rows: &["fairness-tells-slow"], kind: Kind::Fairness(Backlog::Tells, Speed::SLOW) },
    Group { rows: &["idle-cpu-single"], kind: Kind::IdleCpu { nodes: 1 } },
    Group { rows: &["idle-cpu-cluster"], kind: Kind::IdleCpu { nodes: 3 } },
    Group { rows: &["threads-single"], kind: Kind::Threads { nodes: 1 } },
    Group { rows: &["threads-cluster"], kind: Kind::Threads { nodes: 3 } },
    Group { rows: &["durable-hot-key-64"], kind: Kind::HotKey },
    Group { rows: &["cold-256", "cold-paced-500", "idle-volatile"], kind: Kind::Resting },
    Group { rows: &["idle-durable"], kind: Kind::IdleDurable },
    Group { rows: &["stored-actors"], kind: Kind::Stored },
    Group { rows: &["index-cost"], kind: Kind::IndexCost },
    Group { rows: &["index-build"], kind: Kind::IndexBuild },
    Group { rows: &["query-page"], kind: Kind::QueryPage },
    Group { rows: &["query-live"], kind: Kind::QueryLive },
    Group { rows: &["query-desk-sqlite"], kind: Kind::HelpDesk { on_postgres: false } },
    Group { rows: &["query-desk-postgres"], kind: Kind::HelpDesk { on_postgres: true } },
    Group { rows: &["log-append"], kind: Kind::LogAppend },
    Group { rows: &["mcp"], kind: Kind::Mcp },
    Group { rows: &["call-history"], kind: Kind::CallHistory },
    Group { rows: &["streams"], kind: Kind::Tokens },
    Group { rows: &["durable-sustained-256"], kind: Kind::Sustained },
    Group { rows: &["effects"], kind: Kind::Effects },
    Group { rows: &["pipe"], kind: Kind::Pipe },
    Group { rows: &["broadcast"], kind: Kind::Broadcast },
    Group { rows: &["quota"], kind: Kind::Quota },
    Group { rows: &["export-import"], kind: Kind::Data },
    Group { rows: &["backup-latency-1"], kind: Kind::Backup(backup::Load::Single) },
    Group { rows: &["backup-stream-256"], kind: Kind::Backup(backup::Load::Stream) },
    Group { rows: &["backup-spread-256"], kind: Kind::Backup(backup::Load::Spread) },
    Group { rows: &["backup-restore"], kind: Kind::Restore },
    Group { rows: &["store-move-paced-1000"], kind: Kind::Move { load: store_move::PACED } },
    Group { rows: &["store-move-256"], kind: Kind::Move { load: store_move::SATURATED } },
    Group { rows: &["insight"], kind: Kind::Insight },
    Group { rows: &["schedules"], kind: Kind::Schedules },
    Group { rows: &["cluster-schedules"], kind: Kind::ClusterSchedules },
    Group { rows: &["cluster-forwarding"], kind: Kind::Forwarding },
    Group { rows: &["cluster-durable"], kind: Kind::ClusterDurable },
    Group { rows: &["databases"], kind: Kind::Databases },
    Group { rows: &["cluster-losses"], kind: Kind::Losses },
    Group { rows: &["cluster-joins"], kind: Kind::Joins },
    Group { rows: &["sdk-hosts"], kind: Kind::Sdk },
    Group { rows: connectors::ROWS, kind: Kind::Connectors },
];

impl Group {
    /// Measures the group's selected rows.
    pub(crate) async fn measure(
        &self,
        bench: &Bench,
        wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Vec<Row>, Error> {
        let name = self.rows[0];
        match self.kind {
            Kind::Start => start::measure(bench).await,
            Kind::Echo => volatile::measure_echo(bench).await,
            Kind::Volatile => volatile::measure(bench, wanted).await,
            Kind::Secure => secure::measure(bench).await,
            Kind::Services => services::measure(bench).await,
            Kind::Listeners => services::measure_listeners(bench).await,
            Kind::Sustained => durable::measure_sustained(bench).await,
            Kind::Commit => durable::measure_commit(bench).await,
            Kind::Sqlite(load) => compared::on_sqlite(bench, name, load).await,
            Kind::Postgres(load) => compared::on_postgres(bench, name, load).await,
            Kind::Fairness(backlog, speed) => fairness::measure(bench, name, backlog, speed).await,
            Kind::IdleCpu { nodes } => threads::idle(bench, name, nodes).await,
            Kind::Threads { nodes } => threads::busy(bench, name, nodes).await,
            Kind::IdleDurable => idle::measure_durable(bench).await,
            Kind::Stored => stored::measure(bench).await,
            Kind::IndexCost => queries::writes::index_cost(bench).await,
            Kind::IndexBuild => queries::writes::index_build(bench).await,
            Kind::QueryPage => queries::reads::page(bench).await,
            Kind::QueryLive => queries::reads::live(bench).await,
            Kind::HelpDesk { on_postgres } => help_desk::measure(bench, on_postgres).await,
            Kind::LogAppend => queries::writes::log_append(bench).await,
            Kind::Mcp => agents::mcp(bench).await,
            Kind::CallHistory => agents::call_history(bench).await,
            Kind::Tokens => agents::tokens::measure(bench).await,
            Kind::HotKey => durable::measure_hot_key(bench).await,
            Kind::Resting => idle::measure(bench).await,
            Kind::Sdk => sdk::measure(bench).await,
            Kind::Forwarding => cluster::measure_forwarding(bench).await,
            Kind::ClusterDurable => compared::cluster(bench).await,
            Kind::Databases => databases::measure(bench).await,
            Kind::Effects => messaging::measure_effects(bench).await,
            Kind::Pipe => messaging::measure_pipe(bench).await,
            Kind::Broadcast => messaging::measure_broadcast(bench).await,
            Kind::Data => data::measure(bench).await,
            Kind::Backup(load) => backup::cost(bench, name, load).await,
            Kind::Restore => backup::restore(bench).await,
            Kind::Move { load } => store_move::measure(bench, name, load).await,
            Kind::Insight => insight::measure(bench).await,
            Kind::Quota => quota::measure(bench).await,
            Kind::Schedules => schedules::measure(bench).await,
            Kind::ClusterSchedules => schedules::measure_cluster(bench).await,
            Kind::Losses => cluster::measure_losses(bench).await,
            Kind::Joins => joins::measure(bench).await,
            Kind::Connectors => connectors::measure(bench, wanted).await,
        }
    }
}
