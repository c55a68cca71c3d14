//! The conformance levels, and the options that select scenarios.

use clap::{Args, ValueEnum};

use super::{Scenario, program::Role};

/// A set of features that an SDK can support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Level {
    /// Sessions, turns, side effects, calls, retries and channels.
    Core,
    /// Sessions with several nodes, and failover.
    Cluster,
    /// Typed JSON values, state versions and the settings of actions.
    TypedState,
    /// Streaming actions and reply metadata.
    Streaming,
    /// The management methods for schedules, actors and dead letters.
    Management,
}

/// The scenarios to run. The default selects all of them.
#[derive(Debug, Default, Args)]
pub struct Selection {
    /// Run only the scenarios whose title contains this text
    #[arg(long, value_name = "TEXT")]
    only: Option<String>,
    /// Run only these levels, separated by commas
    #[arg(long = "level", value_name = "LEVELS", value_delimiter = ',')]
    levels: Vec<Level>,
    /// Test only this program
    #[arg(long)]
    role: Option<Role>,
    /// Omit the scenarios that do not apply behind `callboard proxy`: protobuf state, and batching of results
    #[arg(long)]
    http_host: bool,
}

impl Selection {
    /// Returns the scenarios to run, and the scenarios that only `--http-host` excludes.
    #[must_use]
    pub fn scenarios(&self) -> (Vec<Scenario>, Vec<Scenario>) {
        let matching = super::all().into_iter().filter(|scenario| self.matches(scenario));
        matching.partition(|scenario| !(self.http_host && scenario.is_grpc_only))
    }

    fn matches(&self, scenario: &Scenario) -> bool {
        (self.levels.is_empty() || self.levels.contains(&scenario.level))
            && self.role.is_none_or(|role| role == scenario.role)
            && self.only.as_ref().is_none_or(|text| scenario.title().contains(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_combine_and_http_host_reports_what_it_omits() {
        let levels = vec![Level::Cluster, Level::TypedState];
        let selection = Selection { levels, role: Some(Role::Host), http_host: true, only: None };
        let (chosen, omitted) = selection.scenarios();
        let has = |group| chosen.iter().any(|scenario| scenario.group == group);
        assert!(has("cluster") && has("versions") && !has("client failover") && !has("handshake"));
        let omitted: Vec<_> = omitted.iter().map(|scenario| scenario.name).collect();
        assert_eq!(omitted, ["a state that was JSON becomes a protobuf message"]);
        assert_eq!(Selection::default().scenarios().0.len(), super::super::all().len());
    }
}
