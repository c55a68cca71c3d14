//! The phases of the deployment test. Each phase ends after a number of events, not after a fixed time.

use std::{
    fmt,
    process::Command,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use super::{
    Error, Options,
    load::{Kind, Shared},
    verify,
};
use crate::{
    chaos::{HostCommand, process::Process},
    connection::Connection,
    ports,
};

/// The number of replies or accepted calls that complete a phase.
const EVENTS_PER_PHASE: u64 = 100;
/// The number of clients of each kind.
const CLIENTS: u64 = 3;
/// The interval for polling a phase's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The timeout for a host's graceful shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// The results of a deployment test.
#[derive(Debug)]
pub struct Summary {
    /// The number of acknowledged calls.
    calls: usize,
    /// The number of retried dead letters for the removed action.
    dead_letters: usize,
    /// The counts of rejected calls by reason, formatted for display.
    refused: String,
    /// Descriptions of the violations.
    pub findings: Vec<String>,
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { calls, dead_letters, refused, findings } = self;
        write!(f, "{calls} calls, {dead_letters} dead letters retried, rejected: {refused}; ")?;
        write!(f, "{} findings", findings.len())?;
        findings.iter().try_for_each(|finding| write!(f, "\n  {finding}"))
    }
}

/// The node, the hosts indexed by version, and the workload.
struct Deployment<'a> {
    node: Process,
    address: String,
    hosts: [Process; 5],
    command: &'a HostCommand,
    shared: Arc<Shared>,
}

/// Runs the test with the hosts that `command` starts. The command receives the version as its last argument.
///
/// # Errors
/// Fails if the test could not be completed. Violations are reported in the summary instead.
pub async fn run(options: &Options, command: &HostCommand) -> Result<Summary, Error> {
    let log = |name: &str| options.folder.join(format!("{}-{name}.log", command.name));
    let data = options.folder.join(format!("{}-data", command.name));
    let mut node = Process::new("the node", &log("node"));
    let port = ports::free().to_string();
    let admin = ports::free().to_string();
    let mut serve = Command::new(&options.node_bin);
    serve.args(["dev", "--port", &port, "--admin-port", &admin, "--data"]).arg(&data);
    node.start(serve)?;
    let address = format!("127.0.0.1:{port}");
    let shared = Arc::new(Shared::new(Connection::new(&address)?, options.actors));
    let hosts = std::array::from_fn(|version| {
        let name = format!("{}-v{version}", command.name);
        Process::new(&name, &options.folder.join(format!("{name}.log")))
    });
    let mut deployment = Deployment { node, address, hosts, command, shared: Arc::clone(&shared) };

    deployment.start(1)?;
    shared.create_actors().await;
    let kinds = Kind::ALL.into_iter().cycle();
    let clients: Vec<_> = kinds
        .zip(0..CLIENTS * Kind::ALL.len() as u64)
        .map(|(kind, client)| {
            tokio::spawn(Arc::clone(&shared).client(kind, options.seed.wrapping_add(client)))
        })
        .collect();
    deployment.run_phases(options.bad).await?;
    shared.stopping.store(true, Ordering::Relaxed);
    for client in clients {
        client.await.map_err(|error| Error::failed(format!("a client failed: {error}")))?;
    }
    deployment.start(4)?;
    deployment.stop(2).await?;
    let (findings, dead_letters) = verify::verify(&shared).await?;
    let refused = shared.call_log.refused();
    let refused = refused.iter().map(|(reason, count)| format!("{count} {reason}"));
    Ok(Summary {
        calls: shared.call_log.acknowledged().values().map(Vec::len).sum(),
        dead_letters,
        refused: refused.collect::<Vec<_>>().join(", "),
        findings,
    })
}

impl Deployment<'_> {
    /// Runs the phases from version 1 until version 2 has replaced the broken version 3.
    async fn run_phases(&mut self, bad: Duration) -> Result<(), Error> {
        self.until("replies of version 1", |shared| shared.replies(1), EVENTS_PER_PHASE).await?;
        self.start(2)?;
        self.until(
            "replies of version 2 alongside version 1",
            |shared| shared.replies(2),
            EVENTS_PER_PHASE,
        )
        .await?;
        self.stop(1).await?;
        self.until("replies of version 2 alone", |shared| shared.replies(2), EVENTS_PER_PHASE)
            .await?;

        self.start(3)?;
        self.stop(2).await?;
        let begun = tokio::time::Instant::now();
        let unreadable = |shared: &Shared| shared.unreadable.load(Ordering::Relaxed);
        self.until("STATE_UNREADABLE errors", unreadable, 1).await?;
        let accepted = |shared: &Shared| shared.accepted.load(Ordering::Relaxed);
        self.until("calls accepted during version 3", accepted, EVENTS_PER_PHASE).await?;
        // Keep version 3 running long enough for calls to be retried.
        tokio::time::sleep_until(begun + bad).await;

        self.start(2)?;
        self.stop(3).await?;
        self.until("replies of version 2 after 3", |shared| shared.replies(2), EVENTS_PER_PHASE)
            .await
    }

    fn start(&mut self, version: usize) -> Result<(), Error> {
        let [program, arguments @ ..] = self.command.command.as_slice() else {
            return Err(Error::failed("a host needs a command"));
        };
        let mut command = Command::new(program);
        command
            .args(arguments)
            .arg(version.to_string())
            .current_dir(&self.command.folder)
            .env("CALLBOARD_SERVER", &self.address);
        self.hosts[version].start(command)
    }

    async fn stop(&mut self, version: usize) -> Result<(), Error> {
        if self.hosts[version].stop(libc::SIGTERM, SHUTDOWN_TIMEOUT).await? {
            return Ok(());
        }
        let log = self.hosts[version].log_tail();
        Err(Error::failed(format!(
            "the host of version {version} did not shut down gracefully:\n{log}"
        )))
    }

    /// Waits until `count` has increased by `more`.
    async fn until(
        &mut self,
        what: &str,
        count: impl Fn(&Shared) -> u64,
        more: u64,
    ) -> Result<(), Error> {
        let before = count(&self.shared);
        let end = tokio::time::Instant::now() + crate::TIMEOUT;
        while count(&self.shared) < before + more {
            for process in self.hosts.iter_mut().chain([&mut self.node]) {
                if let Some(status) = process.exit_status()? {
                    let log = process.log_tail();
                    return Err(Error::failed(format!("a process exited ({status}):\n{log}")));
                }
            }
            if tokio::time::Instant::now() > end {
                let came = count(&self.shared) - before;
                return Err(Error::failed(format!(
                    "timed out waiting for {what}: got {came} of {more}"
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }
}
