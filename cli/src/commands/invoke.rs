//! `callboard invoke TYPE/KEY ACTION`.

mod grpcurl;
mod request;
mod stream;

use std::{
    collections::BTreeMap,
    io::{self, Write},
    time::Duration,
};

use callboard_proto::{
    gateway::v1::{
        InvokeMode, InvokeRequest, InvokeResponse, invoke_request::Argument, invoke_response::Reply,
    },
    json::Json,
    types::v1::ActorId,
};
use callboard_types::Millis;
use clap::Args;
use serde::Serialize;
use uuid::Uuid;

use crate::{
    actor_ref::{ActorRef, name_of},
    args::Global,
    commands::types::descriptor_set,
    connection::Connection,
    failure::Failure,
    output::{Format, Printable},
    payload,
};

/// The arguments of `callboard invoke`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard invoke Incrementor/u1 Add -d '{\"amount\": 1}'\n  \
    callboard invoke Incrementor/u1 Cast -d @amount.json --async --key order-17\n  \
    callboard invoke Report/r1 Rows --stream --timeout 10m\n  \
    callboard invoke Incrementor/u1 Total -o json")]
pub(crate) struct InvokeArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,

    /// Name of the action, exactly as the actor defines it
    action: String,

    /// The action's argument as JSON. Use @FILE to read it from a file, or - to read it from stdin
    #[arg(short, long, value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    data: Option<String>,

    /// Return as soon as the call is accepted. For a durable actor, an accepted call survives crashes
    #[arg(long = "async")]
    asynchronous: bool,

    /// Print the messages of a streaming action as they arrive, one per line. --timeout limits the whole stream
    #[arg(long, conflicts_with = "asynchronous")]
    stream: bool,

    /// Request id (idempotency key): calls with the same id are applied once. Prefer a UUIDv7, because its timestamp
    /// tells the node when the first attempt was made. Default: a new id
    #[arg(long, value_name = "REQUEST_ID")]
    key: Option<String>,

    /// Metadata to send with the call, repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    metadata: Vec<(String, String)>,

    /// Print an equivalent grpcurl command instead of making the call
    #[arg(long)]
    print_grpcurl: bool,
}

pub(super) fn name_and_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.into(), value.into())),
        _ => Err("expected NAME=VALUE".into()),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Invocation {
    actor: String,
    action: String,
    request_id: String,
    accepted: bool,
    durable: bool,
    revision: u64,
    reply: Json,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    metadata: BTreeMap<String, String>,
}

impl Printable for Invocation {
    const KIND: &'static str = "Invocation";
    const COLUMNS: &'static [&'static str] = &["ACTOR", "ACTION", "REQUEST ID", "REPLY"];

    fn cells(&self) -> Vec<String> {
        let reply = self.reply.to_string();
        vec![self.actor.clone(), self.action.clone(), self.request_id.clone(), reply]
    }

    fn name(&self) -> String {
        self.request_id.clone()
    }

    /// Writes the reply, or the request id for an asynchronous call, which has no reply yet.
    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.accepted {
            return writeln!(out, "{}", crate::name::encode(&self.request_id));
        }
        if self.reply.is_null() {
            return Ok(());
        }
        serde_json::to_writer_pretty(&mut *out, &self.reply)?;
        writeln!(out)
    }
}

// === impl InvokeArgs ===

impl InvokeArgs {
    /// Calls the action and prints its reply.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let request = self.request(global)?;
        if self.print_grpcurl {
            let route = global.security.route(&global.server)?;
            let command = grpcurl::command(&request, self.stream, &route);
            return Ok(global.printer().script(&format!("{command}\n"))?);
        }
        let connection = global.connect().await?;
        global.reporter().detail(&format!("request id {}", request.request_id));
        let actor = request.actor.clone().unwrap_or_default();
        let request_id = request.request_id.clone();
        let mut replies = ReplyDecoder::new(&connection, &actor);
        let answer = if self.stream {
            stream::print(global, &mut replies, request).await
        } else {
            connection.call(request::invoke(connection.channel(), request)).await
        };
        let answer = answer.map_err(|failure| retry_with_same_id(failure, &request_id))?;
        self.print_note(global, &answer);
        let invocation = Invocation {
            actor: name_of(&actor),
            action: self.action,
            request_id: answer.request_id.clone(),
            accepted: self.asynchronous,
            durable: answer.durable,
            revision: answer.revision,
            reply: replies.readable(answer.reply).await?,
            metadata: answer.metadata.into_iter().collect(),
        };
        Ok(global.printer().one(&invocation)?)
    }

    fn request(&self, global: &Global) -> Result<InvokeRequest, Failure> {
        let argument = payload::argument(self.data.as_deref())?;
        let request_id = self.key.clone().unwrap_or_else(|| Uuid::now_v7().to_string());
        let mode = if self.asynchronous { InvokeMode::Async } else { InvokeMode::Sync };
        Ok(InvokeRequest {
            after_request_id: String::new(),
            age_ms: age_ms(&request_id),
            actor: Some(self.actor.in_system(&global.system)),
            action: self.action.clone(),
            argument: argument.map(Argument::JsonText),
            created_at_ms: created_at_ms(&request_id),
            request_id,
            timeout_ms: milliseconds(global.timeout),
            metadata: self.metadata.iter().cloned().collect(),
            mode: mode.into(),
            delay_ms: 0,
            due_at_ms: 0,
        })
    }

    /// Prints a note on stderr if the call was asynchronous or had no reply.
    fn print_note(&self, global: &Global, answer: &InvokeResponse) {
        if global.output != Format::Table {
            return;
        }
        if self.asynchronous && answer.durable {
            global.reporter().note("accepted and stored: the call will run even after a crash");
        } else if self.asynchronous {
            global.reporter().note("accepted in memory: a crash of the node loses the call");
        } else if answer.reply.is_none() && !self.stream {
            global.reporter().note("done; the action has no reply");
        }
    }
}

