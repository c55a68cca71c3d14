//! A child process that can be started, stopped, paused and killed. Dropping it kills the process.

use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, ExitStatus, Stdio},
    time::Duration,
};

use tokio::process::Child;

use super::Error;
use crate::signal;

/// How long to wait for a process that was killed.
const REAP_TIMEOUT: Duration = Duration::from_secs(20);
/// The time within which all threads must stop after SIGSTOP.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval for polling the threads' states.
const STOP_POLL_INTERVAL: Duration = Duration::from_micros(100);

/// Whether a frozen process may have disk I/O in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreezeMode {
    /// No thread is waiting for the disk.
    Idle,
    /// Threads may be waiting for the disk inside the kernel, but run no user code.
    InFlight,
}

/// A process with a log.
#[derive(Debug)]
pub struct Process {
    name: String,
    log: PathBuf,
    child: Option<Child>,
    paused: bool,
}

impl Process {
    /// Creates a process without starting it.
    #[must_use]
    pub fn new(name: &str, log: &Path) -> Self {
        Self { name: name.into(), log: log.into(), child: None, paused: false }
    }

    /// Spawns `command`, unless the process is already running.
    ///
    /// # Errors
    /// Fails if the log cannot be opened or the process cannot be spawned.
    pub fn start(&mut self, mut command: Command) -> Result<(), Error> {
        if self.is_running()? {
            return Ok(());
        }
        let output = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .map_err(Error::io(format!("opening {}", self.log.display())))?;
        let errors = output.try_clone().map_err(Error::io("opening a log"))?;
        command.stdin(Stdio::null()).stdout(output).stderr(errors);
        let mut command = tokio::process::Command::from(command);
        let child = command
            .kill_on_drop(true)
            .spawn()
            .map_err(Error::io(format!("starting {}", self.name)))?;
        self.child = Some(child);
        self.paused = false;
        Ok(())
    }

    /// Returns true if the process was started and has not exited.
    ///
    /// # Errors
    /// Fails if the exit status cannot be queried.
    pub fn is_running(&mut self) -> Result<bool, Error> {
        Ok(self.child.is_some() && self.exit_status()?.is_none())
    }

    /// Returns the exit status if the process exited on its own.
    ///
    /// # Errors
    /// Fails if the exit status cannot be queried.
    pub fn exit_status(&mut self) -> Result<Option<ExitStatus>, Error> {
        match &mut self.child {
            Some(child) => {
                child.try_wait().map_err(Error::io(format!("checking the status of {}", self.name)))
            }
            None => Ok(None),
        }
    }

    /// Kills the process with SIGKILL, and waits for it to exit.
    ///
    /// # Errors
    /// Fails if the process does not exit in time.
    pub async fn kill(&mut self) -> Result<(), Error> {
        let Some(mut child) = self.child.take() else {
            return Ok(());
        };
        match tokio::time::timeout(REAP_TIMEOUT, child.kill()).await {
            Ok(killed) => killed.map_err(Error::io(format!("killing {}", self.name))),
            Err(_) => Err(Error::failed(format!("{} is still running after SIGKILL", self.name))),
        }
    }

    /// Sends a signal and waits for the process to exit, killing it on timeout. Returns true if it exited successfully
    /// in time.
    ///
    /// # Errors
    /// Fails if the process cannot be signalled or killed.
    pub async fn stop(&mut self, signal: i32, timeout: Duration) -> Result<bool, Error> {
        self.signal(signal)?;
        let Some(child) = &mut self.child else {
            return Ok(true);
        };
        let ended = tokio::time::timeout(timeout, child.wait()).await;
        let well = matches!(ended, Ok(Ok(status)) if status.success());
        self.kill().await?;
        Ok(well)
    }

    /// Pauses the process with SIGSTOP.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent.
    pub fn pause(&mut self) -> Result<(), Error> {
        self.paused = true;
        self.signal(libc::SIGSTOP).map(drop)
    }

    /// Pauses the process, and waits until none of its threads runs user code.
    ///
    /// # Errors
    /// Fails if the threads do not stop in time.
    pub async fn freeze(&mut self, mode: FreezeMode) -> Result<(), Error> {
        self.paused = true;
        let Some(id) = self.signal(libc::SIGSTOP)? else { return Ok(()) };
        let begun = super::now();
        while !is_stopped(id, mode)? {
            if begun.elapsed() > STOP_TIMEOUT {
                let text = format!("{} did not stop after SIGSTOP", self.name);
                return Err(Error::failed(text));
            }
            tokio::time::sleep(STOP_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Resumes a paused process with SIGCONT.
    ///
    /// # Errors
    /// Fails if the signal cannot be sent.
    pub fn resume(&mut self) -> Result<(), Error> {
        if std::mem::take(&mut self.paused) {
            self.signal(libc::SIGCONT)?;
        }
        Ok(())
    }

    fn signal(&self, signal: i32) -> Result<Option<i32>, Error> {
        let sent = signal::send(self.child.as_ref(), signal);
        sent.map_err(Error::io(format!("signalling {}", self.name)))
    }

    /// Returns the last lines of the process's log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(&self.log).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let lines: Vec<_> = text.lines().collect();
        lines[lines.len().saturating_sub(30)..].join("\n")
    }
}

/// Returns true if all threads of a process are stopped.
fn is_stopped(id: i32, mode: FreezeMode) -> Result<bool, Error> {
    let threads = std::fs::read_dir(format!("/proc/{id}/task"));
    for thread in threads.map_err(Error::io("listing a process's threads"))?.flatten() {
        // Skip a thread that has just exited.
        let Ok(stat) = std::fs::read_to_string(thread.path().join("stat")) else { continue };
        // Split at the last parenthesis, because the thread name before the state may contain parentheses.
        let state = stat.rsplit_once(") ").and_then(|(_, rest)| rest.chars().next());
        let stopped = match state {
            Some('T' | 't' | 'Z' | 'X') => true,
            Some('D') => mode == FreezeMode::InFlight,
            _ => false,
        };
        if !stopped {
            return Ok(false);
        }
    }
    Ok(true)
}
