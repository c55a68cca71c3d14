//! Records which rows a node changes during a move.
//!
//! A change is the condition with which a statement finds its rows. The conditions of a commit come from the same
//! descriptions as its SQL (`writes.rs`), so a new kind of row is recorded without further code.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Mutex, MutexGuard,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use callboard_migrations::{
    Kind, Table,
    entities::{broadcast_done, dead_letter, shard_fence, spill},
};
use callboard_statestore::{CommitBatch, CommitResult, Error, IndexBackfill, ShardClaim};
use sea_orm::{
    DbBackend, EntityName as _, IdenStatic as _,
    sea_query::{BinOper, Expr, ExprTrait as _, SelectStatement, UnionType},
};

use crate::{
    dump::{self, Cell, failed, select_all},
    plan::{CommitPlan, index::backfill_rows},
    ring::Ring,
    rows::{self, Action, Role, Rows},
    writes,
};

/// The maximum number of changes that wait to be copied. Each takes about 80 bytes.
const CHANGES_MAX: usize = 10_000_000;

/// The changes of one node that are not copied yet.
#[derive(Debug, Default)]
pub struct Changes {
    rows: Mutex<RowSet>,
    /// Includes the changes that are being copied. Once it exceeds the limit, it never falls.
    pending: AtomicUsize,
    write_delay_ms: AtomicU64,
}

/// Conditions that select rows. The values of each are encoded, which saves memory and keeps equal prefixes together.
#[derive(Debug, Default)]
pub(crate) struct RowSet(BTreeMap<Shape, BTreeSet<Box<[u8]>>>);

/// A condition without its values.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Shape {
    pub(super) table: &'static str,
    /// See [`Rows::index`].
    pub(super) index: &'static str,
    /// Columns, each with its comparison operator.
    pub(super) columns: Vec<(&'static str, &'static str)>,
}

impl Changes {
    /// Returns the number of changes that are not copied yet.
    ///
    /// # Errors
    /// Fails if there were too many to record.
    pub fn pending(&self) -> Result<usize, Error> {
        Some(self.pending.load(Relaxed)).filter(|count| *count <= CHANGES_MAX).ok_or_else(|| {
            failed(format!(
                "more than {CHANGES_MAX} changed rows wait to be copied; move the store when there are fewer calls"
            ))
        })
    }

    /// Delays each write, so that the copy can catch up.
    pub fn set_write_delay(&self, milliseconds: u64) {
        self.write_delay_ms.store(milliseconds, Relaxed);
    }

    pub(crate) fn write_delay(&self) -> Duration {
        Duration::from_millis(self.write_delay_ms.load(Relaxed))
    }

    pub(crate) fn add(&self, changed: RowSet) {
        let mut rows = self.rows();
        for (shape, keys) in changed.0.into_iter().take_while(|_| self.pending().is_ok()) {
            let known = rows.0.entry(shape).or_default();
            let before = known.len();
            known.extend(keys);
            self.pending.fetch_add(known.len() - before, Relaxed);
        }
    }

    pub(super) fn take(&self) -> Result<RowSet, Error> {
        let rows = std::mem::take(&mut *self.rows());
        self.pending().map(|_| rows)
    }

    pub(super) fn on_copied(&self, count: usize) {
        let reduce = |pending| (pending <= CHANGES_MAX).then(|| pending - count);
        let _over_limit = self.pending.try_update(Relaxed, Relaxed, reduce);
    }

    fn rows(&self) -> MutexGuard<'_, RowSet> {
        self.rows.lock().expect("the lock is not poisoned")
    }
}

impl RowSet {
    pub(crate) fn of_commit(batch: &CommitBatch, ring: &Ring) -> Self {
        let mut plan = CommitPlan::new(batch, &vec![CommitResult::Committed; batch.len()], ring);
        // Whether a trim is deferred depends on which other items commit, so both forms are recorded.
        plan.log.trim.append(&mut plan.log.deferred);
        plan.log.deferred.clone_from(&plan.log.trim);
        let mut set =
            Self::of(&writes::actor_keys(&Vec::from_iter(plan.actors.iter().map(|it| &it.id))));
        for mut write in writes::dependent_rows(&plan) {
            if write.action == Action::FinishBroadcasts {
                write.rows.table = broadcast_done::Entity.table_name();
            }
            set.add(&write.rows);
        }
        for (slot, spill) in &plan.spill {
            // Packs have no key, so they are found by the columns of their index.
            let indexed = [spill::Column::KeyHash, spill::Column::Wide, spill::Column::UntilMs];
            let mut packs = writes::packs(*slot, &spill.packs).rows;
            packs.columns.retain(|column| indexed.iter().any(|it| it.as_str() == column.name));
            packs.columns.iter_mut().for_each(|column| column.role = Role::Find("="));
            set.add(&packs);
        }
        set
    }

