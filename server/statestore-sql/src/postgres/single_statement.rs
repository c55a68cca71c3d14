//! Builds the statement that writes and commits a whole batch in one round trip. `server/decisions/commits.md` explains
//! the design.
//!
//! The statement is a list of common table expressions. The first one, `guard`, locks and checks the fence rows and the
//! spill table's row. The others write the batch's rows if the guard holds. The result is 1 if it held, and 0 otherwise.

use callboard_statestore::ActorCommit;
use callboard_types::{Revision, ShardId};

use super::sql;
use crate::{
    counter::signed,
    plan::CommitPlan,
    shared::{
        fence_versions::FenceVersion,
        rows::{self, Parameters, Value},
        sql::{Statement, queries::QueryStatement},
        writes,
    },
};

/// Locks the fence rows in the order given, and is true if all have the expected epoch and version. After waiting for a
/// lock, PostgreSQL checks the conditions again on the newest version of the row.
const FENCES_HOLD: &str = "\
(SELECT count(*) FROM unnest($1::text[], $2::text[], $3::int8[], $4::int8[], $5::int8[]) AS w(s, t, h, e, v), LATERAL \
(SELECT 1 FROM shard_fence f WHERE f.system = w.s AND f.type = w.t AND f.shard = w.h AND f.epoch = w.e AND \
f.xmin::text::int8 = w.v FOR SHARE) AS f) = cardinality($1::text[])";

/// Keeps the spill table from being emptied, and is true if its upper bound covers the packs. It must not wait for expiry's
/// lock on the row, because expiry in turn waits for this statement's lock on the table.
const SLOT_HOLDS: &str = "\
EXISTS (SELECT 1 FROM spill_slot WHERE slot = $7 AND holds_until >= $8 FOR KEY SHARE SKIP LOCKED)";

/// Updates the actor rows that have the expected revision. The subquery forces one index lookup per row, even if the table
/// was empty when the statement was planned. It includes the shard, so that either index finds the row directly.
const UPDATE_ACTORS: &str = "\
UPDATE actors AS a SET revision = w.revision, updated_at = w.updated_at, spilled_until = w.spilled_until, outcomes = \
w.outcomes, tags = w.tags, content_type = w.content_type, type_url = w.type_url, state = w.state, deleted = w.deleted \
FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[], $6::int8[], $7::int8[], $8::bytea[], \
$9::bytea[], $10::bytea[], $11::bytea[], $12::bytea[], $13::int8[], $14::int8[]) AS w(s, t, k, h, revision, updated_at, \
spilled_until, outcomes, tags, content_type, type_url, state, deleted, previous), LATERAL (SELECT r.ctid FROM actors AS \
r WHERE r.system = w.s AND r.type = w.t AND r.key = w.k AND r.shard = w.h OFFSET 0) AS r WHERE a.ctid = r.ctid AND \
a.revision = w.previous RETURNING 1";

/// Returns [`UPDATE_ACTORS`] for a statement that deletes index entries. It also skips a row that was rewritten after the
/// statement began, because the statement cannot see the entries of a concurrent backfill (`shared/index_maintenance.rs`).
fn update_indexed_actors() -> String {
    UPDATE_ACTORS
        .replace("SELECT r.ctid", "SELECT r.ctid, r.xmin")
        .replace("RETURNING", "AND a.xmin = r.xmin RETURNING")
}

const INSERT_ACTORS: &str = "\
INSERT INTO actors AS a (system, type, key, shard, revision, updated_at, spilled_until, outcomes, tags, content_type, \
type_url, state, deleted) SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::int8[], $5::int8[], $6::int8[], \
$7::int8[], $8::bytea[], $9::bytea[], $10::bytea[], $11::bytea[], $12::bytea[], $13::int8[]) ON CONFLICT (system, type, \
key) DO UPDATE SET shard = excluded.shard, revision = excluded.revision, updated_at = excluded.updated_at, spilled_until \
= excluded.spilled_until, outcomes = excluded.outcomes, tags = excluded.tags, content_type = excluded.content_type, \
type_url = excluded.type_url, state = excluded.state, deleted = excluded.deleted WHERE a.revision = 0 RETURNING 1";

/// The statement's result. If an actor row was not written, the cast fails on purpose and aborts the transaction, because
/// plain SQL cannot raise an error. The text includes the count, so that the planner does not evaluate it as a constant.
const RESULT: &str = "\
SELECT CASE WHEN NOT holds THEN 0 WHEN written = $6 THEN 1 ELSE ('callboard will retry this commit stepwise; actors with \
an unexpected revision: ' || ($6 - written))::int8 END FROM guard";

/// A part of the statement that writes rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    UpdateActors,
    InsertActors,
    Other(Statement),
}

/// The parts of a statement, which determine its text.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Shape(Vec<Part>);