/// Returns the timestamp in a UUIDv7 request id. Returns 0 for any other id, which makes the server use the current
/// time.
///
/// A retry must carry the timestamp of the first attempt. A UUIDv7 contains that timestamp, so the user only has to
/// pass the same `--key` again.
pub(super) fn created_at_ms(request_id: &str) -> i64 {
    Millis::of_uuid_v7(request_id).unwrap_or_default().0
}

/// Returns the age of a UUIDv7 request id by the local clock, or `None` for other ids.
pub(super) fn age_ms(request_id: &str) -> Option<u64> {
    let created_at = created_at_ms(request_id);
    (created_at != 0).then(|| u64::try_from(Millis::now().0 - created_at).unwrap_or(0))
}

/// Converts a timeout to milliseconds. Returns at least 1, because the protocol treats 0 as the default timeout.
pub(super) fn milliseconds(time: Duration) -> u32 {
    u32::try_from(time.as_millis()).unwrap_or(u32::MAX).max(1)
}

pub(super) fn retry_with_same_id(failure: Failure, request_id: &str) -> Failure {
    if failure.needs_same_id() {
        return failure.advice_also(&format!("repeat the command with --key {request_id}"));
    }
    failure
}

/// Decodes an actor's replies to JSON for display.
pub(super) struct ReplyDecoder<'a> {
    connection: &'a Connection,
    actor: &'a ActorId,
    /// The descriptors of the actor's type, fetched on first use.
    descriptors: Option<Vec<u8>>,
}

impl<'a> ReplyDecoder<'a> {
    pub(super) fn new(connection: &'a Connection, actor: &'a ActorId) -> Self {
        Self { connection, actor, descriptors: None }
    }

    pub(super) async fn readable(&mut self, reply: Option<Reply>) -> Result<Json, Failure> {
        match reply {
            None => Ok(Json::Null),
            Some(Reply::Json(json)) => Ok(payload::from_value(json)),
            Some(Reply::JsonText(text)) => Ok(Json::parse(&text).unwrap_or(Json::String(text))),
            Some(Reply::Payload(reply)) => {
                if self.descriptors.is_none() && payload::needs_descriptors(&reply) {
                    let ActorId { system, r#type, .. } = self.actor;
                    self.descriptors = Some(descriptor_set(self.connection, system, r#type).await?);
                }
                Ok(payload::to_display_json(
                    &reply,
                    self.descriptors.as_deref().unwrap_or_default(),
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::output::Printer;

    use super::*;

    fn printed(format: Format, accepted: bool) -> String {
        let invocation = Invocation {
            actor: "Incrementor/u1".into(),
            action: "Add".into(),
            request_id: "0193a0c4-0000-7000-8000-000000000001".into(),
            accepted,
            durable: true,
            metadata: BTreeMap::new(),
            revision: if accepted { 0 } else { 4 },
            reply: if accepted {
                Json::Null
            } else {
                payload::parse_inline(r#"{"total": "12"}"#).expect("JSON")
            },
        };
        let mut out = Vec::new();
        Printer::new(format, &mut out).one(&invocation).expect("writing to a Vec cannot fail");
        String::from_utf8(out).expect("output is text")
    }

    #[test]
    fn the_json_contract_of_an_invocation_holds() {
        insta::assert_snapshot!(printed(Format::Json, false), @r#"
        {
          "apiVersion": "callboard.io/cli/v1",
          "kind": "Invocation",
          "actor": "Incrementor/u1",
          "action": "Add",
          "requestId": "0193a0c4-0000-7000-8000-000000000001",
          "accepted": false,
          "durable": true,
          "revision": 4,
          "reply": {
            "total": "12"
          }
        }
        "#);
    }

    #[test]
    fn text_output_is_only_the_reply() {
        insta::assert_snapshot!(printed(Format::Table, false), @r#"
        {
          "total": "12"
        }
        "#);
    }

    #[test]
    fn an_accepted_call_answers_with_its_request_id() {
        let printed = printed(Format::Table, true);
        assert_eq!(printed, "0193a0c4-0000-7000-8000-000000000001\n");
    }

    #[test]
    fn a_repeated_key_repeats_the_time_of_the_first_try() {
        let id = Uuid::now_v7().to_string();
        assert!(created_at_ms(&id) > 1_700_000_000_000);
        assert_eq!(created_at_ms(&id), created_at_ms(&id));
    }

    #[test]
    fn a_key_without_a_time_leaves_it_to_the_server() {
        assert_eq!(created_at_ms("order-17"), 0);
        assert_eq!(created_at_ms("0123456789ab7def8123456789abcdef"), 0, "an MD5 digest");
        assert_eq!(created_at_ms(&Uuid::nil().to_string()), 0);
    }

    #[test]
    fn metadata_needs_a_name() {
        assert_eq!(name_and_value("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert!(name_and_value("=b").is_err());
        assert!(name_and_value("a").is_err());
    }
}
