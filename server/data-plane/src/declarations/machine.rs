//! Decides which indexes, queries, sources, tools and retention settings of a type are in effect.
//!
//! Declarations belong to a *release*: a host version with one set of declarations. The *active* release is the one with
//! most of the traffic, and its declarations are in effect. A *canary* may only add indexes and queries. Nothing is
//! deleted at once; see [`Delayed`].
//!
//! Each node runs this machine with the hosts that are connected to it, and commits the result with a compare-and-set. A
//! node applies only declarations that it knows from its own hosts, so nodes with different hosts never undo each
//! other's changes.

pub mod builds;
mod delayed;
mod host;
pub mod projection;
mod releases;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use callboard_types::{
    CallError, ErrorKind, Millis, NodeId,
    call_history::CallHistory,
    deployment::Origin,
    limits,
    queries::{Build, Features, Index, LogSettings, QUERY_ACTION, TypeQueries},
    rollout::Rollout,
};

use self::releases::Traffic;
pub use self::{
    delayed::{Delayed, Timers},
    host::HostRelease,
};

/// The maximum number of indexes that a type has while several versions of its hosts are running.
const COEXISTING_INDEXES_MAX: usize = 2 * limits::INDEXES_MAX;

/// What one node knows about the hosts of a type.
#[derive(Clone, Debug)]
pub struct Situation<'a> {
    /// The node.
    pub node: NodeId,
    /// The nodes that are not down.
    pub live_nodes: &'a BTreeSet<NodeId>,
    /// The hosts that are connected to the node, oldest session first.
    pub hosts: Vec<&'a HostRelease>,
    /// The type's rollout.
    pub rollout: &'a Rollout,
    /// The current time.
    pub now: Millis,
    /// True if the type is new and has no stored actor, so that a retention has nothing to delete.
    pub is_empty: bool,
    /// False to leave new sources out, because they would form a cycle.
    pub adds_sources: bool,
}

/// The parts that a node's hosts play.
struct Roles<'a> {
    /// The active release, if one of its hosts is connected to this node.
    active: Option<&'a HostRelease>,
    /// The releases that may add indexes and queries, oldest first.
    canaries: Vec<&'a HostRelease>,
    /// The active release, and all others that have traffic. Their declarations are not removed.
    serving: Vec<&'a HostRelease>,
    /// True if the rollout has taken back the active release, but no host of another release has replaced it yet.
    is_withdrawn: bool,
}

impl<'a> Situation<'a> {
    /// Applies the changes that need no delay.
    ///
    /// # Errors
    /// Returns `QuotaExceeded` if the serving hosts together declare too many indexes.
    pub fn apply(
        &self,
        to: &mut TypeQueries,
        new_id: &mut dyn FnMut() -> u64,
    ) -> Result<(), CallError> {
        if !has_declarations(to) && self.hosts.iter().all(|host| host.declarations.is_empty()) {
            return Ok(());
        }
        let traffic = Traffic(self.rollout);
        releases::record_hosts(to, self.node, self.live_nodes, &self.hosts);
        let is_rollback = releases::choose_active(&mut to.deployment, traffic, self.node);
        let roles = self.roles(to);
        for host in roles.active.iter().chain(&roles.canaries) {
            add_indexes(to, host, new_id);
        }
        for canary in &roles.canaries {
            add_canary_queries(to, canary);
        }
        if let Some(active) = roles.active {
            activate_queries(to, active, traffic);
            to.features.tools.clone_from(&active.declarations.features.tools);
            to.projection.declared.clone_from(&active.declarations.sources);
            if self.adds_sources {
                projection::add_sources(&mut to.projection, self.now, new_id);
            }
        }
        if is_rollback {
            releases::make_active_newest(&mut to.deployment);
        }
        self.protect_logs(to, &roles);
        to.features.call_history = roles.call_history(to.features.call_history);
        evict_indexes(to, &roles)
    }

    /// Returns true if this node knows the declarations in effect from one of its own hosts.
    #[must_use]
    pub fn has_active_host(&self, type_queries: &TypeQueries) -> bool {
        let declares_nothing = !self.hosts.is_empty() && !has_declarations(type_queries);
        declares_nothing || self.roles(type_queries).active.is_some()
    }

