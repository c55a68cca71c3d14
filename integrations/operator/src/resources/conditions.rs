//! Turns the result of a reconciliation into standard conditions.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    clock::{self, Time},
    problem::{Problem, UNSUPPORTED_FIELD},
};

/// Kubernetes rejects an event with more than 1 kB of text.
const MESSAGE_BYTES_MAX: usize = 1_000;
const BACKED_UP: &str = "BackedUp";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Conditions {
    /// The generation of the spec that this status describes.
    pub(crate) observed_generation: Option<i64>,
    /// The conditions Ready, Progressing, FieldsSupported and, for resources with Pods, Available. An ActorSystem with a
    /// backup also has BackedUp.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub(crate) conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Condition {
    r#type: String,
    status: String,
    pub(crate) reason: String,
    pub(crate) message: String,
    observed_generation: i64,
    last_transition_time: String,
}

/// What a reconciliation found out, apart from its result.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Whether calls are served. If that is not known, the condition is removed.
    pub(crate) is_available: Option<bool>,
    /// Fields of Spawn that are set and have no effect.
    pub(crate) ignored: Vec<String>,
    /// `None` for a resource without a backup.
    pub(crate) backup: Option<BackupState>,
}

/// The content of the condition BackedUp.
#[derive(Debug)]
pub(crate) struct BackupState {
    /// `None` if that is not known.
    pub(crate) works: Option<bool>,
    pub(crate) reason: &'static str,
    pub(crate) message: String,
}

impl Conditions {
    pub(crate) fn backup(&self) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.r#type == BACKED_UP)
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.ready().is_some_and(|condition| condition.status == "True")
    }

    pub(crate) fn ready(&self) -> Option<&Condition> {
        self.conditions.iter().find(|condition| condition.r#type == "Ready")
    }

    pub(crate) fn update(
        &mut self,
        generation: i64,
        problem: Option<&Problem>,
        findings: &Findings,
        now: Time,
    ) {
        self.observed_generation = Some(generation);
        let cause = problem.map_or(("UpToDate", ""), |it| (it.reason, &it.message));
        self.set("Ready", problem.is_none(), cause, now);
        self.set("Progressing", problem.is_some_and(|it| it.is_progress), cause, now);
        match findings.is_available {
            Some(true) => self.set("Available", true, ("ServingCalls", ""), now),
            Some(false) => self.set("Available", false, ("NotServing", ""), now),
            None => self.conditions.retain(|it| it.r#type != "Available"),
        }
        match &findings.backup {
            Some(state) => self.set(BACKED_UP, state.works, (state.reason, &state.message), now),
            None => self.conditions.retain(|it| it.r#type != BACKED_UP),
        }
        let ignored = format!("these fields have no effect: {}", findings.ignored.join(", "));
        match cause.0 {
            UNSUPPORTED_FIELD => self.set("FieldsSupported", false, cause, now),
            _ if findings.ignored.is_empty() => {
                self.set("FieldsSupported", true, ("AllSupported", ""), now);
            }
            _ => self.set("FieldsSupported", false, ("IgnoredFields", &ignored), now),
        }
    }

    /// Records a reconciliation that ended without a result. What the earlier one found may no longer be true.
    pub(crate) fn abandon(&mut self, generation: i64, problem: &Problem, now: Time) {
        self.observed_generation = Some(generation);
        for name in ["Ready", "Progressing"] {
            self.set(name, false, (problem.reason, &problem.message), now);
        }
        self.conditions.retain(|it| it.r#type != "Available" && it.r#type != BACKED_UP);
    }

    fn set(
        &mut self,
        name: &str,
        is_true: impl Into<Option<bool>>,
        (reason, message): (&str, &str),
        now: Time,
    ) {
        let status = match is_true.into() {
            Some(true) => "True",
            Some(false) => "False",
            None => "Unknown",
        };
        let mut new = Condition {
            r#type: name.to_owned(),
            status: status.to_owned(),
            reason: reason.to_owned(),
            message: shorten(message).to_owned(),
            observed_generation: self.observed_generation.unwrap_or_default(),
            last_transition_time: clock::format(now),
        };
        match self.conditions.iter_mut().find(|old| old.r#type == name) {
            Some(old) => {
                if old.status == new.status {
                    new.last_transition_time.clone_from(&old.last_transition_time);
                }
                *old = new;
            }
            None => self.conditions.push(new),
        }
    }
}

pub(crate) fn shorten(message: &str) -> &str {
    &message[..message.floor_char_boundary(MESSAGE_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_abandoned_reconciliation_leaves_nothing_ready_or_available() {
        let mut conditions = Conditions::default();
        let backup =
            Some(BackupState { works: Some(true), reason: "Continuous", message: String::new() });
        let serving = Findings { is_available: Some(true), ignored: Vec::new(), backup };
        conditions.update(1, None, &serving, Time::ZERO);
        conditions.abandon(1, &Problem::new("Timeout", "timed out"), Time::ZERO);
        let holding = conditions.conditions.iter().filter(|it| it.status == "True");
        assert_eq!(holding.map(|it| &it.r#type).collect::<Vec<_>>(), ["FieldsSupported"]);
        assert_eq!(conditions.ready().unwrap().reason, "Timeout");
    }
}
