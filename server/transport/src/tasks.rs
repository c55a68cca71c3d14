//! Named background tasks, each with a policy for failure and for shutdown.
//!
//! The code that runs a node owns a [`Tasks`], which provides one shutdown token. [`Tasks::shutdown`] stops the tasks
//! that it started, and [`Tasks::failed`] reports that an essential task has failed.

use std::{any::Any, fmt, future::Future, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::FutureExt;
use tokio::sync::watch;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::metrics::TASKS_FAILED;

/// The policy for a task's error or panic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnError {
    /// Log the failure and keep serving.
    Log,
    /// Stop the node, because the task is essential.
    StopNode,
}

/// The policy for a task when the node shuts down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnShutdown {
    /// Wait for the task, which must watch the shutdown token.
    Wait,
    /// Cancel the task immediately.
    Abort,
}

/// The failure of an essential task.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{task} failed: {reason}")]
pub struct Failure {
    /// The task that failed.
    pub task: &'static str,
    /// The task's error or panic message.
    pub reason: String,
}

/// Starts and stops background tasks. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Tasks(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    shutdown: CancellationToken,
    tracker: TaskTracker,
    failure: watch::Sender<Option<Failure>>,
}

impl Default for Tasks {
    fn default() -> Self {
        Self::new()
    }
}

// === impl Tasks ===

impl Tasks {
    /// Creates an empty set of tasks.
    #[must_use]
    pub fn new() -> Self {
        Self(Arc::new(Shared {
            shutdown: CancellationToken::new(),
            tracker: TaskTracker::new(),
            failure: watch::Sender::new(None),
        }))
    }

    /// Returns the token that is cancelled when shutdown begins. Tasks with [`OnShutdown::Wait`] must exit soon after.
    #[must_use]
    pub fn token(&self) -> CancellationToken {
        self.0.shutdown.clone()
    }

    /// Starts a task on the current runtime.
    #[allow(clippy::disallowed_methods, reason = "this is the one place that spawns tasks")]
    pub fn spawn<F, E>(
        &self,
        name: &'static str,
        on_error: OnError,
        on_shutdown: OnShutdown,
        task: F,
    ) where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: fmt::Display + Send + 'static,
    {
        let shared = Arc::clone(&self.0);
        let supervised = async move {
            let guarded = AssertUnwindSafe(task).catch_unwind();
            let ended = match on_shutdown {
                OnShutdown::Wait => guarded.await,
                OnShutdown::Abort => {
                    let Some(ended) = shared.shutdown.run_until_cancelled(guarded).await else {
                        return;
                    };
                    ended
                }
            };
            let reason = match ended {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error.to_string(),
                Err(panic) => format!("it panicked: {}", panic_text(panic.as_ref())),
            };
            shared.record(name, on_error, reason);
        };
        tokio::spawn(self.0.tracker.track_future(supervised));
    }

    /// Completes when a task with [`OnError::StopNode`] fails. Never completes otherwise.
    pub async fn failed(&self) -> Failure {
        let mut failure = self.0.failure.subscribe();
        let guard = failure.wait_for(Option::is_some).await.expect("the sender lives in self");
        guard.clone().expect("waited for it")
    }

    /// Cancels the token and waits for the tasks. Returns false if some are still running after `timeout`; those keep
    /// running.
    pub async fn shutdown(&self, timeout: Duration) -> bool {
        self.0.shutdown.cancel();
        self.0.tracker.close();
        tokio::time::timeout(timeout, self.0.tracker.wait()).await.is_ok()
    }
}

// === impl Shared ===

impl Shared {
    fn record(&self, task: &'static str, on_error: OnError, reason: String) {
        ::metrics::counter!(TASKS_FAILED, "task" => task).increment(1);
        match on_error {
            OnError::Log => tracing::error!(task, reason, "a background task failed"),
            OnError::StopNode => {
                tracing::error!(task, reason, "an essential task failed; stopping the node");
                self.failure.send_if_modified(|first| {
                    let is_first = first.is_none();
                    first.get_or_insert(Failure { task, reason });
                    is_first
                });
            }
        }
    }
}

fn panic_text(panic: &(dyn Any + Send)) -> &str {
    panic
        .downcast_ref::<&str>()
        .copied()
        .or_else(|| panic.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("without a message")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_failure_of_an_essential_task_is_reported() {
        let tasks = Tasks::new();
        tasks.spawn("harmless", OnError::Log, OnShutdown::Abort, async { Err("a hiccup") });
        tasks.spawn("vital", OnError::StopNode, OnShutdown::Abort, async {
            if true {
                panic!("disk gone");
            }
            Ok::<_, String>(())
        });
        let failure = tasks.failed().await;
        assert_eq!(failure.task, "vital");
        assert!(failure.reason.contains("disk gone"), "{failure}");
    }

    #[tokio::test]
    async fn shutdown_waits_for_some_tasks_and_drops_others() {
        let tasks = Tasks::new();
        let (flushed, mut seen) = watch::channel(false);
        let token = tasks.token();
        tasks.spawn("flush", OnError::Log, OnShutdown::Wait, async move {
            token.cancelled().await;
            flushed.send_replace(true);
            Ok::<_, String>(())
        });
        tasks.spawn("endless", OnError::Log, OnShutdown::Abort, async {
            std::future::pending::<Result<(), String>>().await
        });
        assert!(tasks.shutdown(Duration::from_secs(5)).await, "both tasks ended");
        assert!(*seen.borrow_and_update(), "the first one did its work");
    }
}
