//! The output form of a pending side effect: a named timer, tell or broadcast that is committed but not yet delivered.

use callboard_proto::control::v1 as control;
use callboard_types::Millis;
use serde::Serialize;

use crate::{actor_ref::name_of, output};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct PendingCall {
    #[serde(skip_serializing_if = "String::is_empty")]
    timer: String,
    /// The target actor, as TYPE/KEY.
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    target_system: Option<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    action: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    channel: String,
    request_id: String,
    due_at_ms: i64,
    created_at_ms: i64,
    /// In a list of stuck actors, the number of due calls to this target.
    #[serde(skip_serializing_if = "Option::is_none")]
    queued: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queued_since_ms: Option<i64>,
    #[serde(skip_serializing_if = "String::is_empty")]
    failure: String,
}

impl From<control::PendingCall> for PendingCall {
    fn from(call: control::PendingCall) -> Self {
        Self {
            timer: call.timer,
            target: call.target.as_ref().map(name_of),
            target_system: call.target.map(|target| target.system),
            action: call.action,
            channel: call.channel,
            request_id: call.request_id,
            due_at_ms: call.due_at_ms,
            created_at_ms: call.created_at_ms,
            queued: (call.queued > 0).then_some(call.queued),
            queued_since_ms: (call.queued > 0).then_some(call.queued_since_ms),
            failure: call.failure,
        }
    }
}

/// Sums up the waiting tells of a stuck actor, as in `3 tells waiting for 25.0s, first to Counter/a: NO_HOST`.
pub(super) fn summary(calls: &[PendingCall]) -> Option<String> {
    let since_ms = calls.iter().filter_map(|call| call.queued_since_ms).min()?;
    let age = output::micros(u64::try_from(Millis::now().0 - since_ms).unwrap_or(0) * 1_000);
    let count: u64 = calls.iter().filter_map(|call| call.queued).sum();
    let tells = if count == 1 { "tell" } else { "tells" };
    let first = calls.first()?;
    let target = first.target.clone().unwrap_or_else(|| format!("#{}", first.channel));
    let cause =
        if first.failure.is_empty() { String::new() } else { format!(": {}", first.failure) };
    Some(format!("{count} {tells} waiting for {age}, first to {target}{cause}"))
}

impl PendingCall {
    /// Formats the call as one line of `actors get`.
    pub(super) fn line(&self) -> String {
        let description = match &self.target {
            _ if !self.timer.is_empty() => format!("timer {} calls {}", self.timer, self.action),
            Some(target) => format!("tell {target} {}", self.action),
            None => format!("broadcast to {}", self.channel),
        };
        let when = match self.due_at_ms {
            0 => format!("since {}", output::time(self.created_at_ms)),
            due => format!("at {}", output::time(due)),
        };
        output::visible(&format!("{description} {when}, request {}", self.request_id))
    }
}
