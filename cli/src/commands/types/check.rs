//! `callboard types check TYPE -- COMMAND…`: checks that new code can read the stored state, and shows what its deploy
//! would do.
//!
//! COMMAND is a host program. It never connects to the cluster, but to a small server inside the CLI. The CLI reads
//! states from the cluster, and has the program decode each one by calling the read-only action `$check`.

mod host;
mod preview;
mod replay;
mod sample;
mod warnings;

use std::{
    ffi::OsString,
    io::{self, Write},
};

use callboard_proto::types::v1::{ActorId, CallError};
use clap::Args;
use serde::Serialize;

use self::{
    host::{HostPort, Session},
    preview::Preview,
};
use crate::{
    actor_ref::name_of,
    args::Global,
    commands::{node::child::Child, workflows},
    connection::Connection,
    failure::{Exit, Failure},
    output::{self, Format, Printable},
};

/// The arguments of `callboard types check`.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  callboard types check Counter -- python counter.py\n  callboard types check Order --all -o \
     jsonl -- node dist/orders.js\n\nThe program must read the node's address from CALLBOARD_SERVER, as the SDKs \
     do by default.\nFor a workflow, the program replays the unfinished runs without running any step."
)]
pub(crate) struct CheckArgs {
    /// Name of the type or workflow
    #[arg(value_name = "TYPE")]
    actor_type: String,

    /// Number of stored states or unfinished runs to check. Repeating the command selects the same ones
    #[arg(long, value_name = "N", default_value_t = 1_000, conflicts_with = "all")]
    sample: usize,

    /// Check every stored state or unfinished run
    #[arg(long)]
    all: bool,

    /// The host program with its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// A state that the program cannot read.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Unreadable {
    actor: String,
    reason: String,
    message: String,
}

impl Unreadable {
    fn new(actor: &ActorId, error: CallError) -> Self {
        Self { actor: name_of(actor), reason: error.reason, message: error.message }
    }
}

impl Printable for Unreadable {
    const KIND: &'static str = "UnreadableState";
    const COLUMNS: &'static [&'static str] = &["ACTOR", "REASON", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        vec![self.actor.clone(), self.reason.clone(), self.message.clone()]
    }

    fn name(&self) -> String {
        self.actor.clone()
    }
}

/// The result of the check.
#[derive(Serialize)]
struct Report {
    items: Vec<Unreadable>,
    truncated: bool,
    /// `None` if the node cannot tell.
    deploy: Option<Preview>,
}

impl Printable for Report {
    const KIND: &'static str = "UnreadableStateList";
    const COLUMNS: &'static [&'static str] = &[];

    fn cells(&self) -> Vec<String> {
        Vec::new()
    }

    fn name(&self) -> String {
        String::new()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        if !self.items.is_empty() {
            output::columns(out, Unreadable::COLUMNS, self.items.iter().map(Printable::cells))?;
            writeln!(out)?;
        }
        let mut lines = self.deploy.iter().flat_map(Preview::lines);
        lines.try_for_each(|line| writeln!(out, "{}", output::visible(&line)))
    }
}

// === impl CheckArgs ===

impl CheckArgs {
    /// Checks the states and lists the unreadable ones. Fails with exit code 1 if there are any.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        if workflows::find(&connection, &global.system, &self.actor_type).await?.is_some() {
            return replay::check(&self, global, &connection).await;
        }
        let (keys, stored) =
            sample::keys(&connection, &global.system, &self.actor_type, self.limit()).await?;
        let check =
            async |session: &mut Session| self.check(global, &connection, session, &keys).await;
        let report = Box::pin(self.with_program(global, &connection, check)).await?;
        match global.output {
            Format::Table | Format::Json => global.printer().one(&report)?,
            Format::Jsonl | Format::Name => {
                global.printer().list(&report.items, false)?;
                report
                    .deploy
                    .iter()
                    .flat_map(Preview::lines)
                    .for_each(|it| global.reporter().note(&it));
            }
        }
        if stored == 0 {
            global.reporter().note(&format!("no actor of type {} is stored", self.actor_type));
            return Ok(());
        }
        let unreadable = report.items;
        let tried = match keys.len() {
            tried if tried == stored => format!("the {stored} stored states"),
            tried => format!("the {tried} sampled states ({stored} are stored)"),
        };
        if unreadable.is_empty() {
            global.reporter().note(&format!("the program can read {tried}"));
            return Ok(());
        }
        let text = format!("the program cannot read {} of {tried}", unreadable.len());
        Err(Failure::new(Exit::Other, "STATE_UNREADABLE", text)
            .advice("give the type a higher state version and a migration, and check again"))
    }

    fn limit(&self) -> usize {
        if self.all { usize::MAX } else { self.sample }
    }

    /// Starts the program, runs `check` once it has registered the type, and stops it.
    async fn with_program<T>(
        &self,
        global: &Global,
        connection: &Connection,
        check: impl AsyncFnOnce(&mut Session) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let port = HostPort::open().await?;
        let mut program = Child::start_quietly(&self.command, port.address())?;
        let session = connection.within_timeout(
            port.session(&global.system, &self.actor_type),
            "the program did not connect, or did not register this type; check that the program reads the node's \
             address from CALLBOARD_SERVER",
        );
        let checked = async {
            let mut session = session.await?;
            Ok((check(&mut session).await?, session))
        };
        let checked = tokio::select! {
            checked = checked => checked,
            ended = program.ended() => {
                let _exit_code = ended?;
                let text = "the program ended before it had read the states; see its output above";
                Err(Failure::new(Exit::Other, "COMMAND", text))
            }
        };
        // Refuse new sessions, which would delay the program's shutdown.
        drop(port);
        let (report, session) = match checked {
            Ok((report, session)) => (Ok(report), Some(session)),
            Err(failure) => (Err(failure), None),
        };
        let close = async {
            if let Some(session) = session {
                session.drain().await;
            }
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = program.stop() => {}
            () = close => {}
        }
        report
    }

    async fn check(
        &self,
        global: &Global,
        connection: &Connection,
        session: &mut Session,
        keys: &[String],
    ) -> Result<Report, Failure> {
        let mut unreadable = Vec::new();
        for keys in keys.chunks(session.at_a_time()) {
            let states = sample::states(connection, &global.system, &self.actor_type, keys).await?;
            let attempt = try_states(session, states);
            unreadable
                .extend(connection.within_timeout(attempt, "the program did not answer").await?);
        }
        let registration = std::mem::take(&mut session.registration);
        let deploy = Preview::read(global, connection, registration).await?;
        Ok(Report { items: unreadable, truncated: false, deploy })
    }
}

async fn try_states(
    session: &mut Session,
    states: Vec<sample::State>,
) -> Result<Vec<Unreadable>, Failure> {
    let mut unreadable = Vec::new();
    let count = states.len();
    let actors: Vec<ActorId> = states.iter().map(|state| state.actor.clone()).collect();
    session.send(states).await?;
    for _ in 0..count {
        let (at, error) = session.result().await?;
        match (actors.get(at), error) {
            (Some(actor), Some(error)) => unreadable.push(Unreadable::new(actor, error)),
            (Some(_), None) => {}
            (None, _) => {
                return Err(host::invalid_host_error("answered a turn that it was not given"));
            }
        }
    }
    unreadable.sort_by(|one, other| one.actor.cmp(&other.actor));
    Ok(unreadable)
}
