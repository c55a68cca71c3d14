//! Manages the child process, usually a host, of the commands that take `-- COMMAND`.

use std::{
    ffi::OsString,
    io,
    net::SocketAddr,
    process::{ExitCode, ExitStatus, Stdio},
};

use tokio::process::Command;

use crate::failure::{Exit, Failure};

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
}

// === impl Child ===

impl Child {
    /// Starts the command. Starts nothing if `command` is empty.
    pub(in crate::commands) fn start(
        command: &[OsString],
        variables: Variables,
    ) -> Result<Self, Failure> {
        Self::with_output(command, variables, Stdio::inherit())
    }

    /// Starts the command with its stdout redirected to stderr, so that it does not mix with the CLI's data.
    pub(in crate::commands) fn start_quietly(
        command: &[OsString],
        server: SocketAddr,
    ) -> Result<Self, Failure> {
        Self::with_output(command, node_variables(server, false), io::stderr().into())
    }

    fn with_output(
        command: &[OsString],
        variables: Variables,
        output: Stdio,
    ) -> Result<Self, Failure> {
        let Some((program, arguments)) = command.split_first() else {
            return Ok(Self { process: None });
        };
        let mut process = Command::new(program);
        for (name, value) in variables {
            match value {
                Some(value) => process.env(name, value),
                None => process.env_remove(name),
            };
        }
        let process =
            process.args(arguments).stdout(output).kill_on_drop(true).spawn().map_err(|error| {
                let message = format!("cannot run {}: {error}", program.display());
                Failure::new(Exit::Other, "COMMAND", message)
            })?;
        Ok(Self { process: Some(process) })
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
        let Some(process) = &mut self.process else {
            return;
        };
        if let Some(pid) = process.id().and_then(|pid| i32::try_from(pid).ok()) {
            terminate(pid);
        }
        // The process is our own child, so a wait error can be ignored.
        let _ = process.wait().await;
    }
}

/// Returns the exit code, or 128 plus the signal number if a signal killed the process, as shells do.
fn code_of(status: ExitStatus) -> ExitCode {
    use std::os::unix::process::ExitStatusExt as _;
    let code = status.code().or(status.signal().map(|signal| 128 + signal)).unwrap_or(1);
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// Sends SIGTERM. The child has not been reaped yet, so its process id cannot have been reused.
fn terminate(pid: i32) {
    #[expect(unsafe_code, reason = "std offers no way to send a signal other than SIGKILL")]
    // SAFETY: kill touches no memory; the id is that of a child that has not been waited for.
    unsafe {
        libc::kill(pid, libc::SIGTERM);
    }
}
