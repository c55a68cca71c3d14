//! The in-memory store's snapshot, which is a copy of its actors and indexes.

use std::collections::{BTreeMap, BTreeSet};

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::ActorId;

use super::{is_of_type, page_with_more, tables::Row};
use crate::{EntryPage, Error, KeyRead, Scan, ScanPage, ScanRow, Snapshot};

pub(super) struct MemorySnapshot {
    pub(super) actors: BTreeMap<ActorId, Row>,
    pub(super) index: BTreeSet<(u64, Bytes, ActorId)>,
}

impl MemorySnapshot {
    fn entries_of(&self, scan: &Scan) -> Vec<(Bytes, &ActorId)> {
        let range = (&*scan.from.0, &*scan.from.1)..(&*scan.to.0, &*scan.to.1);
        let matching = self.index.iter().filter(|(index, value, id)| {
            Some(*index) == scan.index && range.contains(&(&**value, id.key.as_bytes()))
        });
        matching.map(|(_, value, id)| (value.clone(), id)).collect()
    }

    fn row(&self, value: Bytes, id: &ActorId) -> Option<ScanRow> {
        let record = &self.actors.get(id)?.record;
        (!record.deleted).then(|| ScanRow {
            value,
            key: id.key.to_string(),
            revision: record.revision,
            state: record.state.clone(),
            tags: record.tags.clone(),
            updated_at: record.updated_at,
        })
    }
}

#[async_trait]
impl Snapshot for MemorySnapshot {
    async fn scan(&mut self, scan: &Scan) -> Result<ScanPage, Error> {
        let entries = match scan.index {
            Some(_) => self.entries_of(scan),
            None => {
                let range = &*scan.from.1..&*scan.to.1;
                let matching = self.actors.keys().filter(|id| range.contains(&id.key.as_bytes()));
                matching.map(|id| (Bytes::new(), id)).collect()
            }
        };
        let of_type =
            entries.into_iter().filter(|it| is_of_type(it.1, &scan.system, &scan.actor_type));
        let rows = of_type.filter_map(|(value, id)| self.row(value, id));
        let (rows, more) = page_with_more(rows, scan.descending, scan.limit.max(1), ScanRow::size);
        Ok(ScanPage { rows, more })
    }

    async fn entries(&mut self, scan: &Scan) -> Result<EntryPage, Error> {
        let all = self
            .entries_of(scan)
            .into_iter()
            .map(|(value, id)| (value.to_vec(), id.key.to_string()));
        let (entries, more) =
            page_with_more(all, scan.descending, scan.limit.max(1), |it| it.0.len());
        Ok(EntryPage { entries, more })
    }

    async fn count(&mut self, scan: &Scan) -> Result<u64, Error> {
        Ok(self.entries_of(scan).len().min(scan.limit.max(1)) as u64)
    }

    async fn get(&mut self, read: &KeyRead) -> Result<ScanPage, Error> {
        let KeyRead { system, actor_type, keys } = read;
        let rows = keys.iter().filter_map(|key| {
            let id = ActorId {
                system: system.clone(),
                actor_type: actor_type.clone(),
                key: key.as_str().into(),
            };
            self.row(Bytes::new(), &id)
        });
        let (rows, more) = page_with_more(rows, false, keys.len(), ScanRow::size);
        Ok(ScanPage { rows, more })
    }
}
