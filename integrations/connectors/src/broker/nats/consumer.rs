//! Pulls the messages of a stream through a temporary consumer.

use std::{sync::Arc, time::Duration};

use futures::{FutureExt as _, StreamExt as _};
use serde_json::json;
use tokio::time::{Instant, timeout};

use super::{
    connection::{Connection, Endpoint, REQUEST_TIMEOUT, failed, lost},
    message,
    stream::{ConsumerConfig, Record, Stream, within},
};
use crate::{error::Result, event::Event};

const PULL_MESSAGES_MAX: u64 = 1000;
/// A larger message is read with a request of its own.
const PULL_BYTES_MAX: u64 = 4 << 20;
const PULL_WAIT: Duration = Duration::from_secs(1);

pub(super) struct Consumer {
    /// The client disconnects when it receives a malformed header. With a connection of its own, only the pull fails.
    connection: Connection,
    stream: Arc<Stream>,
    name: String,
    limits: ConsumerConfig,
    delivered: u64,
    used: Instant,
}

impl Consumer {
    pub(super) async fn create(
        endpoint: &Endpoint,
        stream: &Arc<Stream>,
        next: u64,
        filter: Option<&str>,
    ) -> Result<Self> {
        let connection = endpoint.connect().await?;
        let config = json!({"deliver_policy": "by_start_sequence", "opt_start_seq": next, "filter_subject": filter});
        let info = stream.create_consumer(config).await?;
        Ok(Self {
            connection,
            stream: stream.clone(),
            name: info.name,
            limits: info.config,
            delivered: 0,
            used: Instant::now(),
        })
    }

    /// Returns true if the server may soon delete the consumer, because it was not used.
    pub(super) fn is_expiring(&self) -> bool {
        self.used.elapsed()
            > Duration::from_nanos(self.limits.inactive_threshold.unwrap_or(u64::MAX) / 2)
    }

    /// Pulls one batch. The records that were added before a failure are valid.
    pub(super) async fn pull(&mut self, records: &mut Vec<Record>) -> Result<()> {
        self.connection.check()?;
        let client = &self.connection.client;
        let subject = self.stream.consumer_subject("MSG.NEXT", &self.name);
        let inbox = client.new_inbox();
        let mut replies = client.subscribe(inbox.clone()).await.map_err(failed)?;
        let batch = within(PULL_MESSAGES_MAX, self.limits.max_batch);
        // With both `no_wait` and `expires`, the server waits only for the first message.
        let request = json!({
            "batch": batch,
            "max_bytes": within(PULL_BYTES_MAX, self.limits.max_bytes),
            "no_wait": true,
            "expires": within(PULL_WAIT.as_nanos() as u64, self.limits.max_expires),
        });
        let receive = async {
            client
                .publish_with_reply(subject.clone(), inbox, request.to_string().into())
                .await
                .map_err(failed)?;
            while (records.len() as u64) < batch
                && add(replies.next().await.ok_or_else(lost)?, &mut self.delivered, records)?
            {
            }
            Ok(())
        };
        let result = self.connection.publishing(&subject, timeout(REQUEST_TIMEOUT, receive)).await;
        self.used = Instant::now();
        match result {
            Ok(result) => result.map_err(|_| failed("the consumer did not respond"))?,
            Err(error) => {
                while let Some(Some(message)) = replies.next().now_or_never() {
                    add(message, &mut self.delivered, records)?;
                }
                Err(error)
            }
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.stream.delete_consumer(&self.name);
    }
}

/// Handles one response to a pull. Returns false if it ends the pull.
fn add(
    message: async_nats::Message,
    delivered: &mut u64,
    records: &mut Vec<Record>,
) -> Result<bool> {
    // A publisher can set a status too, but only stored messages have a reply subject.
    let Some(reply) = &message.reply else {
        let status = message.status.map_or(0, |status| status.as_u16());
        let text = message.description.unwrap_or_default();
        return match (status, text.as_str()) {
            (404 | 408, _) | (409, "Message Size Exceeds MaxBytes" | "Batch Completed") => {
                Ok(false)
            }
            _ => Err(failed(format!("the consumer responded with status {status} {text}"))),
        };
    };
    let position = position(reply).filter(|[_, number, _]| *number == *delivered + 1);
    let [sequence, number, time_ns] =
        position.ok_or_else(|| failed("the consumer skipped a message"))?;
    *delivered = number;
    let time_ms = (time_ns / 1_000_000).try_into().ok();
    records.push(Record {
        sequence,
        time_ns,
        event: Event { time_ms, ..message::to_event(message) },
    });
    Ok(true)
}

/// Reads the stream sequence, consumer sequence and time from a reply subject. Its long form adds a domain and an account.
fn position(reply: &str) -> Option<[u64; 3]> {
    let tokens = reply.split('.');
    let before = if tokens.clone().count() == 9 { 5 } else { 7 };
    let mut numbers = tokens.skip(before).map_while(|token| token.parse().ok());
    Some([numbers.next()?, numbers.next()?, numbers.next()?])
}
