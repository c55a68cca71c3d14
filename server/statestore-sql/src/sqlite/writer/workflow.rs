//! Writes a commit's outbox rows, history, dead letters and broadcast steps, inside its transaction.

use callboard_statestore::{ActorCommit, BroadcastChange, DeadLetterRow, Error, OutboxDone};
use callboard_types::ActorId;

use super::Writer;
use crate::{
    columns::Columns,
    counter::signed,
    sqlite::{
        connection::Parameters,
        sql::{Flow, Shape, chunks, padded, padded_to_eight, power_of_two_chunks},
    },
    workflow::{HistoryChanges, Steps, outbox_rows, tombstones},
};

/// The maximum number of rows per statement.
const ROWS_MAX: usize = 128;

/// The row counts of the statements that a list of rows is split into.
type Sizes = Box<dyn Iterator<Item = usize> + Send>;

impl Writer {
    /// Writes the outbox rows, tombstones and past states of turns.
    pub(super) async fn write_workflow(&mut self, actors: &[&ActorCommit]) -> Result<(), Error> {
        let rows = outbox_rows(actors);
        let sizes = Box::new(chunks(rows.len(), ROWS_MAX));
        self.put(
            &rows,
            sizes,
            |rows| Flow::InsertOutbox { rows },
            |parameters, (item, row)| {
                parameters
                    .text(&item.id.system)
                    .text(&item.id.actor_type)
                    .number(i64::from(item.shard))
                    .number(signed(row.sequence))
                    .number(row.due_at.0)
                    .text(&item.id.key)
                    .bytes(&row.item);
            },
        )
        .await?;
        let changed = tombstones(actors);
        for deleted in [true, false] {
            let of: Vec<&ActorId> =
                changed.iter().filter(|(_, is)| *is == deleted).map(|(id, _)| *id).collect();
            let shape = |rows| Flow::Tombstones { rows, deleted };
            self.run_by_key(&of, shape, |parameters, id| name(parameters, id)).await?;
        }
        self.write_history(&HistoryChanges::of(actors)).await
    }

    async fn write_history(&mut self, pasts: &HistoryChanges<'_>) -> Result<(), Error> {
        let below = |rows| Flow::PruneHistoryByRevision { rows };
        self.run_by_key(&pasts.prune_below, below, |parameters, (id, below)| {
            name(parameters, id);
            parameters.number(signed(below.0));
        })
        .await?;
        let before = |rows| Flow::PruneHistoryByTime { rows };
        self.run_by_key(&pasts.prune_before, before, |parameters, (id, before)| {
            name(parameters, id);
            parameters.number(before.0);
        })
        .await?;
        let sizes = Box::new(power_of_two_chunks(pasts.keep.len(), ROWS_MAX));
        self.put(
            &pasts.keep,
            sizes,
            |rows| Flow::InsertHistory { rows },
            |parameters, (id, past)| {
                name(parameters, id);
                parameters.number(signed(past.revision.0)).number(past.at.0);
                match &past.state {
                    Some(state) => parameters
                        .string(state.content_type.clone())
                        .string(state.type_url.clone())
                        .bytes(&past.tags)
                        .bytes(&state.data),
                    None => parameters.null().string(String::new()).bytes(&past.tags).null(),
                };
            },
        )
        .await
    }

    /// Deletes the outbox rows that were delivered or have failed permanently.
    pub(super) async fn complete_deliveries(&mut self, ended: &[&OutboxDone]) -> Result<(), Error> {
        self.run_by_key_padded(
            ended,
            // Use little padding: every turn may complete a delivery, and each padding row costs an index lookup.
            padded_to_eight,
            |rows| Flow::DeleteOutbox { rows },
            |parameters, done| {
                parameters
                    .text(&done.shard.system)
                    .text(&done.shard.actor_type)
                    .number(i64::from(done.shard.number))
                    .number(signed(done.sequence));
            },
        )
        .await
    }

    /// Inserts dead letters in the current transaction.
    pub(super) async fn write_dead_letters(
        &mut self,
        dead_letters: &[&DeadLetterRow],
    ) -> Result<(), Error> {
        let sizes = Box::new(power_of_two_chunks(dead_letters.len(), ROWS_MAX));
        self.put(
            dead_letters,
            sizes,
            |rows| Flow::InsertDeadLetters { rows },
            |parameters, dead_letter| {
                parameters.string(dead_letter.id.clone());
                name(parameters, &dead_letter.source);
                parameters.number(dead_letter.died_at.0).bytes(&dead_letter.payload);
            },
        )
        .await
    }

