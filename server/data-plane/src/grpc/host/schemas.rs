//! The schemas of the connected hosts. The newest of them is to be a type's current one, so that a roll-back brings back
//! names and HTTP rules too.
//!
//! Nodes may see different hosts. So that they do not undo each other's choice, the owner of a type's first shard makes it.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use async_recursion::async_recursion as boxed;
use bytes::Bytes;
use callboard_schema::{
    descriptors::Descriptors,
    registration::{self, Candidate, Occasion, Plan},
};
use callboard_types::{
    CallError, ClusterView, ErrorKind, TypeView, evolution::SchemaHistory, limits,
};

use super::{Hosts, SessionEntry, Sessions};

/// How often the current schemas are compared with the connected ones.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

/// A type as the host of one session has it.
#[derive(Debug)]
pub(super) struct HostSchema {
    pub(super) candidate: Candidate,
    /// Its serialised descriptors; empty if it has none.
    pub(super) set: Bytes,
}

/// The sessions at one moment.
pub(super) struct Connected(Arc<HashMap<u64, SessionEntry>>);

impl Sessions {
    pub(super) fn connected(&self) -> Connected {
        Connected(self.all())
    }

    /// The same bytes, in the copy that another session holds if there is one: most hosts are replicas.
    pub(super) fn shared(&self, set: &Bytes) -> Bytes {
        let (all, mut seen) = (self.all(), HashSet::new());
        let mut held = all.values().flat_map(|entry| entry.schemas.values()).map(|it| &it.set);
        held.find(|held| seen.insert(held.as_ptr()) && *held == set).unwrap_or(set).clone()
    }
}

impl Connected {
    /// The different schemas of a type, oldest first; last those that its history lacks.
    fn schemas(&self, type_id: u32, history: &SchemaHistory) -> Vec<&Arc<HostSchema>> {
        let found = self.0.values().filter_map(|entry| entry.schemas.get(&type_id));
        let mut found: Vec<_> = found.filter(|it| !it.set.is_empty()).collect();
        let rank = |schema| (history.rank(schema).unwrap_or(usize::MAX), schema);
        found.sort_by_key(|it| rank(it.candidate.schema));
        found.dedup_by_key(|it| it.candidate.schema);
        found
    }

    /// Whether a schema that a host offers is a known one that becomes the current one again.
    pub(super) fn occasion(
        &self,
        view: &ClusterView,
        system: &str,
        offered: &Candidate,
    ) -> Occasion {
        let is_newest = || {
            let known =
                view.type_of(system, &offered.definition.name).filter(|it| decides(view, it))?;
            let history = &view.evolutions.get(&known.id)?.history;
            let rank = history.rank(offered.schema)?;
            let others = self.schemas(known.id, history);
            Some(others.iter().all(|other| history.rank(other.candidate.schema) <= Some(rank)))
        };
        if is_newest() == Some(true) { Occasion::Promoted } else { Occasion::Offered }
    }

    /// The schema that is to be the type's current one, unless it is.
    fn overdue(&self, view: &ClusterView, of: &TypeView) -> Option<&Arc<HostSchema>> {
        if !decides(view, of) || of.descriptor_set.is_empty() {
            return None;
        }
        let evolution = view.evolutions.get(&of.id).cloned().unwrap_or_default();
        let history = &evolution.history;
        // Hosts that registered during an upgrade of the nodes are not in the history yet. Those that fell out of a full one
        // are old.
        let has_room = history.schemas.len() < limits::SCHEMAS_MAX;
        let mut schemas = self.schemas(of.id, history).into_iter();
        let newest = schemas.rfind(|it| has_room || history.rank(it.candidate.schema).is_some())?;
        (newest.candidate.schema != history.current).then_some(newest)
    }
}

fn decides(view: &ClusterView, of: &TypeView) -> bool {
    view.keeps_schemas && of.shards.first().is_some_and(|owner| owner.node == view.node)
}

impl Hosts {
    /// Keeps the current schemas in step with the hosts. Runs until it is dropped.
    pub(crate) async fn review_schemas(self) {
        let mut before = HashSet::new();
        loop {
            tokio::time::sleep(REVIEW_INTERVAL).await;
            let (view, connected) = (self.view(), self.sessions.connected());
            let mut now = HashSet::new();
            let mut due: HashMap<_, Vec<Arc<HostSchema>>> = HashMap::new();
            for of in &view.types {
                let Some(schema) = connected.overdue(&view, of) else { continue };
                now.insert(of.id);
                // Not at first sight: a new host may be on its way from another node to this one.
                if before.contains(&of.id) {
                    let same_set = (&of.system, schema.set.as_ptr().addr());
                    due.entry(same_set).or_default().push(Arc::clone(schema));
                }
            }
            before = now;
            for ((system, _), mut schemas) in due {
                // The rest is due next time.
                schemas.truncate(limits::REGISTER_TYPES_MAX);
                let of = Arc::clone(system);
                if let Err(error) =
                    self.commit(system, move |view, _| promotion(view, &of, &schemas)).await
                {
                    tracing::warn!(%system, %error, "the hosts' newest schema is not the current one yet");
                }
            }
        }
    }

    /// Forgets all of a type's schemas that no connected host has.
    ///
    /// # Errors
    /// `NoHost` if no host with descriptors is connected; what a registration can fail with.
    #[boxed]
    pub async fn prune(self, system: String, name: String) -> Result<(), CallError> {
        let type_id = self.router.catalog().require(&system, &name)?.view.id;
        let plan = move |view: &ClusterView, connected: &Connected| {
            let evolution = view.evolutions.get(&type_id).cloned().unwrap_or_default();
            let schemas = connected.schemas(type_id, &evolution.history);
            if schemas.is_empty() {
                let text = format!(
                    "no host with protos of type {name} is connected to this node, so nothing says what is still needed; \
                     nothing was pruned. Start one"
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

/// Makes schemas that share their descriptors the current ones. Actions and settings stay as the last host registered them.
fn promotion(
    view: &ClusterView,
    system: &str,
    schemas: &[Arc<HostSchema>],
) -> Result<Plan, CallError> {
    let candidates = schemas.iter().filter_map(|schema| {
        let mut candidate = schema.candidate.clone();
        let known = view.type_of(system, &candidate.definition.name)?;
        candidate.definition.clone_from(&known.definition);
        candidate.interface.apply_to(&mut candidate.definition);
        Some((candidate, Occasion::Promoted))
    });
    registration::plan(
        view,
        system,
        &Descriptors::read(&schemas[0].set)?,
        &candidates.collect::<Vec<_>>(),
    )
}
