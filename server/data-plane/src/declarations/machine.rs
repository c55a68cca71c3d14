//! Merges the declarations of a type's hosts into its replicated metadata.
//!
//! During a deployment, old and new hosts register in any order. A registration therefore only adds. Indexes and queries
//! are removed once no host has declared them for a while. Sources change only at an operator's request, because a
//! projection cannot recover the changes that it has missed.

use callboard_types::{
    CallError, ErrorKind, Millis, limits,
    queries::{Build, Feed, Index, LogSettings, Projection, TypeQueries},
};

use super::Declarations;

/// The maximum number of indexes that a type has while several versions of its hosts are running.
const COEXISTING_INDEXES_MAX: usize = 2 * limits::INDEXES_MAX;

/// A part of the metadata that no connected host declares.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Undeclared {
    Index(u64),
    Query(String),
    /// A longer retention or a stricter access than the hosts want. The value has their settings.
    Log {
        max_entries: u64,
        max_age_ms: u64,
        internal: bool,
    },
}

/// The declarations of a type's connected hosts, oldest session first.
#[derive(Debug)]
pub(crate) struct Declared<'a>(pub(crate) Vec<&'a Declarations>);

impl Declared<'_> {
    /// Adds the indexes, queries and sources that are missing, and protects the logs as much as any host wants.
    pub(crate) fn add_missing(
        &self,
        to: &mut TypeQueries,
        now: Millis,
        mut new_id: impl FnMut() -> u64,
    ) -> Result<(), CallError> {
        for host in self.0.iter().rev() {
            for index in &host.indexes {
                if to.current_indexes().all(|known| known.layout != index.layout) {
                    to.indexes.push(Index {
                        id: new_id(),
                        build: Some(Build::default()),
                        ..index.clone()
                    });
                }
            }
            for (name, query) in &host.queries {
                to.queries.entry(name.clone()).or_insert_with(|| query.clone());
            }
            add_sources(&mut to.projection, host, &mut new_id);
        }
        if to.projection.generation == 0 && !to.projection.feeds.is_empty() {
            start_generation(&mut to.projection, now);
        }
        let wanted = self.log(to);
        to.log = if to.revision == 0 { wanted } else { safest(to.log, wanted) };
        while to.current_indexes().count() > COEXISTING_INDEXES_MAX {
            let Some(oldest) = to.current_indexes().find(|index| !self.has_index(index)) else {
                let text = format!(
                    "the type's hosts declare more than {COEXISTING_INDEXES_MAX} different indexes; stop the older hosts"
                );
                return Err(CallError::new(ErrorKind::QuotaExceeded, text));
            };
            to.dropped.push(oldest.id);
        }
        Ok(())
    }

    /// Replaces each declaration that no host has any more with that of the newest host.
    pub(crate) fn replace_outdated(&self, to: &mut TypeQueries) {
        let newest_first = || self.0.iter().rev();
        for index in &mut to.indexes {
            let mut equal = newest_first().flat_map(|host| &host.indexes);
            if let Some(declared) = equal.find(|declared| declared.layout == index.layout) {
                (index.name, index.fields) = (declared.name.clone(), declared.fields.clone());
            }
        }
        for (name, query) in &mut to.queries {
            keep_or_replace(query, newest_first().filter_map(|host| host.queries.get(name)));
        }
        keep_or_replace(&mut to.projection.declared, newest_first().map(|host| &host.sources));
    }

    /// Lists the indexes, queries and log settings that no host declares.
    pub(crate) fn undeclared(&self, of: &TypeQueries) -> Vec<Undeclared> {
        let indexes = of.current_indexes().filter(|index| !self.has_index(index));
        let queries = of
            .queries
            .keys()
            .filter(|name| self.0.iter().all(|host| !host.queries.contains_key(*name)));
        let wanted @ LogSettings { max_entries, max_age_ms, internal } = self.log(of);
        indexes
            .map(|index| Undeclared::Index(index.id))
            .chain((wanted != of.log).then_some(Undeclared::Log {
                max_entries,
                max_age_ms,
                internal,
            }))
            .chain(queries.cloned().map(Undeclared::Query))
            .collect()
    }

    /// Removes the sources that no host declares.
    pub(crate) fn prune_sources(&self, of: &mut Projection) {
        let is_undeclared =
            |feed: &mut Feed| self.0.iter().all(|host| !host.sources.contains(&feed.source));
        let counted = of
            .feeds
            .extract_if(.., is_undeclared)
            .filter(|feed| feed.source.source_actions.is_empty());
        of.removed.extend(counted.map(|feed| feed.source.actor_type));
    }

    /// Returns the settings on which the hosts agree. A host without settings leaves the access as it is, so that a
    /// rollback does not expose an internal log.
    fn log(&self, of: &TypeQueries) -> LogSettings {
        let unset = LogSettings { internal: of.log.internal, ..LogSettings::default() };
        self.0.iter().map(|host| host.log.unwrap_or(unset)).reduce(safest).unwrap_or(of.log)
    }

    fn has_index(&self, index: &Index) -> bool {
        self.0.iter().flat_map(|host| &host.indexes).any(|declared| declared.layout == index.layout)
    }
}

