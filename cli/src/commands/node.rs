//! Runs a node in this process from startup to shutdown. Shared by `dev` and `serve`.

pub(super) mod child;
mod dev_host;
mod process_group;
mod sources;

use std::{net::SocketAddr, path::PathBuf, process::ExitCode};

use callboard_server::{
    Config, Node,
    config::otlp_endpoint_ignored,
    node::{ControlError, Error},
    telemetry,
};
use callboard_types::clock::Tick;
use serde::Serialize;
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    args::Global,
    commands::config::environment,
    failure::{Exit, Failure, Retry},
    output::{Format, Printable},
    signals::{Signals, interrupted},
};
use dev_host::DevHost;
pub(super) use dev_host::DevNode;

/// The addresses and identity of a node that has started.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Ready {
    /// The address for callers and hosts.
    pub(super) address: SocketAddr,
    /// The address for health checks and metrics.
    pub(super) admin_address: SocketAddr,
    /// Where other nodes connect, if the node is part of a cluster.
    pub(super) peer_address: Option<SocketAddr>,
    /// The node's id in its cluster.
    pub(super) node_id: u64,
    /// The data directory.
    pub(super) data: PathBuf,
    /// The process id.
    pub(super) pid: u32,
    /// How long the start took.
    pub(super) started_in_ms: u64,
}

impl Printable for Ready {
    const KIND: &'static str = "Node";
    const COLUMNS: &'static [&'static str] = &["ADDRESS", "ADMIN", "DATA"];

    fn cells(&self) -> Vec<String> {
        let addresses = [self.address, self.admin_address].map(|address| address.to_string());
        addresses.into_iter().chain([self.data.display().to_string()]).collect()
    }

    fn name(&self) -> String {
        self.address.to_string()
    }
}

/// The mode in which a node runs.
#[derive(Clone, Copy)]
pub(super) enum Role<'a> {
    /// A development node. It exits on SIGHUP.
    Dev(&'a DevNode<'a>),
    /// A service, which does not exit on SIGHUP.
    Service,
}

/// Runs a node until it receives a signal, fails, or its child command exits. If the child command exits, returns the
/// child's exit code.
///
/// With table output, `announce` is called once the node is ready. Other formats print a document on stdout instead.
pub(super) fn run(
    config: &Config,
    global: &Global,
    role: Role<'_>,
    announce: impl FnOnce(&Ready),
) -> Result<ExitCode, Failure> {
    let started_at = Tick::now();
    telemetry::log_to_stderr(&config.log).map_err(Failure::usage)?;
    if config.otlp.endpoint.is_empty()
        && let Some(why) = otlp_endpoint_ignored(&environment().collect::<Vec<_>>())
    {
        global
            .reporter()
            .warn(&format!("no telemetry is sent to OTEL_EXPORTER_OTLP_ENDPOINT: {why}"));
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        // Install the signal handlers first, so that no signal triggers the default action.
        let mut signals = Signals::listen()?;
        // Certificate renewal tools send SIGHUP even if the node is still starting or has no certificate files, so
        // always handle it.
        let (dev, _hangup) = match role {
            Role::Dev(dev) => (Some(dev), None),
            Role::Service => (None, Some(signal(SignalKind::hangup())?)),
        };
        // Startup can wait indefinitely for the cluster, so it must be interruptible.
        let started = tokio::select! {
            started = Node::start(config) => started,
            () = signals.next() => return Err(interrupted()),
        };
        let mut node = started.map_err(|error| not_started(config, &error))?;
        if dev.is_some_and(|dev| dev.has_test_clock) {
            node.enable_test_clock();
        }
        let ready = Ready {
            address: node.gateway_address(),
            admin_address: node.admin_address(),
            peer_address: node.peer_address(),
            node_id: node.number(),
            data: config.node.data.clone(),
            pid: std::process::id(),
            started_in_ms: Tick::now().micros_since(started_at) / 1_000,
        };
        if global.output == Format::Table {
            announce(&ready);
        } else {
            global.printer().one(&ready)?;
        }
        let has_tls = !config.listen.tls_cert.as_os_str().is_empty();
        let no_host = DevNode::default();
        let dev = dev.unwrap_or(&no_host);
        let mut host = DevHost::start(dev, global, ready.address, has_tls, &ready.data).await?;
        tokio::select! {
            error = node.failed() => {
                let Error::Removed(removal) = &error else { return Err(died(&error)) };
                global.reporter().note(&format!("stopping: {removal}"));
                Box::pin(shut_down(node, global, &mut signals)).await?;
                Ok(ExitCode::SUCCESS)
            }
            code = host.ended() => {
                let code = code?;
                Box::pin(shut_down(node, global, &mut signals)).await?;
                Ok(code)
            }
            () = signals.next() => {
                global.reporter().note("stopping: waiting for running calls to finish; send the signal again to stop immediately");
                // Stop the host first, so that it finishes its turns while the node can still accept their results.
                tokio::select! {
                    () = host.stop() => {}
                    () = signals.next() => return Err(interrupted()),
                }
                Box::pin(shut_down(node, global, &mut signals)).await?;
                Ok(ExitCode::SUCCESS)
            }
        }
    });
    // Remaining background tasks must not delay the exit.
    runtime.shutdown_background();
    result
}

