//! Reloads files, such as certificates and secrets, while the node runs.

use std::time::Duration;

use tokio::{
    signal::unix::{SignalKind, signal},
    time::MissedTickBehavior,
};

use crate::config::Error;

/// The interval between checks for changed files. SIGHUP also triggers a check.
const LOOK_EVERY: Duration = Duration::from_secs(5);

/// A value that is built from files and can be reloaded.
pub(super) trait Files: Send + 'static {
    /// The name of the value in log messages.
    const WHAT: &'static str;

    /// Reloads the value if its files have changed.
    ///
    /// # Errors
    /// Fails if the files are unusable. The previous value stays in use.
    fn look(&mut self) -> Result<(), Error>;
}

/// The most recent reload error, and whether it has been logged.
#[derive(Debug, Default)]
struct Trouble {
    why: String,
    is_told: bool,
}

/// Reloads the files periodically for as long as the node runs.
pub(super) async fn follow<F: Files>(mut files: F) {
    let mut every = tokio::time::interval(LOOK_EVERY);
    every.set_missed_tick_behavior(MissedTickBehavior::Delay);
    // Operators may send SIGHUP after changing files. Without a handler, the signal would terminate the node.
    let mut asked = signal(SignalKind::hangup()).ok();
    let mut trouble = Trouble::default();
    loop {
        tokio::select! {
            _ = every.tick() => {}
            Some(()) = async { asked.as_mut()?.recv().await } => {}
        }
        // Use a blocking task, because the disk may hang.
        let looked = tokio::task::spawn_blocking(move || {
            let looked = files.look();
            (files, looked)
        });
        match looked.await {
            Ok((back, looked)) => {
                files = back;
                if let Some(why) = trouble.is_news(looked) {
                    tracing::error!("failed to reload {}; keeping the old one: {why}", F::WHAT);
                }
            }
            Err(error) => {
                return tracing::error!(%error, "stopped reloading {}", F::WHAT);
            }
        }
    }
}

// === impl Trouble ===

impl Trouble {
    /// Returns an error to log, once, when it occurs twice in a row. Files are written one at a time, so a single
    /// failure may be transient.
    fn is_news(&mut self, looked: Result<(), Error>) -> Option<&str> {
        let why = looked.err().map(|error| error.to_string()).unwrap_or_default();
        if why != self.why {
            *self = Self { why, is_told: false };
            return None;
        }
        if self.why.is_empty() || std::mem::replace(&mut self.is_told, true) {
            return None;
        }
        Some(&self.why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_hears_once_of_what_stays_wrong() {
        let mut trouble = Trouble::default();
        let wrong = |text: &str| Err(Error::Invalid(text.to_owned()));
        let mut told = |looked| trouble.is_news(looked).map(str::to_owned);
        assert_eq!(told(wrong("half a pair")), None, "the other half may be on its way");
        assert_eq!(told(Ok(())), None);
        assert_eq!(told(wrong("broken")), None);
        assert!(told(wrong("broken")).is_some_and(|why| why.contains("broken")));
        assert_eq!(told(wrong("broken")), None);
    }
}
