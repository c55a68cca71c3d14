//! The child processes of a measurement. Each is killed when its handle is dropped, so that none outlives its row.

use std::{
    fs::File,
    net::TcpListener,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        LazyLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use rand::RngExt;
use tokio::{
    io::{AsyncBufReadExt, BufReader, Lines},
    net::TcpStream,
    process::{Child, ChildStdin, ChildStdout, Command},
    time::timeout,
};
use tonic::transport::Endpoint;
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};

use crate::{
    error::Error,
    measure::{self, Event, Report},
};

/// The time that a process gets to exit before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The time allowed for a node to become ready, enough to load a million schedules.
const NODE_TIMEOUT: Duration = Duration::from_secs(300);

/// The range searched for free ports. It is below the kernel's ephemeral port range, so that a process polling a port
/// cannot connect to itself.
const PORTS: std::ops::Range<u16> = 18_000..32_000;

/// The kernel's clock ticks per second in `/proc`: 100 on every architecture that Rust's Linux targets support.
const TICKS_PER_SECOND: f64 = 100.0;

/// A child process of this binary, which reports its progress as events.
pub(crate) struct ChildProcess {
    child: Child,
    /// Closing stdin asks the process to exit.
    stdin: Option<ChildStdin>,
    events: Lines<BufReader<ChildStdout>>,
}

impl ChildProcess {
    /// Starts this binary with arguments.
    pub(crate) fn start(exe: &Path, arguments: &[&str]) -> Result<Self, Error> {
        let mut child = Command::new(exe)
            .args(arguments)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take().expect("standard output is piped");
        Ok(Self { child, stdin, events: BufReader::new(stdout).lines() })
    }

    /// Waits for the first event for which `pick` returns a value, and skips the others.
    pub(crate) async fn wait_for<T>(
        &mut self,
        time_limit: Duration,
        mut pick: impl FnMut(Event) -> Option<T>,
    ) -> Result<T, Error> {
        let picked = async {
            while let Some(line) = self.events.next_line().await? {
                if let Some(picked) = pick(serde_json::from_str(&line)?) {
                    return Ok(picked);
                }
            }
            Err(Error::failed("a child process exited early; see its message above"))
        };
        timeout(time_limit, picked)
            .await
            .unwrap_or_else(|_| Err(Error::failed("timed out waiting for a child process")))
    }

    /// Closes a load generator's standard input, and waits for its report and its exit.
    pub(crate) async fn finish_load(mut self, time_limit: Duration) -> Result<Report, Error> {
        drop(self.stdin.take());
        let report = self
            .wait_for(time_limit, |event| match event {
                Event::Done(report) => Some(*report),
                _ => None,
            })
            .await?;
        self.stop().await?;
        Ok(report)
    }

    /// Asks the process to exit, and kills it if it does not.
    pub(crate) async fn stop(mut self) -> Result<(), Error> {
        drop(self.stdin.take());
        if timeout(STOP_TIMEOUT, self.child.wait()).await.is_err() {
            self.child.kill().await?;
        }
        Ok(())
    }
}

/// A node process.
pub(crate) struct Node {
    child: Child,
    address: String,
    begun: Instant,
    ready_after: Duration,
}

impl Node {
    /// Starts a standalone node and waits until it is ready. Its output goes to a `.log` file next to the data
    /// directory.
    pub(crate) async fn start(node_bin: &Path, data: &Path) -> Result<Self, Error> {
        let port = free_port()?;
        let admin_port = free_port()?;
        let mut command = Command::new(node_bin);
        command
            .arg("dev")
            .args(["--port", &port.to_string()])
            .args(["--admin-port", &admin_port.to_string()])
            .arg("--data")
            .arg(data);
        let node = Self::spawn(command, port, data)?;
        node.until_ready(data).await
    }

    /// Starts `callboard serve` with settings of the form SECTION.KEY=VALUE. Does not wait until the node is ready.
    pub(crate) fn serve(
        node_bin: &Path,
        data: &Path,
        port: u16,
        settings: &[String],
    ) -> Result<Self, Error> {
        let mut command = Command::new(node_bin);
        command.arg("serve").arg("--data").arg(data);
        for setting in settings {
            command.args(["--set", setting]);
        }
        Self::spawn(command, port, data)
    }

    fn spawn(mut command: Command, port: u16, data: &Path) -> Result<Self, Error> {
        let output = File::options().create(true).append(true).open(data.with_extension("log"))?;
        let begun = measure::now();
        let child = command
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .kill_on_drop(true)
            .spawn()?;
        let address = format!("127.0.0.1:{port}");
        Ok(Self { child, address, begun, ready_after: Duration::ZERO })
    }

