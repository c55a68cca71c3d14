//! The output of `callboard connectors`.

use std::io::{self, Write};

use callboard_connect_api::{Applied, Change, Connector, Kind, Logs, State, Status};
use serde::Serialize;
use serde_json::Value;

use crate::output::{self, Printable};

/// The number of characters of an error that a list shows.
const LISTED_ERROR_CHARS_MAX: usize = 90;

#[derive(Serialize)]
pub(super) struct ChangeOutput<'a> {
    #[serde(flatten)]
    pub(super) change: &'a Applied,
    pub(super) action: &'a str,
}

impl Printable for ChangeOutput<'_> {
    const KIND: &'static str = "ConnectorChange";
    const COLUMNS: &'static [&'static str] = &["CONNECTOR", "CHANGE"];

    fn cells(&self) -> Vec<String> {
        let change = match (self.change.change, self.action) {
            (Change::Created, _) => "created",
            (Change::Unchanged, _) => "unchanged",
            (Change::Deleted, _) => "deleted",
            (Change::Renamed, _) => "renamed",
            (Change::Updated, "pause") => "paused",
            (Change::Updated, "resume") => "resumed",
            (Change::Updated, "seek") => "moved",
            (Change::Updated, _) => "updated",
        };
        vec![self.name(), change.into()]
    }

    fn name(&self) -> String {
        self.change.name.clone()
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ConnectorOutput {
    pub(super) name: String,
    direction: Kind,
    broker: String,
    system: String,
    /// A [`State`], or `stopped` if no process is running.
    state: String,
    paused: bool,
    cause: Option<String>,
    lag: Option<u64>,
    pending: Option<u64>,
    rate: f64,
    accepted: u64,
    filtered: u64,
    duplicates: u64,
    dead_letters: u64,
    missed: u64,
    last_error: Option<String>,
    last_error_at_ms: Option<i64>,
    partitions: Vec<PartitionOutput>,
    definition: Value,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct PartitionOutput {
    /// Only a source with several topics has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    partition: u32,
    instance: String,
    state: State,
    offset: Option<u64>,
    lag: Option<u64>,
    pending: u64,
    stalled_seconds: u64,
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".into(), |value| value.to_string())
}

impl ConnectorOutput {
    pub(super) fn new(name: String, connector: Connector, all: Option<&Status>) -> Self {
        let status = all.and_then(|all| all.connectors.get(&name)).cloned().unwrap_or_default();
        let logs = connector.logs();
        let partitions = status.partitions.into_iter().map(|(id, it)| PartitionOutput {
            topic: logs.topic(id).map(Into::into),
            partition: Logs::split(id).1,
            instance: it.instance,
            state: it.state,
            offset: it.offset,
            lag: it.lag,
            pending: it.pending,
            stalled_seconds: it.stalled_seconds,
        });
        Self {
            name,
            direction: connector.kind,
            broker: connector.broker,
            system: connector.system,
            state: all.map_or_else(|| "stopped".into(), |_| status.state.to_string()),
            paused: connector.paused,
            cause: status.cause,
            lag: status.lag,
            pending: (partitions.len() > 0).then_some(status.pending),
            rate: status.rate,
            accepted: status.counts.accepted,
            filtered: status.counts.filtered,
            duplicates: status.counts.duplicates,
            dead_letters: status.counts.dead_letters,
            missed: status.counts.missed,
            last_error_at_ms: status.last_error.as_ref().map(|error| error.at_ms),
            last_error: status.last_error.map(|error| error.message),
            partitions: partitions.collect(),
            definition: connector.definition,
        }
    }

    fn dated_error(&self) -> Option<String> {
        Some(format!("{} {}", output::time(self.last_error_at_ms?), self.last_error.as_ref()?))
    }
}

impl Printable for ConnectorOutput {
    const KIND: &'static str = "Connector";
    const COLUMNS: &'static [&'static str] =
        &["NAME", "KIND", "BROKER", "STATE", "LAG", "PENDING", "RATE", "LAST ERROR"];

    fn cells(&self) -> Vec<String> {
        let mut error = or_dash(self.cause.clone().or_else(|| self.dated_error()));
        if let Some((end, _)) = error.char_indices().nth(LISTED_ERROR_CHARS_MAX) {
            error.replace_range(end.., "...");
        }
        vec![
            self.name.clone(),
            self.direction.to_string(),
            self.broker.clone(),
            self.state.clone(),
            or_dash(self.lag),
            or_dash(self.pending),
            format!("{:.1}/s", self.rate),
            error,
        ]
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self { accepted, filtered, duplicates, dead_letters, missed, .. } = self;
        let columns = Self::COLUMNS.iter().copied().zip(self.cells()).take(Self::COLUMNS.len() - 1);
        let events = format!(
            "{accepted} accepted, {filtered} filtered, {duplicates} duplicates, {dead_letters} rejected, \
             {missed} missed since the processes started"
        );
        let details = [
            ("events", events),
            ("cause", or_dash(self.cause.as_ref())),
            ("last error", or_dash(self.dated_error())),
        ];
        output::pairs(
            out,
            columns.chain(details).map(|(label, text)| (label.to_lowercase(), text)),
        )?;
        if !self.partitions.is_empty() {
            writeln!(out)?;
            let headings =
                ["PARTITION", "INSTANCE", "STATE", "OFFSET", "LAG", "PENDING", "STALLED"];
            let rows = self.partitions.iter().map(|it| {
                vec![
                    it.topic.as_ref().map_or_else(
                        || it.partition.to_string(),
                        |topic| format!("{topic}/{}", it.partition),
                    ),
                    it.instance.clone(),
                    it.state.to_string(),
                    or_dash(it.offset),
                    or_dash(it.lag),
                    it.pending.to_string(),
                    format!("{}s", it.stalled_seconds),
                ]
            });
            output::columns(out, &headings, rows)?;
        }
        writeln!(out, "\ndefinition: {:#}", self.definition)
    }
}
