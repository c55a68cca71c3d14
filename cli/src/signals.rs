//! The signals that stop a command.

use std::io::{self, IsTerminal as _};

use futures::future::select_all;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::failure::{Exit, Failure};

/// Handlers that replace the default action of their signals, so that a command can clean up.
pub(crate) struct Signals(Vec<Signal>);

impl Signals {
    /// Listens for SIGINT and SIGTERM.
    pub(crate) fn listen() -> Result<Self, Failure> {
        Ok(Self(vec![signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?]))
    }

    /// Also listens for the loss of the terminal. A command without a terminal may run under `nohup`, whose effect a handler
    /// would undo.
    pub(crate) fn with_hangup(mut self) -> Result<Self, Failure> {
        if io::stdout().is_terminal() || io::stderr().is_terminal() {
            self.0.push(signal(SignalKind::hangup())?);
        }
        Ok(self)
    }

    /// Waits for any of the signals.
    pub(crate) async fn next(&mut self) {
        select_all(self.0.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    }

    /// Runs `work` until it completes or a signal arrives.
    pub(crate) async fn interrupt<T>(
        &mut self,
        work: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        tokio::select! {
            result = work => Ok(result),
            () = self.next() => Err(interrupted()),
        }
    }
}

pub(crate) fn interrupted() -> Failure {
    Failure::new(Exit::Interrupted, "INTERRUPTED", "interrupted")
}
