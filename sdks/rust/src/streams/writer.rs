//! Queues the values of a stream's part, and sends them in batches.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::{
    ActorId, Code, Error, PayloadExt, Result,
    codec::{Encoder, Reader, codec_error},
    raw::{RunningAttempt, TurnHandle, request_id},
};

const BATCH_INTERVAL: Duration = Duration::from_millis(100);
const BATCH_BYTES_MAX: usize = 192 * 1_024;
const VALUE_BYTES_MAX: usize = 128 * 1_024;
/// The size of the queue from which a write waits, in bytes.
const QUEUE_BYTES_MAX: usize = 1_024 * 1_024;

/// Writes one part of a stream. The turn or step sends the queued values before it ends.
#[derive(Clone, Debug)]
pub struct StreamWriter(Arc<watch::Sender<Queue>>);

#[derive(Debug, Default)]
struct Queue {
    values: VecDeque<Box<RawValue>>,
    bytes: usize,
    is_closing: bool,
    is_stopped: bool,
    /// Set once nothing more is sent.
    outcome: Option<Result<()>>,
}

impl Queue {
    fn take_batch(&mut self) -> Vec<Box<RawValue>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some(value) =
            self.values.pop_front_if(|it| bytes + size_of(it) <= BATCH_BYTES_MAX)
        {
            bytes += size_of(&value);
            batch.push(value);
        }
        self.bytes -= bytes;
        batch
    }
}

/// Returns the size of a value in a list.
fn size_of(value: &RawValue) -> usize {
    value.get().len() + 1
}

impl StreamWriter {
    /// Queues a value as JSON, unless the stream was stopped. Fails if an earlier value could not be written.
    pub async fn write(&self, value: &impl Serialize) -> Result<()> {
        let json = Encoder::JSON.write_checked("value", value, Reader::SameType)?;
        if json.len() > VALUE_BYTES_MAX {
            let message = format!(
                "a stream's value has {} bytes, over the limit of {VALUE_BYTES_MAX}",
                json.len()
            );
            return Err(Error::platform(Code::InvalidArgument, "PAYLOAD_TOO_LARGE", message));
        }
        let value: Box<RawValue> = serde_json::from_slice(&json).map_err(codec_error)?;
        self.wait_until(|queue| queue.bytes <= QUEUE_BYTES_MAX || queue.outcome.is_some()).await;
        let mut result = Ok(());
        self.0.send_modify(|queue| match &queue.outcome {
            Some(Err(error)) => result = Err(error.clone()),
            _ if queue.is_stopped => {}
            _ if queue.is_closing => result = Err(Error::invalid("the stream's writer is closed")),
            _ => {
                queue.bytes += size_of(&value);
                queue.values.push_back(value);
            }
        });
        result
    }

    /// True once the writer has learnt that a caller has stopped the stream.
    pub fn is_stopped(&self) -> bool {
        self.0.borrow().is_stopped
    }

    /// Waits until [`is_stopped`](Self::is_stopped) is true.
    pub async fn stopped(&self) {
        self.wait_until(|queue| queue.is_stopped).await;
    }

    /// Sends the queued values, and waits until they are durable.
    pub async fn close(&self) -> Result<()> {
        self.0.send_modify(|queue| queue.is_closing = true);
        self.wait_until(|queue| queue.outcome.is_some()).await;
        self.0.borrow().outcome.clone().unwrap_or(Ok(()))
    }

    async fn wait_until(&self, condition: impl FnMut(&Queue) -> bool) {
        // The sender is alive, so the wait cannot fail.
        let _ = self.0.subscribe().wait_for(condition).await;
    }

