//! Builds the statement that writes and commits a whole batch in one round trip. `server/decisions/commits.md` explains
//! the design.
//!
//! The statement is a list of common table expressions. The first one, `guard`, locks and checks the fence rows and the
//! spill table's row. The others write the batch's rows if the guard holds. The result is 1 if it held, and 0 otherwise.

use callboard_migrations::{
    Kind,
    entities::{actors, index_entry, shard_fence, spill_slot},
};
use callboard_statestore::ActorCommit;
use callboard_types::{Revision, ShardId};
use sea_orm::EntityName as _;

use super::sql::{Sql, VERSION};
use crate::{
    plan::CommitPlan,
    rows::{Action, Column, Role, Rows, Write},
    shared::fence_versions::FenceVersion,
    writes::{self, deletion_marker},
};

/// The table and the action of each write, which together determine a statement's text.
pub(super) type Shape = Vec<(&'static str, Action)>;

/// The parts of a statement.
pub(super) struct Commit<'a> {
    /// The stored rows that must exist, each with the lock to take on them.
    guards: Vec<(Rows<'a>, &'static str)>,
    /// The update of existing actors, and the insert of new ones if there are any.
    actors: Vec<Write<'a>>,
    others: Vec<Write<'a>>,
}

impl<'a> Commit<'a> {
    pub(super) fn new(fences: &'a [(ShardId, FenceVersion)], plan: &CommitPlan<'a>) -> Self {
        use actors::Column::{Deleted, Shard};
        assert!(plan.spill.len() <= 1, "the guard checks one spill table");
        // The rows are locked in the order given. After waiting for a lock, PostgreSQL checks the conditions again on the
        // newest version of the row.
        let fences = Rows::of(shard_fence::Entity, &Vec::from_iter(fences))
            .shard(|(shard, _)| shard)
            .equal(shard_fence::Column::Epoch, |(_, fence)| fence.epoch.0)
            .named(VERSION, Kind::Number, Role::Find("="), &|(_, fence)| fence.version.into())
            .rows;
        let mut guards = vec![(fences, "FOR SHARE")];
        let mut others = writes::dependent_rows(plan);
        if let Some((&slot, spill)) = plan.spill.first_key_value() {
            let bound = Rows::of(spill_slot::Entity, &[slot])
                .equal(spill_slot::Column::Slot, |slot| slot as u64)
                .with(spill_slot::Column::HoldsUntil, Role::Find(">="), |_| spill.end)
                .rows;
            // This must not wait for expiry's lock on the row, because expiry waits for this statement's lock on the table.
            guards.push((bound, "FOR KEY SHARE SKIP LOCKED"));
            others.push(writes::packs(slot, &spill.packs));
        }
        // One statement cannot update a row twice, so the actors' rows include `deleted`. With the shard in the condition,
        // either index finds a row directly.
        let (new, known): (Vec<&ActorCommit>, Vec<&ActorCommit>) =
            plan.actors.iter().partition(|item| item.previous == Revision::ZERO);
        let updated = writes::known_actors(&known).equal(Shard, |item| item.shard);
        let mut actors = vec![updated.value(Deleted, deletion_marker).write(Action::Update)];
        if !new.is_empty() {
            let created = writes::new_actors(&new).value(Deleted, deletion_marker);
            actors.push(created.write(Action::CreateActors));
        }
        Self { guards, actors, others }
    }

    fn writes(&self) -> impl Iterator<Item = &Write<'a>> {
        self.actors.iter().chain(&self.others)
    }

    pub(super) fn shape(&self) -> Shape {
        self.writes().map(|write| (write.rows.table, write.action)).collect()
    }

    pub(super) fn parameters(&self) -> Vec<&Column<'a>> {
        let guards = self.guards.iter().map(|(rows, _)| rows);
        guards
            .chain(self.writes().map(|write| &write.rows))
            .flat_map(|rows| &rows.columns)
            .collect()
    }

    /// Builds the statement. It returns 1 after writing everything, or 0 if a guard failed and nothing was written.
    pub(super) fn text<'s>(&'s self) -> String {
        let mut parameters = 0;
        let mut next_sql = |rows: &'s Rows<'s>, guard| {
            let sql = Sql { rows, offset: parameters, guard, by_ctid: true };
            parameters += rows.columns.len();
            sql
        };
        let holds = Vec::from_iter(self.guards.iter().map(|(rows, lock)| {
            let sql = next_sql(rows, None);
            format!("(SELECT count(*) FROM {}) = {}", sql.each_stored("1", lock), sql.count())
        }));
        let guard = Some("(SELECT holds FROM guard)");
        let mut parts =
            vec![format!("guard AS MATERIALIZED (SELECT {} AS holds)", holds.join(" AND "))];
        // The statement cannot see the entries that a concurrent backfill adds (`shared/index_maintenance.rs`), so it could
        // not delete them.
        let is_indexed =
            self.writes().any(|write| write.rows.table == index_entry::Entity.table_name());
        let mut unwritten = Vec::new();
        for (at, Write { action, rows }) in self.actors.iter().enumerate() {
            let sql = next_sql(rows, guard);
            let write =
                if *action == Action::Update { sql.update(is_indexed) } else { sql.write(*action) };
            parts.push(format!("actors_{at} AS ({write} RETURNING 1)"));
            unwritten.push(format!("{} - (SELECT count(*) FROM actors_{at})", sql.count()));
        }
        for (at, Write { action, rows }) in self.others.iter().enumerate() {
            parts.push(format!("part_{at} AS ({})", next_sql(rows, guard).write(*action)));
        }
        // If an actor row was not written, the cast fails on purpose and aborts the transaction, because plain SQL cannot
        // raise an error. The text includes the count, so that the planner does not evaluate it as a constant.
        format!(
            "WITH {} SELECT CASE WHEN NOT holds THEN 0 WHEN unwritten = 0 THEN 1 ELSE ('callboard will retry this commit \
             stepwise; actors with an unexpected revision: ' || unwritten)::int8 END FROM guard, (SELECT {} AS unwritten \
             OFFSET 0) AS total",
            parts.join(", "),
            unwritten.join(" + ")
        )
    }
}
