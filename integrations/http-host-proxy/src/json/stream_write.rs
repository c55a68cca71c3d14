//! An endpoint's write to a resumable stream.

use callboard_proto::types::v1::{ActorId, CallError, Payload};
use serde::{Deserialize, Serialize};

use super::{attempts::Attempts, empty, value::Value};
use crate::{exchange::Exchange, payload};

/// The body of a POST to `CALLBACK_URL/stream`. The response is a `CallResult`.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StreamWrite {
    #[serde(skip_serializing)]
    r#type: String,
    #[serde(skip_serializing)]
    key: String,
    /// The same in every attempt. An action may omit it, and a workflow passes the step's name.
    part: Option<String>,
    /// A random text for each attempt. An action may omit it.
    writer: Option<String>,
    /// 0 for the writer's first write, and one more for each further write.
    sequence: u64,
    #[serde(default, deserialize_with = "empty::list", skip_serializing_if = "Option::is_none")]
    values: Option<Vec<Value>>,
}

impl StreamWrite {
    /// Returns true if the write says which attempt of which step it belongs to.
    pub(super) fn names_writer(&self) -> bool {
        self.part.is_some() && self.writer.is_some()
    }

    pub(super) async fn send(
        mut self,
        exchange: &Exchange,
        attempts: Option<&Attempts>,
    ) -> Result<Payload, CallError> {
        self.part.get_or_insert_with(|| exchange.handle.turn().request_id.clone());
        self.writer.get_or_insert_with(|| format!("{:x}", exchange.attempt()));
        let data = serde_json::to_vec(&self).expect("plain data always encodes").into();
        let argument =
            Payload { content_type: payload::JSON.into(), type_url: String::new(), data };
        let stream = ActorId { system: String::new(), r#type: self.r#type, key: self.key };
        exchange.heartbeat();
        match attempts.zip(self.part).and_then(|(attempts, part)| attempts.writer_of(&part)) {
            Some(attempt) => attempt.write_stream(stream, argument).await,
            None => exchange.handle.write_stream(stream, argument).await,
        }
    }
}
