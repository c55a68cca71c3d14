//! Builds one page of an export. A page is limited by the bytes read, including those of actors that the filter
//! excludes.

use callboard_proto::control::v1::{ActorData, ExportActorsRequest, ExportActorsResponse};
use callboard_statestore::{ActorRecord, ActorSummary, Error};
use callboard_transport::auth::AuthContext;
use callboard_types::{ActorId, CallError, Target, actor_id::check_field, limits};
use futures::future::{OptionFuture, join};
use prost::Message as _;

use crate::{convert, derived::Times, grpc::control::Actors, store::read_error};

/// The maximum number of actors per store listing. Exports share the store's readers with activations.
const LISTED_MAX: usize = 4 * limits::LOAD_ACTORS_MAX;
/// The cost of reading an actor in bytes, in addition to its state.
const ROW_BYTES: usize = 64;

/// A page that is being filled.
struct Page<'a> {
    request: &'a ExportActorsRequest,
    response: ExportActorsResponse,
    bytes: usize,
}

impl Page<'_> {
    /// Adds the loaded actors that match the filter. Returns false if the page is full.
    fn add(&mut self, ids: &[ActorId], records: Vec<Option<ActorRecord>>) -> bool {
        for (id, record) in ids.iter().zip(records) {
            let Some(record) = record.filter(|record| !record.deleted) else { continue };
            if !convert::has_tags(&record.tags, &self.request.tags) {
                continue;
            }
            let mut data =
                ActorData { actor: Some(convert::actor_id_to_proto(id)), ..ActorData::default() };
            if !self.request.names_only {
                data.state = record.state.as_ref().map(convert::state_to_proto);
                data.log_position = super::log::last_position(&record);
                data.tags = convert::tags_to_proto(&record.tags);
                let (_, times) = Times::split(&record.tags, record.updated_at);
                data.created_at_ms = times.created.0;
                data.updated_at_ms = times.updated.0;
            }
            self.bytes += data.encoded_len();
            self.response.actors.push(data);
            if self.bytes >= limits::PAGE_BYTES {
                self.response.next_after_key = id.key.to_string();
                return false;
            }
        }
        true
    }
}

impl Actors {
    pub(super) async fn export(
        &self,
        auth: &AuthContext,
        request: &ExportActorsRequest,
    ) -> Result<ExportActorsResponse, CallError> {
        let ExportActorsRequest { r#type, key_prefix, only_key, after_key, .. } = request;
        let system = convert::system_or_default(&request.system);
        let target = match only_key.as_str() {
            "" => Target::keys(system, r#type, key_prefix),
            key => Target::actor(system, r#type, key),
        };
        self.router.admit(auth, &target)?;
        let lookup = self.router.catalog().require(system, r#type).map(drop);
        lookup.map_err(|unknown| self.router.unless_stale(unknown))?;
        check_field("key_prefix", key_prefix, limits::KEY_BYTES_MAX)?;
        check_field("after_key", after_key, limits::KEY_BYTES_MAX)?;
        self.router.budget().admit()?;
        let mut page = Page { request, response: ExportActorsResponse::default(), bytes: 0 };
        if only_key.is_empty() {
            self.scan(system, &mut page).await.map_err(|error| read_error(&error))?;
        } else if only_key > after_key && only_key.starts_with(key_prefix) {
            let ids = [ActorId::parse(system, r#type, only_key)?];
            page.add(&ids, self.store.load(&ids).await.map_err(|error| read_error(&error))?);
        }
        Ok(page.response)
    }

    /// Fills a page with stored actors. It lists the next batch while it loads the current one.
    async fn scan(&self, system: &str, page: &mut Page<'_>) -> Result<(), Error> {
        let ExportActorsRequest { r#type, key_prefix, after_key, .. } = page.request;
        // Start with a small batch, and size later batches from the average state size so far. Listing more actors than
        // fit into the page is wasteful, because listing a large state costs as much as loading it.
        let mut limit = 2;
        let mut rows = 0;
        let mut bytes = 0;
        let mut summaries = self.store.list(system, r#type, key_prefix, after_key, limit).await?;
        loop {
            let is_last = summaries.len() < limit;
            let ids = fitting(summaries, &mut bytes);
            let Some(last) = ids.last() else { return Ok(()) };
            rows += ids.len();
            let remaining = limits::PAGE_BYTES.saturating_sub(bytes);
            let average_bytes = bytes / rows;
            limit = (remaining / average_bytes + 1).min(limit * 32).min(LISTED_MAX);
            let has_more = remaining > 0 && !is_last;
            let next =
                has_more.then(|| self.store.list(system, r#type, key_prefix, &last.key, limit));
            let (records, next) = join(self.store.load(&ids), OptionFuture::from(next)).await;
            if !page.add(&ids, records?) {
                return Ok(());
            }
            if remaining == 0 {
                page.response.next_after_key = last.key.to_string();
            }
            summaries = next.transpose()?.unwrap_or_default();
        }
    }
}

/// Returns the first actors of a listing, up to and including the one that fills the page.
fn fitting(listed: Vec<ActorSummary>, bytes: &mut usize) -> Vec<ActorId> {
    let mut ids = Vec::with_capacity(listed.len());
    for row in listed {
        *bytes += ROW_BYTES + usize::try_from(row.state_bytes).unwrap_or(limits::PAGE_BYTES);
        ids.push(row.id);
        if *bytes >= limits::PAGE_BYTES {
            break;
        }
    }
    ids
}
