//! Follows the age of a node's backup in its health report.

use std::time::Duration;

use callboard_proto::control::v1::{GetHealthRequest, node_service_client::NodeServiceClient};
use tokio::time::sleep;
use tonic::transport::Channel;

use crate::{driver::deployment::Deployment, error::Error, wire};

/// The interval between health reports, and so the precision of the highest age.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The age at which a backup counts as stuck. It allows for the first upload of a large store.
const STUCK_AGE: Duration = Duration::from_secs(300);

/// Records the highest age of a backup. A node without a backup has the age 0, and bears the same cost of polling.
pub(super) struct Monitor {
    client: NodeServiceClient<Channel>,
    pub(super) highest_age: Duration,
}

impl Monitor {
    pub(super) async fn connect(node: &Deployment) -> Result<Self, Error> {
        let client = NodeServiceClient::new(wire::connect(&node.cluster.address(0)).await?);
        Ok(Self { client, highest_age: Duration::ZERO })
    }

    /// Polls until the backup fails.
    pub(super) async fn until_failure(&mut self) -> Error {
        loop {
            if let Err(error) = self.age().await {
                return error;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Polls until the backup holds every change.
    pub(super) async fn until_current(&mut self) -> Result<(), Error> {
        while !self.age().await?.is_zero() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn age(&mut self) -> Result<Duration, Error> {
        let response = self.client.get_health(GetHealthRequest::default()).await?.into_inner();
        let health = response.health.unwrap_or_default();
        if let Some(problem) = health.problems.iter().find(|it| it.reason == "BACKUP_FAILING") {
            return Err(Error::failed(&problem.text));
        }
        let age = Duration::from_millis(health.backup.unwrap_or_default().age_ms);
        if age > STUCK_AGE {
            return Err(Error::failed(format!(
                "the backup lacks the changes of the last {age:.0?}"
            )));
        }
        self.highest_age = self.highest_age.max(age);
        Ok(age)
    }
}
