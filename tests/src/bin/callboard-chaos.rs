//! `callboard-chaos` runs a cluster in a private network, injects overlapping faults, and fails if a guarantee is
//! violated.
//!
//! It needs root or user namespaces, `ip` and `mount`, a database if there are several nodes, and the C compiler that
//! Rust links with. However it exits, it leaves behind only the directory of a failed run.

use std::{fmt::Display, io::Write, path::PathBuf, process::ExitCode, time::Duration};

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    chaos::{
        Error, HostCommand, Options, database::Engine, disk::Disk, failover, full_database, health,
        host, hunt, plan::Kind, rolling, run, self_test,
    },
    net,
};
use callboard_types::{Millis, planted::Bug};
use clap::{Args, Parser, Subcommand};

/// The test runner reports this exit code as a skip.
const SKIP_EXIT_CODE: u8 = 77;
const NO_POWER_CUTS: &str = "this machine cannot simulate power cuts";

/// Run a cluster in a private network, inject overlapping faults, and check its guarantees.
#[derive(Debug, Parser)]
#[command(name = "callboard-chaos")]
struct Program {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    cluster: Cluster,
    /// How long to inject faults, in minutes.
    #[arg(long, default_value_t = 10.0, global = true)]
    minutes: f64,
    /// Faults to inject. Default: all faults that apply to this number of nodes.
    #[arg(long, value_delimiter = ',', global = true)]
    faults: Vec<Kind>,
}

#[derive(Debug, Clone, Args)]
struct Cluster {
    /// The `callboard` binary. Default: the one in this binary's directory.
    #[arg(long, value_name = "PATH", global = true)]
    node_bin: Option<PathBuf>,
    /// Seed for all random choices. Default: the current time.
    #[arg(long, global = true)]
    seed: Option<u64>,
    /// Initial number of nodes. A single node uses SQLite.
    #[arg(long, default_value_t = 3, global = true)]
    nodes: u8,
    /// The shared database, if there are several nodes.
    #[arg(long, default_value = "postgres", global = true)]
    database: Engine,
    /// Number of clients. Each makes one call at a time.
    #[arg(long, default_value_t = 32, global = true)]
    clients: u32,
    /// Calls per second, over all clients.
    #[arg(long, default_value_t = 400, global = true)]
    rate: u32,
    /// Percentage of calls that trigger side effects on other actors.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=100), global = true)]
    talk: u32,
    /// Number of Rust hosts.
    #[arg(long, default_value_t = 1, global = true)]
    rust_hosts: u8,
    /// An additional host, as NAME:FOLDER:COMMAND. It receives the nodes' addresses in CALLBOARD_SERVER.
    #[arg(long, value_name = "HOST", value_parser = HostCommand::parse, global = true)]
    host: Vec<HostCommand>,
    /// Directory for the logs and the history. Default: a temporary directory, which is kept if the run fails.
    #[arg(long, value_name = "DIR", global = true)]
    folder: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Restart every node and host in turn under load, and check that no call fails.
    Rolling {
        /// An older binary to start the nodes with, so that the restart is an upgrade.
        #[arg(long, value_name = "PATH")]
        old_binary: Option<PathBuf>,
    },
    /// Repeatedly kill the active member of a replicated database, and check that no call fails.
    Failover {
        /// patroni or galera.
        #[arg(value_parser = replicated)]
        engine: Engine,
        /// Number of kills.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
        kills: u64,
    },
    /// Fill the database's disk until calls are rejected, then free the space.
    FullDatabase,
    /// Inject each kind of fault once, and compare the nodes' health reports with what works.
    Health,
    /// Search for a planted bug, and fail if no run finds it. The nodes must be built with the feature `planted`.
    Hunt {
        /// The name of the bug.
        #[arg(value_parser = bug)]
        bug: Bug,
    },
    /// Test the checker: make the ledgers volatile, and fail unless lost adds are detected.
    Sabotage,
    /// Check a recorded history.
    Check {
        /// The history file.
        history: PathBuf,
    },
    /// Test the fault injection tools.
    SelfTest,
    /// Check that this machine can simulate power cuts. If not, print the reason and exit with code 77.
    ProbePowerCuts,
    /// Host the test's actors until SIGTERM.
    Host {
        /// The nodes' addresses, separated by commas.
        #[arg(long, env = "CALLBOARD_SERVER")]
        server: String,
        /// Make the ledgers volatile, so that a crash loses them.
        #[arg(long)]
        volatile: bool,
    },
}

