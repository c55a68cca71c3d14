//! The command line. `run` is the main command. The other subcommands are the processes that `run` starts; start one by
//! hand to profile or debug it.

use std::{path::PathBuf, time::Duration};

use clap::{Parser, Subcommand, ValueEnum};

/// Measure Callboard's speed and memory use.
#[derive(Debug, Parser)]
#[command(name = "callboard-bench", version)]
pub(crate) struct Args {
    /// The subcommand to run.
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Measure every row and print the table.
    Run(RunArgs),
    /// Run the baseline server, a bare unary echo.
    EchoServer(EchoArgs),
    /// Run a host for the benchmark's actor types.
    Host(HostArgs),
    /// Run the load generator.
    Load(LoadArgs),
    /// Measure the state store alone, with commits like those of the data plane.
    Store(StoreArgs),
}

/// Arguments of `echo-server`.
#[derive(Debug, clap::Args)]
pub(crate) struct EchoArgs {
    /// Loopback port; 0 picks a free port.
    #[arg(long, default_value_t = 0)]
    pub(crate) port: u16,
    /// Exit when standard input closes.
    #[arg(long)]
    pub(crate) until_stdin_closes: bool,
    /// Serve on one thread instead of tokio's default runtime. This is faster on machines with few cores.
    #[arg(long)]
    pub(crate) one_thread: bool,
}

/// Arguments of `run`.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    /// Use short durations and small counts, to get the table sooner. Do not publish these results.
    #[arg(long)]
    pub(crate) quick: bool,
    /// Measure only the row with this name or, if there is none, the rows whose name contains it; repeatable.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) only: Vec<String>,
    /// List the row names without measuring.
    #[arg(long)]
    pub(crate) list: bool,
    /// Path of the `callboard` binary. Default: next to this binary.
    #[arg(long, value_name = "PATH")]
    pub(crate) node_bin: Option<PathBuf>,
    /// Another `callboard` binary to compare with; repeatable. Targets refer to the first.
    #[arg(long, value_name = "BINARY")]
    pub(crate) baseline: Vec<PathBuf>,
    /// Number of rounds in the interleaved rows. Each round measures every variant once.
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Parent of the temporary data directories. Put it on the disk that you want to measure. Default: the system's
    /// temporary directory.
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Bucket URL or directory for the `backup-*` rows, in the form of `backup.url`. Each node gets a new prefix there.
    /// Default: /dev/shm if it exists, or else next to the data directories.
    #[arg(long, value_name = "URL")]
    pub(crate) backup_url: Option<String>,
    /// File that describes the hosts for the `sdk-hosts` rows.
    #[arg(long, value_name = "FILE", default_value = "tests/benchmarks/hosts.toml")]
    pub(crate) hosts: PathBuf,
    /// Also write the table to this file as JSON.
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
    /// Override the duration of each throughput row, and of each measurement in a round.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seconds: Option<u64>,
    /// Override the number of actors in the cold, idle, index, query, backup and move rows, of pending schedules, of
    /// events in a backlog, and of entries in a long log.
    #[arg(long, value_name = "COUNT")]
    pub(crate) actors: Option<u64>,
    /// Number of calls in the backlog of the fairness rows. Default: 100,000, or 20,000 with `--quick`.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) backlog: Option<u64>,
    /// Number of actors in the large store of `stored-actors` and `query-page`. Default: ten million, or
    /// 100,000 with `--quick`.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) stored: Option<u64>,
}

/// Arguments of `host`.
#[derive(Debug, clap::Args)]
pub(crate) struct HostArgs {
    /// The addresses of the nodes, separated by commas.
    #[arg(long, env = "CALLBOARD_SERVER", default_value = "127.0.0.1:7070")]
    pub(crate) server: String,
    /// CA certificate for a node that uses TLS.
    #[arg(long, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// System to register the actor types in. Default: the default system.
    #[arg(long, default_value = "")]
    pub(crate) system: String,
    /// Maximum number of turns that the host runs concurrently.
    #[arg(long, default_value_t = 8_192)]
    pub(crate) credits: u32,
    /// Idle timeout of the actor types in milliseconds. The default is longer than any row, so that no actor is
    /// deactivated during a measurement.
    #[arg(long, default_value_t = 3_600_000)]
    pub(crate) idle_timeout_ms: u64,
    /// Exit when standard input closes.
    #[arg(long)]
    pub(crate) until_stdin_closes: bool,
}

/// The method that the load generator calls, and the calling pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Mode {
    /// The baseline's unary echo.
    Echo,
    /// GatewayService.Invoke.
    Unary,
    /// GatewayService.InvokeStream, batched.
    Stream,
    /// HTTP/JSON to random keys, with one HTTP/1.1 connection for each call in flight.
    Http,
    /// Like `http`, but as calls of the MCP tool `TYPE_ACTION`.
    Mcp,
    /// GatewayService.Invoke, once per client. All clients connect at the same time, each on its own connection.
    Returning,
}

