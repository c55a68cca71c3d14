//! `callboard workflows describe WORKFLOW/ID`.

use std::{
    collections::BTreeMap,
    io::{self, Write},
};

use callboard_proto::json::Json;
use callboard_workflow::{
    Address, Blocked, Failure as RunError, Kind, Pending, Phase, Status, Warning,
};
use clap::Args;
use serde::Serialize;

use super::{
    parse_run,
    stored_run::StoredRun,
    timeline::{Descriptors, TimelineEntry, label, shortened},
};
use crate::{
    actor_ref::ActorRef,
    args::Global,
    failure::{Exit, Failure},
    output::{self, Printable},
};

/// The arguments of `callboard workflows describe`.
#[derive(Args)]
pub(crate) struct DescribeArgs {
    /// Run to show
    #[arg(value_name = "WORKFLOW/ID", value_parser = parse_run)]
    run: ActorRef,

    /// Show only the last N entries of the timeline
    #[arg(long, value_name = "N")]
    tail: Option<usize>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Described {
    workflow: String,
    id: String,
    status: Status,
    started_at: i64,
    finished_at: Option<i64>,
    expires_at: Option<i64>,
    hosts: u32,
    restarts: u64,
    unread_signals: u32,
    unread: BTreeMap<String, u32>,
    custom_status: Option<Json>,
    failing: bool,
    warnings: Vec<Warning>,
    stopped_attempts: Vec<StoppedAttempt>,
    parents: Vec<Address>,
    input: Option<Json>,
    result: Option<Json>,
    error: Option<Box<RunError>>,
    blocked: Option<Box<Blocked>>,
    waiting: Vec<Wait>,
    timeline: Vec<TimelineEntry>,
}

/// An operation in progress, without the node's private fields.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Wait {
    name: String,
    kind: Kind,
    state: Phase,
    target: String,
    since: i64,
    due_at: Option<i64>,
    attempts: u32,
    last_error: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    checkpoint: Option<Json>,
    #[serde(skip_serializing_if = "Option::is_none")]
    checkpoint_at: Option<i64>,
    #[serde(skip)]
    has_signal: bool,
}

/// An attempt that is still running, although the node has stopped it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct StoppedAttempt {
    name: String,
    attempt: u32,
    awaited_until: i64,
}

impl Wait {
    fn new(pending: Pending, descriptors: &Descriptors) -> Self {
        let Pending {
            name,
            kind,
            state,
            since,
            due_at,
            attempts,
            last_error,
            checkpoint_at,
            has_signal,
            ..
        } = pending;
        let target = pending.peer.map_or(pending.target, |peer| peer.to_string());
        let checkpoint = pending.checkpoint.map(|it| descriptors.decode(&it));
        Self {
            name,
            kind,
            state,
            target,
            since,
            due_at,
            attempts,
            last_error,
            checkpoint,
            checkpoint_at,
            has_signal,
        }
    }

    fn explain(&self) -> String {
        let due = output::time(self.due_at.unwrap_or(0));
        let attempts = self.attempts;
        let cause = match (self.state, self.kind) {
            _ if self.has_signal => "its signal has arrived; needs a host".into(),
            (Phase::Ready, _) if attempts > 0 => "the next attempt is due".into(),
            (Phase::Ready, _) => "needs a host".into(),
            (Phase::Queued, _) | (_, Kind::Limit) => "needs a permit".into(),
            (Phase::Running, _) => format!("attempt {attempts} is running"),
            (Phase::Interrupted, _) => format!("attempt {attempts} has no outcome"),
            (Phase::Retrying, _) => format!("attempt {attempts} failed; next attempt at {due}"),
            (_, Kind::Sleep) => format!("until {due}"),
            (_, Kind::Signal) if self.due_at.is_some() => format!("times out at {due}"),
            _ => format!("since {}", output::time(self.since)),
        };
        format!("{}: {cause}", label(self.kind, &self.name, &self.target))
    }
}

/// Labelled lines. Empty values are left out.
#[derive(Default)]
struct Facts(Vec<(String, String)>);

impl Facts {
    fn add(&mut self, label: &str, texts: impl IntoIterator<Item = impl ToString>) {
        let labels = [label].into_iter().chain(std::iter::repeat("")).map(String::from);
        let texts = texts.into_iter().map(|it| it.to_string()).filter(|it| !it.is_empty());
        self.0.extend(labels.zip(texts));
    }

    fn add_error(&mut self, label: &str, error: Option<&RunError>) {
        let Some(error) = error else { return };
        self.add(label, [format!("{}: {}", error.reason, error.message)]);
        self.add("operation", error.metadata.get("operation"));
        self.add_trace(error);
    }

    fn add_trace(&mut self, error: &RunError) {
        self.add("stack trace", error.stack_trace.replace('\t', "    ").lines());
    }
}

impl Described {
    /// Returns the last recorded error of an operation, which has the stack trace.
    fn recorded_error(&self, name: &str) -> Option<&RunError> {
        let entries = self.timeline.iter().rev().map(|it| &it.entry);
        entries.filter(|it| it.name == name).find_map(|it| it.error.as_deref())
    }
}

