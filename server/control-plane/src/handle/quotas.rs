//! Changes to quotas.

use callboard_types::{Amounts, CallError};

use super::Handle;
use crate::machine::{Command, command::ChangeQuota};

impl Handle {
    /// Sets or removes the quota of a system. On return, this node's view contains the change.
    ///
    /// # Errors
    /// Fails if the name is invalid or there are too many quotas. Fails with
    /// [`StoreUnavailable`](callboard_types::ErrorKind::StoreUnavailable) if the command was not committed in time or
    /// an older member does not support quotas.
    pub async fn change_quota(
        &self,
        system: &str,
        limits: Option<Amounts>,
    ) -> Result<(), CallError> {
        let command = Command::ChangeQuota(ChangeQuota { system: system.to_owned(), limits });
        self.proposer.check_admitted(&command)?;
        self.proposer.propose(&command).await.map(drop)
    }
}