fn bug(text: &str) -> Result<Bug, String> {
    Bug::ALL.iter().copied().find(|bug| bug.name() == text).ok_or_else(|| {
        let names: Vec<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
        format!("there are {}", names.join(", "))
    })
}

fn replicated(text: &str) -> Result<Engine, &'static str> {
    match text {
        "patroni" => Ok(Engine::Patroni),
        "galera" => Ok(Engine::Galera),
        _ => Err("there are patroni, galera"),
    }
}

fn main() -> ExitCode {
    let program = Program::parse();
    match start(&program) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) if matches!(program.command, Some(Command::ProbePowerCuts)) => {
            ExitCode::from(SKIP_EXIT_CODE)
        }
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            print_line(&error);
            ExitCode::FAILURE
        }
    }
}

fn start(program: &Program) -> Result<bool, Error> {
    let needs_network =
        !matches!(program.command, Some(Command::Check { .. } | Command::Host { .. }));
    if needs_network {
        // Namespaces are per thread, so enter them before any other thread starts.
        net::enter()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(Error::io("starting the runtime"))?;
    runtime.block_on(async {
        tokio::select! {
            outcome = command(program) => outcome,
            // Dropping the future kills the child processes. Namespaces and mounts disappear when this process exits.
            _ = tokio::signal::ctrl_c() => Err(Error::failed("interrupted")),
        }
    })
}

/// Runs the selected command. Returns false if a check failed.
async fn command(program: &Program) -> Result<bool, Error> {
    match &program.command {
        Some(Command::Host { server, volatile }) => {
            let ledgers = if *volatile { Durability::Volatile } else { Durability::Durable };
            host::run(server, ledgers).await.map(|()| true)
        }
        Some(Command::Check { history }) => {
            let summary = run::check_history_file(history)?;
            print_line(&summary);
            Ok(summary.findings.is_empty())
        }
        Some(Command::SelfTest) => {
            let folder = temporary()?;
            let works = self_test::run(folder.path()).await?;
            for tool in &works {
                print_line(format_args!("ok {tool}"));
            }
            print_line(format_args!("{} passed, 0 failed", works.len()));
            Ok(true)
        }
        Some(Command::ProbePowerCuts) => {
            let probed = Disk::probe_power_cuts(temporary()?.path()).await;
            Ok(probed.inspect_err(|why| print_line(format_args!("{NO_POWER_CUTS}: {why}"))).is_ok())
        }
        Some(Command::Rolling { old_binary }) => {
            in_folder(program, async |options| {
                let summary = rolling::run(options, old_binary.as_deref()).await?;
                print_line(&summary);
                Ok(summary.findings.is_empty())
            })
            .await
        }
        Some(Command::Failover { engine, kills }) => {
            in_folder(program, async |options| {
                let summary = failover::run(options, *engine, *kills).await?;
                print_line(&summary);
                Ok(summary.run.findings.is_empty())
            })
            .await
        }
        Some(Command::FullDatabase) => {
            in_folder(program, async |options| {
                let summary = full_database::run(options).await?;
                print_line(&summary);
                Ok(summary.findings.is_empty())
            })
            .await
        }
        Some(Command::Hunt { bug }) => {
            in_folder(program, async |options| {
                let found = hunt::hunt(options, *bug).await?;
                match &found {
                    Some(found) => print_line(format_args!(
                        "{} found in run {} after {} s: {}",
                        bug.name(),
                        found.runs,
                        found.took.as_secs(),
                        found.finding
                    )),
                    None => print_line(format_args!("{} was not found", bug.name())),
                }
                Ok(found.is_some())
            })
            .await
        }
        Some(Command::Sabotage) => {
            in_folder(program, async |options| {
                let summary = run::run(options).await?;
                let lost = summary.violations().iter().filter(|one| one.ends_with("is lost"));
                let lost = lost.count();
                print_line(format_args!(
                    "sabotage: {lost} acknowledged adds were found to be lost"
                ));
                Ok(lost > 0)
            })
            .await
        }
        None | Some(Command::Health) => {
            in_folder(program, async |options| run_faults(program, options).await).await
        }
    }
}

/// Runs the default command or `health`. Skips power cuts if this machine cannot simulate them, unless `--faults`
/// lists them.
async fn run_faults(program: &Program, options: &Options) -> Result<bool, Error> {
    let mut options = options.clone();
    if options.kinds.contains(&Kind::PowerCut)
        && let Err(why) = Disk::probe_power_cuts(&options.folder).await
    {
        if program.faults.contains(&Kind::PowerCut) {
            return Err(Error::failed(format!("{NO_POWER_CUTS}: {why}")));
        }
        print_line(format_args!("{NO_POWER_CUTS}, so this run makes none: {why}"));
        options.kinds.retain(|kind| *kind != Kind::PowerCut);
    }
    let summary = match program.command {
        Some(Command::Health) => health::run(&options).await?,
        _ => run::run(&options).await?,
    };
    print_line(&summary);
    Ok(summary.findings.is_empty())
}

/// Runs `make` in a directory. On failure, keeps the directory and prints a command that reproduces the run.
async fn in_folder(
    program: &Program,
    make: impl AsyncFnOnce(&Options) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let temporary = temporary()?;
    let folder = match &program.cluster.folder {
        Some(folder) => {
            std::fs::create_dir_all(folder).map_err(Error::io("creating the run's directory"))?;
            std::path::absolute(folder).map_err(Error::io("resolving the run's directory"))?
        }
        None => temporary.path().into(),
    };
    let options = options(program, folder)?;
    print_line(format_args!("seed {}", options.seed));
    let outcome = make(&options).await;
    if !matches!(outcome, Ok(true)) {
        if let Err(error) = &outcome {
            print_line(format_args!("error: {error}"));
        }
        if program.cluster.folder.is_none() {
            // Keep the directory for debugging.
            let _ = temporary.keep();
        }
        print_line(format_args!("history and logs are in {}", options.folder.display()));
        print_line(format_args!("REPRODUCE WITH: {}", reproduce(program, options.seed)));
        return Ok(false);
    }
    Ok(true)
}

fn temporary() -> Result<tempfile::TempDir, Error> {
    tempfile::Builder::new()
        .prefix("callboard-chaos-")
        .tempdir()
        .map_err(Error::io("creating a temporary directory"))
}

fn options(program: &Program, folder: PathBuf) -> Result<Options, Error> {
    let cluster = &program.cluster;
    let exe = std::env::current_exe().map_err(Error::io("looking for this binary"))?;
    let node_bin = cluster.node_bin.clone().unwrap_or_else(|| exe.with_file_name("callboard"));
    if !node_bin.is_file() {
        return Err(Error::failed(format!(
            "no node binary at {}; build it, or pass its path with --node-bin",
            node_bin.display()
        )));
    }
    let mut command = vec![exe.to_string_lossy().into_owned(), "host".into()];
    if matches!(program.command, Some(Command::Sabotage)) {
        command.push("--volatile".into());
    }
    let rust = (1..=cluster.rust_hosts).map(|number| HostCommand {
        name: format!("rust-{number}"),
        command: command.clone(),
        folder: folder.clone(),
    });
    Ok(Options {
        hosts: rust.chain(cluster.host.iter().cloned()).collect(),
        node_bin: std::path::absolute(node_bin).map_err(Error::io("looking for the node"))?,
        folder,
        seed: cluster.seed.unwrap_or_else(|| Millis::now().0.unsigned_abs()),
        duration: Duration::try_from_secs_f64(program.minutes * 60.0)
            .map_err(|error| Error::failed(format!("--minutes: {error}")))?,
        nodes: cluster.nodes,
        database: cluster.database,
        small_database_disk: false,
        clients: cluster.clients,
        rate: cluster.rate,
        side_effect_percent: cluster.talk,
        kinds: if program.faults.is_empty() { Kind::ALL.to_vec() } else { program.faults.clone() },
        counters_only: false,
        planted: None,
    })
}

/// Returns this process's command line, including the seed.
fn reproduce(program: &Program, seed: u64) -> String {
    let mut words: Vec<String> = std::env::args().collect();
    if program.cluster.seed.is_none() {
        words.push(format!("--seed {seed}"));
    }
    words.join(" ")
}

/// Prints a line, ignoring a closed standard output.
fn print_line(text: impl Display) {
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}
