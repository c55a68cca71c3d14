//! The SDK conformance suite: a scripted fake server plays scenarios against the conformance program of an SDK.
//!
//! The contract stands in `tests/conformance.md`. Nothing here uses Callboard's own server, so an SDK and the server cannot
//! agree on a mistake. A scenario is an async function that gets a [`stage::Stage`] and answers a [`check::Check`]; each
//! starts its own program and its own fake server, so that none can disturb another.

pub mod action_stream;
pub mod calls;
pub mod channels;
pub mod check;
pub mod gateway;
pub mod program;
pub mod server;
pub mod session;
pub mod stage;
pub mod summary;
pub mod tools;

mod alive;
mod batches;
mod blame;
mod client_calls;
mod client_channels;
mod client_failover;
mod client_limits;
mod client_retries;
mod client_streams;
mod client_tools;
mod cluster;
mod control;
mod handshake;
mod lifecycle;
mod nested;
mod settings;
mod streams;
mod turns;
mod typed;
mod values;
mod versions;
mod workflow;

use futures::{StreamExt as _, stream};
use stage::{Playing, Stage};
use summary::{Outcome, Summary};
use tokio::time::Instant;

/// One scenario.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// What it is about.
    pub group: &'static str,
    /// What holds if it passes, as a sentence.
    pub name: &'static str,
    /// Plays it.
    pub play: fn(Stage) -> Playing,
    /// True if it says how soon something happens: then nothing else is played meanwhile.
    pub alone: bool,
}

impl Scenario {
    /// What it is about, and what holds.
    fn title(&self) -> String {
        format!("{}: {}", self.group, self.name)
    }
}

/// Lists scenarios as `"sentence" => function`, or `"sentence" alone => function` if it measures time.
macro_rules! scenarios {
    (@alone) => { false };
    (@alone alone) => { true };
    ($group:literal: $($name:literal $($alone:ident)? => $play:path,)+) => {
        &[$($crate::conformance::Scenario {
            group: $group,
            name: $name,
            play: |stage| Box::pin($play(stage)),
            alone: $crate::conformance::scenarios!(@alone $($alone)?),
        },)+]
    };
}
use scenarios;

/// Every scenario, in the order in which they are played.
pub fn all() -> Vec<Scenario> {
    [
        handshake::SCENARIOS,
        turns::SCENARIOS,
        batches::SCENARIOS,
        control::SCENARIOS,
        nested::SCENARIOS,
        workflow::SCENARIOS,
        settings::SCENARIOS,
        typed::SCENARIOS,
        values::SCENARIOS,
        versions::SCENARIOS,
        blame::SCENARIOS,
        alive::SCENARIOS,
        streams::SCENARIOS,
        lifecycle::SCENARIOS,
        cluster::SCENARIOS,
        client_calls::SCENARIOS,
        client_retries::SCENARIOS,
        client_failover::SCENARIOS,
        client_limits::SCENARIOS,
        client_channels::SCENARIOS,
        client_streams::SCENARIOS,
        client_tools::SCENARIOS,
    ]
    .concat()
}

/// Plays the scenarios whose group or name contains `only` against `command`, `jobs` at a time, and hands `print` one line
/// for each as it ends. Those that measure time come last, one by one.
///
/// # Errors
/// If the command cannot be started, or says no Hello on its first start: then no scenario makes sense.
pub async fn run(
    command: &[String],
    only: &str,
    jobs: usize,
    mut print: impl FnMut(&str),
) -> Result<Summary, check::Failure> {
    stage::warm_up(command).await?;
    // Looking whether it is up to date takes some programs longer than starting.
    let built = ["env", "CALLBOARD_CONFORMANCE_BUILT=1"].map(str::to_owned);
    let command = &[&built, command].concat();
    let mut summary = Summary::default();
    let chosen = all().into_iter().filter(|scenario| scenario.title().contains(only));
    let (alone, together): (Vec<_>, Vec<_>) = chosen.partition(|scenario| scenario.alone);
    for (scenarios, jobs) in [(together, jobs), (alone, 1)] {
        let plays = scenarios.into_iter().map(|scenario| play(scenario, command));
        let mut plays = stream::iter(plays).buffer_unordered(jobs.max(1));
        while let Some(outcome) = plays.next().await {
            print(&outcome.to_string());
            summary.outcomes.push(outcome);
        }
    }
    Ok(summary)
}

async fn play(scenario: Scenario, command: &[String]) -> Outcome {
    let start = Instant::now();
    let (outcome, log) = match Stage::new(command) {
        Ok(stage) => {
            let log = stage.log();
            ((scenario.play)(stage).await, log)
        }
        Err(failure) => (Err(failure), program::Log::default()),
    };
    let failure = outcome.err().map(|failure| format!("{failure}{}", log.tail()));
    Outcome { title: scenario.title(), took: start.elapsed(), failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_that_ends_before_its_hello_is_shown_with_what_it_printed() {
        let command = ["sh", "-c", "echo cannot find the SDK >&2; exit 3"].map(str::to_owned);
        let failure = run(&command, "", 1, |_| {}).await.unwrap_err().to_string();
        assert!(failure.contains("ended before its Hello"), "{failure}");
        assert!(failure.contains("cannot find the SDK"), "{failure}");
    }

    #[test]
    fn every_action_that_scenarios_use_is_described() {
        let text = include_str!("../conformance.md");
        for (action, _) in handshake::ACTIONS {
            assert!(text.contains(&format!("| `{action}` |")), "{action} is not in conformance.md");
        }
    }

    #[test]
    fn scenarios_can_be_told_apart() {
        let mut names: Vec<&str> = all().iter().map(|scenario| scenario.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