    /// Applies broadcast steps.
    pub(super) async fn apply_broadcast_steps(
        &mut self,
        changes: &[&BroadcastChange],
    ) -> Result<(), Error> {
        let steps = Steps::of(changes);
        let sizes = Box::new(power_of_two_chunks(steps.records.len(), ROWS_MAX));
        self.put(
            &steps.records,
            sizes,
            |rows| Flow::RecordBroadcast { rows },
            |parameters, record| {
                let (shard, id, sequence, at, item) = record;
                parameters
                    .text(&shard.system)
                    .text(&shard.actor_type)
                    .number(i64::from(shard.number))
                    .string((*id).to_owned())
                    .number(signed(*sequence))
                    .number(at.0)
                    .bytes(item);
            },
        )
        .await?;
        for ((shard, id), cursor) in steps.cursors {
            let mut parameters = Parameters::with_capacity(5);
            parameters
                .string(cursor.to_owned())
                .text(&shard.system)
                .text(&shard.actor_type)
                .number(i64::from(shard.number))
                .string(id.to_owned());
            let text = self.statements.get(Shape::Flow(Flow::AdvanceBroadcast));
            self.connection.execute(text, parameters).await?;
        }
        let shapes: [fn(usize) -> Flow; 2] =
            [|rows| Flow::FinishBroadcast { rows }, |rows| Flow::DeleteBroadcast { rows }];
        for shape in shapes {
            self.run_by_key(&steps.done, shape, |parameters, (shard, id)| {
                parameters
                    .text(&shard.system)
                    .text(&shard.actor_type)
                    .number(i64::from(shard.number))
                    .string((*id).to_owned());
            })
            .await?;
        }
        Ok(())
    }

    /// Counts the message ids that are older than `before`, up to `most`.
    pub(super) async fn old_ids(&mut self, before: i64, most: i64) -> Result<i64, Error> {
        let mut parameters = Parameters::with_capacity(2);
        parameters.number(before).number(most);
        let text = self.statements.get(Shape::Flow(Flow::CountExpiredIds));
        let rows = self.connection.rows(text, parameters).await?;
        rows.first().map_or(Ok(0), |row| row.number(0))
    }

    /// Deletes up to `most` message ids that are older than `before`.
    pub(super) async fn drop_old_ids(&mut self, before: i64, most: i64) -> Result<(), Error> {
        let mut parameters = Parameters::with_capacity(2);
        parameters.number(before).number(most);
        let text = self.statements.get(Shape::Flow(Flow::ExpireBroadcastIds));
        self.connection.execute(text, parameters).await.map(|_| ())
    }

    /// Deletes a dead letter, in the caller's transaction.
    pub(super) async fn delete_dead_letter(&mut self, id: String) -> Result<bool, Error> {
        let mut parameters = Parameters::with_capacity(1);
        parameters.string(id);
        let text = self.statements.get(Shape::Flow(Flow::DropDeadLetter));
        self.connection.execute(text, parameters).await.map(|rows| rows > 0)
    }

    /// Inserts rows, with statements of the given sizes.
    async fn put<T>(
        &mut self,
        items: &[T],
        sizes: Sizes,
        shape: impl Fn(usize) -> Flow,
        row: impl Fn(&mut Parameters, &T),
    ) -> Result<(), Error> {
        let mut rest = items;
        for size in sizes {
            let (now, later) = rest.split_at(size);
            let mut parameters = Parameters::with_capacity(size * 9);
            now.iter().for_each(|item| row(&mut parameters, item));
            let text = self.statements.get(Shape::Flow(shape(size)));
            self.connection.execute(text, parameters).await?;
            rest = later;
        }
        Ok(())
    }

    /// Runs a statement that selects rows by key. The key list is padded to a fixed size by repeating the last key,
    /// which is harmless.
    async fn run_by_key<T>(
        &mut self,
        items: &[T],
        shape: impl Fn(usize) -> Flow,
        row: impl Fn(&mut Parameters, &T),
    ) -> Result<(), Error> {
        self.run_by_key_padded(items, padded, shape, row).await
    }

    /// Runs a statement that selects rows by key, padded to the row count that `size` returns.
    async fn run_by_key_padded<T>(
        &mut self,
        items: &[T],
        size: impl Fn(usize) -> usize,
        shape: impl Fn(usize) -> Flow,
        row: impl Fn(&mut Parameters, &T),
    ) -> Result<(), Error> {
        for part in items.chunks(ROWS_MAX) {
            let size = size(part.len());
            let mut parameters = Parameters::with_capacity(size * 4);
            for at in 0..size {
                row(&mut parameters, &part[at.min(part.len() - 1)]);
            }
            let text = self.statements.get(Shape::Flow(shape(size)));
            self.connection.execute(text, parameters).await?;
        }
        Ok(())
    }
}

fn name(parameters: &mut Parameters, id: &ActorId) {
    parameters.text(&id.system).text(&id.actor_type).text(&id.key);
}
