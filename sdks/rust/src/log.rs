//! Requests for the entries of an actor's log, and their results.

use std::time::SystemTime;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::{
    Call, Payload, PayloadExt, Result,
    codec::{Encoder, codec_error},
    raw::LOG_ACTION,
};

/// Selects a page of a log. The default is the oldest 100 entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[must_use]
pub struct LogRead {
    after: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    before: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    limit: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    newest_first: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    deletions: bool,
}

impl LogRead {
    /// Selects up to `limit` entries, oldest first. A page has at most 1,000.
    pub fn oldest(limit: u32) -> Self {
        Self { limit: Some(limit), ..Self::default() }
    }

    /// Selects up to `limit` entries, newest first.
    pub fn newest(limit: u32) -> Self {
        Self { newest_first: true, ..Self::oldest(limit) }
    }

    /// Selects only entries with a higher position.
    pub fn after(self, position: u64) -> Self {
        Self { after: position, ..self }
    }

    /// Selects only entries with a lower position. 0 means no bound.
    pub fn before(self, position: u64) -> Self {
        Self { before: Some(position), ..self }
    }

    /// Also asks for [`LogPage::first_position`] and [`LogPage::exists`].
    pub fn with_deletions(self) -> Self {
        Self { deletions: true, ..self }
    }

    pub(crate) fn into_call(self, actor_type: &str, key: &str) -> Call<LogPage> {
        Call::json(actor_type, key, LOG_ACTION, &self)
    }
}

/// One page of a log.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct LogPage {
    /// The entries, in the requested order.
    pub entries: Vec<LogEntry>,
    /// True if more entries match. Continue from the position of the last entry.
    pub more: bool,
    /// With [`LogRead::with_deletions`]: all entries before this position have been deleted or have expired.
    pub first_position: Option<u64>,
    /// With [`LogRead::with_deletions`]: false if the actor was deleted or has not been created.
    pub exists: Option<bool>,
}

impl LogPage {
    /// Decodes all entries as JSON.
    pub fn json<T: DeserializeOwned>(&self) -> Result<Vec<T>> {
        self.entries.iter().map(|entry| entry.payload.json()).collect()
    }
}

/// One entry of a log.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "EncodedEntry")]
#[non_exhaustive]
pub struct LogEntry {
    /// The position, starting at 1. Positions are consecutive, so a gap shows that entries were removed.
    pub position: u64,
    /// When the entry was appended.
    pub time: SystemTime,
    /// The content. Decode it with [`PayloadExt`].
    pub payload: Payload,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct EncodedEntry {
    position: u64,
    time: String,
    value: Box<RawValue>,
    #[serde(default)]
    content_type: String,
    #[serde(default)]
    type_url: String,
    /// The base64 of an entry that is not JSON.
    data: Option<String>,
}

impl TryFrom<EncodedEntry> for LogEntry {
    type Error = crate::Error;

    fn try_from(entry: EncodedEntry) -> Result<Self> {
        let EncodedEntry { position, time, value, content_type, type_url, data } = entry;
        let time = time.parse::<prost_types::Timestamp>().and_then(SystemTime::try_from);
        let payload = match data.map(|data| BASE64_STANDARD.decode(data)) {
            Some(data) => {
                Payload { content_type, type_url, data: data.map_err(codec_error)?.into() }
            }
            None => Encoder::<RawValue>::JSON.payload(value.get().into()),
        };
        Ok(Self { position, time: time.map_err(codec_error)?, payload })
    }
}
