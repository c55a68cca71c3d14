//! `callboard proxy`: runs a host that relays turns to an HTTP endpoint.

mod options;
mod running;

use std::{ffi::OsString, net::SocketAddr, process::ExitCode};

use callboard_server::{config::LogConfig, telemetry};
use clap::Args;
use serde::Serialize;

use super::node::child::Child;
use crate::{
    args::Global,
    failure::Failure,
    output::{Format, Printable},
    signals::{Signals, interrupted},
};
pub(super) use options::ProxyOptions;
pub(super) use running::LocalHost;

/// The log filters for `-q`, no flag and `-v`.
const LOG_LEVELS: [&str; 3] = ["error", "info", "debug"];

/// The arguments of `callboard proxy`.
#[derive(Args)]
#[command(
    after_help = "The proxy signs its requests with the secret in CALLBOARD_ENDPOINT_SECRET. The secret is \
    required unless the endpoint is on loopback.\n\nExamples:\n  \
    callboard proxy http://127.0.0.1:8080 -- python3 counter.py\n  \
    callboard proxy https://actors.example.com/callboard\n  \
    callboard proxy --spawn -- node app.js"
)]
pub(crate) struct ProxyArgs {
    /// URL of the endpoint that runs the actors [default with --spawn: USER_FUNCTION_HOST and USER_FUNCTION_PORT, or
    /// 127.0.0.1:8090]
    #[arg(value_name = "URL", required_unless_present = "spawn")]
    endpoint: Option<String>,

    /// Connect only to the nodes in --server, instead of to every node of the cluster
    #[arg(long)]
    sidecar: bool,

    /// Address of a read-only server for /health/liveness, /health/readiness and /health/stopped. It is safe on 0.0.0.0
    #[arg(long, value_name = "ADDRESS", value_parser = options::listen_address)]
    health_listen: Option<SocketAddr>,

    /// Command that serves the endpoint. The proxy stops it after the last turn, and exits when it exits
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    #[command(flatten)]
    options: ProxyOptions,
}

/// A proxy that has started.
#[derive(Serialize)]
struct Started {
    address: SocketAddr,
    pid: u32,
}

impl Printable for Started {
    const KIND: &'static str = "Proxy";
    const COLUMNS: &'static [&'static str] = &["ADDRESS"];

    fn cells(&self) -> Vec<String> {
        vec![self.name()]
    }

    fn name(&self) -> String {
        self.address.to_string()
    }
}

// === impl ProxyArgs ===

impl ProxyArgs {
    /// Runs the proxy until it receives a signal, fails, or its command exits.
    pub(super) fn run(self, global: &Global) -> Result<ExitCode, Failure> {
        let level = if global.quiet { 0 } else { 1 + usize::from(global.verbose.min(1)) };
        let log = LogConfig { filter: LOG_LEVELS[level].to_owned(), ..LogConfig::default() };
        telemetry::log_to_stderr(&log).map_err(Failure::usage)?;
        // Relaying is mostly system calls. One thread does it with less CPU time than several that wake each other.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(self.serve(global));
        runtime.shutdown_background();
        result
    }

    async fn serve(&self, global: &Global) -> Result<ExitCode, Failure> {
        let mut signals = Signals::listen()?;
        let mut settings =
            self.options.settings(self.endpoint.as_deref(), global, &self.command)?;
        settings.sidecar = self.sidecar;
        settings.health_listen = self.health_listen;
        let variables = vec![("CALLBOARD_SERVER", Some(global.server.clone()))];
        let mut host =
            LocalHost::start(Some(settings), &self.command, variables, Child::start_detached)
                .await?;
        if let Some(address) = host.proxy_address().filter(|_| global.output != Format::Table) {
            global.printer().one(&Started { address, pid: std::process::id() })?;
        }
        let result = tokio::select! {
            biased;
            () = signals.next() => Ok(ExitCode::SUCCESS),
            ended = host.ended() => ended,
        };
        tokio::select! {
            () = host.stop() => result,
            () = signals.next() => Err(interrupted()),
        }
    }
}
