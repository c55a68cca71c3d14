//! `callboard actors calls TYPE/KEY`.

use callboard_types::{call_history::CALLS_ACTION, limits};
use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};

use crate::{
    actor_ref::ActorRef, args::Global, failure::Failure, output::Printable, read_call::ReadCall,
};

/// The arguments of `callboard actors calls`.
#[derive(Args)]
#[command(
    after_help = "With -o json, the records also have the arguments and replies, if the type stores them.\n\n\
    Examples:\n  callboard actors calls Account/ada\n  callboard actors calls Account/ada --before 200 -o json"
)]
pub(crate) struct CallsArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,

    /// Print only the turns before this revision
    #[arg(long, value_name = "REVISION", value_parser = value_parser!(u64).range(1..))]
    before: Option<u64>,

    /// Maximum number of turns to print
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..))]
    limit: u32,
}

#[derive(Deserialize)]
struct Page {
    calls: Vec<Record>,
    more: bool,
    recording: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    revision: u64,
    time: String,
    action: String,
    principal: Option<String>,
    caller: Option<String>,
    request_id: String,
    attempts: u32,
    duration_ms: f64,
    error: Option<RecordedError>,
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    argument: Option<Box<RawValue>>,
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    omitted: Vec<String>,
}

#[derive(Serialize, Deserialize)]
struct RecordedError {
    reason: String,
    message: String,
}

/// Keeps a payload that is `null` apart from a missing one.
fn present<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Deserialize::deserialize(from).map(Some)
}

impl Printable for Record {
    const KIND: &'static str = "ActorCall";
    const COLUMNS: &'static [&'static str] =
        &["REVISION", "TIME", "ACTION", "PRINCIPAL", "CALLER", "REQUEST ID", "DURATION", "ERROR"];

    fn cells(&self) -> Vec<String> {
        vec![
            self.name(),
            self.time.clone(),
            self.action.clone(),
            self.principal.clone().unwrap_or_default(),
            self.caller.clone().unwrap_or_default(),
            self.request_id.clone(),
            format!("{:.1} ms", self.duration_ms),
            self.error
                .as_ref()
                .map(|it| format!("{}: {}", it.reason, it.message))
                .unwrap_or_default(),
        ]
    }

    fn name(&self) -> String {
        self.revision.to_string()
    }
}

impl CallsArgs {
    /// Prints the newest records.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let actor = self.actor.in_system(&global.system);
        let call = ReadCall::new(global, &connection, actor.clone(), CALLS_ACTION);
        let mut page = Page { calls: Vec::new(), more: true, recording: true };
        let mut records: Vec<Record> = Vec::new();
        let mut before = self.before;
        while page.more && records.len() < self.limit as usize {
            let limit = (self.limit as usize - records.len()).min(limits::QUERY_PAGE_ROWS_MAX);
            page = call.get(&json!({ "before": before, "limit": limit })).await?;
            records.append(&mut page.calls);
            before = records.last().map(|it| it.revision);
        }
        if !page.recording {
            global.reporter().note(&format!(
                "type {} records no calls; an actor type or a workflow can set the option call_history",
                actor.r#type
            ));
        } else if records.is_empty() && self.before.is_none() {
            connection.check_actor(actor).await?;
        }
        global.printer().list(&records, page.more)?;
        if let Some(before) = before.filter(|_| page.more) {
            global.reporter().note(&format!("older turns follow; continue with --before {before}"));
        }
        Ok(())
    }
}
