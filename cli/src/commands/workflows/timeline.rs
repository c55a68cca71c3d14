//! The output form of a journal, with protobuf values as JSON.

use std::collections::BTreeSet;

use callboard_proto::json::Json;
use callboard_workflow::{Entry, Event, Kind, Value};
use prost_reflect::DescriptorPool;
use serde::Serialize;

use super::stored_run::StoredRun;
use crate::{commands::types::descriptor_set, connection::Connection, output, payload};

/// The number of characters of a value that a table shows.
const VALUE_CHARS_MAX: usize = 160;

/// The descriptors of a workflow, and of the types that a run has called.
pub(super) struct Descriptors(Vec<DescriptorPool>);

impl Descriptors {
    pub(super) async fn read(connection: &Connection, run: &StoredRun) -> Self {
        let is_protobuf = |value: &Value| payload::needs_descriptors(&value.0);
        let calls = run.journal.iter().filter(|entry| {
            matches!(entry.kind, Some(Kind::Call | Kind::Tell | Kind::Child))
                && entry.value.as_ref().is_some_and(is_protobuf)
        });
        let called: BTreeSet<&str> = calls.map(target_type).collect();
        let mut pools = Vec::new();
        for name in [run.actor.r#type.as_str()].into_iter().chain(called) {
            // If the type is removed or hidden from this user, its values are shown as base64.
            let set = descriptor_set(connection, &run.actor.system, name).await.unwrap_or_default();
            pools.extend(DescriptorPool::decode(set.as_slice()));
        }
        Self(pools)
    }

    pub(super) fn decode(&self, Value(value): &Value) -> Json {
        payload::to_display_json_with(value, |name| {
            self.0.iter().find_map(|pool| pool.get_message_by_name(name))
        })
    }
}

fn target_type(entry: &Entry) -> &str {
    entry.target.split(['/', ' ']).next().unwrap_or_default()
}

/// An entry whose value is decoded.
#[derive(Serialize)]
pub(super) struct TimelineEntry {
    #[serde(flatten)]
    pub(super) entry: Entry,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) value: Option<Json>,
}

impl TimelineEntry {
    pub(super) const COLUMNS: &[&str] =
        &["TIME", "OPERATION", "EVENT", "ATTEMPT", "AFTER", "DETAIL"];

    pub(super) fn new(mut entry: Entry, descriptors: &Descriptors) -> Self {
        let value = entry.value.take().map(|value| descriptors.decode(&value));
        Self { entry, value }
    }

    pub(super) fn cells(&self) -> Vec<String> {
        let entry = &self.entry;
        let operation = match entry.kind {
            Some(kind) if entry.child.is_empty() => label(kind, &entry.name, &entry.target),
            Some(kind) => {
                label(kind, &entry.name, &format!("{}/{}", target_type(entry), entry.child))
            }
            None => entry.name.clone(),
        };
        let attempt = (entry.attempts > 0).then(|| entry.attempts.to_string());
        let elapsed = (entry.since > 0 && entry.at > entry.since)
            .then(|| output::micros(entry.at.abs_diff(entry.since).saturating_mul(1_000)));
        let error = entry.error.as_ref().map(|it| format!("{}: {}", it.reason, it.message));
        let detail = error.or_else(|| self.value.as_ref().map(Json::to_string)).map(shortened);
        let by = (!entry.by.is_empty()).then(|| format!("by {}", entry.by));
        vec![
            output::time(entry.at),
            operation,
            self.event().into(),
            attempt.unwrap_or_default(),
            elapsed.unwrap_or_default(),
            detail.into_iter().chain(by).collect::<Vec<_>>().join(", "),
        ]
    }

    fn event(&self) -> &'static str {
        match self.entry.event {
            Event::Started => "started",
            Event::Skipped => "signal skipped",
            Event::Sent => "sent",
            Event::AttemptFailed => "attempt failed",
            Event::Ended if self.entry.abandoned || self.entry.refused => "stopped",
            Event::Ended if self.entry.error.is_some() => "failed",
            Event::Ended if self.entry.kind == Some(Kind::Signal) && self.value.is_none() => {
                "timed out"
            }
            Event::Ended => "completed",
            Event::Signal => "signal arrived",
            Event::Cancelled => "cancelled",
            Event::Failing => "run failing",
            Event::Blocked => "blocked",
            Event::Retried => "retried",
            Event::Stopped => "stopped",
            Event::EndedLate => "ended late",
            Event::Forked => "forked",
        }
    }
}

/// Names an operation, such as `call credit (Wallet/7 add)`.
pub(super) fn label(kind: Kind, name: &str, target: &str) -> String {
    if target.is_empty() || target == name {
        return format!("{kind} {name}");
    }
    format!("{kind} {name} ({target})")
}

pub(super) fn shortened(text: String) -> String {
    match text.char_indices().nth(VALUE_CHARS_MAX) {
        Some((end, _)) => format!("{}… ({} bytes; see -o json)", &text[..end], text.len()),
        None => text,
    }
}
