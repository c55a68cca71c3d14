//! Tracks the schemas of the connected hosts. A type's current schema is the newest one that a connected host uses.
//! Rolling the hosts back therefore also restores the earlier schema's names and HTTP rules.
//!
//! Nodes may see different hosts. Only the owner of a type's first shard chooses the schema, so that nodes do not undo
//! each other's choice.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use callboard_schema::{
    descriptors::Descriptors,
    registration::{self, Candidate, Plan, RegistrationReason},
};
use callboard_types::{
    CallError, ClusterView, ErrorKind, TypeView, evolution::SchemaHistory, limits,
};

use super::{Hosts, SessionEntry, Sessions};
use crate::declarations::machine::HostRelease;

/// The interval at which the current schemas are compared with those of the connected hosts.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// One session's version of a type's schema.
#[derive(Debug)]
pub(super) struct HostSchema {
    pub(super) candidate: Candidate,
    /// The serialised descriptors; empty if there are none.
    pub(super) set: Bytes,
    pub(super) release: HostRelease,
}

/// A snapshot of the connected sessions.
pub(super) struct ConnectedHosts(Arc<HashMap<u64, SessionEntry>>);

impl Sessions {
    pub(super) fn connected(&self) -> ConnectedHosts {
        ConnectedHosts(self.all())
    }

    /// Returns another session's copy of the same descriptor bytes if there is one. This saves memory, because most
    /// hosts are replicas.
    pub(super) fn shared(&self, set: &Bytes) -> Bytes {
        let sessions = self.all();
        let mut seen = HashSet::new();
        let mut held = sessions.values().flat_map(|entry| entry.schemas.values()).map(|it| &it.set);
        held.find(|held| seen.insert(held.as_ptr()) && *held == set).unwrap_or(set).clone()
    }
}

impl ConnectedHosts {
    /// Returns the distinct connected schemas of a type, oldest first. Schemas that are not in its history come last.
    fn schemas(&self, type_id: u32, history: &SchemaHistory) -> Vec<&Arc<HostSchema>> {
        let found = self.0.values().filter_map(|entry| entry.schemas.get(&type_id));
        let mut schemas: Vec<_> = found.filter(|it| !it.set.is_empty()).collect();
        let rank = |schema| (history.rank(schema).unwrap_or(usize::MAX), schema);
        schemas.sort_by_key(|it| rank(it.candidate.schema));
        schemas.dedup_by_key(|it| it.candidate.schema);
        schemas
    }

    /// Decides whether a registration makes an earlier schema current again, as after a rollback. Returns `Promoted` if
    /// the schema is in the type's history and no connected host uses a later schema from that history. Only the owner
    /// of the type's first shard promotes schemas.
    pub(super) fn registration_reason(
        &self,
        view: &ClusterView,
        system: &str,
        offered: &Candidate,
    ) -> RegistrationReason {
        let is_newest = || {
            let registered = view
                .type_of(system, &offered.definition.name)
                .filter(|it| may_promote_schemas(view, it))?;
            let history = &view.evolutions.get(&registered.id)?.history;
            let rank = history.rank(offered.schema)?;
            let others = self.schemas(registered.id, history);
            Some(others.iter().all(|other| history.rank(other.candidate.schema) <= Some(rank)))
        };
        if is_newest() == Some(true) {
            RegistrationReason::Promoted
        } else {
            RegistrationReason::Offered
        }
    }

    /// Returns the schema that should become the type's current one, or `None` if no change is needed.
    fn schema_to_promote(
        &self,
        view: &ClusterView,
        actor_type: &TypeView,
    ) -> Option<&Arc<HostSchema>> {
        if !may_promote_schemas(view, actor_type) || actor_type.descriptor_set.is_empty() {
            return None;
        }
        let evolution = view.evolutions.get(&actor_type.id).cloned().unwrap_or_default();
        let history = &evolution.history;
        // A schema can be missing from the history for two reasons. Normally it is new, and its host registered during
        // a node upgrade. If the history is full, assume instead that it is old and was dropped.
        let has_capacity = history.schemas.len() < limits::SCHEMAS_MAX;
        let mut schemas = self.schemas(actor_type.id, history).into_iter();
        let newest =
            schemas.rfind(|it| has_capacity || history.rank(it.candidate.schema).is_some())?;
        (newest.candidate.schema != history.current).then_some(newest)
    }
}

