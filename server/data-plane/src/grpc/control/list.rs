//! Lists a page of actors by merging the store's rows with the active actors of all nodes.

use std::{cmp::Reverse, collections::HashMap, time::Duration};

use callboard_proto::{
    control::v1::{Actor, ActorFilter, ActorOrder, ListActorsRequest, ListActorsResponse},
    peer::v1::{ActorSearch, survey_request::About},
};
use callboard_statestore::{ActorSummary, Error};
use callboard_types::{CallError, ErrorKind, actor_id::check_field, limits};
use futures::{StreamExt as _, stream};

use super::{Actors, PAGE_MAX, actor, page_size};
use crate::{
    convert,
    insight::{keep_first, key_of},
    store::read_error,
};

/// The timeout for reading the rows of busy actors. A slow store must not block the list, because operators need the
/// list most when the store is slow.
const ROWS_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum number of concurrent row reads.
const ROWS_AT_ONCE: usize = 8;

/// Rows from the store, and the last key that was scanned if more follow.
type StoredPage = (Vec<ActorSummary>, Option<String>);

impl Actors {
    /// Returns a page of actors. It merges the rows in the store with the activations that the nodes report.
    pub(super) async fn list(
        &self,
        mut request: ListActorsRequest,
    ) -> Result<ListActorsResponse, CallError> {
        let catalog = self.router.catalog_reader().load_full();
        request.system = convert::system_or_default(&request.system).to_owned();
        catalog.require(&request.system, &request.r#type)?;
        check(&request)?;
        let limit = page_size(request.page_size);
        let order = request.order();
        request.page_size = u32::try_from(limit).expect("a page is small");
        let in_memory = request.only() != ActorFilter::Unspecified || order == ActorOrder::Mailbox;
        let (mut rows, until) = match in_memory {
            true => StoredPage::default(),
            false => self.stored(&request).await.map_err(|error| read_error(&error))?,
        };
        let tags = request.tags.clone();
        let search = ActorSearch {
            list: Some(request),
            keys: rows.iter().map(|row| row.id.key.to_string()).collect(),
            until_key: until.clone().unwrap_or_default(),
        };
        let (found, silent_nodes) = self.stats.query_cluster(About::Actors(search)).await;
        let mut actors = found.actors;
        keep_first(&mut actors, order, limit);
        if in_memory {
            rows = self.rows_of(&actors).await;
        }
        let untagged = self.untagged_senders(&actors, &rows, &tags).await;
        let untagged = untagged.map_err(|error| read_error(&error))?;
        let mut by_key: HashMap<String, Actor> =
            actors.into_iter().map(|actor| (key_of(&actor).to_owned(), actor)).collect();
        for row in rows {
            let route = self.router.route(&catalog, convert::actor_id_to_proto(&row.id))?;
            let entry = by_key.entry(route.key.clone()).or_insert_with(|| actor(&route));
            entry.revision = row.revision.0;
            entry.state_bytes = row.state_bytes;
            entry.updated_at_ms = row.updated_at.0;
        }
        let mut actors: Vec<Actor> = by_key.into_values().collect();
        keep_first(&mut actors, order, limit);
        let is_full = order == ActorOrder::Unspecified && actors.len() == limit;
        let next = actors.last().filter(|_| is_full).map(|last| key_of(last).to_owned()).or(until);
        actors.retain(|actor| !untagged.iter().any(|key| key == key_of(actor)));
        Ok(ListActorsResponse { actors, next_page_token: next.unwrap_or_default(), silent_nodes })
    }

    /// Returns the keys of the stuck senders that lack the wanted tags. A worker checks only active actors.
    async fn untagged_senders(
        &self,
        actors: &[Actor],
        rows: &[ActorSummary],
        wanted: &HashMap<String, String>,
    ) -> Result<Vec<String>, Error> {
        let unchecked = |it: &&Actor| !wanted.is_empty() && !it.active && !it.pending.is_empty();
        let mut untagged = Vec::new();
        for key in
            actors.iter().filter(unchecked).map(key_of).map(str::to_owned).collect::<Vec<_>>()
        {
            let row = rows.iter().find(|row| *row.id.key == *key).cloned();
            if self.with_tags(Vec::from_iter(row), wanted).await?.is_empty() {
                untagged.push(key);
            }
        }
        Ok(untagged)
    }

    /// Reads the stored actors of a page.
    async fn stored(&self, request: &ListActorsRequest) -> Result<StoredPage, Error> {
        let limit = request.page_size as usize;
        let by_size = request.order() == ActorOrder::State;
        let batch = if by_size || !request.tags.is_empty() { PAGE_MAX } else { limit };
        let batches = if by_size && request.tags.is_empty() {
            limits::STATES_COMPARED_MAX / batch
        } else {
            1
        };
        let mut rows = Vec::new();
        let mut until = Some(request.page_token.clone());
        for _ in 0..batches {
            let Some(after) = &until else { break };
            let ListActorsRequest { system, r#type, key_prefix, .. } = request;
            let mut summaries = self.store.list(system, r#type, key_prefix, after, batch).await?;
            let mut has_more = summaries.len() == batch;
            if !request.tags.is_empty() {
                has_more |= truncate_to_page_bytes(&mut summaries);
            }
            until = summaries.last().filter(|_| has_more).map(|last| last.id.key.to_string());
            rows.extend(self.with_tags(summaries, &request.tags).await?);
            if by_size {
                rows.sort_by_key(|row: &ActorSummary| Reverse(row.state_bytes));
            }
            rows.truncate(limit);
        }
        Ok((rows, until))
    }

    async fn with_tags(
        &self,
        rows: Vec<ActorSummary>,
        wanted: &HashMap<String, String>,
    ) -> Result<Vec<ActorSummary>, Error> {
        if wanted.is_empty() || rows.is_empty() {
            return Ok(rows);
        }
        let ids: Vec<_> = rows.iter().map(|row| row.id.clone()).collect();
        let loaded = rows.into_iter().zip(self.store.load(&ids).await?);
        let tagged = loaded
            .filter_map(|(row, record)| convert::has_tags(&record?.tags, wanted).then_some(row));
        Ok(tagged.collect())
    }

    /// Reads the rows of active actors, and returns those that arrive before the timeout.
    async fn rows_of(&self, actors: &[Actor]) -> Vec<ActorSummary> {
        let ids: Vec<_> = actors.iter().filter_map(|actor| actor.actor.clone()).collect();
        let rows = stream::iter(ids).map(|id| async move {
            let first = self.store.list(&id.system, &id.r#type, &id.key, "", 1).await;
            first.ok()?.pop().filter(|row| *row.id.key == *id.key)
        });
        let rows = rows.buffer_unordered(ROWS_AT_ONCE).take_until(tokio::time::sleep(ROWS_TIMEOUT));
        rows.filter_map(std::future::ready).collect().await
    }
}

fn check(asked: &ListActorsRequest) -> Result<(), CallError> {
    check_field("key_prefix", &asked.key_prefix, limits::KEY_BYTES_MAX)?;
    check_field("page_token", &asked.page_token, limits::KEY_BYTES_MAX)?;
    let refused = |text: &str| Err(CallError::new(ErrorKind::InvalidArgument, text));
    if ActorFilter::try_from(asked.only).is_err() || ActorOrder::try_from(asked.order).is_err() {
        return refused(
            "this server does not support the requested filter or sort order; upgrade the server",
        );
    }
    if crate::call::size_of_metadata(&asked.tags) > limits::TAGS_BYTES_MAX {
        return refused("the tags in the filter exceed the size limit for an actor's tags");
    }
    Ok(())
}

/// Truncates the list once the actors' states add up to the byte limit of a page. The state size matters because an
/// actor's tags can only be loaded together with its state. Returns true if rows were left for the next page.
fn truncate_to_page_bytes(rows: &mut Vec<ActorSummary>) -> bool {
    let total = rows.len();
    let mut bytes = 0;
    rows.retain(|row| {
        let fits = bytes < limits::PAGE_BYTES as u64;
        bytes += row.state_bytes;
        fits
    });
    rows.len() < total
}
