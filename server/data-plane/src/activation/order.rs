//! Tracks recently completed calls, for calls that must run after an earlier call from the same client.
//!
//! It is safe to forget a completed call A. A call B that must run after A is then rejected, and the client sends B
//! again after it has received A's reply.

use std::collections::VecDeque;

/// The maximum number of tracked calls. A call only needs to be tracked until its reply has reached the client.
const TRACKED_MAX: usize = 128;

/// The request id hashes of the most recent calls that need no retry.
#[derive(Debug, Default)]
pub struct CompletedCalls {
    newest: u64,
    /// Older hashes. Allocated only for an actor whose clients pipeline their calls.
    #[expect(clippy::box_collection, reason = "keeps idle actors small")]
    older: Option<Box<VecDeque<u64>>>,
}

impl CompletedCalls {
    /// Records a completed call.
    pub fn add(&mut self, id_hash: u64) {
        let before = std::mem::replace(&mut self.newest, id_hash);
        if let Some(older) = &mut self.older {
            older.truncate(TRACKED_MAX - 1);
            older.push_front(before);
        }
    }

    /// Returns true if the call is tracked. Only the newest call is tracked until this method is first called.
    pub fn contains(&mut self, id_hash: u64) -> bool {
        let older = self.older.get_or_insert_default();
        self.newest == id_hash || older.contains(&id_hash)
    }
}