fn may_promote_schemas(view: &ClusterView, actor_type: &TypeView) -> bool {
    view.supports_schema_history
        && actor_type.shards.first().is_some_and(|owner| owner.node == view.node)
}

impl Hosts {
    /// Keeps the current schemas in sync with the connected hosts. Runs until it is dropped.
    pub(crate) async fn review_schemas(self) {
        let mut previous_candidates = HashSet::new();
        loop {
            tokio::time::sleep(REVIEW_INTERVAL).await;
            let view = self.view();
            let connected = self.sessions.connected();
            let mut candidates = HashSet::new();
            let mut due: HashMap<_, Vec<Arc<HostSchema>>> = HashMap::new();
            for actor_type in &view.types {
                let Some(schema) = connected.schema_to_promote(&view, actor_type) else { continue };
                candidates.insert(actor_type.id);
                // Change the schema only if the previous check also found a change to be due. A host with a newer
                // schema may be missing only briefly, while it reconnects from another node to this one.
                if previous_candidates.contains(&actor_type.id) {
                    let same_set = (&actor_type.system, schema.set.as_ptr().addr());
                    due.entry(same_set).or_default().push(Arc::clone(schema));
                }
            }
            previous_candidates = candidates;
            for ((system, _), mut schemas) in due {
                // The rest is handled in the next round.
                schemas.truncate(limits::REGISTER_TYPES_MAX);
                let system_name = Arc::clone(system);
                if let Err(error) = self
                    .commit(system, move |view, _| promotion(view, &system_name, &schemas))
                    .await
                {
                    tracing::warn!(%system, %error, "failed to make the hosts' newest schema the current one; retrying");
                }
            }
        }
    }

    /// Removes all schemas of a type that no connected host uses.
    ///
    /// # Errors
    /// Returns `NoHost` if no host with descriptors is connected, or any error of a registration.
    #[boxed]
    pub async fn prune(self, system: String, name: String) -> Result<(), CallError> {
        let type_id = self.router.catalog().require(&system, &name)?.view.id;
        let plan = move |view: &ClusterView, connected: &ConnectedHosts| {
            let evolution = view.evolutions.get(&type_id).cloned().unwrap_or_default();
            let schemas = connected.schemas(type_id, &evolution.history);
            if schemas.is_empty() {
                let text = format!(
                    "no host connected to this node has registered protobuf descriptors for type {name}, so it is \
                     unknown which schemas are still needed; nothing was pruned. Start a host and retry"
                );
                return Err(CallError::new(ErrorKind::NoHost, text));
            }
            let schemas: Vec<_> = schemas.iter().map(|it| (&it.candidate, &it.set[..])).collect();
            registration::prune(&evolution.history, &schemas)
        };
        let version = self.commit(&system, plan).await?;
        self.router.catalog_reader().wait_for(version).await;
        Ok(())
    }
}

/// Plans to make the given schemas, which share one descriptor set, the current ones. Actions and settings stay as the
/// last host registered them.
fn promotion(
    view: &ClusterView,
    system: &str,
    schemas: &[Arc<HostSchema>],
) -> Result<Plan, CallError> {
    let candidates = schemas.iter().filter_map(|schema| {
        let mut candidate = schema.candidate.clone();
        let registered = view.type_of(system, &candidate.definition.name)?;
        candidate.definition.clone_from(&registered.definition);
        candidate.interface.apply_to(&mut candidate.definition);
        Some((candidate, RegistrationReason::Promoted))
    });
    registration::plan(
        view,
        system,
        &Descriptors::read(&schemas[0].set)?,
        &candidates.collect::<Vec<_>>(),
    )
}
