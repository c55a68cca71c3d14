//! Plans the writes of index entries, for commits and for index builds.

use callboard_statestore::{ActorCommit, IndexBackfill};

use crate::counter::bits;

/// The number of entries after which a transaction of an index build ends. Commits may have to wait for it.
const BACKFILL_ENTRIES_MAX: usize = 512;

/// The columns of an entry: index id, value, actor key.
pub(crate) type IndexRow<'a> = (i64, &'a [u8], &'a str);

/// A batch's changes to index entries. No entry appears twice. The lists are sorted, so that each page is visited once.
#[derive(Debug, Default)]
pub(crate) struct IndexChanges<'a> {
    pub(crate) delete: Vec<IndexRow<'a>>,
    pub(crate) insert: Vec<IndexRow<'a>>,
}

impl<'a> IndexChanges<'a> {
    pub(super) fn new(actors: &[&'a ActorCommit]) -> Self {
        let mut index_rows: Vec<(IndexRow<'a>, bool)> = Vec::new();
        for item in actors {
            let newest_first = item.index.iter().rev();
            index_rows.extend(newest_first.map(|change| {
                ((bits(change.index), &*change.value, &*item.id.key), change.present)
            }));
        }
        // The sort is stable, so the newest change of each entry stays first and is the one that is kept.
        index_rows.sort_by_key(|(row, _)| *row);
        index_rows.dedup_by_key(|(row, _)| *row);
        let mut changes = Self::default();
        for (row, present) in index_rows {
            if present { changes.insert.push(row) } else { changes.delete.push(row) }
        }
        changes
    }
}

/// Splits a backfill into parts that are small enough for one transaction each.
pub(crate) fn backfill_parts(actors: Vec<IndexBackfill>) -> Vec<Vec<IndexBackfill>> {
    let mut parts = Vec::<Vec<IndexBackfill>>::new();
    let mut entries = 0;
    for actor in actors.into_iter().filter(|actor| !actor.entries.is_empty()) {
        entries += actor.entries.len();
        match parts.last_mut() {
            Some(part) if entries <= BACKFILL_ENTRIES_MAX => part.push(actor),
            _ => {
                entries = actor.entries.len();
                parts.push(vec![actor]);
            }
        }
    }
    parts
}

/// Returns the sorted entries of the given actors.
pub(crate) fn backfill_rows<'a>(actors: &[&'a IndexBackfill]) -> Vec<IndexRow<'a>> {
    let mut rows = Vec::new();
    for actor in actors {
        rows.extend(
            actor.entries.iter().map(|(index, value)| (bits(*index), &**value, &*actor.id.key)),
        );
    }
    rows.sort_unstable();
    rows
}
