//! Selects and reads the stored states to check.

use std::{
    collections::BinaryHeap,
    hash::{DefaultHasher, Hash as _, Hasher as _},
};

use callboard_proto::{
    control::v1::ListActorsRequest,
    gateway::v1::GetStateRequest,
    types::v1::{ActorId, Payload},
};
use futures::{StreamExt as _, TryStreamExt as _};

use crate::{connection::Connection, failure::Failure};

/// The server's maximum page size.
const PAGE_SIZE_MAX: u32 = 1_000;
/// The number of states that are read concurrently.
const READS: usize = 16;

/// A stored state.
pub(super) struct State {
    pub(super) actor: ActorId,
    pub(super) state: Option<Payload>,
    pub(super) tags: std::collections::HashMap<String, String>,
    pub(super) revision: u64,
}

/// Returns the keys of up to `most` stored actors, and the total number of stored actors. Keys are selected by hash, so
/// the sample is repeatable and evenly spread.
pub(super) async fn keys(
    connection: &Connection,
    system: &str,
    actor_type: &str,
    most: usize,
) -> Result<(Vec<String>, usize), Failure> {
    let mut chosen = BinaryHeap::new();
    let mut stored = 0;
    let mut page_token = String::new();
    loop {
        let request = ListActorsRequest {
            system: system.to_owned(),
            r#type: actor_type.to_owned(),
            page_size: PAGE_SIZE_MAX,
            page_token,
            ..ListActorsRequest::default()
        };
        let mut page = connection.call(connection.actors().list_actors(request)).await?;
        // Skip actors that exist only in memory.
        page.actors.retain(|actor| actor.updated_at_ms != 0);
        stored += page.actors.len();
        for key in page.actors.into_iter().filter_map(|actor| Some(actor.actor?.key)) {
            chosen.push((rank(&key), key));
            if chosen.len() > most {
                chosen.pop();
            }
        }
        page_token = page.next_page_token;
        if page_token.is_empty() {
            let mut keys: Vec<String> = chosen.into_iter().map(|(_, key)| key).collect();
            keys.sort();
            return Ok((keys, stored));
        }
    }
}

/// Returns the number by which a key is sampled.
pub(super) fn rank(key: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    hasher.finish()
}

/// Reads states. Actors that were deleted after their keys were listed are left out.
pub(super) async fn states(
    connection: &Connection,
    system: &str,
    actor_type: &str,
    keys: &[String],
) -> Result<Vec<State>, Failure> {
    let reads = futures::stream::iter(keys).map(async |key| {
        let actor =
            ActorId { system: system.to_owned(), r#type: actor_type.to_owned(), key: key.clone() };
        let request = GetStateRequest { actor: Some(actor.clone()), ..GetStateRequest::default() };
        let answer = connection.call(connection.gateway().get_state(request)).await?;
        let state = answer.state;
        let tags = answer.tags;
        let revision = answer.revision;
        Ok::<_, Failure>(answer.exists.then_some(State { actor, state, tags, revision }))
    });
    let states: Vec<Option<State>> = reads.buffered(READS).try_collect().await?;
    Ok(states.into_iter().flatten().collect())
}
