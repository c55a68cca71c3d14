//! The host of both the backlog and the unrelated actors. It runs in the driver, which can therefore follow the drain
//! without calls through a node that may be overloaded.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use callboard_host::Session;
use callboard_proto::{
    host::v1::{
        Effect, Register, TurnResult, TurnRun, Workflow, host_frame::Frame, node_frame,
        turn_result::Outcome,
    },
    types::v1::{ActorTypeDefinition, Durability},
};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};
use tokio_util::task::AbortOnDropHandle;

use crate::{
    error::Error,
    host::{
        self,
        actors::{self, ADD, DURABLE, TELL},
    },
    payload,
};

/// The type that receives the backlog.
pub(super) const BACKLOG: &str = "BenchBacklog";

/// The number of actors that receive the backlog.
pub(super) const BACKLOG_ACTORS: u64 = 10_000;

/// The number of one-way calls that a [`TELL`] turn adds to the backlog.
pub(super) const TELLS_PER_TURN: u64 = 100;

/// How fast the host runs the backlog. Other actions always finish immediately.
#[derive(Clone, Copy)]
pub(crate) struct Speed {
    turn: Duration,
    credits: u32,
}

impl Speed {
    /// The node limits the drain. The credit is the Rust SDK's default.
    pub(crate) const INSTANT: Self = Self { turn: Duration::ZERO, credits: 256 };
    /// The credit limits the drain, to at most 6,400 calls per second.
    pub(crate) const SLOW: Self = Self { turn: Duration::from_millis(10), credits: 64 };
}

/// A running host. Dropping it ends the session.
pub(super) struct BacklogHost {
    release: Arc<Notify>,
    drained: watch::Receiver<u64>,
    task: AbortOnDropHandle<Result<(), Error>>,
}

impl BacklogHost {
    /// Makes [`BACKLOG`] known to the node, but serves only the unrelated actors.
    pub(super) async fn start(server: &str, speed: Speed) -> Result<Self, Error> {
        drop(host::join(server, "", 1, definition(BACKLOG)).await?);
        let session = host::join(server, "", speed.credits, definition(DURABLE)).await?;
        let release = Arc::new(Notify::new());
        let (counter, drained) = watch::channel(0);
        let turns = Turns {
            speed,
            finished: Vec::new(),
            running: BTreeMap::new(),
            tells: 0,
            drained: counter,
        };
        let task = tokio::spawn(turns.serve(session, Arc::clone(&release)));
        Ok(Self { release, drained, task: AbortOnDropHandle::new(task) })
    }

    /// Registers [`BACKLOG`] on the same session, which starts the drain.
    pub(super) fn release(&self) {
        self.release.notify_one();
    }

    /// Returns the number of the backlog's turns that the host has received.
    pub(super) fn drained(&self) -> u64 {
        *self.drained.borrow()
    }

    pub(super) async fn until_drained(&mut self, count: u64) -> Result<(), Error> {
        if self.drained.wait_for(|drained| *drained >= count).await.is_ok() {
            return Ok(());
        }
        (&mut self.task).await.map_err(std::io::Error::from)?
    }
}

fn definition(name: &str) -> Vec<ActorTypeDefinition> {
    vec![callboard_host::definition(name, Durability::Durable, &[ADD, TELL])]
}

/// The turns in the host. The credit limits their number.
struct Turns {
    speed: Speed,
    finished: Vec<Frame>,
    /// The results of slow turns, by the time at which they finish and by turn id.
    running: BTreeMap<(Instant, u64), Frame>,
    tells: u64,
    drained: watch::Sender<u64>,
}

impl Turns {
    async fn serve(mut self, mut session: Session, release: Arc<Notify>) -> Result<(), Error> {
        loop {
            let now = Instant::now();
            while let Some(turn) = self.running.first_entry().filter(|turn| turn.key().0 <= now) {
                self.finished.push(turn.remove());
            }
            let due = self.running.keys().next().map(|turn| turn.0);
            tokio::select! {
                // Frames that have already arrived go first, so that their results share a message.
                biased;
                frame = session.next() => {
                    if let node_frame::Frame::Run(run) = frame? {
                        self.start(run);
                    }
                }
                () = std::future::ready(()), if !self.finished.is_empty() => {
                    session.send(std::mem::take(&mut self.finished)).await?;
                }
                () = release.notified() => {
                    let types = definition(BACKLOG);
                    let register = Register { register_id: 2, types, ..Register::default() };
                    self.finished.push(Frame::Register(register));
                }
                () = sleep_until(due.unwrap_or(now)), if due.is_some() => {}
            }
        }
    }

    fn start(&mut self, run: TurnRun) {
        let is_backlog = run.actor.is_some_and(|actor| actor.r#type == BACKLOG);
        if is_backlog {
            self.drained.send_modify(|drained| *drained += run.turns.len() as u64);
        }
        let mut due = Instant::now();
        for turn in run.turns {
            let state = payload::counter(turn.turn_id);
            let result = Frame::Result(TurnResult {
                turn_id: turn.turn_id,
                outcome: Some(Outcome::Reply(state.clone())),
                state: Some(state),
                workflow: (turn.action == TELL).then(|| self.tells()),
                ..TurnResult::default()
            });
            if is_backlog && !self.speed.turn.is_zero() {
                // The turns of one actor run in sequence.
                due += self.speed.turn;
                self.running.insert((due, turn.turn_id), result);
            } else {
                self.finished.push(result);
            }
        }
    }

    fn tells(&mut self) -> Workflow {
        let effects = (self.tells..self.tells + TELLS_PER_TURN).map(|number| Effect {
            target: Some(actors::id(BACKLOG, number % BACKLOG_ACTORS)),
            action: ADD.into(),
            payload: Some(payload::counter(1)),
            ..Effect::default()
        });
        self.tells += TELLS_PER_TURN;
        Workflow { effects: effects.collect(), ..Workflow::default() }
    }
}