/// Stops the node gracefully. Another signal ends the process immediately.
async fn shut_down(node: Node, global: &Global, signals: &mut Signals) -> Result<(), Failure> {
    tokio::select! {
        drained = node.stop() => {
            if !drained {
                global.reporter().note("some calls did not finish in time; their callers will retry");
            }
            Ok(())
        }
        () = signals.next() => Err(interrupted()),
    }
}

fn not_started(config: &Config, error: &Error) -> Failure {
    let message = format!("the node cannot start: {error}");
    let (reason, advice) = match error {
        Error::Listen { .. } => {
            ("LISTEN", "choose another port, or stop the process that uses this port")
        }
        Error::Store(_) if message.contains("; set store.url to th") => {
            ("STORE", "see docs/moving-the-store.md")
        }
        Error::Store(_) if message.contains("would lose acknowledged commits") => {
            ("STORE", "change this setting of the database, and start the node again")
        }
        Error::Store(_) if config.store.is_shared() => (
            "STORE",
            "check that the database at store.url is reachable and belongs to this cluster",
        ),
        Error::Store(_)
            if !config.store.url.is_empty() && !config.store.url.starts_with("sqlite:") =>
        {
            (
                "STORE",
                "store.url must contain only a URL, as in postgres://user:password@host/database",
            )
        }
        Error::Store(_) => (
            "STORE",
            "check that the data directory is writable and that no other node uses it, or choose another directory \
             with --data",
        ),
        Error::Backup(_) => ("BACKUP", "see docs/backups.md"),
        Error::Certificate(_) => {
            ("CERTIFICATE", "create a CA and certificates with `callboard certs`")
        }
        Error::Cluster(_) | Error::Removed(_) | Error::Control(ControlError::WrongStore(_)) => (
            "CLUSTER",
            "compare this node's cluster.* and store.url settings with those of the other nodes",
        ),
        Error::Control(_) => (
            "CONTROL",
            "check that the data directory belongs to this node and is compatible with this version of Callboard",
        ),
        Error::Thread(_) | Error::Failed(_) => ("INTERNAL", "check the log above"),
    };
    Failure::new(Exit::Other, reason, message).advice(advice)
}

fn died(error: &Error) -> Failure {
    let message = format!("the node stopped after a fatal error: {error}");
    match error {
        Error::Backup(_) => {
            Failure::new(Exit::Other, "BACKUP", message).advice("see docs/backups.md")
        }
        _ => Failure::new(Exit::Other, "NODE_FAILED", message)
            .retry(Retry::Safe)
            .advice("restart the node, unless the error names another step"),
    }
}
