//! `callboard quotas set SYSTEM --calls-per-second N`.

use callboard_proto::control::v1::{Amounts, ListQuotasRequest, SetQuotaRequest};
use clap::Args;

use super::quota::Quota;
use crate::{args::Global, failure::Failure};

/// The arguments of `callboard quotas set`.
#[derive(Args)]
#[command(
    after_help = "Limits that you omit keep their values. `callboard quotas delete` removes all limits.\n\nExamples:\n  \
         callboard quotas set shop --calls-per-second 500 --concurrent-calls 100\n  callboard quotas set trial \
         --actors 1000 --stored-bytes 100MB --schedules 10 --streams 5"
)]
pub(crate) struct SetArgs {
    /// Name of the system
    #[arg(value_name = "SYSTEM")]
    system_name: String,

    #[command(flatten)]
    limits: Limits,
}

#[derive(Args)]
#[group(required = true, multiple = true)]
struct Limits {
    /// Maximum number of calls per second
    #[arg(long, value_name = "N")]
    calls_per_second: Option<u64>,

    /// Maximum number of running or queued calls
    #[arg(long, value_name = "N")]
    concurrent_calls: Option<u64>,

    /// Maximum number of actors with stored state
    #[arg(long, value_name = "N")]
    actors: Option<u64>,

    /// Maximum total size of stored states and logs, for example 500MB or 2GiB
    #[arg(long, value_parser = size, value_name = "SIZE")]
    stored_bytes: Option<u64>,

    /// Maximum number of schedules, including delayed calls
    #[arg(long, value_name = "N")]
    schedules: Option<u64>,

    /// Maximum number of open call streams and subscriptions
    #[arg(long, value_name = "N")]
    streams: Option<u64>,
}

fn size(text: &str) -> Result<u64, String> {
    callboard_server::config::size(text)
        .ok_or_else(|| "expected a size such as 500MB or 2GiB".to_owned())
}

impl Limits {
    /// Merges the flags into the system's current limits, `there`. A limit without a flag keeps its current value.
    fn over(self, there: Amounts) -> Amounts {
        Amounts {
            calls_per_second: self.calls_per_second.or(there.calls_per_second),
            concurrent_calls: self.concurrent_calls.or(there.concurrent_calls),
            actors: self.actors.or(there.actors),
            stored_bytes: self.stored_bytes.or(there.stored_bytes),
            schedules: self.schedules.or(there.schedules),
            streams: self.streams.or(there.streams),
        }
    }
}

// === impl SetArgs ===

impl SetArgs {
    /// Sets the quota and prints it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let response =
            connection.call(connection.quotas().list_quotas(ListQuotasRequest {})).await?;
        let current = response.quotas.into_iter().find(|quota| quota.system == self.system_name);
        let current = current.and_then(|quota| quota.limits).unwrap_or_default();
        let limits = Some(self.limits.over(current));
        let request = SetQuotaRequest { system: self.system_name.clone(), limits };
        let answer = connection.call(connection.quotas().set_quota(request)).await?;
        if !answer.system_exists {
            global.reporter().note(&format!(
                "system {} has no registered types yet; the quota applies once a type is registered",
                self.system_name
            ));
        }
        Ok(global.printer().one(&Quota::from(answer.quota.unwrap_or_default()))?)
    }
}