impl Undeclared {
    pub(crate) fn remove_from(&self, of: &mut TypeQueries) {
        match self {
            Self::Index(id) => of.dropped.push(*id),
            Self::Query(name) => drop(of.queries.remove(name)),
            &Self::Log { max_entries, max_age_ms, internal } => {
                of.log = LogSettings { max_entries, max_age_ms, internal };
            }
        }
    }

    /// Returns true for a ready index that may still serve queries, because another index is being built.
    pub(crate) fn awaits_replacement(&self, of: &TypeQueries) -> bool {
        of.current_indexes().any(|index| index.build.is_some())
            && of
                .current_indexes()
                .any(|index| *self == Self::Index(index.id) && index.build.is_none())
    }
}

/// Adds a host's new sources, except those that replace a source of the same type. That type's actors would count twice.
fn add_sources(to: &mut Projection, host: &Declarations, mut new_id: impl FnMut() -> u64) {
    for source in &host.sources {
        let mut of_type =
            to.feeds.iter().filter(|feed| feed.source.actor_type == source.actor_type);
        if of_type.all(|feed| feed.source != *source && host.sources.contains(&feed.source))
            && !to.removed.contains(&source.actor_type)
        {
            to.feeds.push(Feed::new(new_id(), source.clone()));
        }
    }
}

/// Uses the time instead of a counter. A counter would start again if the metadata is lost or the type is removed, and
/// changes that are still in outboxes would then seem to be current, or to come from the future.
fn start_generation(of: &mut Projection, now: Millis) {
    of.generation = u64::try_from(now.0).unwrap_or(0).max(of.generation + 1);
}

/// Starts a new generation of a projection with the declared sources.
pub(crate) fn rebuild(
    of: &mut Projection,
    force: bool,
    now: Millis,
    mut new_id: impl FnMut() -> u64,
) -> Result<(), CallError> {
    let refuse = |text: String| Err(CallError::new(ErrorKind::InvalidArgument, text));
    if of.declared.is_empty() {
        return refuse(
            "the type's hosts declare no sources, so it cannot be rebuilt; nothing was deleted. To stop the \
             changes of former sources, run `callboard projections prune`"
                .to_owned(),
        );
    }
    let mut sources = of.declared.iter().chain(of.feeds.iter().map(|feed| &feed.source));
    if let Some(source) = sources.find(|source| !force && !source.source_actions.is_empty()) {
        return refuse(format!(
            "the projection receives turns of {}, and past turns cannot be sent again; nothing was deleted. To start from \
             an empty projection, use --force",
            source.actor_type
        ));
    }
    start_generation(of, now);
    of.clearing = Some(Build::default());
    of.feeds = of.declared.iter().map(|source| Feed::new(new_id(), source.clone())).collect();
    of.removed.clear();
    Ok(())
}

