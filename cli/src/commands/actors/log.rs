//! `callboard actors log TYPE/KEY`.

use std::io::{self, Write};

use callboard_types::{limits, queries::LOG_ACTION};
use clap::{Args, value_parser};
use serde::{Deserialize, Serialize};
use serde_json::{json, value::RawValue};

use crate::{
    actor_ref::ActorRef,
    args::Global,
    failure::Failure,
    output::{self, Format, Printable},
    read_call::ReadCall,
};

/// The arguments of `callboard actors log`.
#[derive(Args)]
#[command(after_help = "Prints the oldest entry first.\n\nExamples:\n  \
    callboard actors log Chat/c1 --after 200 --limit 50\n  \
    callboard actors log Chat/c1 --tail 10 --follow")]
pub(crate) struct LogArgs {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,

    /// Print only entries after this position
    #[arg(long, value_name = "POSITION")]
    after: Option<u64>,

    /// Print only entries before this position
    #[arg(long, value_name = "POSITION", conflicts_with = "follow", value_parser = value_parser!(u64).range(1..))]
    before: Option<u64>,

    /// Maximum number of entries to print. Default: 100, unless --tail or --follow is given
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,

    /// Start with the last N entries
    #[arg(long, value_name = "N")]
    tail: Option<u64>,

    /// Keep printing new entries. Reconnects if the connection breaks
    #[arg(short, long)]
    follow: bool,
}

#[derive(Deserialize)]
struct Page {
    entries: Vec<Entry>,
    #[serde(default)]
    more: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    position: u64,
    time: String,
    value: Box<RawValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    type_url: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<String>,
}

impl Printable for Entry {
    const KIND: &'static str = "ActorLogEntry";
    const COLUMNS: &'static [&'static str] = &["POSITION", "TIME", "VALUE"];

    fn cells(&self) -> Vec<String> {
        let value = match (self.value.get(), &self.content_type, &self.data) {
            ("null", Some(content_type), Some(data)) => format!("{content_type}, base64 {data}"),
            (value, ..) => value.to_owned(),
        };
        vec![self.name(), self.time.clone(), value]
    }

    fn name(&self) -> String {
        self.position.to_string()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", output::visible(&self.cells().join("  ")))
    }
}

// === impl LogArgs ===

impl LogArgs {
    /// Prints the selected entries.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let actor = self.actor.in_system(&global.system);
        let call = ReadCall::new(global, &connection, actor, LOG_ACTION);
        let mut after = self.start(&call).await?;
        let before = self.before.unwrap_or(0);
        let mut left = self.limit.unwrap_or(match self.follow {
            true => u64::MAX,
            false => self.tail.unwrap_or(limits::QUERY_PAGE_ROWS_DEFAULT as u64),
        });
        let is_streamed = self.follow || matches!(global.output, Format::Jsonl | Format::Name);
        let mut stream = call.subscribe();
        let mut collected = Vec::new();
        let mut has_more = left > 0;
        while left > 0 && (has_more || self.follow) {
            let limit = left.min(limits::QUERY_PAGE_ROWS_MAX as u64);
            let page: Page = match self.follow {
                true => stream.next(&json!({ "after": after })).await?,
                false => {
                    call.get(&json!({ "after": after, "before": before, "limit": limit })).await?
                }
            };
            has_more = page.more;
            for entry in page.entries.into_iter().take(left as usize) {
                if entry.position.saturating_sub(after) > 1 {
                    let first = after + 1;
                    let last = entry.position - 1;
                    global
                        .reporter()
                        .note(&format!("entries {first} to {last} are no longer stored"));
                }
                (after, left) = (entry.position, left - 1);
                match is_streamed {
                    true => global.printer().one(&entry)?,
                    false => collected.push(entry),
                }
            }
        }
        if after == 0 && !self.follow {
            connection.check_actor(self.actor.in_system(&global.system)).await?;
        }
        if !is_streamed {
            global.printer().list(&collected, has_more)?;
        }
        if has_more {
            global.reporter().note(&format!("more entries follow; continue with --after {after}"));
        }
        Ok(())
    }

    /// Returns the position after which to start. Positions are consecutive, so `--tail` needs only the last one.
    async fn start(&self, call: &ReadCall<'_>) -> Result<u64, Failure> {
        let after = self.after.unwrap_or(0);
        let Some(tail) = self.tail else { return Ok(after) };
        let newest = json!({ "before": self.before.unwrap_or(0), "limit": 1, "newestFirst": true });
        let page: Page = call.get(&newest).await?;
        Ok(page.entries.first().map_or(0, |last| last.position.saturating_sub(tail)).max(after))
    }
}
