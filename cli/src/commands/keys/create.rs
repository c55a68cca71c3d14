//! `callboard keys create NAME --role ROLE`.

use std::time::Duration;

use callboard_proto::control::v1::CreateApiKeyRequest;
use clap::Args;
use serde::Serialize;

use crate::{
    args::Global,
    commands::access::{
        rule::{Role, ScopeArgs},
        scope::Scope,
    },
    failure::Failure,
    output::{self, Printable},
};

/// The arguments of `callboard keys create`.
#[derive(Args)]
#[command(after_help = "Examples:\n  \
    callboard keys create web --role caller --on Bank\n  \
    callboard keys create ops --role admin --everywhere --expires 90d\n  \
    export CALLBOARD_TOKEN=$(callboard keys create web --role caller -o name)")]
pub(crate) struct CreateArgs {
    /// Name of the API key. Access rules refer to the key as key:NAME
    #[arg(value_name = "NAME")]
    name: String,

    /// Role to grant to the API key, repeatable
    #[arg(long = "role", value_enum, required = true, value_name = "ROLE")]
    roles: Vec<Role>,

    /// Actors or channels that the roles apply to: TYPE, TYPE/KEY or #CHANNEL. Default: the whole system
    #[arg(long, value_name = "TYPE/KEY")]
    on: Option<Scope>,

    #[command(flatten)]
    more: ScopeArgs,

    /// How long the API key is valid, for example 12h or 90d. Default: no expiry
    #[arg(long, value_parser = crate::duration::parse, value_name = "TIME")]
    expires: Option<Duration>,
}

/// A new API key with its secret, which cannot be retrieved later.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct NewKey {
    name: String,
    secret: String,
    created_at_ms: i64,
    expires_at_ms: i64,
}

impl Printable for NewKey {
    const KIND: &'static str = "NewApiKey";
    const COLUMNS: &'static [&'static str] = &["NAME", "SECRET", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        vec![self.name.clone(), self.secret.clone(), output::time(self.expires_at_ms)]
    }

    /// Returns the secret, because that is the value that other commands need.
    fn name(&self) -> String {
        self.secret.clone()
    }
}

// === impl CreateArgs ===

impl CreateArgs {
    /// Creates the API key and prints it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let lasts_ms = match self.expires.map(|lasts| lasts.as_millis()) {
            None => 0,
            // In the protocol, 0 would mean that the key never expires.
            Some(0) => {
                return Err(Failure::usage(
                    "--expires 0 would create a key that has already expired",
                ));
            }
            Some(lasts) => u64::try_from(lasts).unwrap_or(u64::MAX),
        };
        let rules =
            self.roles.iter().map(|role| self.more.rule(global, *role, self.on.as_ref())).collect();
        let request = CreateApiKeyRequest { name: self.name, lasts_ms, rules };
        let connection = global.connect().await?;
        let response = connection.call(connection.access().create_api_key(request)).await?;
        let key = response.key.unwrap_or_default();
        global.reporter().note(&format!(
            "the secret of key:{} is shown only once; the cluster stores only its hash",
            key.name
        ));
        Ok(global.printer().one(&NewKey {
            name: key.name,
            secret: response.secret,
            created_at_ms: key.created_at_ms,
            expires_at_ms: key.expires_at_ms,
        })?)
    }
}