fn keep_or_replace<'a, T: Clone + PartialEq + 'a>(
    current: &mut T,
    mut declared: impl Iterator<Item = &'a T> + Clone,
) {
    if declared.clone().all(|declared| declared != current)
        && let Some(newest) = declared.next()
    {
        current.clone_from(newest);
    }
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

#[cfg(test)]
mod tests {
    use callboard_types::queries::{DeclaredQuery, Source};

    use super::*;

    fn host(version: u8) -> Declarations {
        let text = version.to_string();
        Declarations {
            indexes: vec![Index {
                id: 0,
                name: "i".into(),
                fields: text.clone(),
                layout: vec![version],
                build: None,
            }],
            queries: [(
                "q".to_owned(),
                DeclaredQuery { sql: text.clone(), ..DeclaredQuery::default() },
            )]
            .into(),
            sources: vec![Source { actor_type: "Order".into(), key: text, ..Source::default() }],
            log: None,
        }
    }

    fn apply(hosts: &[&Declarations], to: &mut TypeQueries) -> Vec<Undeclared> {
        let (declared, id) = (Declared(hosts.to_vec()), to.indexes.len() as u64 + 1);
        declared.add_missing(to, Millis(100), || id).expect("within the limit");
        declared.replace_outdated(to);
        declared.undeclared(to)
    }

    #[test]
    fn a_deployment_removes_nothing_until_the_old_hosts_are_gone() {
        let (old, new, mut all) = (host(1), host(2), TypeQueries::default());
        apply(&[&old], &mut all);
        all.indexes[0].build = None;
        assert_eq!(apply(&[&old, &new], &mut all), []);
        assert_eq!(all.indexes.len(), 2);
        assert_eq!(apply(&[&new], &mut all), [Undeclared::Index(1)]);
        assert_eq!(all.queries["q"].sql, "2");
        assert!(Undeclared::Index(1).awaits_replacement(&all));
    }

    #[test]
    fn a_registration_neither_shortens_nor_exposes_a_log() {
        let log = |max_entries, internal| LogSettings { max_entries, max_age_ms: 0, internal };
        let mut all = TypeQueries { revision: 1, log: log(100, true), ..TypeQueries::default() };
        let pending = apply(&[&Declarations { log: Some(log(5, false)), ..host(1) }], &mut all);
        assert_eq!(all.log, log(100, true));
        assert_eq!(apply(&[&host(1)], &mut all), []);
        assert_eq!(all.log, log(0, true));
        pending[0].remove_from(&mut all);
        assert_eq!(all.log, log(5, false));
    }

    #[test]
    fn a_changed_or_returning_source_waits_for_a_rebuild() {
        let (old, new, mut all) = (host(1), host(2), TypeQueries::default());
        let keys = |all: &TypeQueries| {
            all.projection.feeds.iter().map(|it| &*it.source.key).collect::<String>()
        };
        apply(&[&old], &mut all);
        apply(&[&new], &mut all);
        assert_eq!((&*keys(&all), all.projection.needs_rebuild()), ("1", true));
        Declared(vec![&new]).prune_sources(&mut all.projection);
        apply(&[&new], &mut all);
        assert_eq!(keys(&all), "");
        assert_eq!(rebuild(&mut all.projection, false, Millis(50), || 9), Ok(()));
        assert_eq!(all.projection.generation, 101, "it rises although the clock was set back");
        apply(&[&new, &old], &mut all);
        assert_eq!((&*keys(&all), all.projection.needs_rebuild()), ("2", false));
    }

    #[test]
    fn repeated_edits_of_an_index_evict_its_oldest_versions() {
        let mut all = TypeQueries::default();
        (1..=34).for_each(|version| drop(apply(&[&host(version)], &mut all)));
        assert_eq!(all.dropped, [1, 2]);
    }
}
