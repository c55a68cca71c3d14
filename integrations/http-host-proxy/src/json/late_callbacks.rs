//! The callbacks of an execution that stay valid after its turn: `attempt` and `missed`.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use callboard::raw::PastExecution;
use parking_lot::Mutex;
use serde::Deserialize;

use super::attempts::Attempts;

/// How many suspended executions can still report a missed operation.
const SUSPENDED_MAX: usize = 16_384;
/// The node's limit on the name of an operation.
const NAME_BYTES_MAX: usize = 256;

/// The body of a POST to `CALLBACK_URL/missed`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct MissedOperation {
    /// The operation that the function has begun after its suspension.
    name: String,
}

/// Executions, by the token of their turn.
#[derive(Default)]
pub(super) struct LateCallbacks {
    attempts: Mutex<HashMap<u128, Arc<Attempts>>>,
    /// The oldest is first. A search is rare, so there is no index.
    suspended: Mutex<VecDeque<(u128, PastExecution)>>,
}

impl LateCallbacks {
    pub(super) fn open(&self, token: u128, attempts: Arc<Attempts>) {
        self.attempts.lock().insert(token, attempts);
    }

    /// Records the end of a turn. Its attempts are kept until their bodies have ended.
    pub(super) fn close(self: &Arc<Self>, token: u128, suspended: Option<PastExecution>) {
        if let Some(execution) = suspended {
            let mut all = self.suspended.lock();
            if all.len() == SUSPENDED_MAX {
                all.pop_front();
            }
            all.push_back((token, execution));
        }
        let Some(attempts) = self.attempts.lock().get(&token).cloned() else { return };
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return };
        let callbacks = Arc::clone(self);
        runtime.spawn(async move {
            attempts.all_ended().await;
            callbacks.attempts.lock().remove(&token);
        });
    }

    pub(super) fn attempts(&self, token: u128) -> Option<Arc<Attempts>> {
        self.attempts.lock().get(&token).cloned()
    }

    /// Returns a suspended execution, once.
    pub(super) fn take_suspended(&self, token: u128) -> Option<PastExecution> {
        let mut all = self.suspended.lock();
        let at = all.iter().rposition(|(known, _)| *known == token)?;
        all.remove(at).map(|(_, execution)| execution)
    }
}

impl MissedOperation {
    pub(super) fn report(mut self, execution: PastExecution) {
        self.name.truncate(self.name.floor_char_boundary(NAME_BYTES_MAX));
        tokio::spawn(execution.report_missed(self.name));
    }
}
