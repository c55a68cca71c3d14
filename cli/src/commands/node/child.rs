//! Manages the child process, usually a host, of the commands that take `-- COMMAND`.

use std::{
    ffi::OsString,
    io,
    net::SocketAddr,
    process::{ExitCode, ExitStatus},
};

use tokio::process::Command;

use super::process_group::{ProcessGroup, Watchdog, send_signal, start_watchdog};
use crate::failure::{Exit, Failure};

/// Tells a proxy that `types check` has started it.
pub(in crate::commands) const CHECK_VARIABLE: &str = "_CALLBOARD_CHECK";

/// Changes to a child's environment. `None` removes a variable.
pub(in crate::commands) type Variables = Vec<(&'static str, Option<String>)>;

/// Returns the variables with which a child finds the node in this process.
pub(super) fn node_variables(server: SocketAddr, has_tls: bool) -> Variables {
    if has_tls {
        return vec![("CALLBOARD_SERVER", Some(format!("https://{server}")))];
    }
    // Remove the inherited TLS variables. They are meant for another node, and would make the child use TLS.
    let removed = ["CALLBOARD_CA", "CALLBOARD_CERT", "CALLBOARD_CERT_KEY"].map(|name| (name, None));
    [("CALLBOARD_SERVER", Some(server.to_string()))].into_iter().chain(removed).collect()
}

/// An optional child process, which is killed when this value is dropped.
pub(in crate::commands) struct Child {
    process: Option<tokio::process::Child>,
    /// True if the child leads a process group of its own, all of which receives the signals.
    is_detached: bool,
    /// Set if no process of the child's group may outlive this value.
    group: Option<ProcessGroup>,
    watchdog: Option<Watchdog>,
}

/// One of the functions that start a [`Child`].
pub(in crate::commands) type StartChild = fn(&[OsString], Variables) -> Result<Child, Failure>;

// === impl Child ===

impl Child {
    /// Starts the command. Starts nothing if `command` is empty.
    pub(in crate::commands) fn start(
        command: &[OsString],
        variables: Variables,
    ) -> Result<Self, Failure> {
        Self::spawn(command, variables, |_| {})
    }

    /// Starts the command where Ctrl-C does not reach it. An endpoint must stay up until the proxy has drained.
    pub(in crate::commands) fn start_detached(
        command: &[OsString],
        variables: Variables,
    ) -> Result<Self, Failure> {
        let mut child = Self::spawn(command, variables, detach)?;
        child.is_detached = true;
        child.watchdog = child.process.as_ref().and_then(start_watchdog);
        Ok(child)
    }

    /// Starts the command like [`start_detached`](Self::start_detached). Stopping it ends all of its processes within a
    /// time limit, even after the command itself has exited.
    pub(super) fn start_group(command: &[OsString], variables: Variables) -> Result<Self, Failure> {
        let mut child = Self::start_detached(command, variables)?;
        child.group = child.process.as_ref().map(ProcessGroup::of);
        Ok(child)
    }

    /// Starts the program of a check. Its stdout is redirected to stderr, so that it does not mix with the CLI's data.
    pub(in crate::commands) fn start_quietly(
        command: &[OsString],
        server: SocketAddr,
    ) -> Result<Self, Failure> {
        Self::spawn(command, node_variables(server, false), |process| {
            process.stdout(io::stderr()).env(CHECK_VARIABLE, "1");
        })
    }

    fn spawn(
        command: &[OsString],
        variables: Variables,
        configure: fn(&mut Command),
    ) -> Result<Self, Failure> {
        let Some((program, arguments)) = command.split_first() else {
            return Ok(Self { process: None, is_detached: false, group: None, watchdog: None });
        };
        let mut process = Command::new(program);
        for (name, value) in variables {
            match value {
                Some(value) => process.env(name, value),
                None => process.env_remove(name),
            };
        }
        configure(&mut process);
        let process = process.args(arguments).spawn().map_err(|error| {
            let message = format!("cannot run {}: {error}", program.display());
            Failure::new(Exit::Other, "COMMAND", message)
        })?;
        Ok(Self { process: Some(process), is_detached: false, group: None, watchdog: None })
    }

    /// Waits for the child to exit and returns its exit code. Never completes if there is no child.
    pub(in crate::commands) async fn ended(&mut self) -> Result<ExitCode, Failure> {
        match &mut self.process {
            Some(process) => Ok(code_of(process.wait().await?)),
            None => std::future::pending().await,
        }
    }

    /// Sends SIGTERM to the child and waits for it to exit.
    pub(in crate::commands) async fn stop(&mut self) {
        if let (Some(group), Some(leader)) = (&mut self.group, &mut self.process) {
            return group.stop(leader).await;
        }
        self.signal(libc::SIGTERM);
        if let Some(process) = &mut self.process {
            // The process is our own child, so a wait error can be ignored.
            let _ = process.wait().await;
        }
    }

    fn signal(&self, signal: i32) {
        // A child has an id only until it is reaped, so the id cannot have been reused.
        let pid = self.process.as_ref().and_then(|process| i32::try_from(process.id()?).ok());
        let Some(pid) = pid else { return };
        send_signal(if self.is_detached { -pid } else { pid }, signal);
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        self.signal(libc::SIGKILL);
    }
}

/// Returns the exit code, or 128 plus the signal number if a signal killed the process, as shells do.
fn code_of(status: ExitStatus) -> ExitCode {
    use std::os::unix::process::ExitStatusExt as _;
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Gives the command its own session, and has the kernel send it SIGTERM if this process is killed.
fn detach(command: &mut Command) {
    #[expect(unsafe_code, reason = "std has no stable way to start a session")]
    // SAFETY: the closure makes only two system calls, which are safe between fork and exec.
    unsafe {
        command.pre_exec(|| {
            nix::unistd::setsid()?;
            match libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM as libc::c_ulong) {
                0 => Ok(()),
                _ => Err(io::Error::last_os_error()),
            }
        });
    }
}
