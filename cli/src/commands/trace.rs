//! `callboard trace TYPE[/KEY]`: prints turns as they complete.

mod play;

use std::{
    fs::{File, OpenOptions},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use callboard_proto::control::v1::{GetActorTypeRequest, TraceTurnsRequest};
use callboard_types::{Tick, limits};
use clap::{Args, Subcommand, builder::RangedI64ValueParser, value_parser};

use crate::{
    actor_ref::ActorRef,
    args::Global,
    commands::turn::Turn,
    connection::Connection,
    failure::{Exit, Failure},
    new_file,
    output::{Format, Printer},
};

/// The default for `--value-bytes` when recording. It is larger than usual, because a turn with an omitted value cannot
/// be replayed.
const RECORDED_BYTES_DEFAULT: u32 = 64 * 1_024;

/// How early a trace may end without being reported as a node failure. The node ends the trace by its own clock, which
/// may run fast.
const CLOCKS_DIFFER_MS: u64 = 2_000;

/// The arguments of `callboard trace`.
#[derive(Args)]
#[command(
    subcommand_negates_reqs = true,
    after_help = "Examples:\n  \
    callboard trace Counter --errors\n  \
    callboard trace Counter/u1 --slower-than 50ms --values\n  \
    callboard trace Counter --record turns.jsonl\n  \
    callboard trace play turns.jsonl"
)]
pub(crate) struct TraceArgs {
    #[command(subcommand)]
    command: Option<TraceCommand>,

    /// Type or single actor to trace
    #[arg(value_name = "TYPE[/KEY]", required = true)]
    actor: Option<ActorRef>,

    /// Show only turns of this action
    #[arg(long, value_name = "NAME")]
    action: Option<String>,

    /// Show only turns that failed
    #[arg(long)]
    errors: bool,

    /// Minimum duration of the turns to show, for example 50ms. The duration includes waiting in the mailbox, running
    /// on the host, and committing
    #[arg(long, value_name = "TIME", value_parser = crate::duration::parse)]
    slower_than: Option<Duration>,

    /// Show arguments, replies and states
    #[arg(long)]
    values: bool,

    /// Number of turns after which the trace ends
    #[arg(long, value_name = "N", default_value_t = limits::TRACE_TURNS_DEFAULT, value_parser = up_to(limits::TRACE_TURNS_MAX))]
    count: u32,

    /// Maximum number of turns per second that each node reports. Additional turns run, but are left out of the trace
    #[arg(long, value_name = "N", default_value_t = limits::TRACE_RATE_DEFAULT, value_parser = up_to(limits::TRACE_RATE_MAX))]
    rate: u32,

    /// How long to trace, for example 10m. The maximum is 1h
    #[arg(long = "for", value_name = "TIME", default_value = "1m", value_parser = crate::duration::parse)]
    lasts: Duration,

    /// Maximum size in bytes of an argument, reply or state in the trace. Larger values are omitted [default: 4096, or
    /// 65536 with --record]
    #[arg(long, value_name = "N", value_parser = up_to(limits::TRACE_VALUE_BYTES_MAX))]
    value_bytes: Option<u32>,

    /// New file in which to record the turns, with their arguments, replies and states. `trace play` replays the file
    #[arg(long, value_name = "FILE")]
    record: Option<PathBuf>,
}

#[derive(Subcommand)]
enum TraceCommand {
    /// Replay recorded turns on a development node, and show differences in replies and state
    Play(play::PlayArgs),
}

fn up_to(most: u32) -> RangedI64ValueParser<u32> {
    value_parser!(u32).range(1..=i64::from(most))
}

// === impl TraceArgs ===

