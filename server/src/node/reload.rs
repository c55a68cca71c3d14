//! Reloads files, such as certificates and secrets, while the node runs.

use std::time::Duration;

use tokio::{
    signal::unix::{SignalKind, signal},
    time::MissedTickBehavior,
};

use crate::config::Error;

/// The interval between checks for changed files. SIGHUP also triggers a check.
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

/// A value that is built from files and can be reloaded.
pub(super) trait Reloadable: Send + 'static {
    /// The name of the value in log messages.
    const WHAT: &'static str;

    /// Reloads the value if its files have changed.
    ///
    /// # Errors
    /// Fails if the files are unusable. The previous value stays in use.
    fn reload(&mut self) -> Result<(), Error>;
}

/// The most recent reload error, and whether it has been logged.
#[derive(Debug, Default)]
struct LastError {
    why: String,
    is_logged: bool,
}

/// Reloads the files periodically for as long as the node runs.
pub(super) async fn reload_periodically<F: Reloadable>(mut files: F) {
    let mut interval = tokio::time::interval(RELOAD_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Operators may send SIGHUP after changing files. Without a handler, the signal would terminate the node.
    let mut hangups = signal(SignalKind::hangup()).ok();
    let mut last_error = LastError::default();
    loop {
        tokio::select! {
            _ = interval.tick() => {}
            Some(()) = async { hangups.as_mut()?.recv().await } => {}
        }
        // Use a blocking task, because the disk may hang.
        let result = tokio::task::spawn_blocking(move || {
            let result = files.reload();
            (files, result)
        });
        match result.await {
            Ok((back, result)) => {
                files = back;
                if let Some(why) = last_error.error_to_log(result) {
                    tracing::error!("failed to reload {}; keeping the old one: {why}", F::WHAT);
                }
            }
            Err(error) => {
                return tracing::error!(%error, "stopped reloading {}", F::WHAT);
            }
        }
    }
}

// === impl LastError ===

impl LastError {
    /// Returns the error if it should be logged now. An error is logged only once, when it occurs for the second time
    /// in a row. A single failure may only mean that one file has been replaced and the next has not yet.
    fn error_to_log(&mut self, result: Result<(), Error>) -> Option<&str> {
        let why = result.err().map(|error| error.to_string()).unwrap_or_default();
        if why != self.why {
            *self = Self { why, is_logged: false };
            return None;
        }
        if self.why.is_empty() || std::mem::replace(&mut self.is_logged, true) {
            return None;
        }
        Some(&self.why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_persistent_error_is_logged_once() {
        let mut last_error = LastError::default();
        let wrong = |text: &str| Err(Error::Invalid(text.to_owned()));
        let mut logged = |result| last_error.error_to_log(result).map(str::to_owned);
        assert_eq!(logged(wrong("half a pair")), None, "the other half may be on its way");
        assert_eq!(logged(Ok(())), None);
        assert_eq!(logged(wrong("broken")), None);
        assert!(logged(wrong("broken")).is_some_and(|why| why.contains("broken")));
        assert_eq!(logged(wrong("broken")), None);
    }
}
