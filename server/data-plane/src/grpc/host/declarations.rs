//! Keeps the replicated indexes, queries and sources in step with the declarations of the connected hosts.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use callboard_types::{
    CallError, ErrorKind, Millis, SessionId, Tick, TypeDefinition, TypeView, limits,
    queries::TypeQueries,
};

use super::{Sessions, schemas::HostSchema};
use crate::{
    declarations::machine::{Declared, Undeclared},
    queries::metadata::{MetadataWriter, is_coordinator, new_id},
};

/// The interval at which the metadata is compared with the declarations.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a declaration that no host has is left in place, in milliseconds. Its host may not have reached this node yet.
const SETTLE_MS: u64 = 5_000;

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Reconciler {
    pub(crate) sessions: Sessions,
    pub(crate) metadata: MetadataWriter,
}

/// How long the metadata of a type has differed from the declarations.
#[derive(Debug, Default)]
struct Differences {
    outdated_since: Option<Tick>,
    undeclared_since: HashMap<Undeclared, Tick>,
}

fn declared<'a>(hosts: impl IntoIterator<Item = &'a Arc<HostSchema>>) -> Declared<'a> {
    Declared(hosts.into_iter().map(|host| &host.declarations).collect())
}

/// Adds the hosts' declarations, except queries of older hosts that would hide an action of the latest registration.
fn add_missing(
    all: &Declared<'_>,
    to: &mut TypeQueries,
    latest: &TypeDefinition,
) -> Result<(), CallError> {
    all.add_missing(to, Millis::now(), new_id)?;
    to.queries.retain(|name, _| !latest.actions.contains_key(name));
    Ok(())
}

impl Reconciler {
    /// Returns the registrations of a type by session id.
    fn hosts(&self, type_id: u32) -> BTreeMap<u64, Arc<HostSchema>> {
        let sessions = self.sessions.all();
        sessions
            .iter()
            .filter_map(|(id, entry)| Some((*id, Arc::clone(entry.schemas.get(&type_id)?))))
            .collect()
    }

    /// Applies the declarations of a host that is registering. As for actions, the latest registration of a query wins.
    pub(super) async fn register(
        &self,
        type_id: u32,
        session: SessionId,
        host: &Arc<HostSchema>,
    ) -> Result<(), CallError> {
        let mut others = self.hosts(type_id);
        others.remove(&session.0);
        let all = declared(others.values().chain([host]));
        let update = self.metadata.update(type_id, |queries| {
            queries.queries.extend(host.declarations.queries.clone());
            queries.projection.declared.clone_from(&host.declarations.sources);
            all.replace_outdated(queries);
            add_missing(&all, queries, &host.candidate.definition)
        });
        update.await
    }

    /// Changes a type's metadata, given the declarations of its hosts.
    pub(crate) async fn prune(
        &self,
        of: &TypeView,
        prune: fn(&Declared<'_>, &mut TypeQueries),
    ) -> Result<(), CallError> {
        let hosts = self.hosts(of.id);
        if hosts.is_empty() {
            let text = format!(
                "no host of type {} is connected to this node, so it is unknown which declarations are still needed; \
                 nothing was removed. Start a host and retry, or remove the whole type with `callboard types remove`",
                of.name
            );
            return Err(CallError::new(ErrorKind::NoHost, text));
        }
        let all = declared(hosts.values());
        let update = self.metadata.update(of.id, |queries| {
            all.replace_outdated(queries);
            prune(&all, queries);
            Ok(())
        });
        update.await
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(self) {
        let (mut catalog, mut known) =
            (self.metadata.catalog.clone(), HashMap::<u32, Differences>::new());
        loop {
            while catalog.load().view.queries.is_empty() {
                catalog.changed().await;
            }
            tokio::time::sleep(REVIEW_INTERVAL).await;
            let (view, mut before) = (Arc::clone(&catalog.load().view), std::mem::take(&mut known));
            for of in &view.types {
                let Some(current) = view.queries.get(&of.id) else { continue };
                let hosts = self.hosts(of.id);
                let (all, now) = (declared(hosts.values()), Tick::now());
                // Nodes may see different hosts. Each adds what its hosts need, but only one replaces and removes.
                let differences = known.entry(of.id).or_default();
                if !hosts.is_empty() && is_coordinator(&view, of) {
                    *differences =
                        before.remove(&of.id).unwrap_or_default().next(&all, current, now);
                }
                let update = self.metadata.update(of.id, |queries| {
                    differences.resolve(&all, queries, now);
                    add_missing(&all, queries, &of.definition)
                });
                if let Err(error) = update.await {
                    tracing::debug!(system = %of.system, r#type = %of.name, %error, "failed to apply the hosts' declarations");
                }
            }
        }
    }
}

impl Differences {
    fn next(mut self, all: &Declared<'_>, current: &TypeQueries, now: Tick) -> Self {
        let mut replaced = current.clone();
        all.replace_outdated(&mut replaced);
        let since =
            |item: Undeclared| self.undeclared_since.remove_entry(&item).unwrap_or((item, now));
        Self {
            undeclared_since: all.undeclared(current).into_iter().map(since).collect(),
            outdated_since: (replaced != *current).then(|| self.outdated_since.unwrap_or(now)),
        }
    }

    /// Removes the differences that have lasted long enough.
    fn resolve(&self, all: &Declared<'_>, queries: &mut TypeQueries, now: Tick) {
        if self.outdated_since.is_some_and(|since| now.millis_after(since) >= SETTLE_MS) {
            all.replace_outdated(queries);
        }
        for item in all.undeclared(queries) {
            let since = self.undeclared_since.get(&item).copied().unwrap_or(now);
            if now.millis_after(since) >= limits::UNDECLARED_KEPT_MS
                && !item.awaits_replacement(queries)
            {
                item.remove_from(queries);
            }
        }
    }
}
