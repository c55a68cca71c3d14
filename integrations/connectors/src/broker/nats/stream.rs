//! The requests to the JetStream API for one stream.
//!
//! The client's own consumers are not used, because they recreate themselves and skip expired messages without a report.

use std::time::{Duration, UNIX_EPOCH};

use async_nats::RequestErrorKind;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::{Value, json};

use super::{
    connection::{Connection, failed},
    message, subject,
};
use crate::{
    broker::Partition,
    error::{Error, Result},
    event::Event,
};

/// The server deletes a consumer that is unused for this time, unless the stream has a lower limit.
const CONSUMER_LIFETIME: Duration = Duration::from_secs(30);
const NO_MESSAGE_FOUND: u32 = 10037;
const STREAM_NOT_FOUND: u32 = 10059;

#[derive(Deserialize)]
#[serde(untagged, expecting = "the response is not from JetStream")]
pub(super) enum Response<T> {
    Failure { error: ApiError },
    Success(T),
}

#[derive(Deserialize)]
pub(super) struct ApiError {
    #[serde(default)]
    pub(super) err_code: u32,
    pub(super) description: String,
}

#[derive(Deserialize)]
pub(super) struct Info {
    pub(super) config: Config,
    created: String,
    pub(super) state: State,
    cluster: Option<Cluster>,
}

#[derive(Deserialize)]
struct Cluster {
    leader: Option<String>,
}

/// A message of the stream.
pub(super) struct Record {
    pub(super) sequence: u64,
    /// When the server stored it, in Unix nanoseconds. That is the digest of its mark.
    pub(super) time_ns: u64,
    pub(super) event: Event,
}

pub(super) fn nanoseconds(time: &str) -> Option<u64> {
    humantime::parse_rfc3339(time).ok()?.duration_since(UNIX_EPOCH).ok()?.as_nanos().try_into().ok()
}

impl Info {
    pub(super) fn extent(&self) -> Partition {
        let end = self.state.last_seq + 1;
        let start = if self.state.messages == 0 { end } else { self.state.first_seq };
        // A mirror keeps the sequence numbers of its origin.
        let first = if self.config.mirror.is_some() { start } else { self.config.first_seq.max(1) };
        Partition { index: 0, log_id: self.created.clone(), first: first.min(start), start, end }
    }

    /// Returns the number of deleted messages between the first and the last one.
    pub(super) fn gaps(&self) -> u64 {
        let Partition { start, end, .. } = self.extent();
        let is_partial =
            |it: &Mirror| it.filter_subject.is_some() || it.subject_transforms.is_some();
        // A mirror with a filter keeps the sequence numbers of its origin, so its gaps are no loss.
        if self.config.mirror.as_ref().is_some_and(is_partial)
            && self.config.max_msgs_per_subject <= 0
        {
            return 0;
        }
        (end - start).saturating_sub(self.state.messages)
    }

    /// Older servers can change a stream's creation time when they restart. A message from between the two times proves that
    /// the stream was not recreated.
    pub(super) fn continues(&self, old_created: &str) -> bool {
        let times =
            [old_created, &self.state.first_ts, &self.created].map(humantime::parse_rfc3339);
        matches!(times, [Ok(old), Ok(first), Ok(new)] if self.state.messages > 0 && (old..new).contains(&first))
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    retention: String,
    pub(super) subjects: Vec<String>,
    max_msgs_per_subject: i64,
    first_seq: u64,
    mirror: Option<Mirror>,
    sources: Option<IgnoredAny>,
    subject_transform: Option<IgnoredAny>,
    consumer_limits: ConsumerConfig,
}

impl Config {
    /// Returns false if no future message can match the filter.
    pub(super) fn may_store(&self, filter: &str) -> bool {
        self.mirror.is_some()
            || self.sources.is_some()
            || self.subject_transform.is_some()
            || self.subjects.iter().any(|it| subject::overlap(it, filter))
    }
}

#[derive(Deserialize)]
struct Mirror {
    filter_subject: Option<IgnoredAny>,
    subject_transforms: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
pub(super) struct State {
    messages: u64,
    first_seq: u64,
    first_ts: String,
    last_seq: u64,
    pub(super) last_ts: String,
}

/// The limits of a consumer, which it may inherit from the server or the stream. Times are in nanoseconds.
#[derive(Default, Deserialize)]
pub(super) struct ConsumerConfig {
    pub(super) max_batch: Option<u64>,
    pub(super) max_bytes: Option<u64>,
    pub(super) max_expires: Option<u64>,
    pub(super) inactive_threshold: Option<u64>,
}

/// Returns a value, or the limit if there is a lower one. The server writes 0 for no limit.
pub(super) fn within(value: u64, limit: Option<u64>) -> u64 {
    limit.filter(|limit| *limit > 0).map_or(value, |limit| limit.min(value))
}

#[derive(Deserialize)]
pub(super) struct ConsumerInfo {
    pub(super) name: String,
    pub(super) config: ConsumerConfig,
    pub(super) delivered: Delivered,
    pub(super) num_pending: u64,
}

#[derive(Deserialize)]
pub(super) struct Delivered {
    pub(super) stream_seq: u64,
}

#[derive(Deserialize)]
struct Found {
    message: Stored,
}

#[derive(Deserialize)]
struct Stored {
    subject: String,
    seq: u64,
    time: String,
    #[serde(default)]
    hdrs: String,
    #[serde(default)]
    data: String,
}

pub(super) struct Stream {
    pub(super) connection: Connection,
    pub(super) name: String,
    api: String,
}

impl Stream {
    pub(super) fn new(connection: Connection, api: String, name: String) -> Self {
        Self { connection, name, api }
    }

