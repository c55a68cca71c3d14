//! `callboard health`: checks a node's health, for example as a container health check.

use clap::Args;
use serde::Serialize;
use tonic_health::pb::{HealthCheckRequest, health_check_response::ServingStatus};

use crate::{
    args::Global,
    failure::{Exit, Failure, Retry},
    output::Printable,
};

/// The arguments of `callboard health`.
#[derive(Args)]
pub(crate) struct HealthArgs {
    /// Name of the service to check with the gRPC health protocol: "liveness", "readiness", or a gRPC service name.
    /// Default: the whole node
    #[arg(long, default_value = "", hide_default_value = true, value_name = "NAME")]
    service: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Health {
    service: String,
    status: &'static str,
    server: String,
}

impl Printable for Health {
    const KIND: &'static str = "Health";
    const COLUMNS: &'static [&'static str] = &["SERVICE", "STATUS", "SERVER"];

    fn cells(&self) -> Vec<String> {
        let service = if self.service.is_empty() { "node" } else { &self.service };
        vec![service.into(), self.status.into(), self.server.clone()]
    }

    fn name(&self) -> String {
        self.status.into()
    }
}

// === impl HealthArgs ===

impl HealthArgs {
    /// Prints the status. Fails with exit code 4 unless it is SERVING.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let connection = global.connect().await?;
        let request = HealthCheckRequest { service: self.service.clone() };
        let answer = connection.call(connection.health().check(request)).await?;
        let status = answer.status();
        global.printer().one(&Health {
            service: self.service,
            status: status.as_str_name(),
            server: connection.address().to_owned(),
        })?;
        if status == ServingStatus::Serving {
            return Ok(());
        }
        let message = format!("{} is {}", connection.address(), status.as_str_name());
        Err(Failure::new(Exit::Unavailable, "NOT_SERVING", message).retry(Retry::Safe).advice(
            "the node is starting, draining, or cannot reach its database or cluster; check the node's log, and \
             /readyz on its admin port",
        ))
    }
}
