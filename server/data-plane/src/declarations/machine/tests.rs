//! The simulator runs random deploys. These tests cover the cases that it leaves out, and name the rules.

use callboard_types::{
    Tick,
    queries::{DeclaredQuery, Source},
    rollout::Keys,
};

use super::{
    projection::{Rebuild, rebuild},
    *,
};
use crate::declarations::Declarations;

const MINUTE: u64 = limits::UNDECLARED_KEPT_MS;

/// Declares an index, the query `q` and a source that all differ by number, and a query of its own.
fn declarations(number: u8) -> Declarations {
    let text = number.to_string();
    let query = DeclaredQuery { sql: text.clone(), ..DeclaredQuery::default() };
    let index =
        Index { id: 0, name: "i".into(), fields: text.clone(), layout: vec![number], build: None };
    Declarations {
        indexes: vec![index],
        queries: [("q".to_owned(), query.clone()), (format!("only{number}"), query)].into(),
        sources: vec![Source { actor_type: "Order".into(), key: text, ..Source::default() }],
        ..Declarations::default()
    }
}

fn host(version: &str, declarations: Declarations) -> HostRelease {
    HostRelease::new(version, declarations, BTreeSet::new())
}

fn with_log(version: &str, max_entries: u64, internal: bool) -> HostRelease {
    let log = Some(LogSettings { max_entries, max_age_ms: 0, internal });
    host(version, Declarations { log, ..Declarations::default() })
}

#[derive(Default)]
struct Type {
    queries: TypeQueries,
    rollout: Rollout,
    timers: Timers,
    now: Tick,
    last_id: u64,
}

impl Type {
    /// Reviews the hosts of a node now, and again after they have run for `ms`.
    fn run_at(&mut self, node: u64, hosts: &[&HostRelease], ms: u64) {
        let situation = Situation {
            node: NodeId(node),
            live_nodes: &[NodeId(1), NodeId(2)].into(),
            hosts: hosts.to_vec(),
            rollout: &self.rollout,
            now: Millis(100),
            is_empty: false,
            adds_sources: true,
        };
        let mut new_id = || {
            self.last_id += 1;
            self.last_id
        };
        situation.apply(&mut self.queries, &mut new_id).unwrap();
        self.timers.observe(Delayed::all(&situation, &self.queries), self.now);
        self.now = self.now.plus_millis(ms);
        let is_due = |it: &Delayed, type_queries: &TypeQueries| {
            self.timers.is_due(it, type_queries, self.now, MINUTE)
        };
        Delayed::apply_due(&situation, &mut self.queries, &mut new_id, is_due).unwrap();
    }

    fn run(&mut self, hosts: &[&HostRelease], ms: u64) {
        self.run_at(1, hosts, ms);
    }

    fn weigh(&mut self, weights: &[(&str, u32)]) {
        let weights = weights.iter().map(|(version, weight)| ((*version).to_owned(), *weight));
        self.rollout.set_weights(&weights.collect()).unwrap();
    }

    fn finish_builds(&mut self) {
        self.queries.indexes.iter_mut().for_each(|index| index.build = None);
        self.queries.projection.feeds.iter_mut().for_each(|feed| feed.build = None);
    }

    /// Returns the text of `q`, the names of the other queries, and the fields of the indexes.
    fn summary(&self) -> String {
        let names = self.queries.queries.keys().filter(|name| *name != "q");
        let indexes = self.queries.current_indexes().map(|index| format!("i{}", index.fields));
        let text = [self.queries.queries["q"].sql.clone()];
        Vec::from_iter(text.into_iter().chain(names.cloned()).chain(indexes)).join(" ")
    }
}

