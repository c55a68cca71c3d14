//! A replicated database loses the member in use, again and again, under the load of the chaos test. No call may fail.
//!
//! Every second time the member's cable is pulled first, so that no reset tells the nodes of its death. While it comes back,
//! shards change their owner: in good order, and away from a node that stands still inside a transaction.

use std::{fmt, time::Duration};

use super::{
    Error, Options,
    cast::{Cast, DATABASE},
    database::Engine,
    history::{self, Entry, Event, Reply},
    nemesis::Nemesis,
    plan::{Kind, Planned, Round},
    run::{self, HISTORY},
    writes,
};
use crate::net::{Effect, Port, Ports, rules::between};

/// The fault's name in the history.
const KILL: &str = "kill-primary";

/// Faults of each round: the kill, and two that move shards.
const FAULTS: u64 = 3;

/// How long a node stands still or is drained: longer than a lease.
const AWAY_MS: u64 = 3_500;

/// What one kill showed.
#[derive(Debug)]
struct Kill {
    member: Port,
    silent: bool,
    /// From the kill until another member acknowledged a write.
    outage: Duration,
    /// From then until every write was acknowledged that was sent to the nodes right after the kill.
    service: Duration,
    /// How many of those writes did not wait in a node, and had to be sent again.
    resent: usize,
    /// Calls of clients that failed, up to the next kill.
    failed: usize,
}

/// What a run showed.
#[derive(Debug, Default)]
pub struct Summary {
    kills: Vec<Kill>,
    /// Of Galera: commits by the member that took them.
    commits: [u64; 3],
    /// Of Galera: transactions that lost against one of another member.
    conflicts: u64,
    /// What the checkers say.
    pub run: run::Summary,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "kill  member  death   database out  service after  sent again  failed calls")?;
        for (number, kill) in (1..).zip(&self.kills) {
            writeln!(
                f,
                "{number:>4}  {:>6}  {:<6}  {:>10.1} s  {:>11.1} s  {:>4} of {}  {:>12}",
                kill.member,
                if kill.silent { "silent" } else { "reset" },
                kill.outage.as_secs_f64(),
                kill.service.as_secs_f64(),
                kill.resent,
                writes::ACTORS,
                kill.failed,
            )?;
        }
        writeln!(f, "the target for service is 3 s after the database takes writes again")?;
        let Self { commits, conflicts, run, .. } = self;
        if *commits != [0; 3] {
            writeln!(f, "commits by member {commits:?}, {conflicts} certification conflicts")?;
        }
        write!(f, "lost {}, doubled {}\n{run}", run.verdict.lost, run.verdict.doubled)
    }
}

/// Kills the member in use so many times.
///
/// # Errors
/// If the run could not be carried out. Broken promises are in the summary.
pub async fn run(options: &Options, engine: Engine, kills: u64) -> Result<Summary, Error> {
    let options = Options { database: engine, kinds: Vec::new(), ..options.clone() };
    let galera = engine == Engine::Galera;
    let mut summary = Summary::default();
    summary.run = run::under(&options, async |cast, _, nemesis| {
        for number in 0..kills {
            writes::everywhere(cast.started).await?;
            let member = cast.database()?.lock().await.in_use().await?;
            if galera {
                summary.count(cast, member).await?;
            }
            summary.kills.push(kill(cast, member, number).await?);
            cast.database()?.lock().await.launch()?;
            nemesis.round(&moves(options.seed, number)).await?;
            if galera && number + 1 < kills {
                return_to(member, cast, nemesis).await?;
            }
        }
        for member in engine.ports().filter(|_| galera) {
            summary.count(cast, member).await?;
        }
        Ok(())
    })
    .await?;
    summary.count_failed(&history::read(&options.folder.join(HISTORY))?);
    let run::Summary { verdict, findings, .. } = &mut summary.run;
    if verdict.answered < verdict.calls {
        findings.push(format!("{} calls failed: none may", verdict.calls - verdict.answered));
    }
    if verdict.moves == 0 {
        findings.push("no shard changed its owner: the run shows nothing of that".into());
    }
    Ok(summary)
}

async fn kill(cast: &Cast, member: Port, number: u64) -> Result<Kill, Error> {
    let (fault, silent) = (number * FAULTS, number % 2 == 1);
    let mut database = cast.database()?.lock().await;
    let what = format!("member {member} of the database is killed");
    cast.recorder.note(Event::Fault { fault, kind: KILL.into(), what });
    if silent {
        cast.switch.rules().set(fault, between(Ports::of([member]), Ports::ALL, Effect::Cut));
    }
    let killed = super::now();
    database.kill(member).await?;
    let (outage, (refusals, served)) = tokio::try_join!(
        async { database.takes_writes(member).await.map(|()| killed.elapsed()) },
        async { Ok((writes::everywhere(cast.started).await?, killed.elapsed())) },
    )?;
    for refusal in &refusals {
        cast.recorder.say(format!("a write was sent again after {refusal}"));
    }
    cast.switch.rules().end(fault);
    cast.recorder.note(Event::Healed { fault, what: "the nodes commit again".into() });
    let service = served.saturating_sub(outage);
    Ok(Kill { member, silent, outage, service, resent: refusals.len(), failed: 0 })
}

/// The faults that move shards after a kill.
fn moves(seed: u64, kill: u64) -> Round {
    let lanes = [(1, Kind::StopInCommit), (2, Kind::DrainNode)].map(|(offset, kind)| {
        let number = kill * FAULTS + offset;
        let seed = seed.wrapping_add(number);
        vec![Planned { number, kind, after_ms: 0, lasts_ms: AWAY_MS, seed }]
    });
    Round { lanes }
}

/// Restarts the node that names a member first. Else all nodes would soon write to the same one.
async fn return_to(member: Port, cast: &Cast, nemesis: &Nemesis<'_>) -> Result<(), Error> {
    let port = member - DATABASE + 1;
    let mut node = cast.node(port)?.lock().await;
    if !node.leave().await? {
        return Err(Error::failed(format!("node {port} did not leave in good order")));
    }
    node.start()?;
    drop(node);
    nemesis.serves().await.map(drop)
}

impl Summary {
    /// Adds what a member of Galera has counted, which it forgets when it ends.
    async fn count(&mut self, cast: &Cast, member: Port) -> Result<(), Error> {
        let (database, at) = (cast.database()?.lock().await, usize::from(member - DATABASE));
        self.commits[at] += database.commits().await[at];
        self.conflicts += database.conflicts().await[at];
        Ok(())
    }

    fn count_failed(&mut self, entries: &[Entry]) {
        let is_kill = |one: &Entry| matches!(&one.event, Event::Fault { kind, .. } if kind == KILL);
        let failed = |one: &&Entry| {
            matches!(
                one.event,
                Event::GaveUp { .. }
                    | Event::Answer { reply: Reply::Refused { .. } | Reply::Unknown { .. }, .. }
            )
        };
        for (kill, after) in self.kills.iter_mut().zip(entries.split(is_kill).skip(1)) {
            kill.failed = after.iter().filter(failed).count();
        }
    }
}
