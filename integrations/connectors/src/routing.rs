//! Turns an event into a call, a channel message or a rejection. This module does no I/O.

mod avro;
mod form;
mod key;
mod metadata;
mod payload;
mod rejection;
mod schema;
mod schema_id;
mod selector;
mod settings;
#[cfg(test)]
mod tests;

use callboard_proto::{
    host::v1::{Broadcast, Effect},
    types::v1::ActorId,
};
use prost_reflect::MessageDescriptor;

pub(crate) use self::{
    avro::AvroSchema,
    key::KeyFormat,
    metadata::{HeaderNames, origin},
    payload::{Format, PAYLOAD_BYTES_MAX},
    rejection::Rejection,
    schema::{Schema, Schemas},
    selector::{Condition, KEY_BYTES_MAX, Selector},
    settings::{IDS_MAX, OnReset, RegistrySettings, SourceSettings},
};
use self::{key::MessageKey, payload::Body, selector::Parts};
use crate::event::{BRIDGE, Event};

/// What an event becomes. It is part of the argument of a cursor's `commit`.
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum Output {
    #[prost(message, tag = "2")]
    Call(Effect),
    #[prost(message, tag = "3")]
    Publish(Broadcast),
}

/// The settings of a source, combined with the registered definition of its target.
#[derive(Clone, Debug, Default)]
pub(crate) struct Router {
    /// The name of the source.
    pub(crate) source: String,
    /// The start of the keys of its cursors.
    pub(crate) stored_as: String,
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
    /// Returns the ids of the key's and the payload's schemas, if routing the event may need them.
    pub(crate) fn schema_ids(&self, event: &Event) -> [Option<u32>; 2] {
        let settings = &self.settings;
        let reads_key = !matches!(settings.key_format, KeyFormat::Integer | KeyFormat::Hex)
            && settings.selectors().any(Selector::reads_key);
        let reads_payload = matches!(settings.format, Format::Auto | Format::Avro);
        [(reads_key, &event.key), (reads_payload, &event.payload)]
            .map(|(is_read, data)| data.as_deref().filter(|_| is_read).and_then(schema_id::parse))
    }

    /// Routes an event, or returns `None` if it is filtered out. Replaces its id if the source selects another one.
    pub(crate) fn route(
        &self,
        event: &mut Event,
        schemas: &Schemas,
    ) -> Result<Option<Output>, Rejection> {
        let settings = &self.settings;
        event.decode_key_header();
        let message_key = MessageKey::new(event, settings.key_format, schemas.key.as_ref());
        // Conditions on the envelope come first, because other kinds of events may have other formats.
        let envelope = Parts { event, key: &message_key, body: None };
        if self.is_echo(event) || !self.matches(&envelope, |it| !it.reads_body())? {
            return Ok(None);
        }
        let body =
            Body::decode(event, settings.format, self.input.as_ref(), schemas.payload.as_ref());
        let is_tombstone = body.as_ref().is_ok_and(|body| body.is_tombstone);
        if is_tombstone && settings.skip_tombstones {
            return Ok(None);
        }
        let parts = Parts { body: body.as_ref().ok(), ..envelope };
        // An unset protobuf number reads as 0, which would make all such events duplicates.
        let id =
            settings.id.as_ref().filter(|id| id.exists(&parts)).and_then(|id| id.select(&parts));
        if let Some(id) = id.filter(|id| !id.is_empty()) {
            event.id = Some(String::from_utf8(id.to_vec()).unwrap_or_else(|_| key::hex(&id)));
        }
        let body = body?;
        if is_tombstone && !settings.deliver_tombstones {
            let cause = "the record has no value; set skip_tombstones or deliver_tombstones".into();
            return Err(Rejection { reason: "EVENT_IS_TOMBSTONE", cause });
        }
        let parts = Parts { event, key: &message_key, body: Some(&body) };
        if !self.matches(&parts, Condition::reads_body)? {
            return Ok(None);
        }
        let payload = Some(body.argument()?);
        let key = if self.is_keyed {
            settings.key.select(&parts, settings.key_format)?
        } else {
            String::new()
        };

        let mut metadata = metadata::for_event(
            &self.source,
            event,
            self.bridge.as_deref(),
            settings.headers.as_ref(),
        )?;
        if is_tombstone {
            metadata.insert(metadata::TOMBSTONE.into(), "true".into());
        }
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
        let Some(input) = &self.input else { return Ok(()) };
        let settings = &self.settings;
        let name = input.full_name();
        // A wrapper type, such as `StringValue`, is a string in JSON.
        if matches!(settings.format, Format::Text | Format::Bytes)
            && !name.starts_with("google.protobuf.")
        {
            return Err(format!(
                "the action takes a {name}, so format must be auto, json or protobuf"
            ));
        }
        let unknown = settings
            .selectors()
            .find(|it| matches!(it, Selector::Field(path) if !payload::has_path(input, path)));
        unknown.map_or(Ok(()), |selector| {
            Err(format!("{selector} does not exist in {name}, which the action takes"))
        })
    }

    /// Returns true if this bridge has published the event itself.
    fn is_echo(&self, event: &Event) -> bool {
        self.bridge.as_ref().is_some_and(|own| event.header(BRIDGE).is_some_and(|id| id == own))
    }

    /// Tests the conditions that `applies` selects.
    fn matches(
        &self,
        parts: &Parts<'_>,
        applies: fn(&Condition) -> bool,
    ) -> Result<bool, Rejection> {
        let mut problem = None;
        for condition in self.settings.filter.iter().filter(|it| applies(it)) {
            match condition.selector.key_error(parts) {
                // Such an event may be wanted, so it must not be dropped because of this condition.
                Some(cause) => problem = Some(cause),
                None if !condition.matches(parts) => return Ok(false),
                None => {}
            }
        }
        problem.map_or(Ok(true), |cause| {
            Err(Rejection::not_decodable(format!("the message key {cause}")))
        })
    }
}
