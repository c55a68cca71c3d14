//! The results of a conformance run, as text and as JUnit XML.

use std::{fmt, time::Duration};

use clap::ValueEnum as _;

use super::{Scenario, program::Role, selection::Level};

/// The result of one scenario.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) scenario: Scenario,
    pub(super) took: Duration,
    /// The reason and the end of the program's log, if the scenario failed.
    pub(super) failure: Option<String>,
}

impl Outcome {
    fn junit(&self) -> String {
        let failure = self.failure.as_deref().map_or_else(String::new, |failure| {
            format!("<failure message=\"{}\"/>", escape(failure))
        });
        let name = escape(&self.scenario.title());
        let seconds = self.took.as_secs_f64();
        format!("<testcase name=\"{name}\" time=\"{seconds:.3}\">{failure}</testcase>\n")
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let title = &self.scenario.title();
        let millis = self.took.as_millis();
        match &self.failure {
            None => write!(f, "ok      {title} ({millis} ms)"),
            Some(failure) => write!(f, "FAILED  {title} ({millis} ms)\n        {failure}"),
        }
    }
}

/// The outcomes of all scenarios that ran.
#[derive(Debug, Default)]
pub struct Summary {
    pub(super) outcomes: Vec<Outcome>,
    /// The scenarios that `--http-host` excluded.
    pub(super) omitted: Vec<Scenario>,
}

impl Summary {
    /// True if at least one scenario ran and none failed.
    #[must_use]
    pub fn is_success(&self) -> bool {
        !self.outcomes.is_empty() && self.failed() == 0
    }

    /// A JUnit XML report with one test case per scenario.
    #[must_use]
    pub fn junit(&self) -> String {
        let cases: String = self.outcomes.iter().map(Outcome::junit).collect();
        let tests = self.outcomes.len();
        let failures = self.failed();
        let attributes = format!("name=\"conformance\" tests=\"{tests}\" failures=\"{failures}\"");
        format!("<testsuite {attributes}>\n{cases}</testsuite>\n")
    }

    /// A table of passed and total scenarios by level and role. Omitted scenarios count towards the total.
    #[must_use]
    pub fn table(&self) -> String {
        let row =
            |level: &str, host: &str, client: &str| format!("{level:<13}{host:<19}{client}\n");
        let mut table = row("level", "host", "client");
        for level in Level::value_variants() {
            let name = level.to_possible_value().expect("no level is hidden");
            let [host, client] = [Role::Host, Role::Client].map(|role| self.cell(*level, role));
            table += &row(name.get_name(), &host, &client);
        }
        table
    }

    fn cell(&self, level: Level, role: Role) -> String {
        let belongs = |scenario: &Scenario| (scenario.level, scenario.role) == (level, role);
        let ran = || self.outcomes.iter().filter(|outcome| belongs(&outcome.scenario));
        let passed = ran().filter(|outcome| outcome.failure.is_none()).count();
        let omitted = self.omitted.iter().filter(|scenario| belongs(scenario)).count();
        match (ran().count() + omitted, omitted) {
            (0, _) => "-".to_owned(),
            (total, 0) => format!("{passed}/{total}"),
            (total, _) => format!("{passed}/{total} ({omitted} omitted)"),
        }
    }

    fn failed(&self) -> usize {
        self.outcomes.iter().filter(|outcome| outcome.failure.is_some()).count()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} passed, {} failed", self.outcomes.len() - self.failed(), self.failed())
    }
}

/// Escapes an attribute value. XML cannot hold most control characters, so they are replaced.
fn escape(text: &str) -> String {
    let text = text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
    text.replace('\n', "&#10;").replace(char::is_control, "?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_reported_with_its_text_escaped() {
        let failure = Some("expected <\"a\"> & got\n\u{1b}[31mb".to_owned());
        let scenario = crate::conformance::all()[0];
        let outcome = Outcome { scenario, took: Duration::ZERO, failure };
        let summary = Summary { outcomes: vec![outcome], omitted: vec![scenario] };
        assert!(summary.table().contains("\ncore         0/2 (1 omitted)    -\n"));
        let message = "expected &lt;&quot;a&quot;> &amp; got&#10;?[31mb";
        assert!(summary.junit().contains(&format!("<failure message=\"{message}\"/>")));
        assert!(!summary.is_success());
        assert!(!Summary::default().is_success(), "a run without scenarios has failed");
    }
}
