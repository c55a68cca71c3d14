//! `callboard types check WORKFLOW`: replays copies of unfinished runs against the program. No operation starts.

use std::{collections::BTreeMap, time::Duration};

use callboard_proto::{
    host::v1::{
        CancelTurn, Turn, TurnRun, host_frame::Frame as FromHost, node_frame::Frame as ToHost,
    },
    types::v1::ActorId,
};
use callboard_types::{Millis, Tick};
use callboard_workflow::{Blocked, ReplayCheck, Status};
use futures::future::try_join_all;
use serde::Serialize;

use super::{
    CheckArgs,
    host::{Session, invalid_host_error},
    sample,
    warnings::Warnings,
};
use crate::{
    actor_ref::name_of,
    args::Global,
    commands::workflows::{run_query::RunQuery, stored_run::StoredRun},
    connection::Connection,
    failure::{Exit, Failure},
    output::{Format, Printable},
};

/// The number of concurrent replays, whose journals are all held in memory.
const REPLAYS_MAX: usize = 16;
/// The host must not end an execution, because the state machine enforces the time limits.
const TURN_TIMEOUT_MS: u32 = 2_000_000_000;

/// A run that the program cannot continue.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct BlockedRun {
    run: String,
    reason: String,
    message: String,
    recorded: String,
    requested: String,
    stack_trace: String,
}

impl BlockedRun {
    fn new(run: String, blocked: Blocked) -> Self {
        let Blocked { reason, mut message, recorded, requested, exception, .. } = blocked;
        if let Some(exception) = &exception {
            message = format!("{message}. Cause: {}", exception.message);
        }
        let stack_trace = exception.unwrap_or_default().stack_trace;
        Self { run, reason, message, recorded, requested, stack_trace }
    }
}

impl Printable for BlockedRun {
    const KIND: &'static str = "BlockedRun";
    const COLUMNS: &'static [&'static str] = &["RUN", "REASON", "CAUSE"];

    fn cells(&self) -> Vec<String> {
        vec![self.name(), self.reason.clone(), self.message.clone()]
    }

    fn name(&self) -> String {
        self.run.clone()
    }
}

/// Lists the runs that would be blocked. Fails with exit code 1 if there are any.
pub(super) async fn check(
    args: &CheckArgs,
    global: &Global,
    connection: &Connection,
) -> Result<(), Failure> {
    let statuses = [Status::Running, Status::Blocked, Status::Compensating];
    let mut runs = RunQuery::new(global, connection, &[&args.actor_type], &statuses).all().await?;
    let unfinished = runs.len();
    runs.sort_by_cached_key(|run| sample::rank(&run.id));
    runs.truncate(args.limit());
    let replay_all = async |session: &mut Session| {
        if session.registration.types.iter().any(|it| it.workflow.is_none()) {
            return Err(invalid_host_error("defines this workflow as an actor type"));
        }
        let at_a_time = session.at_a_time().min(REPLAYS_MAX);
        let mut replays = Replays {
            session,
            last_turn_id: 0,
            running: BTreeMap::new(),
            blocked: Vec::new(),
            warnings: Warnings::default(),
        };
        for runs in runs.chunks(at_a_time) {
            let reads = runs.iter().map(|run| {
                let system = global.system.clone();
                let actor =
                    ActorId { system, r#type: args.actor_type.clone(), key: run.id.clone() };
                StoredRun::read(global, connection, actor)
            });
            let stored = try_join_all(reads).await?.into_iter().flatten();
            for run in stored.filter(|run| !run.state.status.is_finished()) {
                replays.start(run).await?;
            }
            replays.finish().await?;
        }
        Ok((replays.blocked, replays.warnings))
    };
    let (mut blocked, warnings) = args.with_program(global, connection, replay_all).await?;
    warnings.lines().for_each(|line| global.reporter().warn(&line));
    blocked.sort_by(|one, other| one.run.cmp(&other.run));
    if !blocked.is_empty() || global.output != Format::Table {
        global.printer().list(&blocked, false)?;
    }
    let tried = match runs.len() {
        1 if unfinished == 1 => "the only unfinished run".to_owned(),
        tried if tried == unfinished => format!("the {unfinished} unfinished runs"),
        tried => format!("the {tried} sampled runs ({unfinished} are unfinished; see --all)"),
    };
    if unfinished == 0 {
        global.reporter().note(&format!("{} has no unfinished runs", args.actor_type));
        return Ok(());
    }
    if blocked.is_empty() {
        global.reporter().note(&format!("the program can continue {tried}"));
        return Ok(());
    }
    let share = if unfinished == 1 { String::new() } else { format!("{} of ", blocked.len()) };
    let text = format!("the program would block {share}{tried}");
    Err(Failure::new(Exit::Other, "RUN_BLOCKED", text)
        .advice("correct the causes, and check again. For changed operations, use `patched`"))
}

struct Replays<'a> {
    session: &'a mut Session,
    last_turn_id: u64,
    /// Each run's name and replay, by turn id.
    running: BTreeMap<u64, (String, ReplayCheck)>,
    blocked: Vec<BlockedRun>,
    /// Those of the runs that can continue.
    warnings: Warnings,
}

