//! The pages of a resumable stream, and the values that result from them.

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::value::RawValue;

use crate::{Result, codec::codec_error};

/// The status of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, serde::Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum StreamStatus {
    /// Nothing was written yet.
    #[default]
    Absent,
    /// More values may follow.
    Open,
    /// The stream is complete.
    Ended,
    /// The writer ended the stream with an error.
    Failed,
    /// A caller stopped the stream.
    Stopped,
    /// The stream has expired or was deleted.
    Expired,
}

/// New values of a part, or the start of an attempt that replaces the part.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct StreamEvent {
    /// The event's position.
    pub position: u64,
    /// The turn or step that wrote the event.
    pub part: String,
    /// The values, as JSON.
    #[serde(default)]
    pub values: Vec<Box<RawValue>>,
    /// True if all earlier values of the part are void.
    #[serde(default)]
    pub reset: bool,
}

/// One page of a stream.
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct StreamPage {
    /// The events, oldest first.
    pub events: Vec<StreamEvent>,
    /// The position after which to continue.
    pub position: u64,
    /// True if the stream already has further events.
    pub more: bool,
    /// The status of the stream.
    pub status: StreamStatus,
    /// The error of a failed stream.
    pub error: Option<String>,
}

impl StreamPage {
    /// Returns true if no page follows.
    pub fn is_last(&self) -> bool {
        !self.more && !matches!(self.status, StreamStatus::Absent | StreamStatus::Open)
    }
}

/// The current values of a stream.
#[derive(Clone, Debug, Default)]
pub struct StreamContent {
    events: Vec<StreamEvent>,
    status: StreamStatus,
}

impl StreamContent {
    /// Adds the values of the next page, and drops those that it replaces.
    pub fn apply(&mut self, page: StreamPage) {
        self.status = page.status;
        if page.status == StreamStatus::Expired {
            self.events.clear();
        }
        for event in page.events {
            match event.reset {
                true => self.events.retain(|earlier| earlier.part != event.part),
                false => self.events.push(event),
            }
        }
    }

    /// The status in the latest page.
    pub fn status(&self) -> StreamStatus {
        self.status
    }

    /// Decodes the values, in the order in which they were written.
    pub fn values<T: DeserializeOwned>(&self) -> Result<Vec<T>> {
        let values = self.events.iter().flat_map(|event| &event.values);
        values.map(|value| serde_json::from_str(value.get()).map_err(codec_error)).collect()
    }

    /// Joins the values that are strings, part by part.
    pub fn text(&self) -> String {
        let mut parts = indexmap::IndexMap::<&str, String>::new();
        for event in &self.events {
            let texts = event.values.iter().map(|it| serde_json::from_str::<String>(it.get()));
            parts.entry(&event.part).or_default().extend(texts.flatten());
        }
        parts.into_values().collect()
    }
}
