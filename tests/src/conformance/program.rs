//! Runs an SDK's conformance program as a child process: starts it, signals it, reads its output, and kills it on drop.

use std::{
    process::{ExitStatus, Stdio},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncWriteExt, BufReader},
    process::{Child, ChildStdin, Command},
    sync::{Notify, mpsc},
    task::JoinHandle,
    time::timeout,
};

use super::check::{Check, Failure};

/// The host version that is passed to every host program in its environment.
pub const HOST_VERSION: &str = "v-conformance";
/// The timeout for a result line from a client program.
const RESULT_TIMEOUT: Duration = Duration::from_secs(60);
/// How many lines of the program's standard error a failure shows.
const LOG_LINES: usize = 12;
/// How long to keep reading standard error after the program has exited.
const STDERR_DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for an expected line on standard error.
const LOG_TIMEOUT: Duration = Duration::from_secs(60);

/// The captured standard error of a program.
#[derive(Debug, Clone, Default)]
pub struct Log(Arc<LogBuffer>);

#[derive(Debug, Default)]
struct LogBuffer {
    lines: Mutex<Vec<String>>,
    more: Notify,
}

impl Log {
    fn push(&self, line: String) {
        self.0.lines.lock().unwrap_or_else(PoisonError::into_inner).push(line);
        self.0.more.notify_waiters();
    }

    /// Waits until a line contains `text`.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for(&self, text: &str) -> Check {
        self.wait_for_all(&[text]).await
    }

    /// Waits until one line contains all of `texts`.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for_all(&self, texts: &[&str]) -> Check {
        let found = async {
            loop {
                let more = self.0.more.notified();
                tokio::pin!(more);
                // Register for the notification before checking, so that a line that arrives in between is not missed.
                more.as_mut().enable();
                if self.contains(texts) {
                    return;
                }
                more.await;
            }
        };
        let failure = || Failure(format!("no line on standard error contains {texts:?}"));
        timeout(LOG_TIMEOUT, found).await.map_err(|_| failure())
    }

    fn contains(&self, texts: &[&str]) -> bool {
        let lines = self.0.lines.lock().unwrap_or_else(PoisonError::into_inner);
        lines.iter().any(|line| texts.iter().all(|text| line.contains(text)))
    }

    /// Returns the last lines, indented for a failure message. Empty if nothing was printed.
    pub fn tail(&self) -> String {
        let lines = self.0.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let from = lines.len().saturating_sub(LOG_LINES);
        lines[from..].iter().map(|line| format!("\n        | {line}")).collect()
    }
}

/// The role that the conformance program runs in.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Role {
    /// Registers the type Conformance.
    Host,
    /// Makes the calls that it reads from standard input.
    Client,
}

/// The nodes that a host program connects to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    /// The SDK's default: all nodes of the cluster.
    Default,
    /// Only the configured node.
    Sidecar,
}

/// A running program. Its whole process group is killed when this is dropped.
#[derive(Debug)]
pub struct Program {
    child: Child,
    group: Option<u32>,
    stdin: Option<ChildStdin>,
    lines: mpsc::Receiver<String>,
    stderr: Option<JoinHandle<()>>,
}

impl Program {
    /// Starts `command` against the servers at `addresses`, separated by commas.
    ///
    /// # Errors
    /// Fails if the command cannot be started.
    pub fn start(
        command: &[String],
        role: Role,
        mode: Mode,
        addresses: &str,
        log: &Log,
    ) -> Result<Self, Failure> {
        let [program, arguments @ ..] = command else {
            return Err(Failure("no command was given".to_owned()));
        };
        let role = if role == Role::Host { "host" } else { "client" };
        let mut process = Command::new(program);
        if mode == Mode::Sidecar {
            process.env("CALLBOARD_CONFORMANCE_MODE", "sidecar");
        }
        let mut child = process
            .args(arguments)
            .env("CALLBOARD_SERVER", addresses)
            .env("CALLBOARD_CONFORMANCE", role)
            .env("CALLBOARD_HOST_VERSION", HOST_VERSION)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .map_err(|error| Failure::of(&format!("cannot start {program}"), error))?;
        let (send, lines) = mpsc::channel(1024);
        if let Some(stdout) = child.stdout.take() {
            tokio::spawn(read_lines(stdout, move |line| {
                let send = send.clone();
                async move {
                    // The send fails only after the scenario has finished.
                    let _ = send.send(line).await;
                }
            }));
        }
        let stderr = child.stderr.take().map(|stderr| {
            let log = log.clone();
            tokio::spawn(read_lines(stderr, move |line| {
                log.push(line);
                std::future::ready(())
            }))
        });
        Ok(Program { group: child.id(), stdin: child.stdin.take(), child, lines, stderr })
    }

