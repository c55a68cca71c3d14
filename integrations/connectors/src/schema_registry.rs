//! Reads schemas from a registry with Confluent's API, and caches them.
//!
//! Only an answer that a schema does not exist or is not valid makes an event a dead letter. After any other failure,
//! the event stays in its log.

mod client;

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

use self::client::Client;
use crate::{
    broker::in_time,
    error::Result,
    event::Event,
    policy::Policy,
    routing::{AvroSchema, RegistrySettings, Router, Schema, Schemas},
};

/// The limits of one source's cache, in schemas and in bytes of their text. The least recently used ones are dropped.
const CACHED_MAX: usize = 1_000;
const CACHED_BYTES_MAX: usize = 16 << 20;
/// How long an unusable id is remembered. The schema may yet be imported.
const UNUSABLE_FOR: Duration = Duration::from_secs(5);
/// The maximum number of schemas that one schema refers to, directly or not.
const REFERENCES_MAX: usize = 100;

pub(crate) struct SchemaRegistry {
    settings: RegistrySettings,
    policy: Arc<Policy>,
    cache: Mutex<Cache>,
    /// Lets the readers of all partitions share one request.
    loading: tokio::sync::Mutex<()>,
}

struct Cached {
    id: u32,
    schema: Schema,
    bytes: usize,
    loaded_at: Instant,
}

/// The most recently used schema is first.
#[derive(Default)]
struct Cache(VecDeque<Cached>);

impl Cache {
    fn get(&mut self, id: u32) -> Option<Schema> {
        let entry = self.0.remove(self.0.iter().position(|it| it.id == id)?)?;
        if matches!(entry.schema, Schema::Unusable(_)) && entry.loaded_at.elapsed() > UNUSABLE_FOR {
            return None;
        }
        let schema = entry.schema.clone();
        self.0.push_front(entry);
        Some(schema)
    }

    fn insert(&mut self, id: u32, schema: Schema, bytes: usize) {
        self.0.push_front(Cached { id, schema, bytes, loaded_at: Instant::now() });
        let mut total = 0;
        let fitting = self.0.iter().take(CACHED_MAX).take_while(|it| {
            total += it.bytes;
            total <= CACHED_BYTES_MAX
        });
        self.0.truncate(fitting.count().max(1));
    }
}

impl SchemaRegistry {
    /// Validates the settings, the host and the secrets, without using the network.
    pub(crate) fn new(settings: RegistrySettings, policy: &Arc<Policy>) -> Result<Self> {
        Client::new(&settings, policy)?;
        Ok(Self {
            settings,
            policy: Arc::clone(policy),
            cache: Mutex::default(),
            loading: ().into(),
        })
    }

    /// Fails if the registry is unreachable or rejects the credentials.
    pub(crate) async fn check(&self) -> Result<()> {
        Client::new(&self.settings, &self.policy)?.check().await
    }

    /// Returns the schemas that the router needs for an event.
    pub(crate) async fn schemas(&self, router: &Router, event: &Event) -> Result<Schemas> {
        let [key, payload] = router.schema_ids(event);
        Ok(Schemas { key: self.get(key).await?, payload: self.get(payload).await? })
    }

    async fn get(&self, id: Option<u32>) -> Result<Option<Schema>> {
        let Some(id) = id else { return Ok(None) };
        if let Some(schema) = self.cache.lock().get(id) {
            return Ok(Some(schema));
        }
        let load = async {
            let _loading = self.loading.lock().await;
            if let Some(schema) = self.cache.lock().get(id) {
                return Ok(Some(schema));
            }
            let (schema, bytes) = self.load(id).await?;
            self.cache.lock().insert(id, schema.clone(), bytes);
            Ok(Some(schema))
        };
        in_time("ask the schema registry", Box::pin(load)).await
    }

    /// Returns a schema and the size of its text. Each call reads the secrets again, so that they can be rotated.
    async fn load(&self, id: u32) -> Result<(Schema, usize)> {
        let unusable = |cause: String| Ok((Schema::Unusable(cause.into()), 0));
        let client = Client::new(&self.settings, &self.policy)?;
        // Ids are positive 32-bit integers, and registries answer other numbers with unspecific errors.
        let fetched =
            if i32::try_from(id).is_ok_and(|id| id > 0) { client.by_id(id).await? } else { None };
        let Some(root) = fetched else {
            return unusable(format!("the schema registry has no schema with the id {id}"));
        };
        match root.schema_type.as_deref() {
            None | Some("AVRO") => {}
            Some("JSON") => return Ok((Schema::Json, 0)),
            Some("PROTOBUF") => return Ok((Schema::Protobuf, 0)),
            Some(other) => {
                return unusable(format!("the schema {id} has the unknown type {other:.50}"));
            }
        }
        // A depth-first search puts each schema after those that it refers to.
        let mut seen = Vec::new();
        let mut texts = Vec::new();
        let mut stack = vec![root];
        while let Some(current) = stack.last_mut() {
            match current.references.get_or_insert_default().pop() {
                None => texts.extend(stack.pop().map(|it| it.schema)),
                Some(reference) if seen.contains(&reference) => {}
                Some(_) if seen.len() == REFERENCES_MAX => {
                    return unusable(format!(
                        "the schema {id} refers to more than {REFERENCES_MAX} schemas"
                    ));
                }
                Some(reference) => {
                    let Some(fetched) = client.by_reference(&reference).await? else {
                        return unusable(format!(
                            "the schema {id} refers to {reference}, which the registry lacks"
                        ));
                    };
                    seen.push(reference);
                    stack.push(fetched);
                }
            }
        }
        let bytes = texts.iter().map(String::len).sum();
        let root = texts.pop().unwrap_or_default();
        match AvroSchema::parse(id, &root, &texts) {
            Ok(schema) => Ok((Schema::Avro(Arc::new(schema)), bytes)),
            Err(cause) => unusable(cause),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_drops_the_least_recently_used_schemas_at_either_limit() {
        for (count, bytes) in [(CACHED_MAX as u32, 1), (4, CACHED_BYTES_MAX / 4)] {
            let mut cache = Cache::default();
            (0..count).for_each(|id| cache.insert(id, Schema::Json, bytes));
            cache.get(0);
            cache.insert(count, Schema::Json, bytes);
            assert_eq!(
                [0, 1, 2, count].map(|id| cache.get(id).is_some()),
                [true, false, true, true]
            );
        }
    }
}
