//! The versions of an application, and their running hosts.

use std::collections::{BTreeMap, BTreeSet};

use callboard_data_plane::declarations::{Declarations, machine::HostRelease};
use callboard_query::{StateSchema, index_layouts};
use callboard_types::queries::{DeclaredQuery, Index, LogSettings, Source};

use super::{LOT, cluster::NODES};
use crate::rng::Rng;

/// A query with the same text in every version.
pub(super) const STABLE: &str = "stable";
/// A query whose text names its version.
pub(super) const VERSIONED: &str = "versioned";

/// One version of the application.
pub(super) struct Version {
    /// The label that its hosts report.
    pub(super) label: String,
    pub(super) created_ms: u64,
    pub(super) max_entries: u64,
    pub(super) lot: HostRelease,
    pub(super) seller: HostRelease,
}

pub(super) struct Fleet {
    has_labels: bool,
    /// The versions in the order of their first deploy.
    pub(super) versions: Vec<Version>,
    /// The version of each running host, and the nodes to which it is connected.
    hosts: Vec<(usize, BTreeSet<usize>)>,
}

pub(super) fn versioned_sql(version: usize) -> String {
    format!("SELECT _key, price AS v{version} WHERE status = 'open' ORDER BY price")
}

impl Fleet {
    pub(super) fn new(has_labels: bool) -> Self {
        Self { has_labels, versions: Vec::new(), hosts: Vec::new() }
    }

    pub(super) fn add_version(&mut self, rng: &mut Rng, created_ms: u64) -> usize {
        let number = self.versions.len();
        let label = if self.has_labels { format!("v{number}") } else { String::new() };
        let max_entries = [0, 5, 50][rng.below(3)];
        let release = |declarations| HostRelease::new(&label, declarations, BTreeSet::new());
        let lot = release(lot_declarations(number, max_entries, rng));
        let seller = release(seller_declarations(rng));
        self.versions.push(Version { label, created_ms, max_entries, lot, seller });
        number
    }

    /// Starts a host, and returns its nodes. Some hosts reach only one node.
    pub(super) fn start(&mut self, version: usize, rng: &mut Rng) -> BTreeSet<usize> {
        let nodes: BTreeSet<usize> =
            if rng.chance(200) { [rng.below(NODES)].into() } else { (0..NODES).collect() };
        self.hosts.push((version, nodes.clone()));
        nodes
    }

    pub(super) fn stop(&mut self, version: usize) {
        self.hosts.retain(|(running, _)| *running != version);
    }

    /// Connects every host to every node. Starts the first version if no host runs.
    pub(super) fn connect_all(&mut self) {
        if self.hosts.is_empty() {
            self.hosts.push((0, BTreeSet::new()));
        }
        self.hosts.iter_mut().for_each(|(_, nodes)| nodes.extend(0..NODES));
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        self.hosts.iter().map(|(version, _)| *version)
    }

    /// Returns the releases of a type's hosts at a node, oldest session first.
    pub(super) fn at_node(&self, node: usize, type_id: u32) -> Vec<&HostRelease> {
        let connected = self.hosts.iter().filter(|(_, nodes)| nodes.contains(&node));
        let versions = connected.map(|(version, _)| &self.versions[*version]);
        versions.map(|it| if type_id == LOT { &it.lot } else { &it.seller }).collect()
    }

    pub(super) fn random_weights(&self, rng: &mut Rng) -> BTreeMap<String, u32> {
        let mut weights = BTreeMap::new();
        let mut left = 100;
        for _ in 0..rng.between(1, 3) {
            let weight = [0, 10, 50, 90, 100][rng.below(5)].min(left);
            left -= weight;
            weights.insert(format!("v{}", rng.below(self.versions.len())), weight);
        }
        weights
    }
}

fn lot_declarations(number: usize, max_entries: u64, rng: &mut Rng) -> Declarations {
    let price = ["status, price", "status, price decimal"][rng.below(2)];
    let mut named = vec![("byStatus".to_owned(), price.to_owned())];
    if rng.chance(500) {
        named.push(("bySeller".to_owned(), "seller".to_owned()));
    }
    let layouts = index_layouts(&named, &StateSchema::default(), false).expect("valid indexes");
    let index = |((name, fields), layout)| Index { id: 0, name, fields, layout, build: None };
    let query = |sql| DeclaredQuery { sql, ..DeclaredQuery::default() };
    let queries = [
        (STABLE.to_owned(), query("SELECT _key WHERE status = 'open' ORDER BY price".to_owned())),
        (VERSIONED.to_owned(), query(versioned_sql(number))),
        (format!("only{number}"), query("SELECT _key".to_owned())),
    ];
    Declarations {
        indexes: named.into_iter().zip(layouts).map(index).collect(),
        queries: queries.into(),
        log: Some(LogSettings { max_entries, ..LogSettings::default() }),
        ..Declarations::default()
    }
}

fn seller_declarations(rng: &mut Rng) -> Declarations {
    let source = |actor_type: &str, key: &str| Source {
        actor_type: actor_type.to_owned(),
        action: "count".to_owned(),
        key: key.to_owned(),
        ..Source::default()
    };
    let mut sources = vec![source("Lot", if rng.chance(200) { "buyer" } else { "seller" })];
    if rng.chance(300) {
        sources.push(source("Refund", "seller"));
    }
    Declarations { sources, ..Declarations::default() }
}
