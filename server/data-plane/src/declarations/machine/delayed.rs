//! The changes that delete or expose something. Each is applied only after the hosts have agreed on it for a while.

use std::collections::BTreeMap;

use callboard_types::{
    CallError, Tick,
    queries::{LogSettings, TypeQueries},
};

use super::{Situation, projection};

/// A change that waits. Variants are applied in this order, because a retirement can activate another release.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Delayed {
    /// Retire a release that has no host.
    Retire(u64),
    /// Remove a query.
    Query(String),
    /// Remove an index.
    Index(u64),
    /// Remove a source whose build has not finished, and cannot finish without a host.
    Feed(u64),
    /// Shorten the retention of the logs, or widen the access to them.
    Log {
        /// The new number of entries.
        max_entries: u64,
        /// The new age.
        max_age_ms: u64,
        /// The new access.
        internal: bool,
    },
    /// Shorten the retention of the call history to this age.
    CallHistory(u64),
}

impl Delayed {
    /// Lists the changes on which the hosts agree now. Nothing is listed while no host with traffic is connected.
    #[must_use]
    pub fn all(situation: &Situation<'_>, type_queries: &TypeQueries) -> Vec<Self> {
        let roles = situation.roles(type_queries);
        if roles.serving.is_empty() {
            return Vec::new();
        }
        let releases = &type_queries.deployment.releases;
        let absent = releases.iter().filter(|it| it.nodes.is_empty() && !it.is_retired);
        let mut changes: Vec<Self> = absent.map(|release| Self::Retire(release.id)).collect();
        if situation.has_unknown_hosts(type_queries) {
            return changes;
        }
        let declared = || roles.serving.iter().map(|host| &host.declarations);
        let queries = type_queries.queries.keys();
        let queries = queries.filter(|name| declared().all(|it| !it.queries.contains_key(*name)));
        changes.extend(queries.cloned().map(Self::Query));
        let indexes = type_queries.current_indexes().filter(|index| !roles.needs_index(index));
        changes.extend(indexes.map(|index| Self::Index(index.id)));
        let building = type_queries.projection.feeds.iter().filter(|feed| feed.build.is_some());
        let feeds = building.filter(|feed| declared().all(|it| !it.sources.contains(&feed.source)));
        changes.extend(feeds.map(|feed| Self::Feed(feed.id)));
        let declared = roles.log(type_queries.log);
        let internal = declared.internal && type_queries.log.internal;
        if (LogSettings { internal, ..declared }) != type_queries.log {
            let LogSettings { max_entries, max_age_ms, .. } = declared;
            changes.push(Self::Log { max_entries, max_age_ms, internal });
        }
        let kept_ms = type_queries.features.call_history.map(|it| it.max_age_ms);
        let shorter =
            roles.call_history_age().filter(|it| !roles.is_withdrawn && Some(*it) < kept_ms);
        changes.extend(shorter.map(Self::CallHistory));
        changes
    }

    /// Applies the changes that need no delay, and then those delayed changes for which `is_due` returns true.
    ///
    /// # Errors
    /// Fails like [`Situation::apply`].
    pub fn apply_due(
        situation: &Situation<'_>,
        to: &mut TypeQueries,
        new_id: &mut dyn FnMut() -> u64,
        is_due: impl Fn(&Self, &TypeQueries) -> bool,
    ) -> Result<(), CallError> {
        situation.apply(to, new_id)?;
        let mut changes = Self::all(situation, to);
        changes.sort();
        for change in changes {
            let is_allowed = matches!(change, Self::Retire(_)) || situation.has_active_host(to);
            if is_allowed && is_due(&change, to) {
                change.apply(to);
                situation.apply(to, new_id)?;
            }
        }
        Ok(())
    }

    fn apply(self, to: &mut TypeQueries) {
        match self {
            Self::Retire(id) => {
                let releases = to.deployment.releases.iter_mut();
                releases.filter(|it| it.id == id).for_each(|release| release.is_retired = true);
            }
            Self::Query(name) => drop(to.queries.remove(&name)),
            Self::Index(id) if to.dropped.contains(&id) => {}
            Self::Index(id) => to.dropped.push(id),
            Self::Feed(id) => projection::remove_feeds(&mut to.projection, |feed| feed.id == id),
            Self::Log { max_entries, max_age_ms, internal } => {
                to.log = LogSettings { max_entries, max_age_ms, internal };
            }
            Self::CallHistory(age_ms) => {
                to.features.call_history.iter_mut().for_each(|it| it.max_age_ms = age_ms);
            }
        }
    }

    /// Returns true for a ready index that may still serve queries, because another index is being built.
    fn awaits_replacement(&self, type_queries: &TypeQueries) -> bool {
        matches!(self, Self::Index(id) if type_queries.are_ready(&[*id]))
            && type_queries.current_indexes().any(|index| index.build.is_some())
    }
}

/// Measures for how long the hosts have agreed on each change. The times are not replicated: after a restart or a change
/// of coordinator, the wait begins again, so neither a clock step nor an outage can shorten it.
#[derive(Debug, Default)]
pub struct Timers(BTreeMap<Delayed, Tick>);

impl Timers {
    /// Starts the timers of new changes, and forgets the changes that are no longer listed.
    pub fn observe(&mut self, changes: Vec<Delayed>, now: Tick) {
        let since = |change| self.0.remove_entry(&change).unwrap_or((change, now));
        self.0 = changes.into_iter().map(since).collect();
    }

    /// Returns true if a change has waited for `delay_ms`, and no query depends on what it removes.
    #[must_use]
    pub fn is_due(
        &self,
        change: &Delayed,
        type_queries: &TypeQueries,
        now: Tick,
        delay_ms: u64,
    ) -> bool {
        self.0.get(change).is_some_and(|since| now.millis_after(*since) >= delay_ms)
            && !change.awaits_replacement(type_queries)
    }
}
