//! The release that a host runs.

use std::collections::BTreeSet;

use callboard_types::queries::Features;
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::declarations::Declarations;

/// One host's version and declarations for a type.
#[derive(Clone, Debug)]
pub struct HostRelease {
    /// The same for all hosts of the release.
    pub id: u64,
    pub(super) text_hash: u64,
    pub(super) version: String,
    /// The declarations.
    pub declarations: Declarations,
    /// The names of the host's actions, which no query may hide.
    pub(super) actions: BTreeSet<String>,
}

impl HostRelease {
    /// Identifies a host's release. The hashes are stored, so their input must never change.
    #[must_use]
    pub fn new(version: &str, declarations: Declarations, actions: BTreeSet<String>) -> Self {
        let Declarations { indexes, queries, sources, log, features } = &declarations;
        // Some SDKs list the declarations in a different order at each start.
        let texts: BTreeSet<_> = indexes.iter().map(|it| (&it.name, &it.fields)).collect();
        let layouts: BTreeSet<_> = indexes.iter().map(|it| &it.layout).collect();
        let sources: BTreeSet<_> = sources.iter().map(hash).collect();
        let mut text_hash = hash(&(version, texts, queries, sources, log));
        if *features != Features::default() {
            text_hash = hash(&(text_hash, features));
        }
        let id = hash(&(text_hash, layouts));
        Self { id, text_hash, version: version.to_owned(), declarations, actions }
    }
}

fn hash(value: &impl Serialize) -> u64 {
    xxh3_64(&postcard::to_vec(value).expect("plain data always encodes"))
}