    pub(crate) fn of_claims(claims: &[ShardClaim]) -> Self {
        Self::of(&Rows::of(shard_fence::Entity, &Vec::from_iter(claims)).shard(|it| &it.shard).rows)
    }

    pub(crate) fn of_fences(system: &str, actor_type: &str) -> Self {
        let of_system =
            Rows::of(shard_fence::Entity, &[()]).equal(shard_fence::Column::System, |()| system);
        Self::of(&of_system.equal(shard_fence::Column::Type, |()| actor_type).rows)
    }

    pub(crate) fn of_dead_letters(ids: &[&str]) -> Self {
        Self::of(&Rows::of(dead_letter::Entity, ids).equal(dead_letter::Column::Id, |id| id).rows)
    }

    pub(crate) fn of_backfill(actors: &[IndexBackfill]) -> Self {
        let entries = backfill_rows(&Vec::from_iter(actors));
        Self::of(&writes::index_entries(Action::InsertMissing, &entries).rows)
    }

    fn of(rows: &Rows<'_>) -> Self {
        let mut set = Self::default();
        set.add(rows);
        set
    }

    fn add(&mut self, rows: &Rows<'_>) {
        let found_by = Vec::from_iter(rows.columns.iter().filter_map(|column| match column.role {
            Role::Find(operator) => Some((column, operator)),
            Role::Value | Role::Check(_) => None,
        }));
        let columns = found_by.iter().map(|(column, operator)| (column.name, *operator)).collect();
        let keys =
            self.0.entry(Shape { table: rows.table, index: rows.index, columns }).or_default();
        for at in 0..rows.len() {
            let key = Vec::from_iter(found_by.iter().map(|(column, _)| owned(column.cells[at])));
            keys.insert(postcard::to_vec(&key).expect("plain data always encodes").into());
        }
    }

    pub(super) fn into_parts(self) -> Vec<(Shape, Vec<Box<[u8]>>)> {
        self.0.into_iter().map(|(shape, keys)| (shape, Vec::from_iter(keys))).collect()
    }
}

fn owned(cell: rows::Cell<'_>) -> Cell {
    match cell {
        rows::Cell::Null => Cell::Null,
        rows::Cell::Number(number) => Cell::Number(number),
        rows::Cell::Text(text) => Cell::Bytes(Bytes::copy_from_slice(text.as_bytes())),
        rows::Cell::Bytes(bytes) => Cell::Bytes(Bytes::copy_from_slice(bytes)),
    }
}

pub(super) fn decode(key: &[u8]) -> Vec<Cell> {
    postcard::from_bytes(key).expect("this process has encoded the key")
}

pub(super) fn kind_of(table: &Table, name: &str) -> Kind {
    let column = table.columns.iter().find(|column| column.name == name);
    column.expect("a write finds its rows by columns of their table").kind
}

impl Shape {
    /// Builds the query for the rows that match any of the sorted `keys`. Each part of the union is one index lookup or a
    /// list of them, which every database plans well.
    pub(super) fn select(
        &self,
        table: &Table,
        keys: &[Vec<Cell>],
        backend: DbBackend,
    ) -> Result<SelectStatement, Error> {
        let last = self.columns.len() - 1;
        let is_listed = self.columns[last].1 == "=";
        let mut parts = Vec::new();
        for group in keys.chunk_by(|a, b| is_listed && a[..last] == b[..last]) {
            let mut select = select_all(table);
            for (at, (name, operator)) in self.columns.iter().enumerate() {
                let kind = kind_of(table, name);
                let value = |key: &Vec<Cell>| dump::value(key[at].clone(), kind, backend);
                select.and_where(match at == last && is_listed {
                    true => Expr::col(*name)
                        .is_in(group.iter().map(value).collect::<Result<Vec<_>, _>>()?),
                    false => Expr::col(*name).binary(BinOper::Custom(operator), value(&group[0])?),
                });
            }
            parts.push((UnionType::All, select));
        }
        let (_, mut union) = parts.remove(0);
        union.unions(parts);
        Ok(union)
    }
}
