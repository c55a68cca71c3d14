//! The invariants of deploys. They use what really ran, and not the releases that the metadata records.

use std::collections::{BTreeMap, HashMap};

use callboard_query::{Execution, Request};
use callboard_types::{CallError, limits, queries::TypeQueries, rollout::Rollout};

use super::{
    LOT, SELLER,
    actors::Actors,
    cluster::{Cluster, Commit, runtime},
    fleet::{Fleet, STABLE, VERSIONED, versioned_sql},
};

/// The name of an invariant, and how it was violated.
pub(super) type Violation = (&'static str, String);

#[derive(Default)]
pub(super) struct Checks {
    /// When a host of each version last ran.
    last_ran_ms: BTreeMap<usize, u64>,
    /// When a host of each version last ran and had traffic.
    last_served_ms: BTreeMap<usize, u64>,
    /// The versions in the order in which they were deployed, or put into effect again by a rollout.
    order: Vec<usize>,
    /// True once the query with the unchanging text has used an index.
    has_answered: bool,
}

impl Checks {
    pub(super) fn observe_hosts(&mut self, fleet: &Fleet, cluster: &Cluster) {
        for version in fleet.running() {
            self.last_ran_ms.insert(version, cluster.elapsed_ms);
            if share(&cluster.rollout, &fleet.versions[version].label).0 > 0 {
                self.last_served_ms.insert(version, cluster.elapsed_ms);
            }
        }
    }

    pub(super) fn check(
        &mut self,
        fleet: &Fleet,
        cluster: &mut Cluster,
        actors: &Actors,
    ) -> Result<(), Violation> {
        let commits = std::mem::take(&mut cluster.commits);
        for commit in &commits {
            let is_known = |version: &usize| {
                commit.after.deployment.rank(fleet.versions[*version].lot.id).is_some()
            };
            let deployed = (self.order.len()..fleet.versions.len()).filter(is_known);
            self.order.extend(deployed);
            self.text_follows_rollout(fleet, commit, cluster.elapsed_ms)?;
            self.retention_waits(fleet, commit, cluster.elapsed_ms)?;
        }
        if !commits.is_empty() {
            self.queries_answer(cluster)?;
        }
        projection_is_right_or_marked(cluster, actors)
    }

    fn text_follows_rollout(
        &mut self,
        fleet: &Fleet,
        commit: &Commit,
        now: u64,
    ) -> Result<(), Violation> {
        let versions = version_of(fleet, &commit.before).zip(version_of(fleet, &commit.after));
        let Some((from, to)) = versions.filter(|(from, to)| from != to) else { return Ok(()) };
        let (from_share, from_group) = share(&commit.rollout, &fleet.versions[from].label);
        let (to_share, to_group) = share(&commit.rollout, &fleet.versions[to].label);
        let is_later = self.rank(to) > self.rank(from);
        if !is_later && from_group != to_group {
            self.order.retain(|version| *version != to);
            self.order.push(to);
        }
        let is_allowed = if from_group == to_group {
            is_later || now - self.last_ran_ms[&from] >= limits::UNDECLARED_KEPT_MS
        } else {
            to_share > 50 || from_share == 0
        };
        if is_allowed && to_share > 0 {
            return Ok(());
        }
        let text = format!(
            "at {now} ms, the query of version {to} ({to_share} %) replaced that of version {from} ({from_share} %)"
        );
        Err(("text_follows_rollout", text))
    }

    fn rank(&self, version: usize) -> Option<usize> {
        self.order.iter().position(|it| *it == version)
    }

    /// Returns the running version that was deployed last.
    pub(super) fn newest(&self, fleet: &Fleet) -> usize {
        fleet.running().max_by_key(|version| self.rank(*version)).expect("a host runs")
    }

    fn retention_waits(&self, fleet: &Fleet, commit: &Commit, now: u64) -> Result<(), Violation> {
        let kept = commit.after.log.max_entries;
        let keeps_more = |other: u64| kept != 0 && (other == 0 || other > kept);
        if !keeps_more(commit.before.log.max_entries) {
            return Ok(());
        }
        let is_old = |at: u64| now - at >= limits::UNDECLARED_KEPT_MS;
        let mut served = self.last_served_ms.iter();
        let objects =
            served.any(|(it, at)| keeps_more(fleet.versions[*it].max_entries) && !is_old(*at));
        let was_declared =
            fleet.versions.iter().any(|it| it.max_entries == kept && is_old(it.created_ms));
        if was_declared && !objects {
            return Ok(());
        }
        Err(("retention_waits", format!("at {now} ms, logs were cut to {kept} entries too early")))
    }

    /// A query with a new text may read all actors while its index is built. An unchanged one must keep an index.
    fn queries_answer(&mut self, cluster: &Cluster) -> Result<(), Violation> {
        let failed = |error| ("queries_answer", format!("at {} ms: {error}", cluster.elapsed_ms));
        plan(cluster, VERSIONED, true).map_err(failed)?;
        let stable = plan(cluster, STABLE, false);
        self.has_answered |= stable.is_ok();
        if self.has_answered { stable.map_err(failed) } else { Ok(()) }
    }
}

/// Checks the end of a run, in which all hosts have been connected for long, without a rollout.
pub(super) fn settled(
    newest: usize,
    fleet: &Fleet,
    cluster: &Cluster,
    actors: &Actors,
) -> Result<(), Violation> {
    let lot = cluster.queries(LOT);
    let projection = &cluster.queries(SELLER).projection;
    let running = || fleet.running().map(|version| &fleet.versions[version]);
    let longest = running().map(|it| it.max_entries).max_by_key(|it| it.wrapping_sub(1));
    let is_declared = |name| running().any(|it| it.lot.declarations.queries.contains_key(name));
    let problem = if version_of(fleet, lot) != Some(newest) {
        format!("the queries of version {newest} are not in effect")
    } else if Some(lot.log.max_entries) != longest {
        format!("logs keep {} entries instead of {longest:?}", lot.log.max_entries)
    } else if let Some(name) = lot.queries.keys().find(|name| !is_declared(*name)) {
        format!("no host declares the query {name}")
    } else if projection.build().or(projection.status.switch.as_ref()).is_some() {
        "the projection's build has not finished".to_owned()
    } else if actors.has_pending_changes() {
        "changes are still pending".to_owned()
    } else {
        return Ok(());
    };
    Err(("deploys_settle", problem))
}

fn projection_is_right_or_marked(cluster: &Cluster, actors: &Actors) -> Result<(), Violation> {
    let projection = &cluster.queries(SELLER).projection;
    if actors.has_pending_changes() || projection.incomplete().is_some() {
        return Ok(());
    }
    let mut expected = BTreeMap::new();
    for feed in &projection.feeds {
        let source = cluster.catalog.view.type_of("default", &feed.source.actor_type);
        for state in actors.states(source.expect("a simulated type").id).filter_map(|it| it.1) {
            let key = state[&feed.source.key].as_str().expect("a key").to_owned();
            *expected.entry(key).or_insert(0) += state["price"].as_i64().expect("a price");
        }
    }
    // An actor without a state is the remainder of an unfinished switch.
    let total = |state: Option<serde_json::Value>| state.map_or(Some(-1), |it| it.as_i64());
    let totals = actors.states(SELLER).filter_map(|(key, it)| Some((key.to_owned(), total(it)?)));
    let found: BTreeMap<String, i64> = totals.filter(|(_, total)| *total != 0).collect();
    if found == expected {
        return Ok(());
    }
    let text = format!("at {} ms, the totals are {found:?}, not {expected:?}", cluster.elapsed_ms);
    Err(("projection_is_right_or_marked", text))
}

fn plan(cluster: &Cluster, name: &str, may_scan: bool) -> Result<(), CallError> {
    let compiled = &runtime(&cluster.catalog, LOT).compiled;
    let query = compiled.declared(name).expect("every version declares the query")?;
    let mut request = Request::declared(query, "application/json", b"{}", &HashMap::new(), false)?;
    if may_scan {
        request.allow_scan();
    }
    Execution::new(compiled.readable(name)?, &request, None, cluster.wall()).map(drop)
}

/// Returns the version whose text the query has.
fn version_of(fleet: &Fleet, queries: &TypeQueries) -> Option<usize> {
    let sql = &queries.queries.get(VERSIONED)?.sql;
    (0..fleet.versions.len()).find(|version| versioned_sql(*version) == *sql)
}

/// Returns a version's percentage of the actors, and its label unless it shares them with all unlisted versions.
fn share<'a>(rollout: &Rollout, label: &'a str) -> (u32, Option<&'a str>) {
    let weights: BTreeMap<&str, u32> = rollout.weights().collect();
    match weights.get(label) {
        Some(weight) => (*weight, Some(label)),
        None => (100 - weights.values().sum::<u32>(), None),
    }
}
