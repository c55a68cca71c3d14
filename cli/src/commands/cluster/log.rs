//! `callboard cluster log [FILTER]`.

use std::time::Duration;

use callboard_proto::control::v1::{GetLogFilterRequest, SetLogFilterRequest};
use clap::Args;
use serde::Serialize;

use crate::{args::Global, failure::Failure, output::Printable};

/// A node's log filter.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct LogFilter {
    filter: String,
}

impl Printable for LogFilter {
    const KIND: &'static str = "LogFilter";
    const COLUMNS: &'static [&'static str] = &["FILTER"];

    fn cells(&self) -> Vec<String> {
        vec![self.filter.clone()]
    }

    fn name(&self) -> String {
        self.filter.clone()
    }
}

/// The arguments of `callboard cluster log`.
#[derive(Args)]
pub(crate) struct LogArgs {
    /// New filter, in the format of the `log.filter` setting, for example `debug` or `info,callboard_data_plane=debug`.
    /// Omit the argument to show the current filter
    #[arg(value_name = "FILTER", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    filter: Option<String>,
    /// Return to the node's configured filter (`log.filter`)
    #[arg(long, conflicts_with = "filter")]
    reset: bool,
    /// How long to use the new filter, for example 10m. The node then returns to its configured filter (`log.filter`)
    #[arg(long = "for", value_name = "TIME", value_parser = crate::duration::parse, requires = "filter")]
    lasts: Option<Duration>,
}

// === impl LogArgs ===

impl LogArgs {
    /// Shows or changes the log filter of the connected node.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let mut node = connection.node();
        let filter = if self.filter.is_some() || self.reset {
            let lasts_ms = self.lasts.unwrap_or_default().as_millis();
            let request = SetLogFilterRequest {
                filter: self.filter.unwrap_or_default(),
                lasts_ms: u64::try_from(lasts_ms).unwrap_or(u64::MAX),
            };
            connection.call(node.set_log_filter(request)).await?.filter
        } else {
            connection.call(node.get_log_filter(GetLogFilterRequest {})).await?.filter
        };
        Ok(global.printer().one(&LogFilter { filter })?)
    }
}
