//! `callboard schedule list`.

use callboard_proto::control::v1::ListSchedulesRequest;
use clap::Args;

use super::display::Schedule;
use crate::{args::Global, failure::Failure};

/// The server's maximum page size.
const PAGE_SIZE_MAX: u32 = 1_000;

/// The arguments of `callboard schedule list`.
#[derive(Args)]
pub(crate) struct ListArgs {
    /// List only schedules whose name starts with this prefix
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT")]
    prefix: String,

    /// Maximum number of schedules to list. 0 means no limit
    #[arg(long, default_value_t = 100, value_name = "N")]
    limit: usize,
}

// === impl ListArgs ===

impl ListArgs {
    /// Lists schedules, page by page, until the limit.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let limit = if self.limit == 0 { usize::MAX } else { self.limit };
        let mut schedules = Vec::new();
        let mut page_token = String::new();
        loop {
            let room = limit - schedules.len();
            let request = ListSchedulesRequest {
                system: global.system.clone(),
                name_prefix: self.prefix.clone(),
                page_size: u32::try_from(room).unwrap_or(PAGE_SIZE_MAX).min(PAGE_SIZE_MAX),
                page_token,
            };
            let page = connection.call(connection.schedules().list_schedules(request)).await?;
            schedules.extend(page.schedules.into_iter().map(Schedule::from));
            page_token = page.next_page_token;
            if page_token.is_empty() || schedules.len() >= limit {
                break;
            }
        }
        let truncated = !page_token.is_empty();
        if truncated {
            global.reporter().note(&format!(
                "showing only the first {limit}; narrow the list with --prefix or raise --limit"
            ));
        }
        if schedules.is_empty() {
            connection.check_system(&global.system).await?;
            global.reporter().note(&match self.prefix.as_str() {
                "" => format!("no schedules in system {}", global.system),
                prefix => format!("no schedules whose name begins with \"{prefix}\""),
            });
        }
        Ok(global.printer().list(&schedules, truncated)?)
    }
}
