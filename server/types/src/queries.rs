//! The replicated metadata of a type's indexes, declared queries, projection and log.
//!
//! These types are part of a Raft command, so changing a field requires a new command. The fields that command version 14
//! added are encoded separately, as [`Tracking`] and [`Features`].

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use crate::{call_history::CallHistory, deployment::Deployment, tools::Tool};

/// The built-in action that runs an ad-hoc query.
pub const QUERY_ACTION: &str = "$query";
/// The built-in action that reads an actor's log.
pub const LOG_ACTION: &str = "$log";

/// The entry of a reply's metadata which says why a projection may differ from its sources.
pub const INCOMPLETE_ENTRY: &str = "callboard-incomplete";

/// The entry of a query's metadata which asks for [`PLAN_ENTRY`].
pub const EXPLAIN_ENTRY: &str = "callboard-explain";
/// The entry of a reply's metadata which describes the query's plan, as JSON.
pub const PLAN_ENTRY: &str = "callboard-plan";
/// The entry of a query's metadata with which an admin runs the query as another principal.
pub const RUN_AS_ENTRY: &str = "callboard-run-as";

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
    /// The releases that the declarations come from.
    #[serde(skip)]
    pub deployment: Deployment,
    /// The tools and the call history.
    #[serde(skip)]
    pub features: Features,
}

/// The tools and the call history of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Features {
    /// The tools, by action or query. A workflow's tool has the action `start`.
    pub tools: BTreeMap<String, Tool>,
    /// The settings of the call history, or `None` if the type has never had one.
    pub call_history: Option<CallHistory>,
}

/// The releases and the status of a projection, which the encoding of [`TypeQueries`] leaves out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tracking {
    deployment: Deployment,
    status: ProjectionStatus,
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
    /// The progress of deleting the projection's actors. Only a rebuild before command version 14 begins with this step.
    pub clearing: Option<Build>,
    /// The sources in effect.
    pub feeds: Vec<Feed>,
    /// The sources that hosts declare, which the next rebuild applies.
    pub declared: Vec<Source>,
    /// The source types that were removed in this generation. Adding one again would count its actors twice.
    pub removed: BTreeSet<String>,
    /// Whether the projection's data is complete.
    #[serde(skip)]
    pub status: ProjectionStatus,
}

/// Whether a projection's data is complete.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProjectionStatus {
    /// True if the projection has been complete before, so that its queries need not wait for a build.
    pub is_serving: bool,
    /// Set during a rebuild. It is the progress of the last step, which switches each actor to the new generation.
    pub switch: Option<Build>,
    /// The reason why the generation may differ from its sources.
    pub damage: Option<String>,
}

/// The reason why a query's result may be wrong. Most say why a projection may differ from its sources.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Incomplete {
    /// A new source has not sent all its states yet.
    Building,
    /// The results come from the previous generation, which receives no more changes.
    Rebuilding,
    /// Only a rebuild makes the results right again.
    NeedsRebuild,
    /// A live `SUM` or `AVG` has left out a value.
    NotANumber,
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

    /// Returns true if all these indexes exist and are built.
    #[must_use]
    pub fn are_ready(&self, ids: &[u64]) -> bool {
        let is_ready = |id| self.current_indexes().any(|it| it.id == id && it.build.is_none());
        ids.iter().copied().all(is_ready)
    }

    /// Exchanges the parts that the encoding leaves out, and returns the earlier ones.
    pub fn replace_tracking(&mut self, tracking: Tracking) -> Tracking {
        Tracking {
            deployment: std::mem::replace(&mut self.deployment, tracking.deployment),
            status: std::mem::replace(&mut self.projection.status, tracking.status),
        }
    }

    /// Returns the parts that the encoding leaves out, or `None` if they are empty.
    #[must_use]
    pub fn tracking(&self) -> Option<Tracking> {
        let deployment = self.deployment.clone();
        let status = self.projection.status.clone();
        Some(Tracking { deployment, status }).filter(|it| *it != Tracking::default())
    }
}

impl Incomplete {
    /// Returns the word that marks a query's result.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Building => "building",
            Self::Rebuilding => "rebuilding",
            Self::NeedsRebuild => "needs rebuild",
            Self::NotANumber => "not a number",
        }
    }
}

impl Projection {
    /// Returns the progress of the first unfinished step of a build or a rebuild.
    #[must_use]
    pub fn build(&self) -> Option<&Build> {
        self.clearing.as_ref().or_else(|| self.feeds.iter().find_map(|feed| feed.build.as_ref()))
    }

    /// Returns the build that queries must wait for, because the projection has no earlier data to answer from.
    #[must_use]
    pub fn blocking_build(&self) -> Option<&Build> {
        self.build().filter(|_| self.clearing.is_some() || !self.status.is_serving)
    }

    /// Returns true during a rebuild, until the new generation has received the states of all sources.
    #[must_use]
    pub fn is_filling(&self) -> bool {
        self.status.switch.is_some() && self.build().is_some()
    }

    /// Returns true if the hosts declare other sources than those in effect.
    #[must_use]
    pub fn sources_differ(&self) -> bool {
        self.feeds.len() != self.declared.len()
            || !self.feeds.iter().all(|feed| self.declared.contains(&feed.source))
    }

    /// Returns the reason why the projection needs a rebuild, if it does.
    #[must_use]
    pub fn rebuild_cause(&self) -> Option<&str> {
        let differ = "its hosts declare other sources than those in effect";
        self.status.damage.as_deref().or(self.sources_differ().then_some(differ))
    }

    /// Returns the mark for the results of queries, if they need one.
    #[must_use]
    pub fn incomplete(&self) -> Option<Incomplete> {
        if self.rebuild_cause().is_some() {
            Some(Incomplete::NeedsRebuild)
        } else if self.status.switch.is_some() {
            Some(Incomplete::Rebuilding)
        } else {
            self.build().map(|_| Incomplete::Building)
        }
    }

    /// Records that the projection may differ from its sources. The first cause is kept. A type without sources has
    /// nothing to differ from.
    pub fn mark_damaged(&mut self, cause: &str) {
        if !self.feeds.is_empty() {
            self.status.damage.get_or_insert_with(|| cause.to_owned());
        }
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
