//! Writes the rows of a commit plan, in the caller's transaction.

use std::{collections::BTreeMap, sync::OnceLock};

use callboard_migrations::entities::actors::Column;
use callboard_statestore::{ActorCommit, Error, IndexBackfill};
use callboard_types::{ActorId, Revision};

use crate::{
    columns::Columns as _,
    plan::{CommitPlan, index::backfill_rows},
    rows::{Action, stored},
    sqlite::{
        connection::StoreConnection,
        executor::{parameters, write, write_with},
        sql,
    },
    writes,
};

/// Writes the actor rows that have the expected revision. Returns the other actors with their stored revisions.
pub(super) fn write_actors<'a>(
    connection: &StoreConnection,
    actors: &[&'a ActorCommit],
) -> Result<BTreeMap<&'a ActorId, Revision>, Error> {
    // Nearly every commit runs this statement, so its text is built only once.
    static UPDATE: OnceLock<String> = OnceLock::new();
    let (new, known): (Vec<&ActorCommit>, Vec<&ActorCommit>) =
        actors.iter().partition(|item| item.previous == Revision::ZERO);
    let update = writes::known_actors(&known).write(Action::Update);
    let not_updated = write_with(connection, UPDATE.get_or_init(|| sql::write(&update)), &update)?;
    let mut missed = Vec::from_iter(not_updated.into_iter().map(|at| &known[at].id));
    if !new.is_empty() {
        let not_created = write(connection, &writes::new_actors(&new).write(Action::CreateActors))?;
        missed.extend(not_created.into_iter().map(|at| &new[at].id));
    }
    let revisions = revisions(connection, &missed)?.into_iter();
    let revisions = revisions.map(|row| row.map_or(Revision::ZERO, |(revision, _)| revision));
    Ok(missed.into_iter().zip(revisions).collect())
}

/// Returns the revision of each actor that has a row, and whether the actor is deleted.
fn revisions(
    connection: &StoreConnection,
    ids: &[&ActorId],
) -> Result<Vec<Option<(Revision, bool)>>, Error> {
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let keys = writes::actor_keys(ids);
    let columns = stored([Column::Revision, Column::Deleted]);
    let mut statement = connection.prepare(&sql::look_up(&columns, &keys))?;
    let decode = |row: &rusqlite::Row<'_>| {
        let revision = row.counter(0)?;
        Ok((Revision(revision), row.counter(1)? == revision + 1))
    };
    (0..ids.len()).map(|at| statement.row(parameters(&keys, at), decode)).collect()
}

/// Writes everything in the plan except the actor rows.
pub(super) fn write_other_rows(
    connection: &StoreConnection,
    plan: &CommitPlan<'_>,
) -> Result<(), Error> {
    let tombstones = (!plan.tombstones.is_empty()).then(|| writes::tombstones(plan));
    let packs = plan.spill.iter().map(|(slot, spill)| writes::packs(*slot, &spill.packs));
    let mut statements = tombstones.into_iter().chain(writes::dependent_rows(plan)).chain(packs);
    statements.try_for_each(|rows| write(connection, &rows).map(drop))
}

/// Inserts the index entries of the actors that have not changed since they were read.
pub(super) fn backfill(
    connection: &StoreConnection,
    actors: &[IndexBackfill],
) -> Result<(), Error> {
    let stored = revisions(connection, &Vec::from_iter(actors.iter().map(|actor| &actor.id)))?;
    let unchanged =
        actors.iter().zip(stored).filter(|(actor, row)| *row == Some((actor.revision, false)));
    let rows = backfill_rows(&Vec::from_iter(unchanged.map(|(actor, _)| actor)));
    write(connection, &writes::index_entries(Action::InsertMissing, &rows)).map(drop)
}
