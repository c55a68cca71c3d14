//! Runs the command and the proxy of a development node, and restarts them when a source file changes.

use std::{
    ffi::OsString,
    net::SocketAddr,
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    time::{Instant, sleep},
};

use super::{
    child::{self, Child},
    sources::Sources,
};
use crate::{
    args::Global,
    commands::proxy::{LocalHost, ProxyOptions},
    failure::Failure,
};

/// How long a restart waits for the old proxy to release its port, and how often it tries.
const PORT_TIMEOUT: Duration = Duration::from_secs(2);
const PORT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// What a development node has in addition to a service.
#[derive(Default)]
pub(in crate::commands) struct DevNode<'a> {
    /// The child command to run alongside the node, or empty for none.
    pub(in crate::commands) command: &'a [OsString],
    /// The options and the endpoint of a proxy to run in the node's process.
    pub(in crate::commands) proxy: Option<(&'a ProxyOptions, Option<&'a str>)>,
    /// Set if the command restarts when files change. Holds the paths to watch in addition to the source files.
    pub(in crate::commands) watch: Option<&'a [PathBuf]>,
    /// True if tests may advance the node's clock.
    pub(in crate::commands) has_test_clock: bool,
}

/// Starts the command and the proxy, once the node's address is known.
struct Launcher<'a> {
    dev: &'a DevNode<'a>,
    global: Global,
    variables: child::Variables,
}

/// The state of `--watch`.
struct Watch {
    sources: Sources,
    /// The command has its own session, so it does not receive the signal when the terminal closes.
    hangup: Signal,
}

/// The command and the proxy of a development node.
pub(super) struct DevHost<'a> {
    launcher: Launcher<'a>,
    /// `None` while a watched command waits for the next change.
    running: Option<LocalHost>,
    watch: Option<Watch>,
}

// === impl DevHost ===

impl<'a> DevHost<'a> {
    pub(super) async fn start(
        dev: &'a DevNode<'a>,
        global: &Global,
        node: SocketAddr,
        has_tls: bool,
        data: &Path,
    ) -> Result<Self, Failure> {
        let server = format!("{}://{node}", if has_tls { "https" } else { "http" });
        let global = Global { server, ..global.clone() };
        let launcher = Launcher { dev, global, variables: child::node_variables(node, has_tls) };
        // Scan the files first, so that no change after the command's start is missed.
        let watch = dev.watch.map(|paths| Watch::start(dev.command, paths, data)).transpose()?;
        let running = Some(launcher.start().await?);
        Ok(Self { launcher, running, watch })
    }

    /// Waits until the node should stop, and returns its exit code. With `--watch`, the node outlives the command.
    pub(super) async fn ended(&mut self) -> Result<ExitCode, Failure> {
        let Some(watch) = &mut self.watch else { return ended(&mut self.running).await };
        let reporter = self.launcher.global.reporter();
        loop {
            tokio::select! {
                path = watch.sources.changed() => {
                    let path = path?;
                    let path = path.strip_prefix(".").unwrap_or(&path);
                    reporter.note(&format!("{} changed; restarting the command", path.display()));
                    stop(&mut self.running).await;
                    watch.sources.discard_pending()?;
                    self.running = self.launcher.restart().await;
                }
                result = ended(&mut self.running) => {
                    stop(&mut self.running).await;
                    self.launcher.report_end(result.err());
                }
                _ = watch.hangup.recv() => {
                    stop(&mut self.running).await;
                    return Ok(ExitCode::SUCCESS);
                }
            }
        }
    }

    /// Finishes the running turns, and then stops the command.
    pub(super) async fn stop(&mut self) {
        stop(&mut self.running).await;
    }
}

async fn ended(host: &mut Option<LocalHost>) -> Result<ExitCode, Failure> {
    match host {
        Some(host) => host.ended().await,
        None => std::future::pending().await,
    }
}

/// Keeps the host in its place until it has stopped, so that a signal during a restart still waits for it.
async fn stop(host: &mut Option<LocalHost>) {
    if let Some(host) = host {
        host.stop().await;
    }
    *host = None;
}

// === impl Watch ===

impl Watch {
    fn start(command: &[OsString], paths: &[PathBuf], data: &Path) -> Result<Self, Failure> {
        let sources = Sources::watch(command, paths, data)?;
        Ok(Self { sources, hangup: signal(SignalKind::hangup())? })
    }
}

// === impl Launcher ===

impl Launcher<'_> {
    async fn start(&self) -> Result<LocalHost, Failure> {
        let DevNode { command, proxy, watch, .. } = *self.dev;
        let settings = proxy.map(|(options, url)| options.settings(url, &self.global, command));
        let start_child = match (watch, proxy) {
            (Some(_), _) => Child::start_group,
            (None, Some(_)) => Child::start_detached,
            (None, None) => Child::start,
        };
        LocalHost::start(settings.transpose()?, command, self.variables.clone(), start_child).await
    }

    /// Starts the command again. A failure is only reported, because the next change may correct it.
    async fn restart(&self) -> Option<LocalHost> {
        let deadline = Instant::now() + PORT_TIMEOUT;
        loop {
            match self.start().await {
                Ok(host) => return Some(host),
                Err(failure) if failure.reason() == "LISTEN" && Instant::now() < deadline => {
                    sleep(PORT_POLL_INTERVAL).await;
                }
                Err(failure) => {
                    self.report_end(Some(failure));
                    return None;
                }
            }
        }
    }

    fn report_end(&self, failure: Option<Failure>) {
        if let Some(failure) = failure {
            failure.report(self.global.output, false);
        }
        self.global.reporter().warn("the command has ended; it starts again when a file changes");
    }
}
