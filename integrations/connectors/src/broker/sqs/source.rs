//! Receives, extends and deletes the messages of an SQS queue.

use std::{ops::RangeInclusive, time::Duration};

use async_trait::async_trait;
use aws_sdk_sqs::types::{
    BatchResultErrorEntry, ChangeMessageVisibilityBatchRequestEntry as ExtendEntry,
    DeleteMessageBatchRequestEntry as DeleteEntry, MessageSystemAttributeName,
};
use serde_json::Value;

use super::{ATTEMPTS_MAX, Connection, RETRY_DELAY, Settings, invalid, message};
use crate::{
    broker::{
        Context, Source,
        polling::{self, Polling, Service},
    },
    error::{Error, Result},
    event::Event,
    settings::{self, Span},
};

/// The most messages that SQS allows in a request or response.
const BATCH_MAX: i32 = 10;
const WAIT_SECONDS_DEFAULT: u64 = 10;
const VISIBILITY_DEFAULT: Duration = Duration::from_secs(30);
const VISIBILITY_SECONDS: RangeInclusive<u64> = 3..=3600;

pub(in crate::broker) fn source(settings: &Value, cx: Context<'_>) -> Result<Source> {
    let settings: Settings = settings::parse(settings)?;
    if settings.base64.is_some() {
        return Err(invalid(
            "`base64` is a setting of a sink; a source decodes messages that have content-transfer-encoding: base64",
        ));
    }
    let wait = polling::wait_time(settings.wait_time, WAIT_SECONDS_DEFAULT)?;
    let visibility = settings.visibility_timeout.map_or(VISIBILITY_DEFAULT, |Span(time)| time);
    if !VISIBILITY_SECONDS.contains(&visibility.as_secs()) {
        return Err(invalid("visibility_timeout must be from 3s to 1h"));
    }
    let receiver = Receiver { queue: Connection::new(&settings, cx.policy)?, wait, visibility };
    Ok(Source::Queue(Box::pin(Polling::connect(receiver, wait))))
}

struct Receiver {
    queue: Connection,
    wait: Duration,
    visibility: Duration,
}

#[async_trait]
impl Service for Receiver {
    const POLLS_MAX: usize = 16;

    async fn poll(&self) -> Result<Vec<(String, Event)>> {
        let request = (self.queue.client.receive_message().queue_url(&self.queue.url))
            // With this id, the retry of a lost response returns the same messages instead of leaving their groups blocked.
            .set_receive_request_attempt_id(self.queue.is_fifo().then(callboard::raw::request_id))
            .max_number_of_messages(BATCH_MAX)
            .wait_time_seconds(self.wait.as_secs() as i32)
            .visibility_timeout(self.visibility.as_secs() as i32)
            .message_attribute_names("All")
            .message_system_attribute_names(MessageSystemAttributeName::All);
        let response = Box::pin(request.send()).await;
        let response = response.map_err(|error| self.queue.failure("ReceiveMessage", &error))?;
        let received = response.messages.into_iter().flatten().map(|mut message| {
            let receipt = message.receipt_handle.take().unwrap_or_default();
            (receipt, message::to_event(message, &self.queue.name, self.queue.is_fifo()))
        });
        Ok(received.collect())
    }

    fn extension_interval(&self) -> Duration {
        self.visibility / 3
    }

    async fn extend(&self, receipts: &[String]) -> Result<()> {
        let entries = receipts.iter().enumerate().map(|(index, receipt)| {
            let entry = ExtendEntry::builder().id(index.to_string()).receipt_handle(receipt);
            let entry = entry.visibility_timeout(self.visibility.as_secs() as i32);
            entry.build().expect("the entry has an id and a receipt")
        });
        let request = (self.queue.client.change_message_visibility_batch())
            .queue_url(&self.queue.url)
            .set_entries(Some(entries.collect()));
        // The next extension repeats the entries that failed, before their lease ends.
        let response = Box::pin(request.send()).await;
        response.map(drop).map_err(|error| self.queue.failure("ChangeMessageVisibility", &error))
    }

    async fn acknowledge(&self, receipts: &[String]) -> Result<()> {
        let entries = receipts.iter().enumerate().map(|(index, receipt)| {
            let entry = DeleteEntry::builder().id(index.to_string()).receipt_handle(receipt);
            entry.build().expect("the entry has an id and a receipt")
        });
        let mut entries = entries.collect::<Vec<_>>();
        let mut cause = String::new();
        for attempt in 1..=ATTEMPTS_MAX {
            let request = self.queue.client.delete_message_batch().queue_url(&self.queue.url);
            let response = Box::pin(request.set_entries(Some(entries.clone())).send()).await;
            let response = response.map_err(|error| self.queue.failure("DeleteMessage", &error))?;
            // A batch succeeds even if its entries fail.
            let failed: Vec<_> = response.failed.iter().filter(|it| !has_expired(it)).collect();
            let Some(first) = failed.first() else { return Ok(()) };
            cause = format!("{}: {}", first.code, first.message().unwrap_or_default());
            entries.retain(|entry| failed.iter().any(|it| it.id == entry.id));
            tokio::time::sleep(RETRY_DELAY * attempt).await;
        }
        let name = &self.queue.name;
        let text = format!("DeleteMessage failed on the SQS queue {name:?}: {cause}");
        Err(if cause.contains("Throttl") { Error::Throttled(text) } else { Error::Broker(text) })
    }

    async fn backlog(&self) -> Result<Option<u64>> {
        self.queue.backlog().await
    }
}

fn has_expired(entry: &BatchResultErrorEntry) -> bool {
    matches!(entry.code(), "ReceiptHandleIsInvalid" | "InvalidParameterValue")
}