    /// Returns true if a release with traffic has hosts only on other nodes, so that its declarations are unknown here.
    #[must_use]
    pub fn has_unknown_hosts(&self, type_queries: &TypeQueries) -> bool {
        type_queries.deployment.releases.iter().any(|release| {
            let is_elsewhere = !release.nodes.is_empty() && !release.nodes.contains(&self.node);
            is_elsewhere && Traffic(self.rollout).reaches(&release.version)
        })
    }

    /// Removes the sources that no serving host declares, and keeps the projection's data.
    pub fn prune_sources(&self, type_queries: &mut TypeQueries) {
        let serving = self.roles(type_queries).serving;
        projection::remove_feeds(&mut type_queries.projection, |feed| {
            serving.iter().all(|host| !host.declarations.sources.contains(&feed.source))
        });
    }

    fn roles(&self, type_queries: &TypeQueries) -> Roles<'a> {
        let deployment = &type_queries.deployment;
        let traffic = Traffic(self.rollout);
        let is_withdrawn = traffic.has_withdrawn(deployment);
        let mut roles =
            Roles { active: None, canaries: Vec::new(), serving: Vec::new(), is_withdrawn };
        let mut follows_active = deployment.active.is_none();
        for release in &deployment.releases {
            let is_active = Some(release.id) == deployment.active;
            follows_active |= is_active;
            let Some(host) = self.hosts.iter().copied().find(|host| host.id == release.id) else {
                continue;
            };
            if is_active {
                roles.active = Some(host);
            } else if !traffic.reaches(&release.version) {
                continue;
            } else if follows_active || traffic.names(&release.version) {
                roles.canaries.push(host);
            }
            roles.serving.push(host);
        }
        roles
    }

    /// Keeps entries as long as any serving host wants, so that a rollback stops their deletion at once.
    fn protect_logs(&self, to: &mut TypeQueries, roles: &Roles<'_>) {
        let declared = roles.log(to.log);
        if self.is_empty && roles.active.is_some() {
            to.log = declared;
            return;
        }
        let mut newer = roles.active.iter().chain(&roles.canaries);
        let hides = newer.any(|host| host.declarations.log.is_some_and(|log| log.internal));
        to.log = LogSettings { internal: to.log.internal || hides, ..safest(to.log, declared) };
    }
}

impl Roles<'_> {
    /// Returns the settings on which the serving hosts agree. A host without settings leaves the access as it is, so that
    /// a rollback does not expose an internal log.
    fn log(&self, current: LogSettings) -> LogSettings {
        let unset = LogSettings { internal: current.internal, ..LogSettings::default() };
        if self.is_withdrawn {
            return unset;
        }
        let declared = self.serving.iter().map(|host| host.declarations.log.unwrap_or(unset));
        declared.reduce(safest).unwrap_or(current)
    }

    /// Records what the active release declares, and keeps the records as long as before or as any serving host wants.
    fn call_history(&self, current: Option<CallHistory>) -> Option<CallHistory> {
        let settings = match self.active.map(|active| active.declarations.features.call_history) {
            Some(None) => current.map(|it| CallHistory { is_recording: false, ..it }),
            declared => declared.flatten().or(current),
        };
        let max_age_ms = self.call_history_age().max(current.map(|it| it.max_age_ms))?;
        settings.map(|it| CallHistory { max_age_ms, ..it })
    }

    /// Returns the longest retention of call records that a serving host declares.
    fn call_history_age(&self) -> Option<u64> {
        let declared = self.serving.iter().filter_map(|it| it.declarations.features.call_history);
        declared.map(|it| it.max_age_ms).max()
    }

    fn needs_index(&self, index: &Index) -> bool {
        self.serving.iter().any(|host| host.declarations.has_index(index))
    }
}

/// Returns true if a host of the type has ever declared anything.
fn has_declarations(type_queries: &TypeQueries) -> bool {
    !type_queries.deployment.releases.is_empty()
        || !type_queries.indexes.is_empty()
        || !type_queries.queries.is_empty()
        || !type_queries.projection.declared.is_empty()
        || !type_queries.projection.feeds.is_empty()
        || type_queries.log != LogSettings::default()
        || type_queries.features != Features::default()
}

fn add_indexes(to: &mut TypeQueries, host: &HostRelease, new_id: &mut dyn FnMut() -> u64) {
    for index in &host.declarations.indexes {
        if to.current_indexes().all(|known| known.layout != index.layout) {
            to.indexes.push(Index { id: new_id(), build: Some(Build::default()), ..index.clone() });
        }
    }
}

