//! The SDK conformance suite. A scripted fake server runs scenarios against an SDK's conformance program.
//!
//! `tests/conformance.md` specifies the contract. The suite does not use Callboard's own server, so a bug that an SDK
//! shares with the server cannot hide. A scenario is an async function that takes a [`fixture::Fixture`] and returns a
//! [`check::Check`]. Each scenario starts its own program and fake server, so scenarios are independent.

pub mod action_stream;
pub mod calls;
pub mod channels;
pub mod check;
pub mod fixture;
pub mod gateway;
pub mod program;
pub mod selection;
pub mod server;
pub mod session;
pub mod summary;
pub mod tools;

mod alive;
mod balanced;
mod balancer;
mod batches;
mod blame;
mod client_calls;
mod client_channels;
mod client_failover;
mod client_limits;
mod client_retries;
mod client_routing;
mod client_streams;
mod client_tools;
mod cluster;
mod conditional;
mod control;
mod environment;
mod handshake;
mod lifecycle;
mod nested;
mod routes;
mod second_version;
mod settings;
mod streams;
mod strict_limit;
mod turns;
mod typed;
mod values;
mod versions;
mod workflow;

use fixture::{Fixture, ScenarioFuture};
use futures::{StreamExt as _, stream};
use program::Role;
use selection::{Level, Selection};
use summary::{Outcome, Summary};
use tokio::time::Instant;

/// One scenario.
#[derive(Debug, Clone, Copy)]
pub struct Scenario {
    /// The topic of the scenario.
    pub group: &'static str,
    /// A sentence that states the tested behaviour.
    pub name: &'static str,
    /// The program that the scenario tests.
    pub role: Role,
    /// The level that the scenario belongs to.
    pub level: Level,
    /// The function that runs the scenario.
    pub run_scenario: fn(Fixture) -> ScenarioFuture,
    /// True if the scenario measures timing, and must therefore run alone.
    pub alone: bool,
    /// True if the scenario does not apply to a host behind `callboard proxy`.
    pub is_grpc_only: bool,
}

impl Scenario {
    /// Returns the group and the name.
    fn title(&self) -> String {
        format!("{}: {}", self.group, self.name)
    }
}

/// Lists a group's name, role and level, and then its scenarios as `"sentence" => function`.
///
/// The sentence may be followed by `[Level]` if the scenario has another level than its group. After that comes `alone`
/// if the scenario measures time, or `grpc` if it applies only to gRPC hosts.
macro_rules! scenarios {
    (@flags) => { (false, false) };
    (@flags alone) => { (true, false) };
    (@flags grpc) => { (false, true) };
    (@level $level:ident $($overridden:ident)?) => { $crate::conformance::selection::Level::$level };
    ($group:literal, $role:ident, $level:ident:
        $($name:literal $([$own:ident])? $($flag:ident)? => $function:path,)+) => {
        &[$($crate::conformance::Scenario {
            group: $group,
            name: $name,
            role: $crate::conformance::program::Role::$role,
            level: $crate::conformance::scenarios!(@level $($own)? $level),
            run_scenario: |fixture| Box::pin($function(fixture)),
            alone: $crate::conformance::scenarios!(@flags $($flag)?).0,
            is_grpc_only: $crate::conformance::scenarios!(@flags $($flag)?).1,
        },)+]
    };
}
use scenarios;

/// Returns all scenarios, in execution order.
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
        second_version::SCENARIOS,
        blame::SCENARIOS,
        alive::SCENARIOS,
        streams::SCENARIOS,
        conditional::SCENARIOS,
        lifecycle::SCENARIOS,
        environment::SCENARIOS,
        strict_limit::SCENARIOS,
        balanced::SCENARIOS,
        cluster::SCENARIOS,
        client_calls::SCENARIOS,
        client_retries::SCENARIOS,
        client_failover::SCENARIOS,
        client_routing::SCENARIOS,
        client_limits::SCENARIOS,
        client_channels::SCENARIOS,
        client_streams::SCENARIOS,
        client_tools::SCENARIOS,
    ]
    .concat()
}

/// Runs the selected scenarios against `command`, `jobs` at a time. Calls `print` with one line per scenario.
/// Scenarios that measure timing run last, one at a time.
///
/// # Errors
/// Fails without running any scenario if none is selected, or if the command's first start fails.
pub async fn run(
    command: &[String],
    selection: &Selection,
    jobs: usize,
    mut print: impl FnMut(&str),
) -> Result<Summary, check::Failure> {
    let (chosen, omitted) = selection.scenarios();
    for scenario in &omitted {
        print(&format!("omitted {} (--http-host)", scenario.title()));
    }
    check::ensure(!chosen.is_empty(), "no scenario matches the options")?;
    if chosen.iter().any(|scenario| scenario.role == Role::Host) {
        fixture::warm_up_host(command).await?;
    } else {
        fixture::warm_up_client(command).await?;
    }
    // Let the program skip its build check, which can take longer than its startup.
    let built = ["env", "CALLBOARD_CONFORMANCE_BUILT=1"].map(str::to_owned);
    let command = &[&built, command].concat();
    let mut summary = Summary { outcomes: Vec::new(), omitted };
    let (alone, together): (Vec<_>, Vec<_>) =
        chosen.into_iter().partition(|scenario| scenario.alone);
    for (scenarios, jobs) in [(together, jobs), (alone, 1)] {
        let runs = scenarios.into_iter().map(|scenario| run_scenario(scenario, command));
        let mut runs = stream::iter(runs).buffer_unordered(jobs.max(1));
        while let Some(outcome) = runs.next().await {
            print(&outcome.to_string());
            summary.outcomes.push(outcome);
        }
    }
    Ok(summary)
}

async fn run_scenario(scenario: Scenario, command: &[String]) -> Outcome {
    let start = Instant::now();
    let (outcome, log) = match Fixture::new(command) {
        Ok(fixture) => {
            let log = fixture.log();
            ((scenario.run_scenario)(fixture).await, log)
        }
        Err(failure) => (Err(failure), program::Log::default()),
    };
    let failure = outcome.err().map(|failure| format!("{failure}{}", log.tail()));
    Outcome { scenario, took: start.elapsed(), failure }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_program_that_ends_before_its_hello_is_shown_with_what_it_printed() {
        let command = ["sh", "-c", "echo cannot find the SDK >&2; exit 3"].map(str::to_owned);
        let failure =
            run(&command, &Selection::default(), 1, |_| {}).await.unwrap_err().to_string();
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
    fn scenario_names_are_unique() {
        let mut names: Vec<&str> = all().iter().map(|scenario| scenario.name).collect();
        let count = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), count);
    }
}
