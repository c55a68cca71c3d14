//! Sends the concurrent events of a sink in batches, because a FIFO queue allows only 300 requests per second.
//!
//! An actor's next event waits for its previous one, so parallel requests cannot reorder them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use aws_sdk_sqs::{
    error::{ProvideErrorMetadata, SdkError},
    types::{MessageAttributeValue, SendMessageBatchRequestEntry},
};
use futures::future::join_all;
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tokio_util::task::AbortOnDropHandle;

use super::Connection;
use crate::error::{Error, SendError};

const BATCH_MESSAGES_MAX: usize = 10;
/// A larger message is sent alone, so that a batch stays below the smallest limit of a request, 256 KiB.
const MESSAGE_BYTES_MAX: usize = 24 << 10;
/// The minimum interval before a batch that is not full.
const INTERVAL: Duration = Duration::from_millis(10);
/// The number of messages that wait for a batch. Further senders wait too.
const WAITING_MAX: usize = 128;

/// A message that SQS can carry.
#[derive(Clone)]
pub(super) struct Prepared {
    pub(super) body: String,
    pub(super) attributes: HashMap<String, MessageAttributeValue>,
    pub(super) group: Option<String>,
    pub(super) deduplication_id: Option<String>,
}

impl Prepared {
    fn bytes(&self) -> usize {
        let attribute = |(name, it): (&String, &MessageAttributeValue)| {
            let binary = it.binary_value().map_or(0, |blob| blob.as_ref().len());
            name.len() + it.data_type().len() + it.string_value().map_or(binary, str::len)
        };
        self.body.len() + self.attributes.iter().map(attribute).sum::<usize>()
    }
}

type Waiting = (Prepared, oneshot::Sender<Result<(), SendError>>);

pub(super) struct Batcher {
    queue: Arc<Connection>,
    waiting: mpsc::Sender<Waiting>,
    _task: AbortOnDropHandle<()>,
}

impl Batcher {
    pub(super) fn start(queue: Arc<Connection>) -> Self {
        let (waiting, receiver) = mpsc::channel(WAITING_MAX);
        let task = AbortOnDropHandle::new(tokio::spawn(collect(Arc::clone(&queue), receiver)));
        Self { queue, waiting, _task: task }
    }

    pub(super) async fn send(&self, message: Prepared) -> Result<(), SendError> {
        if message.bytes() > MESSAGE_BYTES_MAX {
            return send_alone(&self.queue, message).await;
        }
        let (reply, result) = oneshot::channel();
        // If the task has ended, the dropped reply reports that.
        let _ = self.waiting.send((message, reply)).await;
        result.await.unwrap_or_else(|_| Err(SendError::Disconnected("the sink has stopped".into())))
    }
}

async fn collect(queue: Arc<Connection>, mut waiting: mpsc::Receiver<Waiting>) {
    let mut requests = JoinSet::new();
    let mut due = Instant::now();
    while let Some(first) = waiting.recv().await {
        let mut batch = vec![first];
        while batch.len() < BATCH_MESSAGES_MAX
            && let Ok(Some(next)) = timeout_at(due, waiting.recv()).await
        {
            batch.push(next);
        }
        due = Instant::now() + INTERVAL;
        while requests.try_join_next().is_some() {}
        requests.spawn(send_batch(Arc::clone(&queue), batch));
    }
}

async fn send_batch(queue: Arc<Connection>, batch: Vec<Waiting>) {
    let (messages, replies): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
    let results = match send_together(&queue, &messages).await {
        Some(results) => results,
        None => join_all(messages.into_iter().map(|it| send_alone(&queue, it))).await,
    };
    for (reply, result) in replies.into_iter().zip(results) {
        // The sender may have timed out.
        let _ = reply.send(result);
    }
}

/// Sends the messages as one batch, and returns a result for each. Returns `None` if the caller must send them one by
/// one: there is only one message, or SQS rejected the whole batch without naming the message at fault.
async fn send_together(
    queue: &Connection,
    messages: &[Prepared],
) -> Option<Vec<Result<(), SendError>>> {
    if messages.len() == 1 {
        return None;
    }
    let entries = messages.iter().cloned().enumerate().map(|(index, it)| {
        let entry = SendMessageBatchRequestEntry::builder()
            .id(index.to_string())
            .message_body(it.body)
            .set_message_attributes(Some(it.attributes))
            .set_message_group_id(it.group)
            .set_message_deduplication_id(it.deduplication_id);
        entry.build().expect("the entry has an id and a body")
    });
    let request = queue
        .client
        .send_message_batch()
        .queue_url(&queue.url)
        .set_entries(Some(entries.collect()));
    let response = match Box::pin(request.send()).await {
        Ok(response) => response,
        Err(error)
            if is_rejection(error.code())
                || error.code().is_some_and(|it| it.contains("BatchRequestTooLong")) =>
        {
            return None;
        }
        Err(error) => return Some(messages.iter().map(|_| Err(classify(queue, &error))).collect()),
    };
    let result = |index: usize| {
        let id = index.to_string();
        if response.successful.iter().any(|it| it.id == id) {
            return Ok(());
        }
        let failed = response.failed.iter().find(|it| it.id == id);
        let cause = failed.map(|it| format!("{}: {}", it.code, it.message().unwrap_or_default()));
        let cause = cause.as_deref().unwrap_or("the response omits the message");
        let text = format!("SendMessage failed on the SQS queue {:?}: {cause}", queue.name);
        Err(if is_rejection(failed.map(|it| it.code())) {
            SendError::Rejected(text)
        } else {
            SendError::Retry(text, None)
        })
    };
    Some((0..messages.len()).map(result).collect())
}

pub(super) async fn send_alone(queue: &Connection, message: Prepared) -> Result<(), SendError> {
    let request = (queue.client.send_message().queue_url(&queue.url))
        .message_body(message.body)
        .set_message_attributes(Some(message.attributes))
        .set_message_group_id(message.group)
        .set_message_deduplication_id(message.deduplication_id);
    Box::pin(request.send()).await.map(drop).map_err(|error| classify(queue, &error))
}

fn is_rejection(code: Option<&str>) -> bool {
    matches!(code, Some("InvalidMessageContents" | "InvalidParameterValue"))
}

fn classify<E>(queue: &Connection, error: &SdkError<E>) -> SendError
where
    E: std::error::Error + ProvideErrorMetadata + 'static,
{
    let failure = queue.failure("SendMessage", error);
    let text = failure.to_string();
    match (failure, error.raw_response().map(|response| response.status().as_u16())) {
        (_, status) if is_rejection(error.code()) || status == Some(413) => {
            SendError::Rejected(text)
        }
        (Error::Throttled(_), _) | (_, Some(500..)) => SendError::Retry(text, None),
        _ => SendError::Disconnected(text),
    }
}
