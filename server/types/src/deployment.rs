//! The replicated record of which hosts' declarations are in effect for a type.
//!
//! These types are part of a Raft command, so changing a field requires a new command.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::NodeId;

/// The releases of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The releases, oldest first. A release keeps its place when its hosts return. A rollout that activates it again
    /// makes it the newest.
    pub releases: Vec<Release>,
    /// The id of the release whose declarations are in effect.
    pub active: Option<u64>,
    /// The origin of each declared query by name, and of ad-hoc queries under the name of their action.
    pub origins: BTreeMap<String, Origin>,
}

/// A host version together with one set of declarations. Hosts without a version differ only in their declarations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// A hash of `text_hash` and the layouts of the indexes.
    pub id: u64,
    /// A hash of the version and the declarations as they were written.
    pub text_hash: u64,
    /// The host version; empty if the hosts have none.
    pub version: String,
    /// The nodes to which one of its hosts is connected.
    pub nodes: BTreeSet<NodeId>,
    /// True if other hosts have run without it for long enough to call it rolled back or replaced.
    pub is_retired: bool,
}

/// The release that declared a query, and the indexes that give the query's fields their types.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The release's id.
    pub release: u64,
    /// The ids of the release's indexes.
    pub indexes: Vec<u64>,
    /// The ids of the indexes that answer the same text until `indexes` are ready. Usually empty.
    pub previous_indexes: Vec<u64>,
}

impl Deployment {
    /// Returns the release whose declarations are in effect.
    #[must_use]
    pub fn active_release(&self) -> Option<&Release> {
        self.releases.iter().find(|release| Some(release.id) == self.active)
    }

    /// Returns the place of a release. A later release has a higher one.
    #[must_use]
    pub fn rank(&self, id: u64) -> Option<usize> {
        self.releases.iter().position(|release| release.id == id)
    }
}