    /// Sends a signal by name, such as `TERM`.
    ///
    /// # Errors
    /// Fails if the program has already exited.
    pub async fn signal(&self, name: &str) -> Result<(), Failure> {
        let id = self.child.id().ok_or_else(|| Failure("the program has exited".to_owned()))?;
        let command = format!("kill -{name} {id}");
        let status = Command::new("sh").args(["-c", &command]).status().await;
        match status {
            Ok(status) if status.success() => Ok(()),
            other => Err(Failure(format!("{command}: {other:?}"))),
        }
    }

    /// Waits for the program to exit.
    ///
    /// # Errors
    /// Fails on timeout.
    pub async fn wait_for_exit(&mut self, wait_max: Duration) -> Result<ExitStatus, Failure> {
        let Ok(status) = timeout(wait_max, self.child.wait()).await else {
            return Err(Failure(format!("the program did not exit within {wait_max:?}")));
        };
        if let Some(stderr) = self.stderr.take() {
            // The last lines often explain the exit. Limit the wait, because a child of the program may keep the pipe
            // open.
            let _ = timeout(STDERR_DRAIN_TIMEOUT, stderr).await;
        }
        status.map_err(|error| Failure::of("waiting for the program", error))
    }

    /// Returns true if the program is still running.
    ///
    /// # Errors
    /// Fails if the exit status cannot be queried.
    pub fn is_running(&mut self) -> Result<bool, Failure> {
        let status = self.child.try_wait().map_err(|error| Failure::of("the program", error))?;
        Ok(status.is_none())
    }

    /// Sends commands to a client program in a single write.
    ///
    /// # Errors
    /// Fails if the program's standard input is closed.
    pub async fn commands(&mut self, commands: &[Value]) -> Result<(), Failure> {
        let text: String = commands.iter().map(|command| format!("{command}\n")).collect();
        let closed = || Failure("the program's standard input is closed".to_owned());
        let stdin = self.stdin.as_mut().ok_or_else(closed)?;
        stdin.write_all(text.as_bytes()).await.map_err(|_| closed())?;
        stdin.flush().await.map_err(|_| closed())
    }

    /// Closes the program's standard input, to signal that no more commands follow.
    pub fn no_more_commands(&mut self) {
        self.stdin = None;
    }

    /// Reads the next output line of a client program as JSON.
    ///
    /// # Errors
    /// Fails on timeout, or if the line is not JSON.
    pub async fn result(&mut self) -> Result<Value, Failure> {
        match timeout(RESULT_TIMEOUT, self.lines.recv()).await {
            Ok(Some(line)) => serde_json::from_str(&line)
                .map_err(|error| Failure::of(&format!("not a result: {line}"), error)),
            Ok(None) => Err(Failure("the client program closed its output".to_owned())),
            Err(_) => Err(Failure(format!("no result within {RESULT_TIMEOUT:?}"))),
        }
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        if let Some(group) = self.group {
            // Kill the whole group, because a wrapper shell that did not exec has a child process.
            let _ = std::process::Command::new("sh")
                .args(["-c", &format!("kill -KILL -{group} 2>/dev/null")])
                .status();
        }
    }
}

async fn read_lines<F: Future<Output = ()>>(
    source: impl AsyncRead + Unpin,
    mut take: impl FnMut(String) -> F,
) {
    let mut reader = BufReader::new(source);
    let mut line = Vec::new();
    while reader.read_until(b'\n', &mut line).await.is_ok_and(|count| count > 0) {
        take(String::from_utf8_lossy(&line).trim_end().to_owned()).await;
        line.clear();
    }
}
