//! Gives each open store its own thread and runtime, so that no SQL runs on the threads that serve calls.

use std::{future::Future, thread};

use callboard_statestore::Error;
use tokio::{runtime, sync::oneshot};

use crate::SqlStore;

/// Starts a thread that runs `run` for the store's whole lifetime, and waits until `run` reports that the database is
/// open.
///
/// # Errors
/// Returns the error that `run` reports, or [`Error::Refused`] if the thread or runtime cannot be created.
pub(crate) async fn start<Run: Future<Output = ()>>(
    run: impl FnOnce(oneshot::Sender<Result<SqlStore, Error>>) -> Run + Send + 'static,
) -> Result<SqlStore, Error> {
    let (opened, open) = oneshot::channel();
    let spawned = thread::Builder::new().name("store".into()).spawn(move || {
        let runtime = runtime::Builder::new_current_thread().enable_all().build();
        match runtime {
            Ok(runtime) => runtime.block_on(run(opened)),
            Err(error) => {
                let refused = Error::Refused(format!("the store's runtime did not start: {error}"));
                let _gone = opened.send(Err(refused));
            }
        }
    });
    spawned
        .map_err(|error| Error::Refused(format!("the store's thread did not start: {error}")))?;
    open.await.unwrap_or_else(|_| {
        Err(Error::Fatal("the store's thread ended before the database was open".into()))
    })
}
