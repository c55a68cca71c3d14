//! The health report in the output of `callboard cluster status`.

use std::time::Duration;

use callboard_proto::control::v1::{GetClusterStatusResponse, HealthProblem, HealthReport};
use callboard_server::{
    backup::show_time,
    health::{self, Observations, Reason},
};
use callboard_types::Millis;
use serde::Serialize;

/// The problems whose advice concerns the cluster's voters.
const OF_VOTERS: [Reason; 5] = [
    Reason::NoMajority,
    Reason::NoLease,
    Reason::LeaderUnconfirmed,
    Reason::NoFaultTolerance,
    Reason::AwaitingVoters,
];

/// A health report in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Health {
    ready: bool,
    /// `None` if the node is too old to report on its database.
    database_available: Option<bool>,
    problems: Vec<Problem>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backup: Option<Backup>,
    #[serde(skip)]
    report: HealthReport,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Problem {
    reason: String,
    blocking: bool,
    node_id: u64,
    text: String,
    advice: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Backup {
    continuous: bool,
    latest: Option<String>,
    age_ms: u64,
}

impl Backup {
    fn summary(&self) -> String {
        let kind = if self.continuous { "continuous" } else { "scheduled" };
        let age = humantime::format_duration(Duration::from_secs(self.age_ms.div_ceil(1_000)));
        match &self.latest {
            None => format!("{kind}, none confirmed yet"),
            Some(_) if self.age_ms == 0 => format!("{kind}, up to date"),
            Some(latest) => format!("{kind}, {age} behind (restores up to {latest})"),
        }
    }
}

impl Health {
    /// Converts a node's report. For a node that is too old to send one, builds the report from the status.
    pub(super) fn new(report: Option<HealthReport>, status: &GetClusterStatusResponse) -> Self {
        let database_available = report.as_ref().map(|report| report.database_available);
        let report = report.unwrap_or_else(|| health::assess(status, &Observations::default()));
        let convert = |HealthProblem { reason, blocking, node_id, text, advice }| Problem {
            reason,
            blocking,
            node_id,
            text,
            advice,
        };
        let problems = report.problems.iter().cloned().map(convert).collect();
        let backup = report.backup.map(|it| Backup {
            continuous: it.continuous,
            latest: (it.latest_ms != 0).then(|| show_time(Millis(it.latest_ms))),
            age_ms: it.age_ms,
        });
        Self { ready: report.ready, database_available, problems, backup, report }
    }

    pub(super) fn losses_tolerated(&self) -> u32 {
        self.report.losses_tolerated
    }

    /// Returns the advice for a cluster that tolerates no failure, or an empty text.
    pub(super) fn voter_advice(&self) -> String {
        let problem = OF_VOTERS.iter().find_map(|reason| reason.find(&self.report));
        problem.map(|problem| problem.advice.clone()).unwrap_or_default()
    }

    /// Returns the rows that describe the report. A single node gets no row for its fault tolerance.
    pub(super) fn rows(&self, nodes: usize) -> Vec<(&'static str, String)> {
        let database = match self.database_available {
            Some(true) => "available",
            Some(false) => "unavailable",
            None => "not reported by this node's version",
        };
        let summary = if self.ready { "ready" } else { "not ready" };
        let mut rows = vec![("health", summary.to_owned()), ("database", database.to_owned())];
        rows.extend(self.backup.as_ref().map(|backup| ("backup", backup.summary())));
        rows.extend((nodes > 1).then(|| ("tolerates", self.tolerance())));
        for Problem { blocking, text, advice, .. } in &self.problems {
            rows.push((if *blocking { "problem" } else { "warning" }, text.clone()));
            rows.extend((!advice.is_empty()).then(|| ("advice", advice.clone())));
        }
        rows
    }

    fn tolerance(&self) -> String {
        let has_problem = |reason: Reason| reason.find(&self.report).is_some();
        match self.report.losses_tolerated {
            0 if has_problem(Reason::NoMajority) => {
                "nothing: this node cannot reach a majority".to_owned()
            }
            0 if has_problem(Reason::NoLease) || has_problem(Reason::LeaderUnconfirmed) => {
                "unknown".to_owned()
            }
            0 => "no loss".to_owned(),
            1 => "the loss of any node".to_owned(),
            losses => format!("the loss of any {losses} nodes"),
        }
    }
}
