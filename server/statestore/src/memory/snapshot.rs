//! The in-memory store's snapshot, which is a copy of its actors and indexes.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::ActorId;

use super::{page_with_more, tables::Row};
use crate::{Error, Scan, ScanPage, ScanRow, Snapshot};

pub(super) struct MemorySnapshot {
    pub(super) actors: BTreeMap<ActorId, Row>,
    pub(super) index: BTreeSet<(u64, Bytes, ActorId)>,
}

#[async_trait]
impl Snapshot for MemorySnapshot {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        let from = &scan.from;
        let to = &scan.to;
        let entries: Vec<(Bytes, &ActorId)> = match scan.index {
            Some(index) => {
                let range = (&*from.0, &*from.1)..(&*to.0, &*to.1);
                let matching = self.index.iter().filter(|(entry_index, value, id)| {
                    *entry_index == index && range.contains(&(&**value, id.key.as_bytes()))
                });
                matching.map(|(_, value, id)| (value.clone(), id)).collect()
            }
            None => {
                let range = &*from.1..&*to.1;
                let matching = self.actors.keys().filter(|id| range.contains(&id.key.as_bytes()));
                matching.map(|id| (Bytes::new(), id)).collect()
            }
        };
        let rows = entries.into_iter().filter_map(|(value, id)| {
            let record = &self.actors.get(id)?.record;
            let is_of_type = id.system == scan.system && id.actor_type == scan.actor_type;
            (is_of_type && !record.deleted).then(|| ScanRow {
                value,
                key: id.key.to_string(),
                revision: record.revision,
                state: record.state.clone(),
                tags: record.tags.clone(),
            })
        });
        let (rows, more) = page_with_more(rows, scan.descending, scan.limit.max(1), ScanRow::size);
        Ok(ScanPage { rows, more })
    }
}
