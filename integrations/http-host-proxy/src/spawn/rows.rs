//! Stores and queries the rows of a Spawn projection.
//!
//! As in Spawn, a projection is one actor, and each state that it returns replaces the row that the state's id names.
//! Each row is an actor of the type `NAMERows`, which has the indexes and queries. The projection sends a row as a side
//! effect of its turn, so rows are stored exactly once and in order.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use callboard::raw;
use callboard_proto::{
    host::v1::{Effect, TurnCall},
    types::v1::{
        ActionDefinition, ActorId, ActorTypeDefinition, CallError, Payload, QueryDefinition,
    },
};
use callboard_schema::options::spawn::Projection;
use prost_reflect::{DynamicMessage, FieldDescriptor, Value};
use ring::digest::{SHA256, digest};

use super::value;
use crate::hosting::RunTurn;

const STORE_ACTION: &str = "store";
/// The metadata entries with which Spawn's clients select a page.
const PAGE_ENTRIES: [&str; 2] = ["page", "page_size"];
/// Queries read the store, so the nodes need not keep rows in memory.
const IDLE_TIMEOUT_MS: u64 = 5_000;
/// The longest id that is also its row's key, in bytes. Stored keys depend on it, so it must never change.
const PLAIN_ID_BYTES_MAX: usize = 512;
/// The start of the key of a row whose id cannot be a key.
const HASHED_PREFIX: &str = "sha256:";

/// The rows of one projection.
#[derive(Clone)]
pub(super) struct Rows {
    pub(super) definition: ActorTypeDefinition,
    id: FieldDescriptor,
}

impl Rows {
    pub(super) fn new(name: &str, Projection { id, declarations }: Projection) -> Self {
        let store =
            ActionDefinition { name: STORE_ACTION.into(), internal: true, ..Default::default() };
        let definition = ActorTypeDefinition {
            name: format!("{name}Rows"),
            state_type: id.parent_message().full_name().to_owned(),
            actions: vec![store],
            indexes: declarations.indexes,
            queries: declarations.queries,
            idle_timeout_ms: IDLE_TIMEOUT_MS,
            ..ActorTypeDefinition::default()
        };
        Self { definition, id }
    }

    /// Returns the side effect that stores `state` as a row. The error completes a sentence about the endpoint.
    pub(super) fn store(&self, system: &str, state: &Payload) -> Result<Effect, String> {
        let expected = &self.definition.state_type;
        let row = DynamicMessage::decode(self.id.parent_message().clone(), state.data.clone()).ok();
        let row = row.filter(|_| state.type_url.rsplit('/').next() == Some(expected));
        let row = row.ok_or_else(|| {
            format!("returned a state that is not a valid {expected}, the projection's state_type")
        })?;
        let id = match &*row.get_field(&self.id) {
            Value::String(text) => text.clone(),
            Value::I32(number) => number.to_string(),
            Value::I64(number) => number.to_string(),
            Value::U32(number) => number.to_string(),
            Value::U64(number) => number.to_string(),
            _ => return Err("returned a state whose id is neither a string nor an integer".into()),
        };
        Ok(Effect {
            target: Some(self.actor(system, key(id))),
            action: STORE_ACTION.to_owned(),
            payload: Some(Payload { type_url: expected.clone(), ..state.clone() }),
            ..Effect::default()
        })
    }

    /// Returns the query that answers a turn, or `None` if the turn's action is not a view.
    pub(super) fn view(&self, input: &raw::TurnInput) -> Option<TurnCall> {
        let turn = input.handle.turn();
        let QueryDefinition { name, page_size, .. } =
            self.definition.queries.iter().find(|query| query.name == turn.action)?;
        // A view with a LIMIT has no page size. Spawn ignores the requested page for such a view.
        let mut metadata = turn.metadata.clone();
        metadata.retain(|name, _| *page_size != 0 && PAGE_ENTRIES.contains(&name.as_str()));
        metadata.entry("page".to_owned()).or_insert_with(|| "1".to_owned());
        Some(TurnCall {
            target: Some(self.actor("", String::new())),
            action: name.clone(),
            payload: turn.payload.clone().filter(|argument| !value::is_null(argument)),
            metadata,
            ..TurnCall::default()
        })
    }

    fn actor(&self, system: &str, key: String) -> ActorId {
        ActorId { system: system.to_owned(), r#type: self.definition.name.clone(), key }
    }
}

/// Returns the key of a row's actor. Spawn accepts ids that are not valid keys, such as the empty string.
fn key(id: String) -> String {
    let is_valid = (1..=PLAIN_ID_BYTES_MAX).contains(&id.len()) && !id.contains('\0');
    if is_valid && !id.starts_with(HASHED_PREFIX) {
        return id;
    }
    format!("{HASHED_PREFIX}{}", URL_SAFE_NO_PAD.encode(digest(&SHA256, id.as_bytes())))
}

/// The only action of a row, which makes its argument the state.
pub(super) struct Store;

impl RunTurn for Store {
    async fn run(&self, input: &raw::TurnInput) -> Result<raw::TurnOutput, CallError> {
        let row = input.handle.turn().payload.clone();
        let state = row.filter(|row| Some(row) != input.state.as_ref());
        Ok(raw::TurnOutput { state, ..raw::TurnOutput::reply(Payload::default()) })
    }
}