impl Replays<'_> {
    async fn start(&mut self, run: StoredRun) -> Result<(), Failure> {
        self.last_turn_id += 1;
        let turn_id = self.last_turn_id;
        let system = run.actor.system.clone();
        let workflows =
            self.session.registration.types.iter().filter_map(|it| it.workflow.as_ref());
        let signals = workflows.flat_map(|it| &it.signals).map(|it| it.name.clone()).collect();
        let (replay, turn) =
            ReplayCheck::start((system, signals), run.state, run.journal, turn_id, Tick::now());
        self.running.insert(turn_id, (name_of(&run.actor), replay));
        let Some(turn) = turn else { return Ok(()) };
        let turn = Turn {
            request_id: uuid::Uuid::now_v7().to_string(),
            created_at_ms: Millis::now().0,
            timeout_ms: TURN_TIMEOUT_MS,
            revision: 1,
            ..turn
        };
        let turns = TurnRun {
            actor: Some(run.actor),
            activation_id: turn_id,
            epoch: 1,
            turns: vec![turn],
            ..TurnRun::default()
        };
        self.session.send_frame(ToHost::Run(turns)).await
    }

    /// Exchanges frames with the program until all replays have ended.
    async fn finish(&mut self) -> Result<(), Failure> {
        loop {
            self.advance().await?;
            let now = Tick::now();
            let wakes = self.running.values().map(|(_, replay)| replay.next_wake(now));
            let Some(wake) = wakes.min() else { return Ok(()) };
            let pause = Duration::from_micros(wake.0.saturating_sub(now.0));
            if let Ok(frame) = tokio::time::timeout(pause, self.session.next()).await {
                let frame =
                    frame?.ok_or_else(|| invalid_host_error("disconnected during a replay"))?;
                self.on_frame(frame).await?;
            }
        }
    }

    async fn advance(&mut self) -> Result<(), Failure> {
        let mut frames = Vec::new();
        self.running.retain(|&turn_id, (name, replay)| {
            if replay.result().is_none() {
                frames.extend(replay.advance(None, Tick::now()));
            }
            let Some(result) = replay.result() else { return true };
            match result {
                Ok(()) => self.warnings.add(name, replay.new_warnings()),
                Err(blocked) => self.blocked.push(BlockedRun::new(name.clone(), *blocked)),
            }
            frames.push(ToHost::Cancel(CancelTurn { turn_id }));
            false
        });
        self.send(frames).await
    }

    async fn on_frame(&mut self, frame: FromHost) -> Result<(), Failure> {
        match frame {
            FromHost::WorkflowRequest(request) => {
                if let Some((_, replay)) = self.running.get_mut(&request.turn_id) {
                    let frames = replay.advance(Some(*request), Tick::now());
                    self.send(frames).await?;
                }
            }
            FromHost::Result(result) => {
                if let Some((_, replay)) = self.running.get_mut(&result.turn_id) {
                    replay.on_result(result, Tick::now());
                }
            }
            FromHost::Decline(_) => return Err(invalid_host_error("declined a replay")),
            _ => {}
        }
        Ok(())
    }

    async fn send(&self, frames: Vec<ToHost>) -> Result<(), Failure> {
        for frame in frames {
            self.session.send_frame(frame).await?;
        }
        Ok(())
    }
}
