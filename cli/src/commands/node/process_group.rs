//! Stops a command together with all processes that it has started.
//!
//! Commands such as `npm start` and `go run` start the host as their own child, and may exit without stopping it.

use std::{process::Stdio, time::Duration};

use nix::{
    sys::{
        prctl::set_child_subreaper,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use tokio::time::{sleep, timeout};

/// How long the processes may take to exit after SIGTERM, and again after SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The process group of a child. Its processes are killed when this value is dropped.
pub(super) struct ProcessGroup {
    /// `None` once the group is empty, because its id can then be reused.
    id: Option<i32>,
}

impl ProcessGroup {
    /// Takes charge of the group that `leader` leads.
    pub(super) fn of(leader: &tokio::process::Child) -> Self {
        // Orphans become children of this process, which can then reap them. A container may have no init that does.
        let _stop_waits_longer = set_child_subreaper(true);
        Self { id: leader.id().and_then(|id| i32::try_from(id).ok()) }
    }

    /// Sends SIGTERM to all processes, and SIGKILL to those that are still running after the timeout.
    pub(super) async fn stop(&mut self, leader: &mut tokio::process::Child) {
        for signal in [libc::SIGTERM, libc::SIGKILL] {
            self.signal(signal);
            let emptied = async {
                // The leader is our own child, so a wait error can be ignored.
                let _ = leader.wait().await;
                while self.has_processes() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            if timeout(STOP_TIMEOUT, emptied).await.is_ok() {
                break;
            }
        }
        self.id = None;
    }

    fn has_processes(&self) -> bool {
        let Some(id) = self.id else { return false };
        let reap = || waitpid(Pid::from_raw(-id), Some(WaitPidFlag::WNOHANG));
        while reap().is_ok_and(|status| status != WaitStatus::StillAlive) {}
        self.signal(0)
    }

    /// Returns true if a process has received the signal.
    fn signal(&self, signal: i32) -> bool {
        self.id.is_some_and(|id| send_signal(-id, signal))
    }
}

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        self.signal(libc::SIGKILL);
    }
}

/// Starts a process that sends SIGTERM to the group of `leader` if this process is killed. The kernel can notify only the
/// leader. Dropping the result ends the watch. An image without a shell gets none, but has no wrapper scripts either.
pub(super) fn start_watchdog(leader: &tokio::process::Child) -> Option<Watchdog> {
    let mut shell = tokio::process::Command::new("/bin/sh");
    shell.args(["-c", "read line; kill -TERM -$0", &leader.id()?.to_string()]);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.process_group(0).spawn().ok().map(Watchdog)
}

/// A shell that waits for the end of its input.
pub(super) struct Watchdog(tokio::process::Child);

impl Drop for Watchdog {
    fn drop(&mut self) {
        // This comes before its input is closed. It fails only if the shell has already exited.
        let _ = self.0.start_kill();
    }
}

/// Sends a signal to a process, or to a group if `target` is negative. Returns true if the target exists.
pub(super) fn send_signal(target: i32, signal: i32) -> bool {
    #[expect(unsafe_code, reason = "std offers no way to send a signal other than SIGKILL")]
    // SAFETY: kill touches no memory.
    unsafe {
        libc::kill(target, signal) == 0
    }
}
