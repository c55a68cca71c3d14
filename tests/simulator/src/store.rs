//! The store that all nodes share: fence rows, actor rows, and commits that check both.
//!
//! Each request takes effect at one instant, which may be long after it was sent. Every request belongs to a session.
//! When a commit's outcome is unknown, the node opens a newer session, which fences off the older one, and only then
//! looks up the commit's status.

use std::collections::{BTreeMap, BTreeSet};

use callboard_data_plane::activation::outcome::StoreLookup;
use callboard_statestore::{ActorCommit, ActorRecord, SpillPack};
use callboard_types::{Epoch, Millis};

use crate::{
    bugs::Bug,
    coverage::{Coverage, Seen},
    history::{Actor, Commit, History, Shard},
    state,
};

/// A request to the store.
#[derive(Clone, Debug)]
pub(crate) enum Request {
    /// Write the fence row.
    Claim { epoch: Epoch },
    /// Read a row.
    Load { key: u32 },
    /// Find a spilled outcome.
    LookUp { key: u32, request_id: String, created_at: i64 },
    /// Commit one actor's turns.
    Commit { number: u64, key: u32, commit: Box<ActorCommit> },
    /// Fence off this incarnation's older sessions for the shard, then report a commit's status.
    Resolve { number: u64 },
}

/// A response from the store.
#[derive(Clone, Debug)]
pub(crate) enum Response {
    /// The fence row holds the epoch, or a higher one.
    Claimed { epoch: Epoch, stored: Epoch },
    /// The row.
    Loaded { key: u32, record: Option<Box<ActorRecord>> },
    /// The outcome.
    LookedUp { key: u32, request_id: String, looked: Box<StoreLookup> },
    /// The result of a commit.
    Committed { number: u64, result: CommitResult },
    /// The status of an earlier commit. `stored` is the epoch in the fence row.
    Resolved { number: u64, committed: bool, stored: Epoch },
}

/// The result of a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitResult {
    /// The commit is durable.
    Done,
    /// Another epoch holds the shard.
    FenceLost,
    /// The row is at another revision.
    Mismatch,
}

/// A request with its sender and shard.
#[derive(Clone, Debug)]
pub(crate) struct Envelope {
    /// The sender's incarnation, which is unique across nodes.
    pub(crate) incarnation: u64,
    /// The sender's session. Newer sessions have higher numbers.
    pub(crate) session: u64,
    /// The shard that the request is about.
    pub(crate) shard: Shard,
    /// The request.
    pub(crate) request: Request,
}

/// The store.
#[derive(Debug, Default)]
pub(crate) struct Store {
    fences: BTreeMap<Shard, Epoch>,
    rows: BTreeMap<Actor, ActorRecord>,
    spilled: BTreeMap<Actor, Vec<SpillPack>>,
    /// The (incarnation, commit number) of each applied commit.
    committed: BTreeSet<(u64, u64)>,
    /// The lowest session that may still commit, for each incarnation and shard.
    shut_out: BTreeMap<(u64, Shard), u64>,
}

impl Store {
    /// Executes a request. Returns `None` for a commit whose session has been fenced off.
    pub(crate) fn handle(
        &mut self,
        now: u64,
        envelope: Envelope,
        bug: Option<Bug>,
        (history, coverage): (&mut History, &mut Coverage),
    ) -> Option<Response> {
        let Envelope { incarnation, session, shard, .. } = envelope;
        match envelope.request {
            Request::Claim { epoch } => {
                let stored = self.fences.entry(shard).or_default();
                *stored = epoch.max(*stored);
                if *stored > epoch {
                    coverage.record(Seen::ClaimLost);
                }
                Some(Response::Claimed { epoch, stored: *stored })
            }
            Request::Load { key } => {
                let record = self.rows.get(&(shard.0, key)).cloned().map(Box::new);
                Some(Response::Loaded { key, record })
            }
            Request::LookUp { key, request_id, created_at } => {
                coverage.record(Seen::LookedUp);
                let looked = self.look_up((shard.0, key), &request_id, created_at);
                Some(Response::LookedUp { key, request_id, looked: Box::new(looked) })
            }
            Request::Commit { number, key, commit } => {
                if session < self.shut_out.get(&(incarnation, shard)).copied().unwrap_or_default() {
                    return None;
                }
                let result = self.commit(shard, (shard.0, key), &commit, bug);
                match result {
                    CommitResult::FenceLost => coverage.record(Seen::Fenced),
                    CommitResult::Mismatch => {}
                    CommitResult::Done => {
                        self.committed.insert((incarnation, number));
                        let adds = state::adds(commit.record.state.as_ref());
                        let epoch = commit.epoch;
                        let actor = (shard.0, key);
                        history.commits.push(Commit { at: now, epoch, shard, actor, adds });
                    }
                }
                Some(Response::Committed { number, result })
            }
            Request::Resolve { number } => {
                coverage.record(Seen::UnknownCommit);
                let lowest = self.shut_out.entry((incarnation, shard)).or_default();
                *lowest = session.max(*lowest);
                let committed = self.committed.contains(&(incarnation, number));
                let stored = self.fences.get(&shard).copied().unwrap_or_default();
                Some(Response::Resolved { number, committed, stored })
            }
        }
    }

    fn commit(
        &mut self,
        shard: Shard,
        actor: Actor,
        commit: &ActorCommit,
        bug: Option<Bug>,
    ) -> CommitResult {
        let stored = self.fences.get(&shard).copied().unwrap_or_default();
        let is_fenced = match bug {
            Some(Bug::SkipFenceCheck) => false,
            // With this bug, a commit can arrive before its own claim.
            Some(Bug::ServeBeforeFence) => stored > commit.epoch,
            _ => stored != commit.epoch,
        };
        if is_fenced {
            return CommitResult::FenceLost;
        }
        let known = self.rows.get(&actor).map(|row| row.revision).unwrap_or_default();
        if known != commit.previous {
            return CommitResult::Mismatch;
        }
        let mut record = commit.record.clone();
        if bug == Some(Bug::NoStoredOutcome) {
            record.outcomes = Default::default();
        } else {
            self.spilled.entry(actor).or_default().extend(commit.spill.iter().cloned());
        }
        self.rows.insert(actor, record);
        CommitResult::Done
    }

    fn look_up(&self, actor: Actor, request_id: &str, created_at: i64) -> StoreLookup {
        let packs = self.spilled.get(&actor).map_or(&[][..], Vec::as_slice);
        let near = packs.iter().filter(|pack| {
            created_at == 0 || (pack.from.0 <= created_at && created_at <= pack.until.0)
        });
        let packs: Vec<_> = near.map(|pack| pack.data.clone()).collect();
        StoreLookup::in_packs(&packs, request_id, Millis(created_at))
            .expect("it was written by an activation")
    }
}
