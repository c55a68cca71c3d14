//! Adds the changes of an actor's index entries to its commit.
//!
//! Entries are a function of the actor's data, so the old entries are computed from the replaced data instead of being
//! read from the store.

use callboard_query::{Document, Entry};
use callboard_statestore::{ActorCommit, IndexChange};
use callboard_types::CallError;

use crate::{
    catalog::TypeRuntime,
    commit_hints::{IndexTopics, Topic},
    derived::{Version, document},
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
    let after = (!record.deleted).then(|| document(key, record.state.as_ref(), &record.tags));
    let before = replaced.map_or(after, |replaced| replaced.document(key));
    // A build skips each actor that commits after the build has read it, so such commits must write unchanged entries too.
    let building = || runtime.queries.indexes.iter().filter(|index| index.build.is_some());
    let is_stable = before.is_none_or(|before| table.is_stable(before));
    let is_unchanged = is_stable
        && building().next().is_none()
        && before.zip(after).is_some_and(|(before, after)| table.same_entries(before, after));
    let mut topics = IndexTopics { known: Vec::new(), is_incomplete: !wants_topics };
    if is_unchanged && !wants_topics {
        return Ok(topics);
    }
    let entries = |document: Option<Document<'_>>| {
        document.map_or_else(Vec::new, |document| table.entries(document))
    };
    let old = entries(before.filter(|_| !is_unchanged));
    let new = entries(after);
    if wants_topics {
        topics.known.extend(old.iter().chain(&new).map(|entry| Topic::of_hash(entry.topic)));
    }
    if !is_unchanged {
        let is_stored = |entry: &Entry| {
            is_stable
                && old.binary_search(entry).is_ok()
                && building().all(|index| index.id != entry.index)
        };
        let change = |present| {
            move |entry: &Entry| IndexChange {
                index: entry.index,
                value: entry.value.clone(),
                present,
            }
        };
        commit.index.extend(
            old.iter().filter(|entry| new.binary_search(entry).is_err()).map(change(false)),
        );
        commit.index.extend(new.iter().filter(|entry| !is_stored(entry)).map(change(true)));
    }
    Ok(topics)
}