#[test]
fn a_canary_only_adds_until_it_has_most_of_the_traffic_and_a_rollback_removes_its_additions() {
    let hosts = [&host("v1", declarations(1)), &host("v2", declarations(2))];
    let mut lot = Type::default();
    lot.run(&hosts[..1], 0);
    for (weight, expected, key) in [
        (0, "1 only1 i1", "1"),
        (50, "1 only1 only2 i1 i2", "1"),
        (51, "2 only1 only2 i1 i2", "2"),
        (50, "2 only1 only2 i1 i2", "2"),
        (0, "1 only1 i1 i2", "1"),
    ] {
        lot.weigh(&[("v2", weight)]);
        lot.run(&hosts, 0);
        assert_eq!(lot.summary(), expected, "weight {weight}");
        assert_eq!(lot.queries.projection.declared[0].key, key);
    }
    lot.run(&hosts, MINUTE);
    assert_eq!(lot.summary(), "1 only1 i1");
    lot.weigh(&[]);
    lot.run(&hosts, MINUTE);
    assert_eq!(lot.summary(), "1 only1 i1", "the rollback outlasts the rollout");
}

#[test]
fn a_pinned_version_is_a_canary() {
    let hosts = [&host("v1", declarations(1)), &host("v2", declarations(2))];
    let mut lot = Type::default();
    lot.weigh(&[("v2", 0)]);
    lot.rollout.pin(Keys { key: "qa".into(), prefix: true }, "v2".into()).unwrap();
    lot.run(&hosts, MINUTE);
    assert_eq!(lot.summary(), "1 only1 only2 i1 i2");
}

#[test]
fn an_old_host_without_a_version_returns_only_after_it_has_run_alone() {
    let old = host("", declarations(1));
    let new = host("", declarations(2));
    let mut lot = Type::default();
    lot.run(&[&old], 0);
    lot.run(&[&new], 0);
    lot.finish_builds();
    lot.run(&[&new], MINUTE);
    lot.run(&[&new, &old], MINUTE);
    assert_eq!(lot.summary(), "2 only2 i2");
    lot.run(&[], 10 * MINUTE);
    lot.run(&[&old], MINUTE - 1);
    assert_eq!(lot.summary(), "2 only2 i2");
    lot.run(&[&old], 1);
    assert_eq!(lot.summary(), "1 only1 i2 i1", "the ready index waits for its replacement");
}

#[test]
fn a_node_does_not_undo_a_release_that_is_connected_only_to_another_node() {
    let old = host("", declarations(1));
    let mut lot = Type::default();
    lot.run_at(1, &[&old], 0);
    lot.run_at(2, &[&host("", declarations(2))], 0);
    lot.finish_builds();
    lot.run_at(1, &[&old], 10 * MINUTE);
    assert_eq!(lot.summary(), "2 only1 only2 i1 i2");
}

#[test]
fn the_queries_of_an_earlier_callboard_stay_in_effect_whichever_host_connected_last() {
    let mut lot = Type::default();
    lot.queries.queries = declarations(2).queries;
    lot.run(&[&host("", declarations(2)), &host("", declarations(1))], 0);
    assert_eq!(lot.queries.queries["q"].sql, "2");
}

#[test]
fn a_new_layout_does_not_make_an_old_host_the_newest() {
    let new = host("", declarations(2));
    let mut encrypted = declarations(1);
    encrypted.indexes[0].layout = vec![9];
    let mut lot = Type::default();
    lot.run(&[&host("", declarations(1)), &new], 0);
    lot.run(&[&new, &host("", encrypted)], 0);
    assert_eq!(lot.queries.queries["q"].sql, "2");
}

#[test]
fn the_first_retention_waits_for_the_old_hosts_and_then_for_a_minute() {
    let old = host("", Declarations::default());
    let new = with_log("", 3, false);
    let mut chat = Type::default();
    chat.run(&[&old], MINUTE);
    assert_eq!(chat.queries, TypeQueries::default());
    chat.run(&[&old, &new], MINUTE);
    chat.run(&[&new], MINUTE - 1);
    assert_eq!(chat.queries.log.max_entries, 0);
    chat.run(&[&new], 1);
    assert_eq!(chat.queries.log.max_entries, 3);
    chat.run(&[&new, &old], 0);
    assert_eq!(chat.queries.log.max_entries, 0, "a rollback stops the deletion at once");
}

