//! Reads and writes states: versions, migration, change detection, and fields that this code does not declare.
//!
//! Serde and prost drop unknown fields. To preserve them, a turn compares three encodings: the stored bytes, the decoded
//! state before the action, and the state after it. If the first two are equal, there is nothing to preserve.

mod json;
mod lists;
mod missing;
mod order;
mod protobuf;

use std::{
    fmt::Display,
    panic::{AssertUnwindSafe, catch_unwind},
};

use bytes::Bytes;
use prost_reflect::MessageDescriptor;

pub(crate) use self::order::restore_order;
use crate::{
    ActionError, ActionResult, Code, Codec, Error, Payload, Result, action::Exit, codec::Reader,
};

type Migration = dyn Fn(&Payload, u32) -> ActionResult<Vec<u8>> + Send + Sync;

pub(crate) struct StateCodec<S> {
    pub(crate) codec: Codec<S>,
    pub(crate) version: u32,
    /// Set for a protobuf state.
    pub(crate) descriptor: Option<MessageDescriptor>,
    migration: Option<Box<Migration>>,
}

/// The encodings of a state before an action, or `None` for a new actor.
pub(crate) struct Baseline(Option<Encodings>);

struct Encodings {
    /// The stored bytes, after any migration.
    stored: Bytes,
    /// The decoded state, encoded again.
    known: Vec<u8>,
}

impl<S: Default> StateCodec<S> {
    pub(crate) fn new(codec: Codec<S>) -> Self {
        Self { codec, version: 0, descriptor: None, migration: None }
    }

    pub(crate) fn set_migration<F>(&mut self, version: u32, migration: F)
    where
        F: Fn(&Payload, u32) -> ActionResult<Vec<u8>> + Send + Sync + 'static,
    {
        self.version = version;
        self.migration = Some(Box::new(migration));
    }

    /// Migrates and decodes a state. Also returns the bytes that were decoded.
    pub(crate) fn load(&self, stored: Option<Payload>) -> ActionResult<(S, Option<Bytes>)> {
        let Some(stored) = stored else { return Ok((S::default(), None)) };
        let current = self.migrate(stored).map_err(unreadable)?;
        let decoder = self.codec.decoder;
        let state = decoder.decode_exactly("state", &current);
        let state =
            state.or_else(|error| missing::read_with_added_fields(decoder, &current.data, error));
        Ok((state.map_err(|error| unreadable(error.message()))?, Some(current.data)))
    }

    fn migrate(&self, stored: Payload) -> Result<Payload, String> {
        let version = stored_version(&stored.content_type)?;
        if version > self.version {
            return Err(format!("it has version {version}, and this host has {}", self.version));
        }
        let Some(migration) = self.migration.as_ref().filter(|_| version < self.version) else {
            return Ok(stored);
        };
        catch_unwind(AssertUnwindSafe(|| migration(&stored, version)))
            .unwrap_or_else(|_| Err("it panicked".into()))
            .map(|data| self.codec.encoder.payload(data))
            .map_err(|error| format!("the migration from version {version} failed: {error}"))
    }

    pub(crate) fn baseline(&self, state: &S, stored: Option<Bytes>) -> ActionResult<Baseline> {
        let Some(stored) = stored else { return Ok(Baseline(None)) };
        let known = self.write(state).map_err(|error| unreadable(error.message()))?;
        Ok(Baseline(Some(Encodings { stored, known })))
    }

    /// Returns the payload to store, or `None` if the action has not changed the state.
    pub(crate) fn save(&self, baseline: &Baseline, state: &S) -> ActionResult<Option<Payload>> {
        let mut data = self.write(state)?;
        if baseline.0.as_ref().is_some_and(|before| before.known == data) {
            return Ok(None);
        }
        // A state that cannot be decoded, such as one that is nested too deeply, would block the actor permanently.
        match self.codec.encoder.message {
            "" => (self.codec.encoder.read_back)("state", &data, Reader::SameType)?,
            _ => drop((self.codec.decoder.read)("the state cannot be read back: state", &data)?),
        }
        if let Some(before) = baseline.0.as_ref().filter(|before| before.stored != before.known) {
            let restored = match &self.descriptor {
                Some(message) => protobuf::restore(message, &before.stored, data),
                None => json::restore(before, data, &|data| self.reencode(data)),
            };
            data = restored.map_err(|error| unreadable(error.message()))?;
        }
        let mut payload = self.codec.encoder.payload(data);
        if self.version > 0 {
            payload.content_type += &format!("; version={}", self.version);
        }
        Ok(Some(payload))
    }

    /// Fails if the state has fields that this code does not read. Ordinary turns preserve such fields instead.
    pub(crate) fn check(&self, baseline: &Baseline) -> ActionResult {
        let Some(before) = &baseline.0 else { return Ok(()) };
        let names = match &self.descriptor {
            Some(message) => protobuf::unknown_names(message, &before.stored),
            None => json::unknown_names(before, &|data| self.reencode(data)),
        };
        let names = Vec::from_iter(names.map_err(|error| unreadable(error.message()))?);
        if names.is_empty() {
            return Ok(());
        }
        Err(unreadable(format!(
            "it has fields that this code does not read: {}; rename or drop them in a migration",
            names.join(", ")
        )))
    }

    /// Returns the path of a value that the action has changed.
    pub(crate) fn changed_path(&self, baseline: &Baseline, state: &S) -> Option<String> {
        let before = &baseline.0.as_ref()?.known;
        let after = self.write(state).ok()?;
        let field = || json::changed_field(before, &after).unwrap_or_default();
        (*before != after).then(|| format!("state{}", field()))
    }

    fn write(&self, state: &S) -> Result<Vec<u8>> {
        (self.codec.encoder.write)("state", state)
    }

    fn reencode(&self, data: &[u8]) -> Result<Vec<u8>> {
        self.write(&(self.codec.decoder.read)("state", data)?)
    }
}

fn stored_version(content_type: &str) -> Result<u32, String> {
    let mut parameters = content_type.split(';').skip(1).filter_map(|text| text.split_once('='));
    let version = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("version"));
    let parsed = version.map_or(Ok(0), |(_, value)| value.trim().trim_matches('"').parse());
    parsed.map_err(|_| format!("its content type {content_type:?} has an invalid version"))
}

fn unreadable(problem: impl Display) -> ActionError {
    let message = format!("this host cannot use the stored state: {problem}; it is unchanged");
    ActionError(Exit::NotRun(Error::platform(Code::Internal, "STATE_UNREADABLE", message)))
}

#[cfg(test)]
mod tests;