    pub(super) async fn info(&self) -> Result<Info> {
        self.success(self.request(self.subject("STREAM.INFO"), "{}".into()).await?)
    }

    /// Describes a stream that a source can read.
    pub(super) async fn readable(&self) -> Result<Info> {
        let info = self.info().await?;
        if info.config.retention != "limits" {
            return Err(Error::Broker(format!(
                "the NATS stream {:?} has {} retention, which deletes messages once they are read; use a stream \
                 with limits retention",
                self.name, info.config.retention
            )));
        }
        // Without a leader, any replica answers. One that is behind would look like a truncated stream.
        if info.cluster.as_ref().is_some_and(|it| it.leader.as_ref().is_none_or(String::is_empty)) {
            return Err(Error::Broker(format!(
                "the NATS stream {:?} has no leader; check its servers",
                self.name
            )));
        }
        Ok(info)
    }

    /// Returns the first message at or after a sequence number that matches the filter.
    pub(super) async fn next_message(
        &self,
        sequence: u64,
        filter: Option<&str>,
    ) -> Result<Option<Record>> {
        let body = json!({"seq": sequence, "next_by_subj": filter.unwrap_or(">")});
        let Found { message } = match self
            .request(self.subject("STREAM.MSG.GET"), body.to_string())
            .await?
        {
            Response::Failure { error } if error.err_code == NO_MESSAGE_FOUND => return Ok(None),
            response => self.success(response)?,
        };
        let time_ns =
            nanoseconds(&message.time).ok_or_else(|| failed("a message has no valid time"))?;
        let event = Event {
            subject: message.subject,
            headers: message::parse_headers(&BASE64_STANDARD.decode(message.hdrs).map_err(failed)?),
            payload: Some(BASE64_STANDARD.decode(message.data).map_err(failed)?.into()),
            time_ms: (time_ns / 1_000_000).try_into().ok(),
            ..Event::default()
        };
        Ok(Some(Record { sequence: message.seq, time_ns, event }))
    }

    /// Creates a temporary consumer without acknowledgements. `config` specifies its start and its filter.
    pub(super) async fn create_consumer(&self, mut config: Value) -> Result<ConsumerInfo> {
        let inbox = self.connection.client.new_inbox();
        let name = format!("callboard-{}", inbox.rsplit('.').next().unwrap_or_default());
        config["name"] = json!(name);
        config["ack_policy"] = json!("none");
        config["mem_storage"] = json!(true);
        config["num_replicas"] = json!(1);
        let limit = self.info().await?.config.consumer_limits.inactive_threshold;
        config["inactive_threshold"] = json!(within(CONSUMER_LIFETIME.as_nanos() as u64, limit));
        let body = json!({"stream_name": self.name, "config": config}).to_string();
        self.success(self.request(self.consumer_subject("CREATE", &name), body).await?)
    }

    /// Deletes a consumer in the background. If that fails, the consumer expires.
    pub(super) fn delete_consumer(&self, name: &str) {
        let client = self.connection.client.clone();
        let subject = self.consumer_subject("DELETE", name);
        tokio::spawn(async move { client.request(subject, "".into()).await });
    }

    pub(super) fn consumer_subject(&self, operation: &str, consumer: &str) -> String {
        format!("{}.CONSUMER.{operation}.{}.{consumer}", self.api, self.name)
    }

    fn subject(&self, operation: &str) -> String {
        format!("{}.{operation}.{}", self.api, self.name)
    }

    async fn request<T: DeserializeOwned>(
        &self,
        subject: String,
        body: String,
    ) -> Result<Response<T>> {
        let request = self.connection.client.request(subject.clone(), body.into());
        match self.connection.publishing(&subject, request).await? {
            Ok(reply) => serde_json::from_slice(&reply.payload).map_err(failed),
            Err(error) if error.kind() == RequestErrorKind::NoResponders => Err(failed(
                "JetStream is not available; enable it for the account, and check `domain`",
            )),
            Err(error) => Err(failed(format!("{subject}: {error}"))),
        }
    }

    fn success<T>(&self, response: Response<T>) -> Result<T> {
        match response {
            Response::Success(value) => Ok(value),
            Response::Failure { error } if error.err_code == STREAM_NOT_FOUND => Err(
                Error::Broker(format!("the NATS stream {:?} does not exist; create it", self.name)),
            ),
            Response::Failure { error } => {
                Err(failed(format!("stream {:?}: {}", self.name, error.description)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_older_message_proves_that_a_stream_was_not_recreated() {
        for (messages, month, expected) in [(1, 2, true), (0, 2, false), (1, 4, false)] {
            let state = State {
                messages,
                first_seq: 1,
                last_seq: 1,
                first_ts: format!("2026-0{month}-01T00:00:00.5Z"),
                ..State::default()
            };
            let info = Info {
                config: Config::default(),
                cluster: None,
                created: "2026-03-01T00:00:00Z".into(),
                state,
            };
            assert_eq!(info.continues("2026-01-01T00:00:00.123456789Z"), expected);
        }
    }
}
