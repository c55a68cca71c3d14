//! Resumable streams, which carry values such as a model's tokens from a turn or a step to any number of readers.
//!
//! ```no_run
//! use callboard::{ActionResult, Context, streams::StreamType};
//!
//! const REPLIES: StreamType = StreamType::new("Reply");
//!
//! async fn answer(ctx: &mut Context<()>, reply_id: String) -> ActionResult {
//!     let out = ctx.write_stream(REPLIES, &reply_id).await?;
//!     for token in ["Roses", " are", " red"] {
//!         out.write(&token).await?;
//!     }
//!     Ok(())
//! }
//! ```

mod reader;
mod writer;

use std::time::Duration;

use callboard_proto::types::v1::{ActorTypeDefinition, StreamDefinition};
use serde_json::json;

pub(crate) use self::writer::Writers;
pub use self::{
    reader::{StreamContent, StreamEvent, StreamPage, StreamStatus},
    writer::StreamWriter,
};
use crate::{ActorId, Call, time};

/// A type whose keys name resumable streams. Hosts and callers share it as a constant.
#[derive(Clone, Copy, Debug)]
pub struct StreamType {
    name: &'static str,
    retention: Duration,
}

impl StreamType {
    /// Declares a stream type. Add it to a host with [`HostBuilder::stream`](crate::HostBuilder::stream).
    pub const fn new(name: &'static str) -> Self {
        Self { name, retention: Duration::ZERO }
    }

    /// Sets how long a stream is kept after its end.
    #[must_use]
    pub const fn retention(self, retention: Duration) -> Self {
        Self { retention, ..self }
    }

    /// Describes the call that stops a stream.
    pub fn stop(self, key: &str) -> Call<()> {
        Call::json(self.name, key, "stop", &())
    }

    pub(crate) fn end(self, key: &str, error: Option<&str>) -> Call<()> {
        Call::json(self.name, key, "end", &json!({"error": error}))
    }

    pub(crate) fn actor(self, system: &str, key: &str) -> ActorId {
        ActorId { system: system.to_owned(), r#type: self.name.to_owned(), key: key.to_owned() }
    }

    pub(crate) fn definition(self) -> ActorTypeDefinition {
        let stream = Some(StreamDefinition { retention_ms: time::millis(self.retention) });
        ActorTypeDefinition { name: self.name.to_owned(), stream, ..ActorTypeDefinition::default() }
    }
}