    /// Waits until the node is ready.
    pub(crate) async fn until_ready(mut self, data: &Path) -> Result<Self, Error> {
        let log = data.with_extension("log");
        tokio::select! {
            ready = timeout(NODE_TIMEOUT, wait_until_ready(&self.address)) => {
                if ready.is_err() {
                    return Err(node_failed("the node was not ready in time", &log));
                }
            }
            _ = self.child.wait() => return Err(node_failed("the node exited during startup", &log)),
        }
        self.ready_after = self.begun.elapsed();
        Ok(self)
    }

    /// Sends SIGTERM and waits for the node to shut down gracefully.
    pub(crate) async fn shut_down(mut self) -> Result<(), Error> {
        let pid = self.child.id().ok_or_else(|| Error::failed("the node has exited"))?;
        let asked = Command::new("kill").args(["-TERM", &pid.to_string()]).status().await?;
        let ended = timeout(NODE_TIMEOUT, self.child.wait()).await;
        match ended {
            Ok(Ok(status)) if asked.success() && status.success() => Ok(()),
            _ => Err(Error::failed("the node did not shut down cleanly")),
        }
    }

    /// Returns the gateway address as host:port.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Returns the time from process start until the node was ready.
    pub(crate) fn ready_after(&self) -> Duration {
        self.ready_after
    }

    /// Returns the node's total user and kernel CPU time.
    pub(crate) fn cpu(&self) -> Result<Duration, Error> {
        let stat = std::fs::read_to_string(self.proc("stat")?)?;
        cpu_of(&stat).ok_or_else(|| Error::failed("cannot read the node's CPU time"))
    }

    /// Returns the node's resident memory in bytes.
    pub(crate) fn resident_bytes(&self) -> Result<u64, Error> {
        let status = std::fs::read_to_string(self.proc("status")?)?;
        resident_bytes_of(&status).ok_or_else(|| Error::failed("cannot read the node's memory"))
    }

    /// Kills the node, as a crash would.
    pub(crate) async fn stop(mut self) -> Result<(), Error> {
        self.child.kill().await?;
        Ok(())
    }

    /// Returns the path of one of the process's entries in `/proc`.
    pub(crate) fn proc(&self, file: &str) -> Result<PathBuf, Error> {
        let pid = self.child.id().ok_or_else(|| Error::failed("the node has exited"))?;
        Ok(PathBuf::from(format!("/proc/{pid}/{file}")))
    }
}

/// Returns a loopback port that is currently free. Ports are tried in sequence from a random start, so that nodes that
/// start together never get the same port.
pub(crate) fn free_port() -> Result<u16, Error> {
    static NEXT: LazyLock<AtomicUsize> =
        LazyLock::new(|| rand::rng().random_range(0..PORTS.len()).into());
    (0..100)
        .map(|_| PORTS.start + (NEXT.fetch_add(1, Ordering::Relaxed) % PORTS.len()) as u16)
        .find(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .ok_or_else(|| Error::failed("no free port was found on loopback"))
}

async fn wait_until_ready(address: &str) {
    const PAUSE: Duration = Duration::from_millis(2);
    while TcpStream::connect(address).await.is_err() {
        tokio::time::sleep(PAUSE).await;
    }
    loop {
        if serves(address).await {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn serves(address: &str) -> bool {
    let Ok(endpoint) = Endpoint::from_shared(format!("http://{address}")) else {
        return false;
    };
    let Ok(channel) = endpoint.connect().await else {
        return false;
    };
    let request = HealthCheckRequest { service: "readiness".into() };
    match HealthClient::new(channel).check(request).await {
        Ok(response) => response.into_inner().status() == ServingStatus::Serving,
        Err(_) => false,
    }
}

fn node_failed(what: &str, log: &Path) -> Error {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<_> = text.lines().collect();
    let tail = lines[lines.len().saturating_sub(20)..].join("\n");
    Error::failed(format!("{what}; the end of its log:\n{tail}"))
}

/// Parses the user and kernel time from a `/proc/PID/stat` line. The process name may contain spaces, so fields are
/// counted from the end of the name.
fn cpu_of(stat: &str) -> Option<Duration> {
    let fields: Vec<_> = stat.rsplit_once(')')?.1.split_whitespace().collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    Some(Duration::from_secs_f64(ticks as f64 / TICKS_PER_SECOND))
}

fn resident_bytes_of(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cpu_time_is_read_whatever_the_process_is_called() {
        let stat = "42 (a) b (c)) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 3 0 99 0 0";
        assert_eq!(cpu_of(stat), Some(Duration::from_secs(3)));
    }

    #[test]
    fn memory_is_read_in_bytes() {
        let status = "Name:\tcallboard\nVmPeak:\t 9 kB\nVmRSS:\t    2048 kB\n";
        assert_eq!(resident_bytes_of(status), Some(2 << 20));
    }
}
