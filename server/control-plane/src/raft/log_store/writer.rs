//! The thread that writes the log.

use std::{io, sync::Arc};

use openraft::storage::IOFlushed;
use redb::{Durability, WriteTransaction};
use tokio::sync::{mpsc, oneshot};

use super::{COMMITTED, LOG, META, PURGED, Shared, VOTE, Write};
use crate::{
    metrics,
    raft::{codec, types::TypeConfig},
};

/// The maximum number of writes in one transaction. A larger batch would only delay the acknowledgement of the first
/// write.
const WRITES_MAX: usize = 256;

/// The recipient of a write's result.
enum Waiter {
    Callback(IOFlushed<TypeConfig>),
    Done(oneshot::Sender<io::Result<()>>),
}

/// Writes until the queue closes or the disk fails.
pub(super) fn run(shared: &Arc<Shared>, mut writes: mpsc::Receiver<Write>) {
    let mut batch = Vec::with_capacity(WRITES_MAX);
    while writes.blocking_recv_many(&mut batch, WRITES_MAX) > 0 {
        let mut waiting = Vec::with_capacity(batch.len());
        let mut flushed = Vec::new();
        let written = write(shared, batch.drain(..), &mut waiting, &mut flushed);
        if written.is_ok() {
            let mut memory = shared.memory.lock();
            for index in flushed {
                memory.tail.remove(&index);
            }
        }
        for waiting in waiting {
            waiting.notify(written.as_ref());
        }
        if let Err(error) = written {
            tracing::error!(%error, "failed to write the control plane's log; the node must stop");
            return;
        }
    }
}

/// Writes a batch in one transaction. Collects its waiters in `waiting`, and the appended log indexes in `flushed`.
fn write(
    shared: &Shared,
    batch: impl Iterator<Item = Write>,
    waiting: &mut Vec<Waiter>,
    flushed: &mut Vec<u64>,
) -> io::Result<()> {
    let started = callboard_types::Tick::now();
    let mut transaction = shared.database.begin_write().map_err(io::Error::other)?;
    let mut needs_sync = false;
    let mut first_error = None;
    for write in batch {
        // The committed index needs no sync. It only saves work after a restart, so losing its latest value is
        // harmless.
        if !matches!(write, Write::Committed { .. }) {
            needs_sync = true;
        }
        // Drain the rest of the batch after an error, so that every waiter is notified.
        if let Err(error) = put(&transaction, write, waiting, flushed) {
            first_error.get_or_insert(error);
        }
    }
    if let Some(error) = first_error {
        return Err(io::Error::other(error));
    }
    let durability = if needs_sync { Durability::Immediate } else { Durability::None };
    transaction.set_durability(durability).map_err(io::Error::other)?;
    transaction.commit().map_err(io::Error::other)?;
    if needs_sync {
        let micros = callboard_types::Tick::now().micros_since(started);
        metrics::log_committed(micros);
    }
    Ok(())
}

fn put(
    transaction: &WriteTransaction,
    write: Write,
    waiting: &mut Vec<Waiter>,
    flushed: &mut Vec<u64>,
) -> Result<(), redb::Error> {
    match write {
        Write::Append { entries, callback } => {
            waiting.push(Waiter::Callback(callback));
            let mut log = transaction.open_table(LOG)?;
            for (index, bytes) in entries {
                log.insert(index, &*bytes)?;
                flushed.push(index);
            }
        }
        Write::Vote { vote, done } => {
            waiting.push(Waiter::Done(done));
            transaction
                .open_table(META)?
                .insert(VOTE, codec::encode_checksummed(&vote).as_slice())?;
        }
        Write::Committed { committed, done } => {
            waiting.push(Waiter::Done(done));
            let bytes = codec::encode_checksummed(&committed);
            transaction.open_table(META)?.insert(COMMITTED, bytes.as_slice())?;
        }
        Write::Truncate { from, done } => {
            waiting.push(Waiter::Done(done));
            transaction.open_table(LOG)?.retain_in(from.., |_, _| false)?;
        }
        Write::Purge { upto, done } => {
            waiting.push(Waiter::Done(done));
            transaction
                .open_table(META)?
                .insert(PURGED, codec::encode_checksummed(&upto).as_slice())?;
            transaction.open_table(LOG)?.retain_in(..=upto.index, |_, _| false)?;
        }
    }
    Ok(())
}

impl Waiter {
    fn notify(self, written: Result<&(), &io::Error>) {
        let result =
            written.copied().map_err(|error| io::Error::new(error.kind(), error.to_string()));
        match self {
            Self::Callback(callback) => callback.io_completed(result),
            // The receiver may have been dropped. That does not affect the write.
            Self::Done(done) => drop(done.send(result)),
        }
    }
}
