//! `callboard-chaos` runs a cluster in a network of its own, makes faults that overlap, and fails if a promise is broken.
//!
//! It needs root, or a kernel that grants user namespaces; `ip` and `mount`; a database for more than one node; and the C
//! compiler that Rust links with. Nothing of it is left when it ends, however it ends, but the folder of a failed run.

use std::{fmt::Display, io::Write, path::PathBuf, process::ExitCode, time::Duration};

use callboard_proto::types::v1::Durability;
use callboard_tests::{
    chaos::{
        Error, HostCommand, Options, database::Engine, disk::Disk, failover, full_database, host,
        hunt, plan::Kind, rolling, run, self_test,
    },
    net,
};
use callboard_types::{Millis, planted::Bug};
use clap::{Args, Parser, Subcommand};

/// The test runner reports this exit code as a skip.
const SKIP_EXIT_CODE: u8 = 77;
const NO_POWER_CUTS: &str = "this machine cannot simulate power cuts";

/// Runs a cluster in a network of its own, makes faults that overlap, and looks for broken promises.
#[derive(Debug, Parser)]
#[command(name = "callboard-chaos")]
struct Program {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    cluster: Cluster,
    /// How long faults are made, in minutes.
    #[arg(long, default_value_t = 10.0, global = true)]
    minutes: f64,
    /// Only these faults; by default all that so many nodes can meet.
    #[arg(long, value_delimiter = ',', global = true)]
    faults: Vec<Kind>,
}

#[derive(Debug, Clone, Args)]
struct Cluster {
    /// The `callboard` binary. By default the one beside this binary.
    #[arg(long, value_name = "PATH", global = true)]
    node_bin: Option<PathBuf>,
    /// Seed of everything that is drawn. By default the time.
    #[arg(long, global = true)]
    seed: Option<u64>,
    /// Nodes at the start. One node means SQLite.
    #[arg(long, default_value_t = 3, global = true)]
    nodes: u8,
    /// What more than one node share.
    #[arg(long, default_value = "postgres", global = true)]
    database: Engine,
    /// Clients, each with one call at a time.
    #[arg(long, default_value_t = 32, global = true)]
    clients: u32,
    /// Calls per second, over all clients.
    #[arg(long, default_value_t = 400, global = true)]
    rate: u32,
    /// Of a hundred calls, how many set something going at other actors.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(0..=100), global = true)]
    talk: u32,
    /// Hosts in Rust.
    #[arg(long, default_value_t = 1, global = true)]
    rust_hosts: u8,
    /// Another host, as NAME:FOLDER:COMMAND. It finds the nodes' addresses in CALLBOARD_SERVER.
    #[arg(long, value_name = "HOST", value_parser = HostCommand::parse, global = true)]
    host: Vec<HostCommand>,
    /// Where logs and the history go. By default a new temporary folder, kept if the run fails.
    #[arg(long, value_name = "DIR", global = true)]
    folder: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Restarts every node and host in turn under load: no call may fail.
    Rolling {
        /// An older binary that the nodes begin with, so that the restart is an upgrade.
        #[arg(long, value_name = "PATH")]
        old_binary: Option<PathBuf>,
    },
    /// Kills the member in use of a replicated database, again and again: no call may fail.
    Failover {
        /// patroni or galera.
        #[arg(value_parser = replicated)]
        engine: Engine,
        /// How often.
        #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..))]
        kills: u64,
    },
    /// Fills the database's disk until callers are told so, and makes room again.
    FullDatabase,
    /// Looks for a bug that was planted in the nodes, which must be built with the feature `planted`; fails if none of
    /// the runs finds it.
    Hunt {
        /// The bug.
        #[arg(value_parser = bug)]
        bug: Bug,
    },
    /// Tests the test: makes the ledgers volatile, and fails unless adds are found to be lost.
    Sabotage,
    /// Judges a history that was written before.
    Check {
        /// The file.
        history: PathBuf,
    },
    /// Tests the tools of this test.
    SelfTest,
    /// Checks that this machine can simulate power cuts. If not, prints the reason and exits with code 77.
    ProbePowerCuts,
    /// Runs the actors of this test until SIGTERM.
    Host {
        /// The nodes' addresses, separated by commas.
        #[arg(long, env = "CALLBOARD_SERVER")]
        server: String,
        /// Lets a crash lose the ledgers.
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
            say(&error);
            ExitCode::FAILURE
        }
    }
}

