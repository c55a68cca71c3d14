//! Reads a page of an actor's log from the log table, or from the actor's row if the log is inline.

use callboard_statestore::{Error, LogEntry, LogRead, StateStore};
use callboard_types::{ActorId, TypeDefinition};

use crate::activation::machine::Extension;

/// The stored logs of one type.
#[derive(Clone, Copy)]
pub(crate) struct Logs<'a> {
    store: &'a dyn StateStore,
    may_be_inline: bool,
}

impl<'a> Logs<'a> {
    pub(crate) fn new(store: &'a dyn StateStore, definition: &TypeDefinition) -> Self {
        Self { store, may_be_inline: definition.is_workflow() }
    }

    pub(super) fn of_workflow(store: &'a dyn StateStore) -> Self {
        Self { store, may_be_inline: true }
    }

    /// Has the same result as [`StateStore::read_log`].
    pub(crate) async fn read(
        self,
        id: &ActorId,
        read: LogRead,
    ) -> Result<(Vec<LogEntry>, bool), Error> {
        // Entries only move from the row to the table, so this order cannot miss any.
        if self.may_be_inline
            && let Some(Some(record)) = self.store.load(std::slice::from_ref(id)).await?.pop()
        {
            let log = Extension::log_of(&record).map_err(Error::Rejected)?;
            if !log.inline().is_empty() {
                return Ok(page(log.inline(), read));
            }
        }
        self.store.read_log(id, read).await
    }
}

fn page(log: &[LogEntry], read: LogRead) -> (Vec<LogEntry>, bool) {
    let mut entries = Vec::from_iter(log.iter().filter(|entry| read.matches(entry)).cloned());
    if read.newest_first {
        entries.reverse();
    }
    let has_more = entries.len() > read.limit;
    entries.truncate(read.limit);
    (entries, has_more)
}
