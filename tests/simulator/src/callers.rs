//! External callers. Each retries its call until it gets a final result or its deadline passes.

use std::rc::Rc;

use callboard_types::Retry;

use crate::{
    history::{Actor, History, Operation, OperationResult},
    message::{CallResult, Request},
    rng::Rng,
    state,
};

/// The time after which a caller tries another gateway, in microseconds.
pub(crate) const TRY_TIMEOUT: u64 = 1_200_000;
/// The total time for which a caller retries, in microseconds.
const CALL_TIMEOUT: u64 = 9_000_000;

/// An operation in progress.
#[derive(Debug)]
pub(crate) struct PendingOperation {
    /// The request to send.
    pub(crate) request: Rc<Request>,
    /// The index of the caller.
    pub(crate) caller: usize,
    /// When the next attempt is due.
    pub(crate) due: u64,
}

/// All callers.
#[derive(Debug, Default)]
pub(crate) struct Callers {
    /// The operations in progress, by operation number.
    pub(crate) pending: std::collections::BTreeMap<u32, PendingOperation>,
}

/// The actors: (type id, shards of the type, key).
pub(crate) const ACTORS: [(u32, u32, u32); 7] =
    [(0, 3, 0), (0, 3, 1), (0, 3, 2), (0, 3, 3), (1, 1, 10), (2, 1, 20), (VOLATILE, 2, 30)];

/// The number of shards of each type, by type id.
pub(crate) const SHARDS: [u32; 4] = [3, 1, 1, 2];

/// The id of the volatile type. Its actors store nothing, so none of their replies is backed by a commit.
pub(crate) const VOLATILE: u32 = 3;

impl Callers {
    /// Starts an operation and returns its number.
    pub(crate) fn begin(
        &mut self,
        (now, wall): (u64, i64),
        caller: usize,
        (actor, reads): ((u32, u32, u32), bool),
        probe: bool,
        history: &mut History,
    ) -> u32 {
        let operation = u32::try_from(history.operations.len()).expect("few");
        let (type_id, shards, key) = actor;
        let name: Actor = (type_id, key);
        history.operations.push(Operation { actor: name, reads, probe, invoked: now, ended: None });
        let request = Rc::new(Request {
            operation,
            id: format!("request {operation}"),
            shard: (type_id, key % shards),
            key,
            reads,
            created_at: wall,
            deadline: now + CALL_TIMEOUT,
        });
        self.pending.insert(operation, PendingOperation { request, caller, due: now });
        operation
    }

    /// Handles a gateway's result for an operation. Returns the caller's index if the result is final.
    pub(crate) fn on_result(
        &mut self,
        now: u64,
        operation: u32,
        end: CallResult,
        rng: &mut Rng,
        history: &mut History,
    ) -> Option<usize> {
        let pending = self.pending.get_mut(&operation)?;
        let end = match end {
            CallResult::Replied(data) if pending.request.reads => {
                OperationResult::Read(state::decode(&data))
            }
            CallResult::Replied(data) => OperationResult::Added(state::decode(&data)[0] as usize),
            CallResult::Failed(kind) if kind.retry() == Retry::Never => OperationResult::Failed,
            CallResult::Failed(_) | CallResult::Redirected { .. } => {
                pending.due = pending.due.min(now + rng.between(50_000, 200_000));
                return None;
            }
        };
        let caller = pending.caller;
        self.pending.remove(&operation);
        history.operations[operation as usize].ended = Some((now, end));
        Some(caller)
    }

    /// Returns the requests whose next attempt is due. Also completes expired operations as unknown, and returns their
    /// callers.
    pub(crate) fn due(
        &mut self,
        now: u64,
        history: &mut History,
    ) -> (Vec<Rc<Request>>, Vec<usize>) {
        let mut again = Vec::new();
        let mut free = Vec::new();
        self.pending.retain(|operation, pending| {
            if now >= pending.request.deadline {
                history.operations[*operation as usize].ended =
                    Some((now, OperationResult::Unknown));
                free.push(pending.caller);
                return false;
            }
            if now >= pending.due {
                pending.due = now + TRY_TIMEOUT;
                again.push(Rc::clone(&pending.request));
            }
            true
        });
        (again, free)
    }
}
