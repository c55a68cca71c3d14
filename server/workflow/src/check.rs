//! Replays a copy of a stored run against a host, without starting any operation.

use callboard_proto::{
    host::v1::{Turn, TurnResult, WorkflowRequest, node_frame::Frame, turn_result::Outcome},
    types::v1 as pb,
};
use callboard_types::{Tick, workflows::EXECUTE};

use crate::{Asked, Blocked, Context, Entry, Now, Run, RunState, Value, Warning};

/// The replay of one run for `callboard types check`. It uses the node's own state machine, so it cannot judge differently.
#[derive(Debug)]
pub struct ReplayCheck {
    run: Run,
    system: String,
    /// The signals that the program declares.
    signals: Vec<String>,
    /// The number of warnings that the stored run has.
    old_warnings: usize,
}

impl ReplayCheck {
    /// Starts a replay. Returns the turn to send, unless the journal cannot be used.
    #[must_use]
    pub fn start(
        (system, signals): (String, Vec<String>),
        mut state: RunState,
        journal: Vec<Entry>,
        turn_id: u64,
        now: Tick,
    ) -> (Self, Option<Turn>) {
        state.unblock();
        state.active = true;
        state.crashes = 0;
        // An undecodable input must count as a problem of the code.
        state.restarts += 1;
        let old_warnings = state.warnings.len();
        let mut run = Run::load(state);
        let mut cx = context(&system, &signals, now);
        run.begin_read();
        run.on_journal(&mut cx, Ok(journal));
        run.make_dry_run();
        run.advance(&mut cx);
        let turn = run.ready().map(|(Value(input), metadata)| Turn {
            turn_id,
            action: EXECUTE.into(),
            payload: (*input != pb::Payload::default()).then(|| input.clone()),
            metadata: metadata.clone().into_iter().collect(),
            attempt: 1,
            ..Turn::default()
        });
        let execution = run.on_dispatched(&cx, turn_id);
        (Self { run, system, signals, old_warnings }, turn.map(|turn| Turn { execution, ..turn }))
    }

    /// Handles a request, or with `None` only the passing of time. Returns the frames for the host.
    pub fn advance(&mut self, request: Option<WorkflowRequest>, now: Tick) -> Vec<Frame> {
        let mut cx = context(&self.system, &self.signals, now);
        if let Some(request) = request {
            self.run.on_request(&mut cx, Asked::from(request));
        }
        self.run.advance(&mut cx);
        cx.changes.frames
    }

    /// Handles the end of the turn.
    pub fn on_result(&mut self, result: TurnResult, now: Tick) {
        let cx = &mut context(&self.system, &self.signals, now);
        match result.outcome {
            Some(Outcome::Reply(value)) => self.run.on_result(cx, Ok(Value(value)), String::new()),
            Some(Outcome::Error(error)) => self.run.on_result(cx, Err(error), result.stack_trace),
            Some(Outcome::Cancelled(_)) | None => self.run.on_interrupted(cx, true),
        }
    }

    /// Returns the latest time at which [`advance`](Self::advance) must be called.
    #[must_use]
    pub fn next_wake(&self, now: Tick) -> Tick {
        self.run.next_wake(now)
    }

    /// Returns the warnings that the program has added so far.
    #[must_use]
    pub fn new_warnings(&self) -> &[Warning] {
        self.run.state().warnings.get(self.old_warnings..).unwrap_or_default()
    }

    /// Returns the result once the replay has ended. The caller must then cancel the turn.
    #[must_use]
    pub fn result(&self) -> Option<Result<(), Box<Blocked>>> {
        let state = self.run.state();
        let unfinished =
            || Blocked::new("HOST_FAILED", "the program did not finish the replay".into());
        let problem = || state.blocked.clone().or_else(|| state.active.then(unfinished));
        self.run.turn_id().is_none().then(|| problem().map_or(Ok(()), Err))
    }
}

fn context<'a>(system: &'a str, signals: &'a [String], tick: Tick) -> Context<'a> {
    let now = Now { tick, ..Now::default() };
    Context { actor: [system, "", ""], now, signals, is_crowded: true, ..Context::default() }
}
