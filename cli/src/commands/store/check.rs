//! `callboard store check URL`.

use std::io::{self, Write};

use callboard_statestore_sql::{
    SharedOptions,
    check::{Checker, Error},
    without_password,
};
use callboard_types::Tick;
use clap::Args;
use serde::Serialize;

use crate::{
    args::Global,
    failure::{Exit, Failure},
    output::{self, Format, Printable},
    signals::Signals,
};

/// The arguments of `callboard store check`.
#[derive(Args)]
#[command(
    after_help = "The command runs the store's conformance suite in a scratch schema, which it removes afterwards. It needs \
                  no running node.\nThe database user must be allowed to create a schema (PostgreSQL), or to create and \
                  drop databases named callboard_check_* (MariaDB and MySQL)."
)]
pub(crate) struct CheckArgs {
    /// The database, as in store.url: postgres://..., mysql://... or sqlite:DIR
    #[arg(value_name = "URL", env = "CALLBOARD__STORE__URL", hide_env_values = true)]
    url: String,
}

// === impl CheckArgs ===

impl CheckArgs {
    /// Runs all checks. It handles signals itself, because it must clean up before it exits.
    pub(crate) fn run(self, global: &Global) -> Result<(), Failure> {
        if !SharedOptions::accepts(&self.url) && !self.url.starts_with("sqlite:") {
            return Err(Failure::usage("the URL must start with postgres://, mysql:// or sqlite:"));
        }
        // A check fails by panicking, and its result already has the message.
        let reporter = global.reporter();
        std::panic::set_hook(Box::new(move |panic| {
            if let Some(location) = panic.location() {
                reporter.detail(&format!("an assertion failed at {location}"));
            }
        }));
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?
            .block_on(self.check(global))
    }

    async fn check(&self, global: &Global) -> Result<(), Failure> {
        let mut signals = Signals::listen()?.with_hangup()?;
        let checker =
            signals.interrupt(Checker::connect(&self.url)).await?.map_err(store_failure)?;
        let location = checker.location();
        let mut report =
            Report { url: without_password(&self.url), passed: false, checks: Vec::new() };
        global.reporter().note(&format!("checking {} in {location}", report.url));
        // This step is not interrupted, because the server might then create the schema after the cleanup.
        checker.create().await.map_err(store_failure)?;
        let finished = signals.interrupt(report.run(&checker, global)).await.flatten();

        global.reporter().note(&format!("removing {location}"));
        let cleanup_error = match signals.interrupt(checker.remove()).await {
            Ok(removed) => removed.err().map(|error| error.to_string()),
            Err(interrupted) => Some(interrupted.to_string()),
        };
        report.passed = finished.is_ok() && report.failed().count() == 0;
        let printed = global.printer().one(&report);
        if let Some(why) = cleanup_error {
            let message = format!("{location} was not removed: {why}");
            return Err(
                Failure::new(Exit::Other, "CLEANUP_FAILED", message).advice("remove it manually")
            );
        }
        finished?;
        if !report.passed {
            let message =
                format!("{} of {} checks failed", report.failed().count(), report.checks.len());
            return Err(Failure::new(Exit::Other, "CHECK_FAILED", message)
                .advice("do not use this database as a store until all checks pass"));
        }
        Ok(printed?)
    }
}

fn store_failure(error: Error) -> Failure {
    match error {
        Error::Unavailable(why) => Failure::new(Exit::Unavailable, "STORE_UNAVAILABLE", why),
        other => Failure::new(Exit::Conflict, "STORE_REFUSED", other.to_string()),
    }
}

#[derive(Serialize)]
struct Report {
    url: String,
    /// True if all checks ran and passed.
    passed: bool,
    checks: Vec<CheckResult>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct CheckResult {
    name: &'static str,
    passed: bool,
    duration_ms: u64,
    error: Option<String>,
}

// === impl Report ===

impl Report {
    async fn run(&mut self, checker: &Checker, global: &Global) -> Result<(), Failure> {
        let started = Tick::now();
        let migrated = checker.migrate().await;
        self.record(
            "the_tables_are_created",
            started,
            migrated.as_ref().err().map(Error::to_string),
            global,
        );
        if migrated.is_err() {
            return Ok(());
        }
        for check in checker.checks() {
            let started = Tick::now();
            let error = checker.run(check).await.map_err(store_failure)?;
            self.record(check.name, started, error, global);
        }
        Ok(())
    }

    /// Adds a result. In table output, it is printed at once.
    fn record(
        &mut self,
        name: &'static str,
        started: Tick,
        error: Option<String>,
        global: &Global,
    ) {
        let micros = Tick::now().micros_since(started);
        let passed = error.is_none();
        if global.output == Format::Table {
            let status = if passed { "ok" } else { "FAILED" };
            let mut text = format!("{status:6}  {name} ({})\n", output::micros(micros));
            for line in error.iter().flat_map(|error| error.lines()) {
                text.extend(["        ", line, "\n"]);
            }
            // A closed pipe must not end the command, whose exit code would then claim success.
            let _unread = global.printer().text(&text);
        }
        self.checks.push(CheckResult { name, passed, duration_ms: micros / 1_000, error });
    }

    fn failed(&self) -> impl Iterator<Item = &CheckResult> {
        self.checks.iter().filter(|check| !check.passed)
    }
}

impl Printable for Report {
    const KIND: &'static str = "StoreCheck";
    const COLUMNS: &'static [&'static str] = &["URL", "PASSED"];

    fn cells(&self) -> Vec<String> {
        vec![self.url.clone(), self.passed.to_string()]
    }

    fn name(&self) -> String {
        self.url.clone()
    }

    fn names(&self) -> Vec<String> {
        self.failed().map(|check| check.name.to_owned()).collect()
    }

    fn describe(&self, out: &mut dyn Write) -> io::Result<()> {
        let failed = self.failed().count();
        let note = if self.passed || failed > 0 { "" } else { "; the other checks did not run" };
        writeln!(out, "{} passed, {failed} failed{note}", self.checks.len() - failed)
    }
}
