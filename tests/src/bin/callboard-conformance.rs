//! `callboard-conformance` runs the SDK conformance suite against a program.

use std::{
    io::{self, Write},
    process::ExitCode,
    thread,
};

use callboard_tests::conformance;

const USAGE: &str =
    "usage: callboard-conformance --lang NAME [--only TEXT] [--jobs N] [--junit FILE] -- COMMAND...
       callboard-conformance --list";

/// Concurrent scenarios per processor. Many scenarios mostly wait for a program to start or for a timer.
const JOBS_PER_PROCESSOR: usize = 3;

struct Arguments {
    lang: String,
    only: String,
    jobs: usize,
    junit: Option<String>,
    command: Vec<String>,
}

fn parse(arguments: impl Iterator<Item = String>) -> Option<Arguments> {
    let mut arguments = arguments.peekable();
    let (mut lang, mut only, mut junit) = (None, String::new(), None);
    let mut jobs = thread::available_parallelism().map_or(1, usize::from) * JOBS_PER_PROCESSOR;
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--lang" => lang = Some(arguments.next()?),
            "--only" => only = arguments.next()?,
            "--jobs" => jobs = arguments.next()?.parse().ok()?,
            "--junit" => junit = Some(arguments.next()?),
            "--" => {
                let command: Vec<String> = arguments.collect();
                return (!command.is_empty()).then_some(Arguments {
                    lang: lang?,
                    only,
                    jobs,
                    junit,
                    command,
                });
            }
            _ => return None,
        }
    }
    None
}

#[tokio::main]
async fn main() -> ExitCode {
    let print_line = |text: &str| {
        // Ignore write errors, so that a closed pipe does not fail a scenario.
        let _ = writeln!(io::stdout().lock(), "{text}");
    };
    if std::env::args().nth(1).as_deref() == Some("--list") {
        for scenario in conformance::all() {
            print_line(&format!("{}: {}", scenario.group, scenario.name));
        }
        return ExitCode::SUCCESS;
    }
    let Some(arguments) = parse(std::env::args().skip(1)) else {
        let _ = writeln!(io::stderr().lock(), "{USAGE}");
        return ExitCode::from(2);
    };
    print_line(&format!("conformance of the {} SDK", arguments.lang));
    match conformance::run(&arguments.command, &arguments.only, arguments.jobs, print_line).await {
        Ok(summary) => {
            print_line(&summary.to_string());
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