fn start(program: &Program) -> Result<bool, Error> {
    let needs_network =
        !matches!(program.command, Some(Command::Check { .. } | Command::Host { .. }));
    if needs_network {
        // Before there is any other thread: namespaces are a property of threads.
        net::enter()?;
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(Error::io("starting the runtime"))?;
    runtime.block_on(async {
        tokio::select! {
            outcome = command(program) => outcome,
            // Processes go with the future that is dropped here, and namespaces and mounts with this process.
            _ = tokio::signal::ctrl_c() => Err(Error::failed("interrupted")),
        }
    })
}

/// Does what the arguments ask for. False if a promise was broken.
async fn command(program: &Program) -> Result<bool, Error> {
    match &program.command {
        Some(Command::Host { server, volatile }) => {
            let ledgers = if *volatile { Durability::Volatile } else { Durability::Durable };
            host::run(server, ledgers).await.map(|()| true)
        }
        Some(Command::Check { history }) => {
            let summary = run::judge_again(history)?;
            say(&summary);
            Ok(summary.findings.is_empty())
        }
        Some(Command::SelfTest) => {
            let folder = temporary()?;
            let works = self_test::run(folder.path()).await?;
            for tool in &works {
                say(format_args!("ok {tool}"));
            }
            say(format_args!("{} passed, 0 failed", works.len()));
            Ok(true)
        }
        Some(Command::ProbePowerCuts) => {
            let probed = Disk::try_power(temporary()?.path()).await;
            Ok(probed.inspect_err(|why| say(format_args!("{NO_POWER_CUTS}: {why}"))).is_ok())
        }
        Some(Command::Rolling { old_binary }) => {
            in_folder(program, async |options| {
                let summary = rolling::run(options, old_binary.as_deref()).await?;
                say(&summary);
                Ok(summary.findings.is_empty())
            })
            .await
        }
        Some(Command::Failover { engine, kills }) => {
            in_folder(program, async |options| {
                let summary = failover::run(options, *engine, *kills).await?;
                say(&summary);
                Ok(summary.run.findings.is_empty())
            })
            .await
        }
        Some(Command::FullDatabase) => {
            in_folder(program, async |options| {
                let summary = full_database::run(options).await?;
                say(&summary);
                Ok(summary.findings.is_empty())
            })
            .await
        }
        Some(Command::Hunt { bug }) => {
            in_folder(program, async |options| {
                let found = hunt::hunt(options, *bug).await?;
                match &found {
                    Some(found) => say(format_args!(
                        "{} found in run {} after {} s: {}",
                        bug.name(),
                        found.runs,
                        found.took.as_secs(),
                        found.finding
                    )),
                    None => say(format_args!("{} was not found", bug.name())),
                }
                Ok(found.is_some())
            })
            .await
        }
        Some(Command::Sabotage) => {
            in_folder(program, async |options| {
                let summary = run::run(options).await?;
                let lost = summary.broken_promises().iter().filter(|one| one.ends_with("is lost"));
                let lost = lost.count();
                say(format_args!("sabotage: {lost} acknowledged adds were found to be lost"));
                Ok(lost > 0)
            })
            .await
        }
        None => in_folder(program, async |options| run_faults(program, options).await).await,
    }
}

/// The default command. Power cuts are left out where they cannot be made, unless `--faults` names them.
async fn run_faults(program: &Program, options: &Options) -> Result<bool, Error> {
    let mut options = options.clone();
    if options.kinds.contains(&Kind::PowerCut)
        && let Err(why) = Disk::try_power(&options.folder).await
    {
        if program.faults.contains(&Kind::PowerCut) {
            return Err(Error::failed(format!("{NO_POWER_CUTS}: {why}")));
        }
        say(format_args!("{NO_POWER_CUTS}, so this run makes none: {why}"));
        options.kinds.retain(|kind| *kind != Kind::PowerCut);
    }
    let summary = run::run(&options).await?;
    say(&summary);
    Ok(summary.findings.is_empty())
}

/// Makes a run in a folder that is kept if it fails, with the command that repeats it.
async fn in_folder(
    program: &Program,
    make: impl AsyncFnOnce(&Options) -> Result<bool, Error>,
) -> Result<bool, Error> {
    let temporary = temporary()?;
    let folder = match &program.cluster.folder {
        Some(folder) => {
            std::fs::create_dir_all(folder).map_err(Error::io("making the run's folder"))?;
            std::path::absolute(folder).map_err(Error::io("looking for the run's folder"))?
        }
        None => temporary.path().into(),
    };
    let options = options(program, folder)?;
    say(format_args!("seed {}", options.seed));
    let outcome = make(&options).await;
    if !matches!(outcome, Ok(true)) {
        if let Err(error) = &outcome {
            say(error);
        }
        if program.cluster.folder.is_none() {
            // From here on nobody removes it.
            let _ = temporary.keep();
        }
        say(format_args!("history and logs are in {}", options.folder.display()));
        say(format_args!("REPRODUCE WITH: {}", reproduce(program, options.seed)));
        return Ok(false);
    }
    Ok(true)
}

fn temporary() -> Result<tempfile::TempDir, Error> {
    tempfile::Builder::new()
        .prefix("callboard-chaos-")
        .tempdir()
        .map_err(Error::io("making a temporary folder"))
}

fn options(program: &Program, folder: PathBuf) -> Result<Options, Error> {
    let cluster = &program.cluster;
    let exe = std::env::current_exe().map_err(Error::io("looking for this binary"))?;
    let node_bin = cluster.node_bin.clone().unwrap_or_else(|| exe.with_file_name("callboard"));
    if !node_bin.is_file() {
        return Err(Error::failed(format!(
            "there is no node at {}: build it, or name it with --node-bin",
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
        talk: cluster.talk,
        kinds: if program.faults.is_empty() { Kind::ALL.to_vec() } else { program.faults.clone() },
        counters_only: false,
        planted: None,
    })
}

/// This command line, with the seed.
fn reproduce(program: &Program, seed: u64) -> String {
    let mut words: Vec<String> = std::env::args().collect();
    if program.cluster.seed.is_none() {
        words.push(format!("--seed {seed}"));
    }
    words.join(" ")
}

/// Prints a line. A closed standard output is no reason to stop.
fn say(text: impl Display) {
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}
