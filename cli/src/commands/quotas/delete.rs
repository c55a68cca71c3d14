//! `callboard quotas delete SYSTEM`.

use callboard_proto::control::v1::DeleteQuotaRequest;
use clap::Args;

use crate::{args::Global, failure::Failure, output::Confirmation};

/// The arguments of `callboard quotas delete`.
#[derive(Args)]
pub(crate) struct DeleteArgs {
    /// Name of the system
    #[arg(value_name = "SYSTEM")]
    system_name: String,
}

// === impl DeleteArgs ===

impl DeleteArgs {
    /// Deletes the quota.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = DeleteQuotaRequest { system: self.system_name.clone() };
        connection.call(connection.quotas().delete_quota(request)).await?;
        global.reporter().note(&format!("deleted the quota of system {}", self.system_name));
        global.confirm(&Confirmation::new("deleted", "quota", &self.system_name))
    }
}
