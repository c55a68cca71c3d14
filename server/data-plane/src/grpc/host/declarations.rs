//! Runs the state machine for declarations whenever the hosts, the rollout or the metadata of a type change.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use callboard_types::{
    CallError, ErrorKind, Millis, NodeState, SessionId, Tick, TypeView, limits,
    queries::{Features, Tracking, TypeQueries},
};
use tokio::{sync::Mutex, time::sleep};

use super::{Sessions, schemas::HostSchema};
use crate::{
    declarations::machine::{Delayed, Situation, Timers},
    queries::metadata::{MetadataWriter, ensure_secret, is_coordinator, new_id},
};

/// The longest interval between two reviews.
const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval. It limits the work while the catalog changes often.
const REVIEW_PAUSE: Duration = Duration::from_millis(20);
/// The cause that marks a projection whose actors are older than its metadata.
const UNKNOWN_ACTORS: &str = "the store already had actors of this type when it was registered, as after a recovery \
    without a backup, so its sources may be counted twice";

/// How long the hosts must agree on a change before it is applied.
#[derive(Clone, Copy, Debug)]
pub struct Delays {
    /// The delay until an earlier release replaces a later one that has no host any more.
    pub rollback: Duration,
    /// The delay until an index, a query or log entries are removed.
    pub removal: Duration,
}

/// What the store held when a type was registered for the first time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StoredActors {
    /// The type was registered before.
    NotChecked,
    None,
    /// The store had actors at this time.
    Found(Millis),
}

impl Default for Delays {
    fn default() -> Self {
        let delay = Duration::from_millis(limits::UNDECLARED_KEPT_MS);
        Self { rollback: delay, removal: delay }
    }
}

/// Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Reconciler {
    sessions: Sessions,
    pub(crate) metadata: MetadataWriter,
    delays: Delays,
    /// Held while a type is changed, so that no review reports a host as absent in the middle of its registration.
    changing: Arc<Mutex<()>>,
}

/// The hosts of one type by session id.
type TypeHosts = BTreeMap<u64, Arc<HostSchema>>;

impl Reconciler {
    pub(crate) fn new(sessions: Sessions, metadata: MetadataWriter, delays: Delays) -> Self {
        Self { sessions, metadata, delays, changing: Arc::default() }
    }

    /// Returns a type's hosts, except those that are draining. These take no turns, so they must not activate a release.
    fn hosts(&self, type_id: u32) -> TypeHosts {
        let sessions = self.sessions.all();
        sessions
            .iter()
            .filter(|(_, entry)| !entry.link.is_draining())
            .filter_map(|(id, entry)| Some((*id, Arc::clone(entry.schemas.get(&type_id)?))))
            .collect()
    }

