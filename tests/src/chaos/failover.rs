//! Repeatedly kills the active member of a replicated database under the chaos workload. No call may fail.
//!
//! Before every second kill, the member is disconnected from the network, so that the nodes receive no TCP reset. While
//! the member restarts, shards move twice: away from a drained node, and away from a node that is paused inside a
//! transaction.

use std::{fmt, time::Duration};

use super::{
    Error, Options,
    database::Engine,
    history::{self, Entry, Event, Reply},
    nemesis::Nemesis,
    plan::{Kind, PlannedFault, Round},
    run::{self, HISTORY},
    testbed::{DATABASE, Testbed},
    writes,
};
use crate::net::{Effect, Port, Ports, rules::between};

/// The fault's name in the history.
const KILL: &str = "kill-primary";

/// The number of faults per round: the kill, and two faults that move shards.
const FAULTS: u64 = 3;

/// How long a node is paused or drained. This is longer than a lease.
const AWAY_MS: u64 = 3_500;

/// The measurements for one kill.
#[derive(Debug)]
struct Kill {
    member: Port,
    silent: bool,
    /// The time from the kill until another member acknowledged a write.
    outage: Duration,
    /// The time from the end of the outage until the nodes had acknowledged all probe writes. The test sends these
    /// writes right after the kill.
    service: Duration,
    /// The number of probe writes that had to be resent, because a node rejected them instead of queueing them.
    resent: usize,
    /// The number of client calls that failed before the next kill.
    failed: usize,
}

/// The results of a failover run.
#[derive(Debug, Default)]
pub struct Summary {
    kills: Vec<Kill>,
    /// Galera only: the number of commits on each member.
    commits: [u64; 3],
    /// Galera only: the number of transactions aborted by conflicts between members.
    conflicts: u64,
    /// The checkers' results.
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
        writeln!(f, "target: service resumes within 3 s after the database accepts writes again")?;
        let Self { commits, conflicts, run, .. } = self;
        if *commits != [0; 3] {
            writeln!(f, "commits by member {commits:?}, {conflicts} certification conflicts")?;
        }
        write!(f, "lost {}, doubled {}\n{run}", run.report.lost, run.report.doubled)
    }
}

/// Kills the active member `kills` times.
///
/// # Errors
/// Fails if the run could not be completed. Violations are reported in the summary instead.
pub async fn run(options: &Options, engine: Engine, kills: u64) -> Result<Summary, Error> {
    let options = Options { database: engine, kinds: Vec::new(), ..options.clone() };
    let galera = engine == Engine::Galera;
    let mut summary = Summary::default();
    summary.run = run::run_with_faults(&options, async |testbed, _, nemesis| {
        for number in 0..kills {
            writes::write_through_all_nodes(testbed.started).await?;
            let member = testbed.database()?.lock().await.primary_port().await?;
            if galera {
                summary.count(testbed, member).await?;
            }
            summary.kills.push(kill(testbed, member, number).await?);
            testbed.database()?.lock().await.launch()?;
            nemesis.round(&moves(options.seed, number)).await?;
            if galera && number + 1 < kills {
                reconnect_to(member, testbed, nemesis).await?;
            }
        }
        for member in engine.ports().filter(|_| galera) {
            summary.count(testbed, member).await?;
        }
        Ok(())
    })
    .await?;
    summary.count_failed(&history::read(&options.folder.join(HISTORY))?);
    let run::Summary { report, findings, .. } = &mut summary.run;
    if report.answered < report.calls {
        findings.push(format!("{} calls failed; expected none", report.calls - report.answered));
    }
    if report.moves == 0 {
        findings.push("no shard changed its owner, so the run did not test shard moves".into());
    }
    Ok(summary)
}

async fn kill(testbed: &Testbed, member: Port, number: u64) -> Result<Kill, Error> {
    let fault = number * FAULTS;
    let silent = number % 2 == 1;
    let mut database = testbed.database()?.lock().await;
    let what = format!("member {member} of the database is killed");
    testbed.recorder.record(Event::Fault { fault, kind: KILL.into(), what });
    if silent {
        testbed.switch.rules().set(fault, between(Ports::of([member]), Ports::ALL, Effect::Cut));
    }
    let killed = super::now();
    database.kill(member).await?;
    let (outage, (refusals, served)) = tokio::try_join!(
        async { database.wait_until_writable(member).await.map(|()| killed.elapsed()) },
        async { Ok((writes::write_through_all_nodes(testbed.started).await?, killed.elapsed())) },
    )?;
    for refusal in &refusals {
        testbed.recorder.log(format!("a write was resent after {refusal}"));
    }
    testbed.switch.rules().end(fault);
    testbed.recorder.record(Event::Healed { fault, what: "the nodes commit again".into() });
    let service = served.saturating_sub(outage);
    Ok(Kill { member, silent, outage, service, resent: refusals.len(), failed: 0 })
}

/// Returns the faults that move shards after a kill.
fn moves(seed: u64, kill: u64) -> Round {
    let tracks = [(1, Kind::StopInCommit), (2, Kind::DrainNode)].map(|(offset, kind)| {
        let number = kill * FAULTS + offset;
        let seed = seed.wrapping_add(number);
        vec![PlannedFault { number, kind, after_ms: 0, lasts_ms: AWAY_MS, seed }]
    });
    Round { tracks }
}

/// Restarts the node whose store URL lists `member` first, so that the node connects to that member again. Without
/// this, all nodes would write to the same member after a few failovers.
async fn reconnect_to(member: Port, testbed: &Testbed, nemesis: &Nemesis<'_>) -> Result<(), Error> {
    let port = member - DATABASE + 1;
    let mut node = testbed.node(port)?.lock().await;
    if !node.shut_down().await? {
        return Err(Error::failed(format!("node {port} did not shut down gracefully")));
    }
    node.start()?;
    drop(node);
    nemesis.wait_until_serving().await.map(drop)
}

impl Summary {
    /// Adds a Galera member's counters to the summary. The counters reset when the member restarts.
    async fn count(&mut self, testbed: &Testbed, member: Port) -> Result<(), Error> {
        let database = testbed.database()?.lock().await;
        let at = usize::from(member - DATABASE);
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