/// The order in which the load generator picks keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum KeyOrder {
    /// Uniformly at random.
    Random,
    /// Each key once, in a scattered order; then the load ends.
    Once,
}

/// Arguments of `load`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct LoadArgs {
    /// The server's address.
    #[arg(long, env = "CALLBOARD_SERVER", default_value = "127.0.0.1:7070")]
    pub(crate) server: String,
    /// CA certificate for a node that uses TLS.
    #[arg(long, value_name = "FILE")]
    pub(crate) ca: Option<PathBuf>,
    /// An API key.
    #[arg(long, value_name = "TEXT")]
    pub(crate) token: Option<String>,
    /// Method to call.
    #[arg(long, value_enum)]
    pub(crate) mode: Mode,
    /// Number of calls in flight, across all streams.
    #[arg(long, default_value_t = 256)]
    pub(crate) concurrency: usize,
    /// Number of InvokeStreams to spread the calls over, each on its own connection.
    #[arg(long, default_value_t = 1)]
    pub(crate) streams: usize,
    /// In stream mode, send every call to `--server` instead of the node that owns the actor.
    #[arg(long)]
    pub(crate) no_routing: bool,
    /// Warm-up time in seconds, which may have a fraction.
    #[arg(long, default_value = "2", value_parser = parse_seconds)]
    pub(crate) warmup: Duration,
    /// Measurement time in seconds. With `--key-order once`, this is an upper limit.
    #[arg(long, default_value_t = 10)]
    pub(crate) seconds: u64,
    /// System of the actors. Default: the default system.
    #[arg(long, default_value = "")]
    pub(crate) system: String,
    /// Actor type.
    #[arg(long = "type", default_value = "BenchVolatile")]
    pub(crate) actor_type: String,
    /// Action.
    #[arg(long, default_value = "Echo")]
    pub(crate) action: String,
    /// In HTTP mode, the path for a server other than Callboard, such as `/Counter/{key}/add`. Use it with
    /// `--ready-seconds 0`, because the readiness call needs a node.
    #[arg(long, value_name = "TEMPLATE", conflicts_with_all = ["system", "actor_type", "action"])]
    pub(crate) path: Option<String>,
    /// Number of keys.
    #[arg(long, default_value_t = 1_000)]
    pub(crate) keys: u64,
    /// Number of the first key.
    #[arg(long, default_value_t = 0)]
    pub(crate) key_start: u64,
    /// Order in which keys are picked.
    #[arg(long, value_enum, default_value = "random")]
    pub(crate) key_order: KeyOrder,
    /// Calls per second, sent at a fixed rate regardless of replies. By default, each reply starts the next call.
    #[arg(long)]
    pub(crate) rate: Option<u64>,
    /// In stream mode, stop after this many calls or when the measurement time ends, whichever comes first.
    #[arg(long)]
    pub(crate) calls: Option<u64>,
    /// In stream mode, stop sending when standard input closes. The calls in flight are still measured.
    #[arg(long)]
    pub(crate) until_stdin_closes: bool,
    /// Wait only until calls are accepted, not until they have run.
    #[arg(long)]
    pub(crate) accept: bool,
    /// Schedule each call to run this many milliseconds later.
    #[arg(long, conflicts_with = "due_at_ms")]
    pub(crate) delay_ms: Option<u64>,
    /// Schedule each call to run at this Unix time in milliseconds.
    #[arg(long)]
    pub(crate) due_at_ms: Option<i64>,
    /// Send this JSON text as the argument instead of 100 bytes.
    #[arg(long)]
    pub(crate) json: Option<String>,
    /// Random seed for keys and request ids.
    #[arg(long, default_value_t = 1)]
    pub(crate) seed: u64,
    /// Seconds to wait for a readiness call to succeed before the load starts; 0 skips that call.
    #[arg(long, default_value_t = 30)]
    pub(crate) ready_seconds: u64,
}

/// Arguments of `store`.
#[derive(Debug, clap::Args)]
pub(crate) struct StoreArgs {
    /// Database directory; must be empty.
    #[arg(long)]
    pub(crate) data: PathBuf,
    /// Number of concurrent producers, each of which waits for its commit.
    #[arg(long, default_value_t = 256)]
    pub(crate) concurrency: usize,
    /// Warm-up time in seconds.
    #[arg(long, default_value_t = 2)]
    pub(crate) warmup: u64,
    /// Measurement time in seconds.
    #[arg(long, default_value_t = 10)]
    pub(crate) seconds: u64,
    /// Number of actors.
    #[arg(long, default_value_t = 1_000)]
    pub(crate) keys: u64,
}

fn parse_seconds(text: &str) -> Result<Duration, &'static str> {
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    seconds.ok_or("expected a number of seconds, such as 0.5")
}

impl LoadArgs {
    /// Returns the arguments for one of several callers or streams, with a separate seed for its keys and ids.
    pub(crate) fn of(&self, number: usize) -> Self {
        let seed = self.seed.wrapping_mul(1_000_003) + number as u64;
        Self { seed, ..self.clone() }
    }
}