#[test]
fn a_canary_neither_records_payloads_nor_shortens_the_call_history() {
    let settings = |payloads, max_age_ms| CallHistory { is_recording: true, payloads, max_age_ms };
    let release = |version, call_history| {
        let features = Features { call_history, ..Features::default() };
        host(version, Declarations { features, ..Declarations::default() })
    };
    let old = release("1", Some(settings(false, 900)));
    let new = release("2", Some(settings(true, 100)));
    let mut account = Type::default();
    account.run(&[&old], 0);
    account.weigh(&[("1", 90), ("2", 10)]);
    account.run(&[&old, &new], MINUTE);
    assert_eq!(account.queries.features.call_history, Some(settings(false, 900)));
    account.weigh(&[("2", 100)]);
    account.run(&[&new], MINUTE - 1);
    assert_eq!(account.queries.features.call_history, Some(settings(true, 900)));
    account.run(&[&new], 1);
    assert_eq!(account.queries.features.call_history, Some(settings(true, 100)));
}

#[test]
fn a_log_is_hidden_at_once_and_exposed_only_by_settings_that_say_so() {
    let public = with_log("v1", 0, false);
    let internal = with_log("v2", 0, true);
    let mut audit = Type::default();
    audit.weigh(&[("v2", 0)]);
    audit.run(&[&public, &internal], 0);
    assert!(!audit.queries.log.internal);
    audit.weigh(&[("v2", 1)]);
    audit.run(&[&public, &internal], 0);
    audit.run(&[&host("v3", Declarations::default())], 2 * MINUTE);
    audit.run(&[&public], MINUTE - 1);
    assert!(audit.queries.log.internal);
    audit.run(&[&public], 1);
    assert!(!audit.queries.log.internal);
}

#[test]
fn a_changed_source_waits_for_a_rebuild() {
    let old = host("", declarations(1));
    let new = host("", declarations(2));
    let mut seller = Type::default();
    seller.run(&[&old], 0);
    seller.finish_builds();
    seller.run(&[&new], 2 * MINUTE);
    let projection = &mut seller.queries.projection;
    assert_eq!(projection.feeds[0].source.key, "1");
    assert!(projection.rebuild_cause().is_some());
    let options = Rebuild { force: false, in_place: false, now: Millis(50) };
    rebuild(projection, options, &mut || 9).unwrap();
    assert_eq!(projection.generation, 101, "it rises although the clock was set back");
    assert_eq!(projection.blocking_build(), None);
    seller.run(&[&new, &old], 0);
    assert_eq!(seller.queries.projection.feeds[0].source.key, "2");
    assert_eq!(seller.queries.projection.rebuild_cause(), None);
}

#[test]
fn a_source_that_is_rolled_back_during_its_build_blocks_nothing_and_leaves_a_mark() {
    let old = host("", declarations(1));
    let mut both = declarations(1);
    both.sources.push(Source { actor_type: "Refund".into(), ..Source::default() });
    let mut seller = Type::default();
    seller.run(&[&old], 0);
    assert!(seller.queries.projection.blocking_build().is_some());
    seller.finish_builds();
    seller.run(&[&old, &host("", both)], 0);
    assert_eq!(seller.queries.projection.blocking_build(), None);
    seller.run(&[&old], MINUTE);
    assert_eq!(seller.queries.projection.build(), None);
    assert!(seller.queries.projection.rebuild_cause().unwrap().contains("Refund"));
}

#[test]
fn repeated_edits_keep_a_bounded_number_of_indexes_and_releases() {
    let mut lot = Type::default();
    (1..=34).for_each(|number| lot.run(&[&host("", declarations(number))], 0));
    assert_eq!(lot.queries.current_indexes().next().unwrap().fields, "3");
    (0..300).for_each(|number| lot.run(&[&host(&number.to_string(), declarations(1))], 0));
    assert_eq!(lot.queries.deployment.releases.len(), limits::RELEASES_MAX);
    assert_eq!(lot.queries.deployment.active_release().unwrap().version, "299");
}

#[test]
fn a_weight_of_0_ends_a_retention_before_an_older_host_has_returned() {
    let new = with_log("v2", 5, false);
    let mut ledger = Type::default();
    ledger.weigh(&[("v2", 100)]);
    ledger.run(&[&new], MINUTE);
    assert_eq!(ledger.queries.log.max_entries, 5);
    ledger.weigh(&[("v2", 0)]);
    for ms in [0, MINUTE] {
        ledger.run(&[&new], ms);
        assert_eq!(ledger.queries.log.max_entries, 0);
    }
}
