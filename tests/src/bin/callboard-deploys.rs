//! `callboard-deploys` runs the deployment test with the hosts of each given SDK. It fails if a call is lost, runs
//! twice, or becomes a dead letter unnecessarily.

use std::{fmt::Display, io::Write, path::PathBuf, process::ExitCode, time::Duration};

use callboard_tests::{
    chaos::HostCommand,
    deploys::{Error, Options, phases},
};
use callboard_types::Millis;
use clap::Parser;
use futures::future::join_all;

/// Deploy several versions of a host under load, including a broken one, and check the guarantees.
#[derive(Debug, Parser)]
#[command(name = "callboard-deploys")]
struct Args {
    /// A host to test, as NAME:FOLDER:COMMAND, repeatable. The command receives the version as its last argument, and
    /// the node's address in CALLBOARD_SERVER.
    #[arg(long, value_name = "HOST", value_parser = HostCommand::parse, required = true)]
    host: Vec<HostCommand>,
    /// The `callboard` binary. Default: the one in this binary's directory.
    #[arg(long, value_name = "PATH")]
    node_bin: Option<PathBuf>,
    /// Number of actors.
    #[arg(long, default_value_t = 10_000)]
    actors: u32,
    /// How long the bad version runs, in seconds.
    #[arg(long, default_value_t = 10)]
    bad_seconds: u64,
    /// Seed for all random choices. Default: the current time.
    #[arg(long)]
    seed: Option<u64>,
}

#[tokio::main]
async fn main() -> ExitCode {
    let args = Args::parse();
    let outcome = tokio::select! {
        outcome = run_all(&args) => outcome,
        // Dropping the future kills the child processes.
        _ = tokio::signal::ctrl_c() => Err(Error::failed("interrupted")),
    };
    match outcome {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            print_line(&error);
            ExitCode::FAILURE
        }
    }
}

/// Tests all SDKs concurrently, each with its own node. Returns false if a check failed.
async fn run_all(args: &Args) -> Result<bool, Error> {
    let folder = tempfile::Builder::new()
        .prefix("callboard-deploys-")
        .tempdir()
        .map_err(Error::io("creating a temporary directory"))?;
    let exe = std::env::current_exe().map_err(Error::io("looking for this binary"))?;
    let options = Options {
        node_bin: args.node_bin.clone().unwrap_or_else(|| exe.with_file_name("callboard")),
        folder: folder.path().into(),
        actors: args.actors,
        bad: Duration::from_secs(args.bad_seconds),
        seed: args.seed.unwrap_or_else(|| Millis::now().0.unsigned_abs()),
    };
    // The runs overlap well, because each mostly waits for programs to start and for retry delays.
    let result = args.host.iter().map(async |host| {
        let result = phases::run(&options, host).await;
        let good = matches!(&result, Ok(summary) if summary.findings.is_empty());
        match result {
            Ok(summary) => print_line(format_args!("{}: {summary}", host.name)),
            Err(error) => print_line(format_args!("{}: {error}", host.name)),
        }
        good
    });
    let good = join_all(result).await.into_iter().all(|good| good);
    if !good {
        // Keep the directory for debugging.
        print_line(format_args!("data and logs are in {}", folder.keep().display()));
    }
    Ok(good)
}

/// Prints a line, ignoring a closed standard output.
fn print_line(text: impl Display) {
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}