/// Adds the queries that the active release lacks. Of two canaries with the same new query, the later one decides.
fn add_canary_queries(to: &mut TypeQueries, canary: &HostRelease) {
    for (name, query) in &canary.declarations.queries {
        let deployment = &to.deployment;
        let may_replace = deployment.origins.get(name).is_some_and(|origin| {
            let owner = deployment.rank(origin.release);
            let active = deployment.active.and_then(|id| deployment.rank(id));
            origin.release == canary.id || active < owner && owner < deployment.rank(canary.id)
        });
        if may_replace || !to.queries.contains_key(name) {
            let is_same = to.queries.insert(name.clone(), query.clone()).as_ref() == Some(query);
            set_origin(to, name, canary, is_same);
        }
    }
}

/// Puts the active release's queries and index names into effect.
fn activate_queries(to: &mut TypeQueries, active: &HostRelease, traffic: Traffic<'_>) {
    for index in &mut to.indexes {
        let mut declared = active.declarations.indexes.iter();
        if let Some(declared) = declared.find(|declared| declared.layout == index.layout) {
            index.name.clone_from(&declared.name);
            index.fields.clone_from(&declared.fields);
        }
    }
    for (name, query) in &active.declarations.queries {
        let is_same = to.queries.insert(name.clone(), query.clone()).as_ref() == Some(query);
        set_origin(to, name, active, is_same);
    }
    set_origin(to, QUERY_ACTION, active, true);

    // A query holds no data, so the queries of a release that was rolled back are removed at once.
    let deployment = &to.deployment;
    let newer = deployment.releases.iter().skip_while(|it| it.id != active.id).skip(1);
    let withdrawn = newer.filter(|release| !traffic.reaches(&release.version));
    let withdrawn: Vec<u64> = withdrawn.map(|release| release.id).collect();
    to.queries.retain(|name, _| {
        let origin = deployment.origins.get(name);
        !active.actions.contains(name) && origin.is_none_or(|it| !withdrawn.contains(&it.release))
    });
    to.deployment.origins.retain(|name, _| name == QUERY_ACTION || to.queries.contains_key(name));
}

/// Records the release of a query. An unchanged text keeps its earlier indexes until the release's own are ready.
fn set_origin(to: &mut TypeQueries, name: &str, host: &HostRelease, is_same_text: bool) {
    let declared = to.current_indexes().filter(|index| host.declarations.has_index(index));
    let indexes: Vec<u64> = declared.map(|index| index.id).collect();
    let before = to.deployment.origins.remove(name).filter(|_| is_same_text).unwrap_or_default();
    let previous_indexes = if to.are_ready(&indexes) {
        Vec::new()
    } else if to.are_ready(&before.indexes) {
        before.indexes
    } else {
        before.previous_indexes
    };
    let origin = Origin { release: host.id, indexes, previous_indexes };
    to.deployment.origins.insert(name.to_owned(), origin);
}

/// Drops the oldest indexes that no host needs, if there are too many.
fn evict_indexes(from: &mut TypeQueries, roles: &Roles<'_>) -> Result<(), CallError> {
    while from.current_indexes().count() > COEXISTING_INDEXES_MAX {
        let ad_hoc = from.deployment.origins.get(QUERY_ACTION);
        let is_active = |id| ad_hoc.is_some_and(|origin| origin.indexes.contains(id));
        let unused = from.current_indexes().find(|it| !roles.needs_index(it) && !is_active(&it.id));
        let Some(oldest) = unused else {
            let text = format!(
                "the type's hosts declare more than {COEXISTING_INDEXES_MAX} different indexes; stop the older hosts"
            );
            return Err(CallError::new(ErrorKind::QuotaExceeded, text));
        };
        from.dropped.push(oldest.id);
    }
    Ok(())
}

/// Combines the settings of two hosts, so that no entry is deleted or exposed unless both agree.
fn safest(one: LogSettings, other: LogSettings) -> LogSettings {
    let longer = |one: u64, other: u64| if one == 0 || other == 0 { 0 } else { one.max(other) };
    LogSettings {
        max_entries: longer(one.max_entries, other.max_entries),
        max_age_ms: longer(one.max_age_ms, other.max_age_ms),
        internal: one.internal || other.internal,
    }
}
