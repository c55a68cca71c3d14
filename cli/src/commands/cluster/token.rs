//! `callboard cluster token`.

use std::time::Duration;

use callboard_proto::control::v1::CreateJoinTokenRequest;
use clap::Args;
use serde::Serialize;

use crate::{
    args::Global,
    failure::Failure,
    output::{self, Printable},
};

/// The arguments of `callboard cluster token`.
#[derive(Args)]
#[command(after_help = "Example:\n  \
    TOKEN=$(callboard cluster token --for 10m -o name)\n  \
    callboard serve --join 10.0.0.1:7072 --join-token \"$TOKEN\" --config callboard.toml")]
pub(crate) struct TokenArgs {
    /// How long the token is valid. The maximum is 7d (seven days)
    #[arg(long = "for", default_value = "1h", value_name = "TIME", value_parser = crate::duration::parse)]
    lasts: Duration,
}

/// A join token in its output form.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct JoinToken {
    token: String,
    expires_at_ms: i64,
}

impl Printable for JoinToken {
    const KIND: &'static str = "JoinToken";
    const COLUMNS: &'static [&'static str] = &["TOKEN", "EXPIRES"];

    fn cells(&self) -> Vec<String> {
        vec![self.name(), output::time(self.expires_at_ms)]
    }

    fn name(&self) -> String {
        self.token.clone()
    }
}

// === impl TokenArgs ===

impl TokenArgs {
    /// Creates the token and prints it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let lasts_ms = u64::try_from(self.lasts.as_millis()).unwrap_or(u64::MAX);
        let request = CreateJoinTokenRequest { lasts_ms };
        let connection = global.connect().await?;
        let response = connection.call(connection.node().create_join_token(request)).await?;
        global.reporter().note(
            "keep this token secret: until it expires, it can be exchanged for the cluster secret",
        );
        Ok(global
            .printer()
            .one(&JoinToken { token: response.token, expires_at_ms: response.expires_at_ms })?)
    }
}
