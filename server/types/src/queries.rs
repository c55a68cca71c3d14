//! The replicated metadata of a type's indexes, declared queries, projection and log.
//!
//! These types are part of a Raft command, so changing a field requires a new command.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

/// The built-in action that runs an ad-hoc query.
pub const QUERY_ACTION: &str = "$query";
/// The built-in action that reads an actor's log.
pub const LOG_ACTION: &str = "$log";

/// The metadata of each type that has any, by type id.
pub type Queries = BTreeMap<u32, Arc<TypeQueries>>;

/// The indexes, declared queries, projection and log settings of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeQueries {
    /// A counter that is incremented with each change, so that concurrent updates cannot overwrite each other.
    pub revision: u64,
    /// The secret from which the keys for cursors and hashed index values are derived.
    pub secret: Secret,
    /// The indexes, oldest first. While an index is being replaced, two have the same name.
    pub indexes: Vec<Index>,
    /// The ids of removed indexes whose entries are still in the store. Such an index first stays in `indexes` too, so
    /// that commits keep it correct until every node has stopped querying it.
    pub dropped: Vec<u64>,
    /// The declared queries by name.
    pub queries: BTreeMap<String, DeclaredQuery>,
    /// The sources whose changes the type receives.
    pub projection: Projection,
    /// The settings of each actor's log.
    pub log: LogSettings,
}

/// Random bytes that are never printed.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub [u8; 32]);

/// One index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Index {
    /// The id under which the entries are stored. It is random and below 2^63, so restored metadata never reuses one.
    pub id: u64,
    /// The declared name.
    pub name: String,
    /// The declared fields.
    pub fields: String,
    /// The resolved fields, as the query engine encodes them. Indexes with equal layouts are interchangeable.
    pub layout: Vec<u8>,
    /// The progress of the build, or `None` if the index is ready.
    pub build: Option<Build>,
}

/// The progress of a scan over all actors of a type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Build {
    /// The shards whose commits are known to take the change into account. The scan begins when all shards are listed.
    pub confirmed: BTreeSet<u32>,
    /// The key of the last actor that was processed.
    pub after: String,
    /// The number of actors that were processed.
    pub done: u64,
    /// The number of actors when the scan began, or 0 if it is unknown.
    pub total: u64,
    /// The reason why the last attempt to continue failed, or empty.
    pub error: String,
}

/// A query that callers run by name. `QueryDefinition` in the protocol describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredQuery {
    /// The query's text.
    pub sql: String,
    /// The request message; empty for JSON.
    pub input_type: String,
    /// The reply message; empty for JSON.
    pub output_type: String,
    /// The reply's field for the rows; empty for its only repeated field.
    pub rows_field: String,
    /// The default page size, or 0.
    pub page_size: u32,
}

/// The sources of a type. A type that is not a projection has none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Projection {
    /// The start of the latest build, in Unix milliseconds. Changes that were sent in an earlier generation are dropped.
    pub generation: u64,
    /// The progress of deleting the projection's actors, which is the first step of a rebuild.
    pub clearing: Option<Build>,
    /// The sources in effect.
    pub feeds: Vec<Feed>,
    /// The sources that hosts declare, which the next rebuild applies.
    pub declared: Vec<Source>,
    /// The source types that were removed in this generation. Adding one again would count its actors twice.
    pub removed: BTreeSet<String>,
}

/// A source that is in effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    /// A random id. A source actor stores it once it has sent its state to this feed.
    pub id: u64,
    /// The declaration.
    pub source: Source,
    /// The progress of sending the states of existing actors, or `None` once all were sent.
    pub build: Option<Build>,
}

/// A declared source of a projection. `SourceDefinition` in the protocol describes the fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The source type.
    pub actor_type: String,
    /// The projection's action.
    pub action: String,
    /// The field that holds the receiving actor's key; empty for the source actor's key.
    pub key: String,
    /// The fields that a change includes; empty for all.
    pub fields: BTreeSet<String>,
    /// The only actions whose turns are sent; empty to send every change of the state.
    pub source_actions: BTreeSet<String>,
    /// True if the argument is the new state instead of a change.
    pub state_only: bool,
}

/// The settings of each actor's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogSettings {
    /// The number of entries that each actor keeps; 0 for no limit.
    pub max_entries: u64,
    /// How long entries are kept, in milliseconds; 0 for no limit.
    pub max_age_ms: u64,
    /// True if the caller role is not enough to read the log.
    pub internal: bool,
}

impl TypeQueries {
    /// Iterates over the indexes that have not been removed.
    pub fn current_indexes(&self) -> impl Iterator<Item = &Index> {
        self.indexes.iter().filter(|index| !self.dropped.contains(&index.id))
    }
}

impl Projection {
    /// Returns the progress of the first unfinished step of a build or a rebuild.
    #[must_use]
    pub fn build(&self) -> Option<&Build> {
        self.clearing.as_ref().or_else(|| self.feeds.iter().find_map(|feed| feed.build.as_ref()))
    }

    /// Returns true if the hosts declare other sources than those in effect.
    #[must_use]
    pub fn needs_rebuild(&self) -> bool {
        self.feeds.len() != self.declared.len()
            || !self.feeds.iter().all(|feed| self.declared.contains(&feed.source))
    }
}

impl Feed {
    /// Creates a feed. One that receives the turns of certain actions has no build, because past turns are not stored.
    #[must_use]
    pub fn new(id: u64, source: Source) -> Self {
        Self { id, build: source.source_actions.is_empty().then(Build::default), source }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl fmt::Display for Build {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.total {
            0 => write!(f, "{} actors done", self.done),
            total => write!(f, "{} of {} actors done", self.done, total.max(self.done)),
        }
    }
}
