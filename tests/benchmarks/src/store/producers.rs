//! Imitates the data plane's writes for durable adds.
//!
//! A transaction writes one row for each changed actor, which includes the actor's latest outcomes (call results). When
//! the row is full, its outcomes move to a separate record, called a pack.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;
use callboard_proto::types::v1::Payload;
use callboard_statestore::{ActorCommit, ActorRecord, CommitBatch, SpillPack, StateBlob};
use callboard_types::{ActorId, Millis, Revision, limits, shard::shard_of};

use crate::{
    error::Error,
    host::actors,
    payload::{self, Ids},
    store::{EPOCH, SYSTEM},
};

/// The size of one encoded outcome of an add: the id (36), the reply (100) with its content type (24), creation time,
/// fingerprint and revision (18), and lengths (4).
const OUTCOME_BYTES: usize = 182;

/// The seed for choosing keys.
const SEED: u64 = 1;

/// The actors that receive the adds.
pub(crate) struct Producers {
    actors: Vec<Actor>,
    ids: Ids,
}

struct Actor {
    id: ActorId,
    shard: u32,
    revision: Revision,
    /// The number of outcomes stored in the actor's row.
    inline: usize,
    spilled_until: Millis,
}

impl Producers {
    /// Creates `keys` actors that are not in the store yet.
    pub(crate) fn new(keys: u64) -> Result<Self, Error> {
        let actors = (0..keys.max(1)).map(Actor::new);
        Ok(Self { actors: actors.collect::<Result<_, Error>>()?, ids: Ids::new(SEED) })
    }

    /// Returns a batch with one add per producer, each to a random actor. Adds to the same actor share one row.
    pub(crate) fn batch(&mut self, producers: usize) -> CommitBatch {
        let mut adds: BTreeMap<usize, usize> = BTreeMap::new();
        for _ in 0..producers {
            let actor = self.ids.below(self.actors.len() as u64) as usize;
            *adds.entry(actor).or_default() += 1;
        }
        let now = Millis::now();
        let actors = adds.into_iter().map(|(actor, adds)| self.actors[actor].commit(adds, now));
        CommitBatch { actors: actors.collect(), inbox: Vec::new(), ..CommitBatch::default() }
    }
}

/// Returns a batch that creates actors without outcomes, like imported actors.
pub(crate) fn new_actors(
    keys: Range<u64>,
    state: fn(u64) -> Payload,
) -> Result<CommitBatch, Error> {
    let mut batch = CommitBatch::default();
    let now = Millis::now();
    for number in keys {
        let mut commit = Actor::new(number)?.commit(1, now);
        commit.record.outcomes = Bytes::new();
        let Payload { content_type, type_url, data } = state(number);
        commit.record.state = Some(StateBlob { content_type, type_url, data });
        batch.actors.push(commit);
    }
    Ok(batch)
}

impl Actor {
    fn new(number: u64) -> Result<Self, Error> {
        let key = payload::key(number);
        let id = ActorId::parse(SYSTEM, actors::DURABLE, &key)
            .map_err(|error| Error::failed(error.to_string()))?;
        let shard = shard_of(&key, limits::SHARDS_DEFAULT);
        Ok(Self { id, shard, revision: Revision::ZERO, inline: 0, spilled_until: Millis(0) })
    }

    fn commit(&mut self, adds: usize, now: Millis) -> ActorCommit {
        let previous = self.revision;
        let mut leaving = 0;
        for _ in 0..adds {
            // When the actor's row is full, move all its outcomes into one pack, as the data plane does.
            if self.inline == limits::INLINE_OUTCOMES_MAX {
                leaving += self.inline;
                self.inline = 0;
                self.spilled_until = now;
            }
            self.inline += 1;
            self.revision = self.revision.next();
        }
        let state = payload::counter(self.revision.0);
        let spill =
            (leaving > 0).then(|| SpillPack { from: now, until: now, data: outcomes(leaving) });
        let record = ActorRecord {
            revision: self.revision,
            state: Some(StateBlob {
                content_type: state.content_type,
                type_url: state.type_url,
                data: state.data,
            }),
            tags: Bytes::new(),
            outcomes: outcomes(self.inline),
            spilled_until: self.spilled_until,
            updated_at: now,
            deleted: false,
        };
        let commit = ActorCommit::new(self.id.clone(), self.shard, EPOCH, previous, record);
        ActorCommit { spill: spill.into_iter().collect(), ..commit }
    }
}

/// Returns filler bytes with the size of `count` encoded outcomes. The store does not interpret them.
fn outcomes(count: usize) -> Bytes {
    vec![0x5a; count * OUTCOME_BYTES].into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_add_of_a_batch_moves_its_actor_by_one_revision() {
        let mut producers = Producers::new(3).expect("the keys are valid");
        for _ in 0..100 {
            let before: u64 = producers.actors.iter().map(|actor| actor.revision.0).sum();
            let batch = producers.batch(10);
            assert!(batch.actors.len() <= 3);
            let after: u64 = producers.actors.iter().map(|actor| actor.revision.0).sum();
            assert_eq!(after - before, 10);
            for commit in &batch.actors {
                assert!(commit.record.revision > commit.previous);
                let row = commit.record.outcomes.len();
                assert!(row <= limits::INLINE_OUTCOMES_MAX * OUTCOME_BYTES);
            }
        }
    }

    #[test]
    fn outcomes_move_out_of_the_row_in_batches_and_none_is_lost() {
        let mut producers = Producers::new(1).expect("the key is valid");
        let mut spilled = 0;
        let mut inline = 0;
        for _ in 0..50 {
            let commit = producers.batch(1).actors.remove(0);
            spilled += commit.spill.iter().map(|pack| pack.data.len()).sum::<usize>();
            inline = commit.record.outcomes.len();
        }
        assert_eq!(spilled + inline, 50 * OUTCOME_BYTES);
    }
}
