//! Turns an event into a call, a channel message or a rejection. This module does no I/O.

mod metadata;
mod payload;
mod selector;
#[cfg(test)]
mod tests;

use callboard_proto::{
    host::v1::{Broadcast, Effect},
    types::v1::ActorId,
};
use prost_reflect::MessageDescriptor;

use self::payload::Body;
pub(crate) use self::{
    metadata::{SOURCE, origin},
    payload::{Format, JSON, PROTOBUF_TYPE},
    selector::{Condition, KeyFormat, Selector},
};
use crate::{actors::cursor::Output, definition::SourceSettings, event::Event};

/// The largest payload. With its metadata, it fits into the 1 MiB argument that carries it to the cursor.
pub(crate) const PAYLOAD_BYTES_MAX: usize = (1 << 20) - (12 << 10);
/// The longest actor key that nodes accept.
const KEY_BYTES_MAX: usize = 512;
/// The header and metadata entry that marks a message that has crossed a bridge.
pub(crate) const BRIDGE: &str = "event-bridge";

/// Why an event becomes a dead letter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rejection {
    pub(crate) reason: &'static str,
    pub(crate) cause: String,
}

impl Rejection {
    fn too_large(cause: String) -> Self {
        Self { reason: "EVENT_TOO_LARGE", cause }
    }

    fn not_decodable(cause: String) -> Self {
        Self { reason: "EVENT_NOT_DECODABLE", cause }
    }

    fn without_key(cause: String) -> Self {
        Self { reason: "EVENT_WITHOUT_KEY", cause }
    }
}

/// The settings of a source, combined with the registered definition of its target.
#[derive(Clone, Debug, Default)]
pub(crate) struct Router {
    /// The name of the source.
    pub(crate) source: String,
    pub(crate) system: String,
    /// The generation of the source's definition.
    pub(crate) generation: u64,
    pub(crate) settings: SourceSettings,
    /// The action's request message, if it takes protobuf.
    pub(crate) input: Option<MessageDescriptor>,
    /// False for a named type or a pool.
    pub(crate) is_keyed: bool,
    /// The unique id of the bridge, if the source is one.
    pub(crate) bridge: Option<String>,
}

impl Router {
    /// Routes an event, or returns `None` if it is filtered out. Replaces its id if the source selects another one.
    pub(crate) fn route(&self, event: &mut Event) -> Result<Option<Output>, Rejection> {
        let settings = &self.settings;
        // Conditions on the envelope come first, because other kinds of events may have other formats.
        let (on_body, on_envelope) =
            (|it: &&Condition| it.reads_body(), |it: &&Condition| !it.reads_body());
        if self.is_echo(event)
            || (settings.skip_tombstones && event.payload.is_none())
            || !settings.filter.iter().filter(on_envelope).all(|it| it.matches(event, None))
        {
            return Ok(None);
        }
        let body = Body::decode(event, settings.format, self.input.as_ref());
        // An unset protobuf number reads as 0, which would make all such events duplicates.
        let id = settings.id.as_ref().filter(|id| id.exists(event, body.as_ref().ok()));
        let id = id.and_then(|id| id.select(event, body.as_ref().ok()));
        if let Some(id) = id.filter(|id| !id.is_empty()) {
            event.id = Some(String::from_utf8(id.to_vec()).unwrap_or_else(|_| selector::hex(&id)));
        }
        let body = body?;
        if !settings.filter.iter().filter(on_body).all(|it| it.matches(event, Some(&body))) {
            return Ok(None);
        }
        let payload = Some(body.argument()?);
        let key = if self.is_keyed { self.key(event, &body)? } else { String::new() };

        let metadata = metadata::of(&self.source, event, self.bridge.as_deref())?;
        Ok(Some(match (settings.actor_type.clone(), settings.action.clone()) {
            (Some(r#type), Some(action)) => {
                let target = Some(ActorId { system: String::new(), r#type, key });
                Output::Call(Effect { target, action, payload, metadata, ..Effect::default() })
            }
            _ => {
                let channel = settings.channel.clone().unwrap_or_default();
                Output::Publish(Broadcast { channel, payload, metadata })
            }
        }))
    }

    /// Checks the settings against the action's protobuf message. A mistake would reject or drop every event.
    pub(crate) fn check(&self) -> Result<(), String> {
        let (Some(input), settings) = (&self.input, &self.settings) else { return Ok(()) };
        let name = input.full_name();
        // A wrapper type, such as `StringValue`, is a string in JSON.
        if matches!(settings.format, Format::Text | Format::Bytes)
            && !name.starts_with("google.protobuf.")
        {
            return Err(format!(
                "the action takes a {name}, so format must be auto, json or protobuf"
            ));
        }
        let mut selectors = settings
            .filter
            .iter()
            .map(|it| &it.selector)
            .chain([&settings.key])
            .chain(&settings.id);
        let unknown = selectors
            .find(|it| matches!(it, Selector::Field(path) if !payload::has_path(input, path)));
        unknown.map_or(Ok(()), |selector| {
            Err(format!("{selector} does not exist in {name}, which the action takes"))
        })
    }

    /// Returns true if this bridge has published the event itself.
    fn is_echo(&self, event: &Event) -> bool {
        self.bridge.as_ref().is_some_and(|own| event.header(BRIDGE).is_some_and(|id| id == own))
    }

    fn key(&self, event: &Event, body: &Body) -> Result<String, Rejection> {
        let selector = &self.settings.key;
        let problem = |text: &str| Rejection::without_key(format!("{selector} {text}"));
        let bytes = selector.select(event, Some(body)).filter(|key| !key.is_empty());
        let bytes = bytes.ok_or_else(|| problem("is missing, empty or not a single value"))?;
        let key = self.settings.key_format.decode(&bytes).map_err(problem)?;
        if key.len() > KEY_BYTES_MAX {
            return Err(problem(&format!(
                "has {} bytes, but the limit is {KEY_BYTES_MAX}",
                key.len()
            )));
        }
        Ok(key)
    }
}
