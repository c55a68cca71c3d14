//! `callboard keys revoke NAME`.

use callboard_proto::control::v1::RevokeApiKeyRequest;
use clap::Args;

use crate::{
    args::Global,
    commands::access::review::{self, Change},
    failure::Failure,
    output::Confirmation,
};

/// The arguments of `callboard keys revoke`.
#[derive(Args)]
pub(crate) struct RevokeArgs {
    /// Name of the API key
    #[arg(value_name = "NAME")]
    name: String,
}

// === impl RevokeArgs ===

impl RevokeArgs {
    /// Revokes the key.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let warning = review::warning(&connection, Change::RevokeKey(&self.name)).await;
        let request = RevokeApiKeyRequest { name: self.name.clone() };
        connection.call(connection.access().revoke_api_key(request)).await?;
        global.reporter().note(&format!("revoked the key {}", self.name));
        if let Some(warning) = warning {
            global.reporter().warn(&warning);
        }
        global.confirm(&Confirmation::new("revoked", "key", &self.name))
    }
}
