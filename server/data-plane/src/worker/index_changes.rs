//! Adds the changes of an actor's index entries to its commit.
//!
//! Entries are a function of the actor's data, so the old entries are computed from the replaced data instead of being
//! read from the store.

use callboard_query::Entry;
use callboard_statestore::{ActorCommit, IndexChange};
use callboard_types::CallError;

use crate::{
    catalog::TypeRuntime,
    commit_hints::{IndexTopics, Topic},
    derived::{Times, Version, document},
};

/// Fills `commit.index`. Returns the topics of the old and new entries, which are complete if `wants_topics` is set.
///
/// # Errors
/// Fails if this node cannot read the layout of an index. The commit must then not be written.
pub(super) fn add(
    runtime: &TypeRuntime,
    commit: &mut ActorCommit,
    replaced: Option<&Version>,
    wants_topics: bool,
) -> Result<IndexTopics, CallError> {
    if !runtime.compiled.derivations.has_indexes {
        return Ok(IndexTopics::default());
    }
    let table = runtime.compiled.written()?;
    let key = &*commit.id.key;
    let record = &commit.record;
    let (tags, times) = Times::split(&record.tags, record.updated_at);
    let after = (!record.deleted).then(|| document(key, record.state.as_ref(), tags, times));
    let before = replaced.map_or(after, |replaced| replaced.document(key));
    let changes = table.entry_changes(before, after);
    let mut topics = IndexTopics { known: Vec::new(), is_incomplete: !wants_topics };
    if wants_topics {
        let documents = before.filter(|_| !changes.is_empty()).into_iter().chain(after);
        topics.known.extend(documents.flat_map(|it| table.topics(it)).map(Topic::of_hash));
    }
    let change = |(Entry { index, value }, present)| IndexChange { index, value, present };
    commit.index.extend(changes.into_iter().map(change));
    Ok(topics)
}
