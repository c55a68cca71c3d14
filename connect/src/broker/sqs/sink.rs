//! Sends events to an SQS queue.

use async_trait::async_trait;
use aws_sdk_sqs::error::ProvideErrorMetadata as _;
use serde_json::Value;

use super::{Connection, Settings, invalid, message};
use crate::{
    broker::{
        Connect, Context, SendError, Sink,
        polling::{SINK_CHECK_INTERVAL, Throttle},
    },
    error::Result,
    event::Outgoing,
    settings,
};

pub(in crate::broker) fn sink(settings: &Value, cx: Context<'_>) -> Result<Connect<dyn Sink>> {
    let settings: Settings = settings::parse(settings)?;
    if settings.wait_time.or(settings.visibility_timeout).is_some() {
        return Err(invalid("`wait_time` and `visibility_timeout` are settings of a source"));
    }
    let sender = Sender {
        queue: Connection::new(&settings, cx.policy)?,
        base64: settings.base64.unwrap_or_default(),
        checks: Throttle::new(SINK_CHECK_INTERVAL),
    };
    Ok(Box::pin(async move {
        sender.queue.backlog().await?;
        Ok(Box::new(sender) as _)
    }))
}

struct Sender {
    queue: Connection,
    base64: bool,
    checks: Throttle,
}

#[async_trait]
impl Sink for Sender {
    async fn send(&self, event: &Outgoing) -> Result<(), SendError> {
        let Connection { client, url, name } = &self.queue;
        let if_fifo =
            |id: &str| name.ends_with(".fifo").then(|| message::identifier(id.as_bytes()));
        let group = if_fifo(&event.key);
        let attributes = message::attributes(event, group.as_deref(), self.base64);
        let request = (client.send_message().queue_url(url))
            .message_body(message::body(&event.payload, self.base64).map_err(SendError::Rejected)?)
            .set_message_attributes(Some(attributes.map_err(SendError::Rejected)?))
            .set_message_group_id(group)
            .set_message_deduplication_id(if_fifo(&event.id));
        let Err(error) = Box::pin(request.send()).await else { return Ok(()) };
        let text = self.queue.failure("SendMessage", &error).to_string();
        let status = error.raw_response().map(|response| response.status().as_u16());
        Err(match (error.code().unwrap_or_default(), status) {
            ("InvalidMessageContents" | "InvalidParameterValue", _) | (_, Some(413)) => {
                SendError::Rejected(text)
            }
            (code, _) if code.contains("Throttl") => SendError::Retry(text, None),
            (_, Some(429 | 500..)) => SendError::Retry(text, None),
            _ => SendError::Disconnected(text),
        })
    }

    async fn check(&self) -> Result<()> {
        if self.checks.admit() {
            self.queue.backlog().await?;
        }
        Ok(())
    }
}
