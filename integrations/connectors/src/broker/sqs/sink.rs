//! Sends events to an SQS queue.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;

use super::{
    Connection, Settings,
    batcher::{self, Batcher, Prepared},
    invalid, message,
};
use crate::{
    broker::{
        Connect, Context, Sink,
        polling::{SINK_CHECK_INTERVAL, Throttle},
    },
    error::{Result, SendError},
    event::Outgoing,
    settings,
};

pub(in crate::broker) fn sink(settings: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let settings: Settings = settings::parse(settings)?;
    if settings.wait_time.or(settings.visibility_timeout).is_some() {
        return Err(invalid("`wait_time` and `visibility_timeout` are settings of a source"));
    }
    let queue = Arc::new(Connection::new(&settings, cx.policy)?);
    Ok(Box::pin(async move {
        queue.backlog().await?;
        Ok(Box::new(Sender {
            batcher: queue.is_fifo().then(|| Batcher::start(Arc::clone(&queue))),
            queue,
            base64: settings.base64.unwrap_or_default(),
            checks: Throttle::new(SINK_CHECK_INTERVAL),
        }) as _)
    }))
}

struct Sender {
    queue: Arc<Connection>,
    /// Only a FIFO queue limits the rate of requests.
    batcher: Option<Batcher>,
    base64: bool,
    checks: Throttle,
}

#[async_trait]
impl Sink for Sender {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let if_fifo = |id: &str| self.queue.is_fifo().then(|| message::identifier(id.as_bytes()));
        let group = if_fifo(&event.key);
        let message = Prepared {
            body: message::body(&event.payload, self.base64).map_err(SendError::Rejected)?,
            attributes: message::attributes(event, group.as_deref(), self.base64)
                .map_err(SendError::Rejected)?,
            deduplication_id: if_fifo(&event.id),
            group,
        };
        match &self.batcher {
            Some(batcher) => batcher.send(message).await,
            None => batcher::send_alone(&self.queue, message).await,
        }
    }

    async fn check(&self) -> Result<()> {
        if self.checks.admit() {
            self.queue.backlog().await?;
        }
        Ok(())
    }
}