    /// Runs a step of the state machine on a type's metadata, with the newest rollout.
    fn step<T>(
        &self,
        type_id: u32,
        hosts: &TypeHosts,
        queries: &mut TypeQueries,
        step: impl FnOnce(Situation<'_>, &mut TypeQueries) -> T,
    ) -> T {
        let view = Arc::clone(&self.metadata.catalog.load().view);
        let live = view.nodes.iter().filter(|node| node.state != NodeState::Down);
        let live_nodes: BTreeSet<_> = live.map(|node| node.id).collect();
        let evolution = view.evolutions.get(&type_id).cloned().unwrap_or_default();
        let situation = Situation {
            node: view.node,
            live_nodes: &live_nodes,
            hosts: hosts.values().map(|host| &host.release).collect(),
            rollout: &evolution.rollout,
            now: Millis::now(),
            is_empty: false,
            adds_sources: true,
        };
        let result = step(situation, queries);
        if view.before_version_14 {
            // Without stored releases, the queries in effect stay for as long as a connected host declares them.
            queries.replace_tracking(Tracking::default());
            queries.features = Features::default();
        }
        result
    }

    /// Applies the declarations of a host that is registering, and adds the type to its session.
    pub(super) async fn register(
        &self,
        type_id: u32,
        session: SessionId,
        host: &Arc<HostSchema>,
        stored: StoredActors,
    ) -> Result<(), CallError> {
        let _changing = self.changing.lock().await;
        let mut hosts = self.hosts(type_id);
        hosts.insert(session.0, Arc::clone(host));
        let update = self.metadata.update(type_id, |queries| {
            self.step(type_id, &hosts, queries, |situation, queries| {
                let is_empty = stored == StoredActors::None;
                let situation = Situation { is_empty, ..situation };
                match self.delays.rollback.is_zero() {
                    true => retire_absent(&situation, queries)?,
                    false => situation.apply(queries, &mut new_id)?,
                }
                let projection = &mut queries.projection;
                // The stored actors are older than the projection if they were found before its generation began.
                if matches!(stored, StoredActors::Found(at) if projection.generation >= at.0.unsigned_abs())
                {
                    projection.mark_damaged(UNKNOWN_ACTORS);
                }
                if !host.release.declarations.is_empty() {
                    // Only types with metadata are reviewed.
                    ensure_secret(queries);
                }
                Ok(())
            })
        });
        update.await?;
        self.sessions.change(|sessions| {
            if let Some(entry) = sessions.get_mut(&session.0) {
                Arc::make_mut(&mut entry.schemas).insert(type_id, Arc::clone(host));
            }
        });
        Ok(())
    }

    /// Returns true if the next review will change the declarations in effect.
    pub(crate) fn is_changing(&self, type_id: u32, current: &TypeQueries) -> bool {
        let mut next = current.clone();
        let hosts = self.hosts(type_id);
        let applied = self.step(type_id, &hosts, &mut next, |it, next| it.apply(next, &mut new_id));
        let is_tracked = !self.metadata.catalog.load().view.before_version_14;
        let differs = next.queries != current.queries
            || next.indexes != current.indexes
            || next.deployment.origins != current.deployment.origins
            || next.log != current.log
            || next.features != current.features
            || next.projection.declared != current.projection.declared;
        is_tracked && applied.is_ok() && differs
    }

    /// Applies all delayed changes now.
    pub(crate) async fn prune_indexes(&self, actor_type: &TypeView) -> Result<(), CallError> {
        self.prune(actor_type, |situation, queries| {
            let is_due = |change: &Delayed, _: &TypeQueries| !matches!(change, Delayed::Feed(_));
            Delayed::apply_due(situation, queries, &mut new_id, is_due)
        })
        .await
    }

    /// Removes the sources that no serving host declares.
    pub(crate) async fn prune_sources(&self, actor_type: &TypeView) -> Result<(), CallError> {
        self.prune(actor_type, |situation, queries| {
            retire_absent(situation, queries)?;
            situation.prune_sources(queries);
            Ok(())
        })
        .await
    }

    /// Applies a pending rollback now, because an operator's command depends on the declarations of the running hosts.
    pub(crate) async fn finish_rollback(&self, actor_type: &TypeView) -> Result<(), CallError> {
        self.change(actor_type.id, retire_absent).await
    }

    async fn prune(
        &self,
        actor_type: &TypeView,
        prune: fn(&Situation<'_>, &mut TypeQueries) -> Result<(), CallError>,
    ) -> Result<(), CallError> {
        self.change(actor_type.id, |situation, queries| {
            prune(situation, queries)?;
            if situation.has_active_host(queries) && !situation.has_unknown_hosts(queries) {
                return Ok(());
            }
            let text = format!(
                "this node lacks a host of type {} for a version that is in use, so it is unknown which declarations \
                 are still needed; nothing was removed. Start a host or check `callboard rollout status`, and retry. To \
                 remove the whole type, run `callboard types remove`",
                actor_type.name
            );
            Err(CallError::new(ErrorKind::NoHost, text))
        })
        .await
    }

    async fn change(
        &self,
        type_id: u32,
        change: impl Fn(&Situation<'_>, &mut TypeQueries) -> Result<(), CallError>,
    ) -> Result<(), CallError> {
        let _changing = self.changing.lock().await;
        let hosts = self.hosts(type_id);
        let update = self.metadata.update(type_id, |queries| {
            self.step(type_id, &hosts, queries, |situation, queries| change(&situation, queries))
        });
        update.await
    }

    /// Periodically applies the connected hosts' declarations to each type's metadata. Runs until it is dropped.
    pub(crate) async fn run(self) {
        let mut catalog = self.metadata.catalog.clone();
        let mut timers = HashMap::<u32, Timers>::new();
        loop {
            while catalog.load().view.queries.is_empty() {
                catalog.changed().await;
            }
            let view = Arc::clone(&catalog.load().view);
            let mut previous_timers = std::mem::take(&mut timers);
            for actor_type in
                view.types.iter().filter(|actor_type| view.queries.contains_key(&actor_type.id))
            {
                // Only one node measures the delays.
                let type_timers = if is_coordinator(&view, actor_type) {
                    Some(
                        timers
                            .entry(actor_type.id)
                            .or_insert(previous_timers.remove(&actor_type.id).unwrap_or_default()),
                    )
                } else if view.before_version_14 {
                    continue;
                } else {
                    None
                };
                if let Err(error) = self.review(actor_type.id, type_timers).await {
                    tracing::debug!(system = %actor_type.system, r#type = %actor_type.name, %error, "failed to apply the hosts' declarations");
                }
            }
            sleep(REVIEW_PAUSE).await;
            tokio::select! {
                () = catalog.changed() => {}
                () = self.sessions.changed.notified() => {}
                () = sleep(REVIEW_INTERVAL) => {}
            }
        }
    }

    async fn review(&self, type_id: u32, mut timers: Option<&mut Timers>) -> Result<(), CallError> {
        let now = Tick::now();
        if let Some(timers) = &mut timers {
            timers.observe(self.delayed(type_id), now);
        }
        let is_due = |change: &Delayed, type_queries: &TypeQueries| {
            let is_rollback = matches!(change, Delayed::Retire(_));
            let delay = if is_rollback { self.delays.rollback } else { self.delays.removal };
            let delay_ms = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
            timers.as_ref().is_some_and(|timers| timers.is_due(change, type_queries, now, delay_ms))
        };
        let apply = |adds_sources| {
            self.change(type_id, move |situation, queries| {
                let situation = Situation { adds_sources, ..situation.clone() };
                Delayed::apply_due(&situation, queries, &mut new_id, is_due)
            })
        };
        match apply(true).await {
            // A promoted canary has a source that forms a cycle. Its other declarations still take effect.
            Err(error) if error.kind == ErrorKind::InvalidQuery => apply(false).await,
            applied => applied,
        }
    }

    /// Lists the delayed changes on which a type's hosts agree now.
    fn delayed(&self, type_id: u32) -> Vec<Delayed> {
        let current = self.metadata.catalog.load().view.queries.get(&type_id).cloned();
        let mut next = Arc::unwrap_or_clone(current.unwrap_or_default());
        self.step(type_id, &self.hosts(type_id), &mut next, |situation, next| {
            let applied = situation.apply(next, &mut new_id);
            applied.map(|()| Delayed::all(&situation, next)).unwrap_or_default()
        })
    }
}

fn retire_absent(situation: &Situation<'_>, queries: &mut TypeQueries) -> Result<(), CallError> {
    let is_due = |change: &Delayed, _: &TypeQueries| matches!(change, Delayed::Retire(_));
    Delayed::apply_due(situation, queries, &mut new_id, is_due)
}