impl Printable for Described {
    const KIND: &'static str = "WorkflowRun";
    const COLUMNS: &'static [&'static str] = &["RUN", "STATUS"];

    fn cells(&self) -> Vec<String> {
        vec![self.name(), self.status.name().into()]
    }

    fn name(&self) -> String {
        format!("{}/{}", self.workflow, self.id)
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut facts = Facts::default();
        facts.add("run", [self.name()]);
        facts.add("status", [self.status.name()]);
        facts.add("custom status", self.custom_status.as_ref().map(Json::to_string).map(shortened));
        facts.add(
            "warning",
            self.warnings.iter().map(|it| format!("{}: {}", it.reason, it.message)),
        );
        facts.add("started", [output::time(self.started_at)]);
        facts.add("finished", self.finished_at.map(output::time));
        facts.add("kept until", self.expires_at.map(output::time));
        facts.add("parents", &self.parents);
        facts.add("restarts", (self.restarts > 0).then_some(self.restarts));
        facts.add("unread signals", (self.unread_signals > 0).then_some(self.unread_signals));
        facts.add("", self.unread.iter().map(|(name, count)| format!("{name}: {count}")));
        facts.add("input", self.input.as_ref().map(Json::to_string).map(shortened));
        facts.add("result", self.result.as_ref().map(Json::to_string).map(shortened));
        facts.add_error("error", self.error.as_deref());
        if let Some(error) = self.error.as_ref().filter(|it| it.stack_trace.is_empty())
            && let Some(cause) =
                error.metadata.get("operation").and_then(|it| self.recorded_error(it))
        {
            facts.add_trace(cause);
        }
        if self.hosts == 0 && !self.status.is_finished() {
            facts.add("host", ["no host is connected; the run needs one to continue"]);
        }
        if let Some(blocked) = &self.blocked {
            facts.add("blocked", [format!("{}: {}", blocked.reason, blocked.message)]);
            facts.add("recorded", [&blocked.recorded]);
            facts.add("requested", [&blocked.requested]);
            facts.add(
                "next try",
                blocked.retry_at.filter(|_| blocked.builds.is_none()).map(output::time),
            );
            facts.add_error("exception", blocked.exception.as_ref());
        }
        for StoppedAttempt { name, attempt, awaited_until } in &self.stopped_attempts {
            let until = output::time(*awaited_until);
            facts.add(
                "still running",
                [format!(
                    "step {name}: attempt {attempt} was stopped, and is awaited until {until}"
                )],
            );
        }
        for wait in &self.waiting {
            facts.add("waiting for", [wait.explain()]);
            let checkpoint = wait.checkpoint.as_ref().zip(wait.checkpoint_at.map(output::time));
            facts.add(
                "checkpoint",
                checkpoint.map(|(it, at)| format!("{} at {at}", shortened(it.to_string()))),
            );
            facts.add("last error", [&wait.last_error]);
            if let Some(error) =
                self.recorded_error(&wait.name).filter(|_| !wait.last_error.is_empty())
            {
                facts.add_trace(error);
            }
        }
        output::pairs(out, facts.0)?;
        writeln!(out)?;
        output::columns(out, TimelineEntry::COLUMNS, self.timeline.iter().map(TimelineEntry::cells))
    }
}

impl DescribeArgs {
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let workflow = super::require(&connection, &global.system, &self.run.actor_type).await?;
        let run = StoredRun::read(global, &connection, self.run.in_system(&global.system)).await?;
        let run = run.ok_or_else(|| {
            let text = format!("the run {} was never started, or has been deleted", self.run);
            Failure::new(Exit::NotFound, "UNKNOWN_RUN", text)
                .advice("`callboard workflows list` shows the runs")
        })?;
        let descriptors = Descriptors::read(&connection, &run).await;
        let StoredRun { actor, state, journal } = run;
        let input =
            journal.first().and_then(|it| it.value.as_ref()).map(|it| descriptors.decode(it));
        let skipped = self.tail.map_or(0, |tail| journal.len().saturating_sub(tail));
        let entries = journal.into_iter().skip(skipped);
        let custom_status = Some(state.encoded_status()).filter(|it| !it.0.content_type.is_empty());
        let stopped = state.stragglers.awaited().map(|(name, attempt, awaited_until)| {
            StoppedAttempt { name: name.to_owned(), attempt, awaited_until }
        });
        let described = Described {
            custom_status: custom_status.map(|it| descriptors.decode(&it)),
            stopped_attempts: stopped.collect(),
            unread: state.unread,
            failing: state.failing,
            warnings: state.warnings,
            workflow: actor.r#type,
            id: actor.key,
            status: state.status,
            started_at: state.started_at,
            finished_at: state.finished_at,
            expires_at: state.expires_at,
            hosts: workflow.hosts,
            restarts: state.restarts,
            unread_signals: state.unread_signals,
            parents: state.parents.into_iter().map(|parent| parent.actor).collect(),
            input,
            result: state.result.map(|result| descriptors.decode(&result)),
            error: state.error,
            blocked: state.blocked,
            waiting: state.waiting.iter().cloned().map(|it| Wait::new(it, &descriptors)).collect(),
            timeline: entries.map(|entry| TimelineEntry::new(entry, &descriptors)).collect(),
        };
        Ok(global.printer().one(&described)?)
    }
}