/// Returns the shape and the parameters of the statement that commits a plan.
pub(super) fn build<'a>(
    fences: &'a [(ShardId, FenceVersion)],
    plan: &CommitPlan<'a>,
) -> (Shape, Vec<Value<'a>>) {
    assert!(plan.spill.len() <= 1, "the guard checks one spill table");
    let spill = plan.spill.first_key_value();
    let fences = Vec::from_iter(fences);
    let Parameters(mut values) = writes::shards(&fences, |(shard, _)| shard)
        .column(&fences, |(_, fence)| signed(fence.epoch.0))
        .column(&fences, |(_, fence)| fence.version)
        .and(signed(plan.actors.len() as u64));
    if let Some((slot, spill)) = spill {
        values.extend([signed(*slot as u64), spill.end].map(Value::Number));
    }
    let mut shape = Shape::default();
    let mut add = |part: Part, rows: Parameters<'a>| {
        shape.0.push(part);
        values.extend(rows.0);
    };
    let (new, known): (Vec<&ActorCommit>, Vec<&ActorCommit>) =
        plan.actors.iter().partition(|item| item.previous == Revision::ZERO);
    add(Part::UpdateActors, actors(&known).column(&known, |item| signed(item.previous.0)));
    if !new.is_empty() {
        add(Part::InsertActors, actors(&new));
    }
    // A feature's statements are included together, even those without rows, which keeps the number of shapes low.
    for feature in writes::by_feature(plan) {
        if feature.iter().any(|(_, rows)| rows.has_rows()) {
            feature.into_iter().for_each(|(statement, rows)| add(Part::Other(statement), rows));
        }
    }
    if let Some((slot, spill)) = spill {
        add(Part::Other(Statement::InsertPacks(*slot)), writes::packs(&spill.packs));
    }
    (shape, values)
}

/// Builds the columns of actor rows, followed by `deleted`, because one statement cannot update a row twice.
fn actors<'a>(items: &[&'a ActorCommit]) -> Parameters<'a> {
    rows::actors(items).column(items, |ActorCommit { record, .. }| {
        if record.deleted { signed(record.revision.0).saturating_add(1) } else { 0 }
    })
}

impl Shape {
    pub(super) fn text(&self) -> String {
        let (guard, parameters) = match self.0.last() {
            Some(Part::Other(Statement::InsertPacks(_))) => {
                (format!("{FENCES_HOLD} AND {SLOT_HOLDS}"), 8)
            }
            _ => (FENCES_HOLD.to_owned(), 6),
        };
        let mut with = WithClause {
            text: format!("WITH guard AS MATERIALIZED (SELECT {guard} AS holds)"),
            parameters,
        };
        let is_indexed = self.0.contains(&Part::Other(QueryStatement::DeleteEntries.into()));
        let mut written = "TABLE updated";
        for (at, part) in self.0.iter().enumerate() {
            match *part {
                Part::UpdateActors if is_indexed => {
                    with.add_guarded("updated", &update_indexed_actors());
                }
                Part::UpdateActors => with.add_guarded("updated", UPDATE_ACTORS),
                Part::InsertActors => {
                    with.add_guarded("inserted", INSERT_ACTORS);
                    written = "TABLE updated UNION ALL TABLE inserted";
                }
                // A WITH clause that modifies data cannot be nested.
                Part::Other(Statement::FinishBroadcast) => {
                    with.add_guarded("gone", sql::DELETE_BROADCAST);
                    with.add("done", sql::INSERT_BROADCAST_DONE);
                }
                Part::Other(statement) => {
                    with.add_guarded(&format!("part_{at}"), &sql::text(statement, false));
                }
            }
        }
        format!(
            "{} {RESULT}, (SELECT count(*) AS written FROM ({written}) AS r) AS total",
            with.text
        )
    }
}

/// A WITH clause that is being built.
struct WithClause {
    text: String,
    /// The number of parameters so far.
    parameters: usize,
}

impl WithClause {
    fn add(&mut self, name: &str, statement: &str) {
        self.text.extend([", ", name, " AS (", statement, ")"]);
    }

    /// Adds a statement that takes its rows from `unnest`. Renumbers its parameters, and gives it no rows unless the guard
    /// holds.
    fn add_guarded(&mut self, name: &str, statement: &str) {
        let (front, rest) = statement.split_once("unnest(").expect("the statement takes columns");
        let (columns, back) = rest.split_once(')').expect("the call ends");
        let renumber = |column: &str| {
            let (_, array_type) = column.split_once("::").expect("the column has a type");
            self.parameters += 1;
            format!("${}::{array_type}", self.parameters)
        };
        let columns = columns.split(',').map(renumber).collect::<Vec<_>>().join(", ");
        // Before PostgreSQL 16, a subquery needs an alias.
        let alias = if back.starts_with(" AS ") { "" } else { " AS w" };
        let rows = format!("(SELECT * FROM unnest({columns}) WHERE (SELECT holds FROM guard))");
        self.add(name, &format!("{front}{rows}{alias}{back}"));
    }
}
