//! Changes to API keys and access rules.

use callboard_types::{CallError, Millis};

use super::Handle;
use crate::machine::{
    Command,
    command::{AccessChange, ChangeAccess},
};

impl Handle {
    /// Atomically applies changes to API keys and rules. On return, this node's view contains them.
    ///
    /// # Errors
    /// Fails if any of the changes is rejected. Fails with
    /// [`StoreUnavailable`](callboard_types::ErrorKind::StoreUnavailable) if the command was not committed in time, or
    /// if an older member does not support access control.
    pub async fn change_access(&self, changes: Vec<AccessChange>) -> Result<(), CallError> {
        let command = Command::ChangeAccess(ChangeAccess { changes });
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await.map(drop)
    }

    /// Waits until this node's view has every API key, access rule and quota that the leader knows.
    ///
    /// # Errors
    /// As [`change_access`](Self::change_access).
    pub(crate) async fn catch_up_on_access(&self) -> Result<(), CallError> {
        // An empty change makes the leader reply immediately with its current version.
        self.change_access(Vec::new()).await
    }

    /// Returns the cluster time.
    ///
    /// # Errors
    /// [`StoreUnavailable`](callboard_types::ErrorKind::StoreUnavailable) if this node has not received the time yet.
    pub(crate) fn now(&self) -> Result<Millis, CallError> {
        self.proposer.now()
    }
}
