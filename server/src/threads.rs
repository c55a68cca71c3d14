//! Starts threads that each have their own runtime.
//!
//! Each shard worker has such a thread, which also serves a share of the connections. A call to a volatile actor stays
//! on one thread if that thread serves the actor, the caller's connection and the host's connection. A call to a
//! durable actor also passes through the commit writer and the store's threads.

use std::{future::Future, thread::JoinHandle};

use tokio::runtime::Builder;

/// Starts a named thread that runs `work` to completion on a current-thread runtime. Tasks that it spawns stay on the
/// thread.
///
/// # Errors
/// Fails if the thread or its runtime cannot be created.
pub(crate) fn spawn<F>(
    name: String,
    work: impl FnOnce() -> F + Send + 'static,
) -> std::io::Result<JoinHandle<()>>
where
    F: Future<Output = ()>,
{
    let runtime = Builder::new_current_thread().enable_all().build()?;
    std::thread::Builder::new().name(name).spawn(move || runtime.block_on(work()))
}
