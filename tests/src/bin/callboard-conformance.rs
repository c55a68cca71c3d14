//! `callboard-conformance` runs the SDK conformance suite against a program.

use std::{
    io::{self, Write},
    process::ExitCode,
    thread,
};

use callboard_tests::conformance::{self, selection::Selection};
use clap::Parser;

/// Concurrent scenarios per processor. Many scenarios mostly wait for a program to start or for a timer.
const JOBS_PER_PROCESSOR: usize = 3;

/// Runs the SDK conformance suite against a program.
#[derive(Parser)]
#[command(name = "callboard-conformance", args_override_self = true)]
struct Arguments {
    /// The SDK's name, for the heading
    #[arg(long, value_name = "NAME", required_unless_present = "list")]
    lang: Option<String>,
    #[command(flatten)]
    selection: Selection,
    /// Print the selected scenarios without running them
    #[arg(long)]
    list: bool,
    /// The number of concurrent scenarios
    #[arg(long, value_name = "N", default_value_t = default_jobs())]
    jobs: usize,
    /// Write a JUnit XML report to this file
    #[arg(long, value_name = "FILE")]
    junit: Option<String>,
    /// The command that starts the conformance program
    #[arg(last = true, required_unless_present = "list")]
    command: Vec<String>,
}

fn default_jobs() -> usize {
    thread::available_parallelism().map_or(1, usize::from) * JOBS_PER_PROCESSOR
}

#[tokio::main]
async fn main() -> ExitCode {
    let print_line = |text: &str| {
        // Ignore write errors, so that a closed pipe does not fail a scenario.
        let _ = writeln!(io::stdout().lock(), "{text}");
    };
    let arguments = Arguments::parse();
    if arguments.list {
        for scenario in arguments.selection.scenarios().0 {
            print_line(&format!("{}: {}", scenario.group, scenario.name));
        }
        return ExitCode::SUCCESS;
    }
    print_line(&format!("conformance of the {} SDK", arguments.lang.unwrap_or_default()));
    match conformance::run(&arguments.command, &arguments.selection, arguments.jobs, print_line)
        .await
    {
        Ok(summary) => {
            print_line(&format!("\n{}\n{summary}", summary.table()));
            if let Some(path) = &arguments.junit
                && let Err(error) = std::fs::write(path, summary.junit())
            {
                let _ = writeln!(io::stderr().lock(), "cannot write the report {path}: {error}");
                return ExitCode::FAILURE;
            }
            if summary.is_success() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(failure) => {
            let _ = writeln!(io::stderr().lock(), "{failure}");
            ExitCode::FAILURE
        }
    }
}
