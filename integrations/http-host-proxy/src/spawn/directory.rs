//! Finds an actor by its Spawn name.
//!
//! Spawn addresses a spawned actor by its name alone, whereas Callboard also needs its type. The directory stores that
//! type in one durable actor per name, so every proxy finds it, also after a restart. An entry never changes, so it can
//! be cached.

use std::collections::HashMap;

use callboard::raw;
use callboard_proto::{
    gateway::v1::{InvokeRequest, invoke_request::Argument, invoke_response::Reply},
    types::v1::{ActionDefinition, ActorId, ActorTypeDefinition, CallError, Payload},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{application::Application, is_unknown};
use crate::{
    errors::{unreadable_argument, unreadable_state},
    hosting::{Registration, RunTurn},
    payload,
};

/// The type whose actor with the key NAME stores the parent of the Spawn actor NAME.
pub const DIRECTORY_TYPE: &str = "SpawnDirectory";
/// The maximum number of cached entries. A full cache is emptied.
const CACHE_ENTRIES_MAX: usize = 250_000;
/// The proxies cache the entries, so the nodes need not keep them in memory.
const IDLE_TIMEOUT_MS: u64 = 5_000;

#[derive(Deserialize, Serialize)]
struct Entry {
    parent: String,
}

/// Returns the state of the directory actor for a name that was spawned from `parent`.
#[must_use]
pub fn directory_entry(parent: &str) -> Payload {
    let entry = Entry { parent: parent.to_owned() };
    payload::json(serde_json::to_string(&entry).expect("plain data encodes"))
}

/// A client of the directory.
pub(super) struct Directory {
    client: raw::Client,
    /// The parents, by system and name.
    cache: Mutex<HashMap<(String, String), String>>,
}

impl Directory {
    pub(super) fn new(client: raw::Client) -> Self {
        Self { client, cache: Mutex::default() }
    }

    /// Returns the actor with this name. `system` and `parent` may be empty.
    pub(super) async fn resolve(
        &self,
        application: &Application,
        system: &str,
        name: &str,
        parent: &str,
    ) -> Result<ActorId, CallError> {
        let system = if system.is_empty() { &application.system } else { system };
        let id = |r#type: &str, key: &str| ActorId {
            system: system.into(),
            r#type: r#type.into(),
            key: key.into(),
        };
        if !parent.is_empty() {
            return Ok(id(parent, name));
        }
        if application.find(system, name).is_some() {
            return Ok(id(name, name));
        }
        Ok(match self.ask(system, name, None).await {
            Ok(Some(parent)) => id(&parent, name),
            Err(error) if !is_unknown(&error) => return Err(error),
            // A native actor, or a named actor of another application.
            _ => {
                name.split_once('/').map_or_else(|| id(name, name), |(r#type, key)| id(r#type, key))
            }
        })
    }

    /// Binds an actor of one of the application's unnamed types, so that later calls can omit the parent.
    pub(super) async fn record(
        &self,
        application: &Application,
        actor: &ActorId,
    ) -> Result<(), CallError> {
        if application.find(&actor.system, &actor.r#type).is_some_and(|own| own.is_keyed()) {
            self.bind(actor).await?;
        }
        Ok(())
    }

    pub(super) fn is_cached(&self, actor: &ActorId) -> bool {
        self.cache.lock().contains_key(&(actor.system.clone(), actor.key.clone()))
    }

    /// Records an actor under its key, unless that name is taken. Returns the type that has the name.
    pub(super) async fn bind(&self, actor: &ActorId) -> Result<String, CallError> {
        Ok(self.ask(&actor.system, &actor.key, Some(&actor.r#type)).await?.unwrap_or_default())
    }

    /// Returns the parent that the directory has for a name. With `parent`, first binds the name if it is still free.
    async fn ask(
        &self,
        system: &str,
        name: &str,
        parent: Option<&str>,
    ) -> Result<Option<String>, CallError> {
        let cache_key = (system.to_owned(), name.to_owned());
        if let Some(parent) = self.cache.lock().get(&cache_key) {
            return Ok(Some(parent.clone()));
        }
        let request = InvokeRequest {
            actor: Some(ActorId {
                system: system.into(),
                r#type: DIRECTORY_TYPE.into(),
                key: name.into(),
            }),
            // The node answers `get` itself, so a lookup needs no host.
            action: if parent.is_some() { "bind" } else { "get" }.to_owned(),
            argument: parent.map(|parent| Argument::Payload(directory_entry(parent))),
            ..InvokeRequest::default()
        };
        let Some(Reply::Payload(reply)) = self.client.invoke(request).await?.reply else {
            return Ok(None);
        };
        let Entry { parent } = serde_json::from_slice(&reply.data).map_err(|error| {
            unreadable_state(&format!("of {DIRECTORY_TYPE}/{name} is invalid: {error}"))
        })?;
        let mut cache = self.cache.lock();
        if cache.len() >= CACHE_ENTRIES_MAX {
            cache.clear();
        }
        cache.insert(cache_key, parent.clone());
        Ok(Some(parent))
    }
}

/// Returns the registration of the directory's own type.
pub(super) fn registration(system: &str) -> Registration {
    let definition = ActorTypeDefinition {
        name: DIRECTORY_TYPE.to_owned(),
        actions: vec![ActionDefinition { name: "bind".to_owned(), ..ActionDefinition::default() }],
        idle_timeout_ms: IDLE_TIMEOUT_MS,
        ..ActorTypeDefinition::default()
    };
    Registration {
        system: system.to_owned(),
        version: None,
        build: None,
        types: vec![definition],
        handler: Bind.into_handler(),
    }
}

/// The action `bind`, which stores its argument unless the actor has a state, and replies with the state.
struct Bind;

impl RunTurn for Bind {
    async fn run(&self, input: &raw::TurnInput) -> Result<raw::TurnOutput, CallError> {
        let proposed = input.handle.turn().payload.clone().unwrap_or_default();
        let Entry { parent } = serde_json::from_slice(&proposed.data)
            .map_err(|error| unreadable_argument(&format!("is not a directory entry: {error}")))?;
        let entry = input.state.clone().unwrap_or_else(|| directory_entry(&parent));
        let state = input.state.is_none().then(|| entry.clone());
        Ok(raw::TurnOutput { state, ..raw::TurnOutput::reply(entry) })
    }
}