impl TraceArgs {
    /// Shows turns until a limit is reached.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        if let Some(TraceCommand::Play(args)) = self.command {
            if self.actor.is_some() {
                return Err(Failure::usage("`trace play` takes a file, and no actor"));
            }
            return args.run(global).await;
        }
        if self.lasts > Duration::from_millis(limits::TRACE_MAX_MS) {
            return Err(Failure::usage("--for must be an hour at most"));
        }
        self.record.as_deref().map(new_file::check_free).transpose()?;
        let connection = global.connect().await?;
        let talk = global.reporter();
        let request = self.request(&global.system);
        let actor_type = request.r#type.clone();
        let count = request.count;
        if let Some(known) = other_actions(&connection, &request).await {
            talk.warn(&format!("{actor_type} has no action {:?}; it has {known}", request.action));
        }
        let ends = Tick::now().plus_millis(request.lasts_ms);
        let mut messages = connection.call(connection.insight().trace_turns(request)).await?;
        let mut recording = self.record.as_deref().map(recording).transpose()?;
        let duration = humantime::format_duration(self.lasts);
        talk.note(&format!("tracing {actor_type} for {duration} or {count} turns; Ctrl-C ends it"));
        let mut printer = global.printer();
        let mut shown_count = 0;
        let mut dropped = 0;
        while let Some(message) = messages.message().await? {
            talk.warn_unresponsive_nodes(&message.silent_nodes);
            if message.dropped > 0 {
                dropped += message.dropped;
                talk.note(&format!(
                    "({} turns left out: they exceeded --rate {}, or the output was read too slowly)",
                    message.dropped, self.rate
                ));
            }
            for mut turn in message.turns.into_iter().map(Turn::from) {
                recording.as_mut().map(|file| file.one(&turn)).transpose()?;
                if !self.values {
                    turn.drop_values();
                }
                printer.one(&turn)?;
                shown_count += 1;
            }
        }
        if shown_count < count && Tick::now().plus_millis(CLOCKS_DIFFER_MS) < ends {
            return Err(node_gone(&connection));
        }
        talk.note(&format!("the trace has ended; turns: {shown_count}; left out: {dropped}"));
        Ok(())
    }

    fn request(&self, system: &str) -> TraceTurnsRequest {
        let actor = self.actor.clone().map(|actor| (actor.actor_type, actor.key));
        let (r#type, key) = actor.unwrap_or_default();
        let number = |time: u128| u64::try_from(time).unwrap_or(u64::MAX);
        let recorded = self.record.as_ref().map(|_| RECORDED_BYTES_DEFAULT);
        TraceTurnsRequest {
            system: system.to_owned(),
            r#type,
            key,
            action: self.action.clone().unwrap_or_default(),
            errors: self.errors,
            slower_than_micros: number(self.slower_than.unwrap_or_default().as_micros()),
            values: self.values || self.record.is_some(),
            count: self.count,
            rate: self.rate,
            lasts_ms: number(self.lasts.as_millis()).max(1),
            value_bytes: self.value_bytes.or(recorded).unwrap_or_default(),
        }
    }
}

/// Creates a recording file that only its owner can read, because it contains actor state.
fn recording(path: &Path) -> Result<Printer<std::io::BufWriter<File>>, Failure> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    let file = file.map_err(|error| new_file::unwritable(path, &error))?;
    Ok(Printer::new(Format::Jsonl, std::io::BufWriter::new(file)))
}

/// If the type lacks the requested action, returns the names of the actions that it does have, for use in a warning. An
/// unknown action is not an error, because a host of another version may implement it.
async fn other_actions(connection: &Connection, asked: &TraceTurnsRequest) -> Option<String> {
    if asked.action.is_empty() {
        return None;
    }
    let request = GetActorTypeRequest {
        system: asked.system.clone(),
        r#type: asked.r#type.clone(),
        ..Default::default()
    };
    let response = connection.call(connection.types().get_actor_type(request)).await.ok()?;
    let names: Vec<String> =
        response.r#type?.definition?.actions.into_iter().map(|it| it.name).collect();
    (!names.contains(&asked.action)).then(|| names.join(", "))
}

/// Returns the error for when the watched node stops or becomes unreachable.
pub(super) fn node_gone(connection: &Connection) -> Failure {
    let text = format!(
        "the node at {} has stopped, or cannot be reached any longer",
        connection.address()
    );
    Failure::new(Exit::Unavailable, "WATCH_ENDED", text).advice("watch another node with --server")
}