    async fn send_batches(&self, mut attempt: Attempt) -> Result<()> {
        let mut due = Instant::now();
        loop {
            self.wait_until(|queue| !queue.values.is_empty() || queue.is_closing).await;
            let is_urgent = |queue: &Queue| queue.is_closing || queue.bytes >= BATCH_BYTES_MAX;
            if due > Instant::now() {
                let _is_due = timeout_at(due, self.wait_until(is_urgent)).await;
            }
            let mut batch = Vec::new();
            self.0.send_modify(|queue| batch = queue.take_batch());
            if batch.is_empty() {
                return Ok(());
            }
            due = Instant::now() + BATCH_INTERVAL;
            if attempt.send(&batch).await? {
                self.0.send_modify(|queue| queue.is_stopped = true);
                return Ok(());
            }
        }
    }
}

/// One attempt to write a part.
struct Attempt {
    turn: TurnHandle,
    step: Option<RunningAttempt>,
    stream: ActorId,
    part: String,
    writer: String,
    sequence: u64,
}

impl Attempt {
    /// Returns true if the stream was stopped.
    async fn send(&mut self, values: &[Box<RawValue>]) -> Result<bool> {
        #[derive(Serialize)]
        struct Write<'a> {
            part: &'a str,
            writer: &'a str,
            sequence: u64,
            values: &'a [Box<RawValue>],
        }
        #[derive(Deserialize)]
        struct Written {
            stopped: bool,
        }
        let write =
            Write { part: &self.part, writer: &self.writer, sequence: self.sequence, values };
        let argument =
            Encoder::<RawValue>::JSON.payload(serde_json::to_vec(&write).map_err(codec_error)?);
        self.sequence += 1;
        let reply = match &self.step {
            Some(step) => step.write_stream(self.stream.clone(), argument).await?,
            None => self.turn.write_stream(self.stream.clone(), argument).await?,
        };
        Ok(reply.json::<Written>()?.stopped)
    }
}

/// The writers of one attempt of a turn or a step. Dropping it discards their queued values.
#[derive(Debug, Default)]
pub(crate) struct Writers {
    open: Mutex<Vec<(ActorId, StreamWriter)>>,
    step: Option<RunningAttempt>,
}

impl Writers {
    /// Returns writers that keep working after the turn, while the attempt runs.
    pub(crate) fn of_step(step: RunningAttempt) -> Self {
        Self { open: Mutex::default(), step: Some(step) }
    }

    /// Opens a writer, which replaces the part that an earlier attempt has written under this name.
    pub(crate) async fn open(
        &self,
        turn: &TurnHandle,
        stream: ActorId,
        name: &str,
    ) -> Result<StreamWriter> {
        let writer = StreamWriter(Arc::default());
        let part = {
            let mut writers = self.open.lock();
            writers.push((stream.clone(), writer.clone()));
            match writers.iter().filter(|(known, _)| *known == stream).count() {
                1 => name.to_owned(),
                number => format!("{name}#{number}"),
            }
        };
        let turn = turn.clone();
        let step = self.step.clone();
        let mut attempt = Attempt { turn, step, stream, part, writer: request_id(), sequence: 0 };
        let (opened, has_opened) = tokio::sync::oneshot::channel();
        let sender = writer.clone();
        tokio::spawn(async move {
            let is_stopped = attempt.send(&[]).await;
            sender.0.send_modify(|queue| queue.is_stopped = matches!(is_stopped, Ok(true)));
            let _ = opened.send(is_stopped.clone().map(drop));
            let outcome = match is_stopped {
                Ok(false) => sender.send_batches(attempt).await,
                ended => ended.map(drop),
            };
            sender.0.send_modify(|queue| queue.outcome = Some(outcome));
        });
        has_opened.await.map_err(|_| Error::crash("the host is stopping"))??;
        Ok(writer)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.open.lock().is_empty()
    }

    pub(crate) async fn close_all(&self) -> Result<()> {
        let writers = self.open.lock().clone();
        futures::future::try_join_all(writers.iter().map(|(_, writer)| writer.close()))
            .await
            .map(drop)
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        for (_, writer) in self.open.get_mut() {
            writer.0.send_modify(|queue| {
                queue.values.clear();
                queue.bytes = 0;
                queue.is_closing = true;
            });
        }
    }
}
