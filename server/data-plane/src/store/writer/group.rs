//! Groups write jobs into one transaction, and maps its results back to the workers.

use callboard_statestore::{ActorCommit, CommitBatch, CommitResult, HistoryCutoff};
use callboard_types::{ActorId, limits};
use hashbrown::HashMap;

use super::{
    job::{WriteJob, WritePayload},
    machine_batching::PartitionSet,
};
use crate::{
    commit_hints::IndexTopics,
    workers::{Slot, WriteKind, WriteResult},
};

/// The recipient of a commit result: (worker, activation, kind of write).
type Recipient = (usize, Slot, WriteKind);

/// One transaction and the recipients of its results.
#[derive(Debug, Default)]
pub(super) struct Group {
    pub(super) batch: CommitBatch,
    pub(super) partitions: PartitionSet,
    pub(super) jobs: usize,
    /// The lowest number among the jobs.
    pub(super) first_job: u64,
    pub(super) topics: IndexTopics,
    bytes: usize,
    /// For each actor in the batch, the jobs that were merged into its row.
    of_actor: Vec<Vec<Recipient>>,
    of_inbox: Vec<Recipient>,
    of_done: Vec<Recipient>,
    of_broadcasts: Vec<Recipient>,
}

impl Group {
    pub(super) fn is_full(&self) -> bool {
        self.batch.len() >= limits::COMMIT_ACTORS_MAX || self.bytes >= limits::COMMIT_BYTES_MAX
    }

    /// Returns true if a job can join the transaction. If the transaction already has a commit of the same actor, the
    /// new commit must directly follow it and come from the same activation.
    pub(super) fn fits(
        &self,
        worker: usize,
        job: &WriteJob,
        at_actor: &HashMap<ActorId, usize>,
    ) -> bool {
        let WritePayload::Actor(commit) = &job.payload else { return true };
        at_actor.get(&commit.id).is_none_or(|at| {
            let is_same_slot =
                |(recipient, slot, _): &Recipient| (*recipient, *slot) == (worker, job.slot);
            let follows = commit.previous == self.batch.actors[*at].record.revision;
            follows && self.of_actor[*at].last().is_some_and(is_same_slot)
        })
    }

    /// Adds a job to the batch, and merges the commits of one actor. `at_actor` maps each actor to its index in the batch.
    pub(super) fn add(
        &mut self,
        worker: usize,
        job: WriteJob,
        at_actor: &mut HashMap<ActorId, usize>,
    ) {
        self.first_job = if self.jobs == 0 { job.number } else { self.first_job.min(job.number) };
        self.topics.known.extend(&job.topics.known);
        self.topics.is_incomplete |= job.topics.is_incomplete;
        self.jobs += 1;
        self.bytes += job.bytes();
        let recipients = (worker, job.slot, job.what);
        if let Some(row) = job.inbox_row {
            // The result of the actor's commit stands for both.
            self.of_inbox.push((worker, Slot::NONE, WriteKind::Accepted(row.sequence)));
            self.batch.inbox.push(*row);
        }
        match job.payload {
            WritePayload::Restarted | WritePayload::Barrier(_) => {}
            WritePayload::Inbox(row) => {
                self.batch.inbox.push(*row);
                self.of_inbox.push(recipients);
            }
            WritePayload::Done(done) => {
                self.batch.outbox_done.push(*done);
                self.of_done.push(recipients);
            }
            WritePayload::Broadcast(change) => {
                self.batch.broadcasts.push(*change);
                self.of_broadcasts.push(recipients);
            }
            WritePayload::Actor(commit) => match at_actor.get(&commit.id) {
                Some(at) => {
                    merge(&mut self.batch.actors[*at], *commit);
                    self.of_actor[*at].push(recipients);
                }
                None => {
                    at_actor.insert(commit.id.clone(), self.batch.actors.len());
                    self.batch.actors.push(*commit);
                    self.of_actor.push(vec![recipients]);
                }
            },
        }
    }

    /// Iterates over the actors that the transaction writes to, possibly with duplicates.
    pub(super) fn ids(&self) -> impl Iterator<Item = &ActorId> {
        let actors = self.batch.actors.iter().map(|commit| &commit.id);
        actors.chain(self.batch.inbox.iter().map(|row| &row.id))
    }

    /// Iterates over the activations whose commits were not applied, or whose result is unknown.
    pub(super) fn discarded<'a>(
        &'a self,
        results: &'a [Option<CommitResult>],
    ) -> impl Iterator<Item = (usize, Slot)> + 'a {
        let actors = self.of_actor.iter().zip(results);
        let lost = actors.filter(|(_, result)| **result != Some(CommitResult::Committed));
        lost.flat_map(|(recipients, _)| recipients.iter().map(|(worker, slot, _)| (*worker, *slot)))
    }

    /// Groups the commit results by worker.
    pub(super) fn results_by_worker(
        &self,
        workers: usize,
        results: &[Option<CommitResult>],
    ) -> Vec<Vec<WriteResult>> {
        let mut per_worker: Vec<Vec<WriteResult>> = Vec::new();
        per_worker.resize_with(workers, Vec::new);
        let (actors, others) = results.split_at(self.of_actor.len());
        let of_actors = self.of_actor.iter().zip(actors);
        let recipients = of_actors
            .flat_map(|(recipients, result)| recipients.iter().map(move |one| (one, result)));
        let of_others = self.of_inbox.iter().chain(&self.of_done).chain(&self.of_broadcasts);
        for ((worker, slot, what), result) in recipients.chain(of_others.zip(others)) {
            let slot = *slot;
            let what = *what;
            let result = *result;
            per_worker[*worker].push(WriteResult { slot, what, result });
        }
        per_worker
    }
}

/// Merges a later commit of an actor into an earlier one. The later row replaces the earlier one, and all other writes
/// are combined.
fn merge(earlier: &mut ActorCommit, later: ActorCommit) {
    earlier.record = later.record;
    earlier.inbox_done.extend(later.inbox_done);
    earlier.spill.extend(later.spill);
    earlier.outbox.extend(later.outbox);
    earlier.dead_letters.extend(later.dead_letters);
    earlier.index.extend(later.index);
    earlier.log.extend(later.log);
    if earlier.log_trim.is_empty() {
        earlier.log_trim = later.log_trim;
    } else if !later.log_trim.is_empty() {
        earlier.log_trim.end = later.log_trim.end;
    }
    match (&mut earlier.calls, later.calls) {
        (Some(calls), Some(later)) => {
            calls.entries.extend(later.entries);
            calls.trim.end = calls.trim.end.max(later.trim.end);
        }
        (calls @ None, later) => *calls = later,
        (Some(_), None) => {}
    }
    earlier.history.extend(later.history);
    earlier.history_cutoff = match (earlier.history_cutoff, later.history_cutoff) {
        (Some(one), Some(other)) => Some(HistoryCutoff {
            below: one.below.max(other.below),
            before: one.before.max(other.before),
        }),
        (one, other) => one.or(other),
    };
}
