//! The data that a type's commits derive from its states: index entries, and changes for projections.

mod times;

use std::sync::Arc;

use bytes::Bytes;
use callboard_query::{ChangeFormat, Document};
use callboard_statestore::{ScanRow, StateBlob};
use callboard_types::{
    CallError, Millis,
    call_history::CallHistory,
    queries::{LogSettings, Projection, Source},
};
pub use times::Times;

/// The cause that marks a projection after one of its changes has become a dead letter.
pub const SKIPPED_CHANGE: &str =
    "a change could not be applied; `callboard dead-letters list` shows why";

/// The part of the query metadata that a type's activations need.
#[derive(Debug)]
pub struct Derivations {
    /// True if the type has an index.
    pub has_indexes: bool,
    /// The settings of each actor's log.
    pub log: LogSettings,
    /// The settings of the call history, if turns are recorded.
    pub call_history: Option<CallHistory>,
    /// The type's generation as a projection.
    pub generation: u64,
    /// The step that a rebuild of the type has reached.
    pub rebuild: Option<RebuildStep>,
    /// The projections that receive the type's changes.
    pub feeds: Vec<OutgoingFeed>,
}

/// A step of a projection's rebuild.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RebuildStep {
    /// The actors are deleted. This replaces the other steps while a node runs an earlier release.
    Clearing,
    /// Each actor keeps its state, and applies changes to a second state.
    Filling,
    /// Each actor replaces its state with the second one.
    Switching,
}

impl RebuildStep {
    pub(crate) fn of(projection: &Projection) -> Option<Self> {
        if projection.clearing.is_some() {
            Some(Self::Clearing)
        } else if projection.is_filling() {
            Some(Self::Filling)
        } else {
            projection.status.switch.as_ref().map(|_| Self::Switching)
        }
    }
}

impl Derivations {
    /// The value for a type without indexes, log settings or projections.
    pub const NONE: &Self = &Self {
        has_indexes: false,
        log: LogSettings { max_entries: 0, max_age_ms: 0, internal: false },
        call_history: None,
        generation: 0,
        rebuild: None,
        feeds: Vec::new(),
    };
}

/// A projection's subscription, as seen from the source type.
#[derive(Debug)]
pub struct OutgoingFeed {
    /// The feed's id.
    pub id: u64,
    /// The projection's generation.
    pub generation: u64,
    /// The projection's type.
    pub projection: Arc<str>,
    /// True if the projection has only one actor.
    pub is_named: bool,
    /// True until the states of all existing actors have been sent.
    pub is_building: bool,
    /// The size limit of a change.
    pub bytes_max: usize,
    /// The declaration.
    pub source: Source,
    /// The encoder of changes, or the reason why the declaration does not fit the source's state.
    pub format: Result<ChangeFormat, CallError>,
}

/// An actor's data at one revision.
#[derive(Clone, Debug)]
pub struct Version {
    /// False if the actor was not created yet, or was deleted.
    pub exists: bool,
    /// The state.
    pub state: Option<StateBlob>,
    /// The encoded tags.
    pub tags: Bytes,
    /// The times of the creation and the last change.
    pub times: Times,
}

impl Version {
    /// Returns the data in the query engine's form, or `None` if the actor did not exist.
    #[must_use]
    pub fn document<'a>(&'a self, key: &'a str) -> Option<Document<'a>> {
        self.exists.then(|| document(key, self.state.as_ref(), &self.tags, self.times))
    }
}

/// Returns an actor's data in the query engine's form.
#[must_use]
pub fn document<'a>(
    key: &'a str,
    state: Option<&'a StateBlob>,
    tags: &'a [u8],
    times: Times,
) -> Document<'a> {
    let Times { created: Millis(created), updated: Millis(updated) } = times;
    let stateless = Document { key, tags, created, updated, ..Document::default() };
    match state {
        Some(StateBlob { content_type, type_url, data }) => {
            Document { content_type, type_url, state: data, ..stateless }
        }
        None => stateless,
    }
}

/// Returns a scanned actor in the query engine's form.
#[must_use]
pub fn scanned_document(row: &ScanRow) -> Document<'_> {
    let (tags, times) = Times::split(&row.tags, row.updated_at);
    document(&row.key, row.state.as_ref(), tags, times)
}
