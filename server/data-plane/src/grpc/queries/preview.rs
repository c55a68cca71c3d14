//! Serves `PreviewDeploy`: compares a host's declarations with those in effect, and counts the log entries to delete.

use std::{sync::Arc, time::Duration};

use callboard_proto::{
    control::v1::{PreviewDeployRequest, PreviewDeployResponse},
    host::v1::Register,
};
use callboard_statestore::{ActorRecord, Error, LogRead, StateStore};
use callboard_types::{
    ActorId, CallError, ErrorKind, Millis, TypeView, limits, queries::LogSettings,
};
use tokio::time::Instant;

use crate::{
    activation::machine::Extension,
    catalog::{TypeRuntime, upstream},
    declarations::preview,
    grpc::host::read_declarations,
    queries::log::oldest_kept,
    router::Router,
    store::{off_thread, read_error},
};

/// How long one request counts log entries before it returns a page token.
const PAGE_TIME: Duration = Duration::from_secs(1);

pub(super) async fn run(
    router: &Router,
    store: &dyn StateStore,
    actor_type: &TypeRuntime,
    request: PreviewDeployRequest,
) -> Result<PreviewDeployResponse, CallError> {
    router.budget().admit()?;
    let PreviewDeployRequest { definition, descriptor_set, page_token, .. } = request;
    let types = definition.into_iter().collect();
    let register = Register { types, descriptor_set, ..Register::default() };
    let catalog = router.catalog_reader().load_full();
    let system = actor_type.view.system.to_string();
    let declarations = off_thread(move || read_declarations(&catalog, system, register)).await?;
    let view = Arc::clone(&router.catalog().view);
    let sources = declarations.sources.iter().map(|source| source.actor_type.as_str());
    if upstream::with_sources(&view, &actor_type.view.system, sources)
        .contains(&*actor_type.view.name)
    {
        let text = format!(
            "type {} cannot have these sources, because its own changes would come back to it in a cycle",
            actor_type.view.name
        );
        return Err(CallError::new(ErrorKind::InvalidQuery, text));
    }
    let mut response = PreviewDeployResponse {
        changes: preview::changes(&actor_type.view.name, &actor_type.queries, &declarations),
        ..PreviewDeployResponse::default()
    };
    let counter = LogCounter {
        store,
        current: actor_type.queries.log,
        next: preview::log_settings(actor_type.queries.log, &declarations),
        now: router.clock().advanced_now(),
    };
    if counter.is_shorter() {
        let counted = counter.count_page(&actor_type.view, page_token).await;
        (response.log_entries_deleted, response.next_page_token) =
            counted.map_err(|error| read_error(&error))?;
    }
    Ok(response)
}

/// Counts the log entries that the current retention keeps and the next one does not.
struct LogCounter<'a> {
    store: &'a dyn StateStore,
    current: LogSettings,
    next: LogSettings,
    now: Millis,
}

impl LogCounter<'_> {
    fn is_shorter(&self) -> bool {
        let is_lower = |next: u64, current: u64| next != 0 && (current == 0 || next < current);
        is_lower(self.next.max_entries, self.current.max_entries)
            || is_lower(self.next.max_age_ms, self.current.max_age_ms)
    }

    /// Returns the count for the actors after this key, and the last counted key if more actors follow.
    async fn count_page(
        &self,
        actor_type: &TypeView,
        mut after: String,
    ) -> Result<(u64, String), Error> {
        let started = Instant::now();
        let mut deleted = 0;
        while started.elapsed() < PAGE_TIME {
            let summaries = self
                .store
                .list(&actor_type.system, &actor_type.name, "", &after, limits::LOAD_ACTORS_MAX)
                .await?;
            let Some(last) = summaries.last() else { return Ok((deleted, String::new())) };
            after = last.id.key.to_string();
            let ids: Vec<ActorId> = summaries.into_iter().map(|actor| actor.id).collect();
            for (id, record) in ids.iter().zip(self.store.load(&ids).await?) {
                deleted += self.count_actor(id, &record.unwrap_or_default()).await?;
            }
        }
        Ok((deleted, after))
    }

    async fn count_actor(&self, id: &ActorId, record: &ActorRecord) -> Result<u64, Error> {
        // An actor whose row cannot be read is not served, so its log does not change either.
        let Ok(log) = Extension::log_of(record) else { return Ok(0) };
        let stored = log.positions();
        if stored.is_empty() {
            return Ok(0);
        }
        let first_now = self.first_unexpired(id, self.current, &stored).await?;
        let first_by_age = self.first_unexpired(id, self.next, &stored).await?;
        let first_by_count = match self.next.max_entries {
            0 => stored.start,
            kept => stored.end.saturating_sub(kept),
        };
        Ok(first_by_age.max(first_by_count).saturating_sub(first_now))
    }

    async fn first_unexpired(
        &self,
        id: &ActorId,
        settings: LogSettings,
        stored: &std::ops::Range<u64>,
    ) -> Result<u64, Error> {
        if settings.max_age_ms == 0 && self.current.max_age_ms == 0 {
            return Ok(stored.start);
        }
        let not_before = oldest_kept(settings.max_age_ms, self.now);
        let range =
            LogRead { after: 0, before: u64::MAX, not_before, newest_first: false, limit: 1 };
        let (entries, _) = self.store.read_log(id, range).await?;
        Ok(entries.first().map_or(stored.end, |entry| entry.position))
    }
}
