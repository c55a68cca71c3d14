//! The output form of an actor in `callboard actors`.

use std::io::{self, Write};

use callboard_proto::control::v1 as control;
use callboard_types::Millis;
use serde::Serialize;

use crate::{
    actor_ref::name_of,
    commands::{
        actors::pending::{self, PendingCall},
        turn::Host,
    },
    output::{self, Printable},
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Actor {
    #[serde(skip)]
    name: String,
    system: String,
    r#type: String,
    key: String,
    active: bool,
    revision: u64,
    pub(super) state_bytes: u64,
    pub(super) mailbox_depth: u32,
    shard: Option<Shard>,
    updated_at_ms: i64,
    /// The error that blocks the actor's progress, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    trouble: Option<Problem>,
    /// The actor's current activity. Omitted unless the actor is in memory.
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    stuck: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    running: Option<HeldCall>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    waiting: Vec<HeldCall>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pending: Vec<PendingCall>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    more_pending: bool,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct HeldCall {
    action: String,
    request_id: String,
    since_ms: i64,
    attempts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<Host>,
}

impl From<control::HeldCall> for HeldCall {
    fn from(call: control::HeldCall) -> Self {
        let control::HeldCall { action, request_id, since_ms, attempts, host } = call;
        Self { action, request_id, since_ms, attempts, host: host.map(Host::from) }
    }
}

impl HeldCall {
    fn summary(&self) -> String {
        let millis = u64::try_from(Millis::now().0 - self.since_ms).unwrap_or(0);
        format!("{} for {}", self.action, output::micros(millis * 1_000))
    }

    fn details(&self) -> String {
        let host = self.host.as_ref().map(|host| format!(", on {host}")).unwrap_or_default();
        let attempt =
            if self.attempts > 1 { format!(", attempt {}", self.attempts) } else { String::new() };
        format!("{}, request {}{attempt}{host}", self.summary(), self.request_id)
    }
}

#[derive(Serialize)]
struct Problem {
    reason: String,
    message: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Shard {
    shard: u32,
    node_id: u64,
    epoch: u64,
}

impl From<control::Actor> for Actor {
    fn from(actor: control::Actor) -> Self {
        let condition =
            Some(actor.condition()).filter(|it| *it != control::ActorCondition::Unspecified);
        let condition = condition.map(|it| it.as_str_name().trim_start_matches("ACTOR_CONDITION_"));
        let id = actor.actor.unwrap_or_default();
        Self {
            condition: condition.map(|name| name.to_lowercase().replace('_', "-")),
            stuck: actor.stuck,
            running: actor.running.map(HeldCall::from),
            waiting: actor.waiting.into_iter().map(HeldCall::from).collect(),
            pending: actor.pending.into_iter().map(PendingCall::from).collect(),
            more_pending: actor.more_pending,
            name: name_of(&id),
            system: id.system,
            r#type: id.r#type,
            key: id.key,
            active: actor.active,
            revision: actor.revision,
            state_bytes: actor.state_bytes,
            mailbox_depth: actor.mailbox_depth,
            shard: actor.shard.map(|owner| Shard {
                shard: owner.shard,
                node_id: owner.node_id,
                epoch: owner.epoch,
            }),
            updated_at_ms: actor.updated_at_ms,
            trouble: actor
                .trouble
                .map(|error| Problem { reason: error.reason, message: error.message }),
        }
    }
}

impl Printable for Actor {
    const KIND: &'static str = "Actor";
    const COLUMNS: &'static [&'static str] = &[
        "ACTOR",
        "STATUS",
        "REVISION",
        "STATE BYTES",
        "MAILBOX",
        "NODE",
        "SHARD",
        "UPDATED",
        "DOING",
    ];

    fn cells(&self) -> Vec<String> {
        let shard = self.shard.as_ref();
        let status = match self {
            Self { stuck: true, .. } => "stuck",
            Self { trouble: Some(_), .. } => "failing",
            Self { active: true, .. } => "active",
            Self { .. } => "idle",
        };
        let waits = self.condition.clone().filter(|condition| condition != "idle");
        let activity = self.running.as_ref().map(HeldCall::summary).or(waits);
        let activity = activity
            .into_iter()
            .chain(pending::summary(&self.pending))
            .reduce(|a, b| format!("{a}; {b}"));
        vec![
            self.name.clone(),
            status.into(),
            self.revision.to_string(),
            self.state_bytes.to_string(),
            self.mailbox_depth.to_string(),
            shard.map_or("-".into(), |shard| shard.node_id.to_string()),
            shard.map_or("-".into(), |shard| shard.shard.to_string()),
            output::time(self.updated_at_ms),
            activity.unwrap_or_else(|| "-".into()),
        ]
    }

    fn name(&self) -> String {
        self.name.clone()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let rows = Self::COLUMNS.iter().zip(self.cells());
        let rows = rows.map(|(label, text)| (label.to_lowercase(), text));
        let trouble = self.trouble.iter();
        let trouble =
            trouble.map(|one| ("trouble".to_owned(), format!("{} [{}]", one.message, one.reason)));
        let running = self.running.iter().map(|call| ("running".to_owned(), call.details()));
        let waiting = labelled("waiting", self.waiting.iter().map(HeldCall::details));
        let overflow_note = self.more_pending.then(|| "and more".to_owned());
        let pending =
            labelled("pending", self.pending.iter().map(PendingCall::line).chain(overflow_note));
        output::pairs(out, rows.chain(running).chain(waiting).chain(pending).chain(trouble))
    }
}

/// Turns lines into rows, with `label` on the first row only.
fn labelled(
    label: &str,
    lines: impl Iterator<Item = String>,
) -> impl Iterator<Item = (String, String)> {
    std::iter::once(label.to_owned()).chain(std::iter::repeat(String::new())).zip(lines)
}

#[cfg(test)]
mod tests {
    use callboard_proto::types::v1::ActorId;

    use crate::output::{Format, Printer};

    use super::*;

    fn printed(format: Format) -> String {
        let actor = |key: &str, active| {
            Actor::from(control::Actor {
                actor: Some(ActorId {
                    system: "default".into(),
                    r#type: "Counter".into(),
                    key: key.into(),
                }),
                active,
                revision: 7,
                state_bytes: 12,
                mailbox_depth: 1,
                shard: Some(control::ShardOwner { shard: 9, node_id: 1, epoch: 3 }),
                updated_at_ms: 1_763_632_800_000,
                ..control::Actor::default()
            })
        };
        let mut out = Vec::new();
        Printer::new(format, &mut out)
            .list(&[actor("u1", true), actor("a/b", false)], true)
            .expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("output is text")
    }

    #[test]
    fn the_json_contract_of_actors_holds() {
        insta::assert_snapshot!(printed(Format::Json), @r#"
        {
          "apiVersion": "callboard.io/cli/v1",
          "kind": "ActorList",
          "items": [
            {
              "system": "default",
              "type": "Counter",
              "key": "u1",
              "active": true,
              "revision": 7,
              "stateBytes": 12,
              "mailboxDepth": 1,
              "shard": {
                "shard": 9,
                "nodeId": 1,
                "epoch": 3
              },
              "updatedAtMs": 1763632800000
            },
            {
              "system": "default",
              "type": "Counter",
              "key": "a/b",
              "active": false,
              "revision": 7,
              "stateBytes": 12,
              "mailboxDepth": 1,
              "shard": {
                "shard": 9,
                "nodeId": 1,
                "epoch": 3
              },
              "updatedAtMs": 1763632800000
            }
          ],
          "truncated": true
        }
        "#);
    }

    #[test]
    fn json_lines_carry_one_whole_document_each() {
        insta::assert_snapshot!(printed(Format::Jsonl), @r#"
        {"apiVersion":"callboard.io/cli/v1","kind":"Actor","system":"default","type":"Counter","key":"u1","active":true,"revision":7,"stateBytes":12,"mailboxDepth":1,"shard":{"shard":9,"nodeId":1,"epoch":3},"updatedAtMs":1763632800000}
        {"apiVersion":"callboard.io/cli/v1","kind":"Actor","system":"default","type":"Counter","key":"a/b","active":false,"revision":7,"stateBytes":12,"mailboxDepth":1,"shard":{"shard":9,"nodeId":1,"epoch":3},"updatedAtMs":1763632800000}
        "#);
    }

    #[test]
    fn printed_names_are_valid_arguments_for_other_commands() {
        insta::assert_snapshot!(printed(Format::Name), @"
        Counter/u1
        Counter/a/b
        ");
    }
}
