//! Loads whose callers do not wait for their calls to run. Instead, the host counts the calls that it runs (its tally),
//! and the driver polls that count to find out when the load is complete.

use std::time::Duration;

use callboard_proto::{
    gateway::v1::{
        InvokeRequest, PublishRequest, gateway_service_client::GatewayServiceClient,
        invoke_response::Reply, publish_request::Message,
    },
    types::v1::ActorId,
};
use tokio::time::{sleep, timeout};

use crate::{
    driver::{Bench, Fixture, LoadResult},
    error::Error,
    host::{
        actors::{CHANNEL, TALLY, VOLATILE},
        tally::Tally,
    },
    payload, wire,
};

/// The interval between reads of the host's tally.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The maximum time to wait for the host's tally to increase.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long CPU time is still measured after the last call, to include the node's cleanup after deliveries.
const SETTLE: Duration = Duration::from_secs(1);

/// The result of a load, with the node's CPU cost until all resulting work was done.
pub(crate) struct CountedLoadResult {
    /// The load generator's result.
    pub(crate) measured: LoadResult,
    /// The node's CPU time per counted turn, in microseconds.
    pub(crate) us: f64,
}

impl Fixture {
    /// Returns the host's tally.
    pub(crate) async fn tally(&self) -> Result<Tally, Error> {
        let channel = wire::connect(self.node.address()).await?;
        let request = InvokeRequest {
            actor: Some(ActorId {
                system: String::new(),
                r#type: VOLATILE.into(),
                key: "tally".into(),
            }),
            action: TALLY.into(),
            ..Default::default()
        };
        match GatewayServiceClient::new(channel).invoke(request).await?.into_inner().reply {
            Some(Reply::Payload(reply)) => Ok(serde_json::from_slice(&reply.data)?),
            _ => Err(Error::failed("the host did not return a tally")),
        }
    }

    /// Waits until the host's tally reaches `count`.
    pub(crate) async fn until_counted(&self, count: u64) -> Result<Tally, Error> {
        let mut seen = self.tally().await?;
        loop {
            let still = seen.count;
            let moving = async {
                while seen.count == still && seen.count < count {
                    sleep(POLL_INTERVAL).await;
                    seen = self.tally().await?;
                }
                Ok::<(), Error>(())
            };
            if timeout(STALL_TIMEOUT, moving).await.is_err() {
                let text = format!(
                    "the host received {} of {count} calls, and no more are arriving",
                    seen.count
                );
                return Err(Error::failed(text));
            }
            if seen.count >= count {
                return Ok(seen);
            }
        }
    }

    /// Runs a load of `calls` calls, each of which increments the host's tally once.
    pub(crate) async fn counted_load(
        &self,
        bench: &Bench,
        line: &str,
        calls: u64,
    ) -> Result<CountedLoadResult, Error> {
        let line = format!(
            "--mode stream --calls {calls} --warmup 0 --seconds 600 --ready-seconds 0 {line}"
        );
        let counted = self.tally().await?.count;
        let before = self.node.cpu()?;
        let measured = self.load(bench, &line).await?;
        let us = self.cpu_us_per_call(counted, before, calls).await?;
        Ok(CountedLoadResult { measured, us })
    }

    /// Publishes `messages` messages in sequence, each of which increments the host's tally once per subscriber.
    pub(crate) async fn publish(&self, messages: u64, subscribers: u64) -> Result<f64, Error> {
        let channel = wire::connect(self.node.address()).await?;
        let mut client = GatewayServiceClient::new(channel);
        let counted = self.tally().await?.count;
        let before = self.node.cpu()?;
        for _ in 0..messages {
            let request = PublishRequest {
                channel: CHANNEL.into(),
                message: Some(Message::Payload(payload::counter(1))),
                ..Default::default()
            };
            client.publish(request).await?;
        }
        self.cpu_us_per_call(counted, before, messages * subscribers).await
    }

    async fn cpu_us_per_call(
        &self,
        counted: u64,
        before: Duration,
        calls: u64,
    ) -> Result<f64, Error> {
        self.until_counted(counted + calls).await?;
        sleep(SETTLE).await;
        let spent = self.node.cpu()? - before;
        Ok(spent.as_secs_f64() * 1e6 / calls as f64)
    }
}
