//! The conformance suite: tests that every [`StateStore`] implementation must pass.
//!
//! An implementation provides a [`Fixture`] and calls [`state_store_conformance!`](crate::state_store_conformance),
//! which turns each rule into a separate test. Rules use only the trait, so they apply equally to the SQL and
//! in-memory stores. `callboard store check` runs them on a user's database. A rule fails by panicking.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_types::{ActorId, Epoch, Millis, NodeId, Revision, ShardId};

use crate::{
    ActorCommit, ActorRecord, ClaimResult, CommitBatch, CommitResult, InboxInsert, ShardClaim,
    SpillPack, StateBlob, StateStore,
};

mod broadcasts;
mod fences;
mod history;
mod indexes;
mod listing;
mod logs;
mod outbox;
mod rows;
mod rules;
mod shared;
mod spill;

pub use broadcasts::*;
pub use fences::*;
pub use history::*;
pub use indexes::*;
pub use listing::*;
pub use logs::*;
pub use outbox::*;
pub use rows::*;
pub use shared::*;
pub use spill::*;

/// Opens the implementation under test.
#[async_trait]
pub trait Fixture: Send {
    /// Returns the store, which is initially empty. Every call returns the same store.
    async fn store(&mut self) -> Arc<dyn StateStore>;
    /// Returns a new handle to the same data. Persistent implementations close the first handle and reopen the store.
    async fn reopened(&mut self) -> Arc<dyn StateStore>;
}

/// Opens an implementation that several nodes use at the same time.
#[async_trait]
pub trait SharedFixture: Send {
    /// Returns a handle to the same data for an additional node. Earlier handles stay open.
    async fn node(&mut self) -> Arc<dyn StateStore>;
}

/// Runs the rules about nodes that share a store: `shared_store_conformance!(make)`, where `make` is an async function
/// that returns a [`SharedFixture`] over an empty store.
#[macro_export]
macro_rules! shared_store_conformance {
    ($make:path) => {
        $crate::with_shared_store_rules!($crate::state_store_conformance!(@rules $make:));
    };
}

/// Runs every rule against a fixture: `state_store_conformance!(make)`, where `make` is an async function that returns
/// a [`Fixture`] over an empty store.
#[macro_export]
macro_rules! state_store_conformance {
    ($make:path) => {
        $crate::with_store_rules!($crate::state_store_conformance!(@rules $make:));
    };
    (@rules $make:path: $($rule:ident)*) => {
        $(
            #[tokio::test]
            async fn $rule() {
                let mut fixture = $make().await;
                $crate::conformance::$rule(&mut fixture).await;
            }
        )*
    };
}

/// Returns the id of a `Counter` actor in the default system.
fn id(key: &str) -> ActorId {
    ActorId::parse("default", "Counter", key).expect("a valid key")
}

fn shard(number: u32) -> ShardId {
    ShardId { system: "default".into(), actor_type: "Counter".into(), number }
}

fn claim(number: u32, epoch: u64) -> ShardClaim {
    ShardClaim { shard: shard(number), epoch: Epoch(epoch), node: NodeId(1) }
}

/// Opens the store and claims shard 0 at epoch 1.
async fn claimed(fixture: &mut impl Fixture) -> Arc<dyn StateStore> {
    let store = fixture.store().await;
    let answer = store.claim(&[claim(0, 1)]).await.expect("claim");
    assert_eq!(answer, [ClaimResult::Held { low_water: Millis(0) }]);
    store
}

fn record(revision: u64, data: &[u8]) -> ActorRecord {
    ActorRecord {
        revision: Revision(revision),
        state: Some(StateBlob {
            content_type: "application/json".into(),
            type_url: String::new(),
            data: Bytes::copy_from_slice(data),
        }),
        tags: Bytes::from_static(b"tags"),
        outcomes: Bytes::from(format!("outcomes {revision}")),
        spilled_until: Millis(0),
        updated_at: Millis(1_700_000_000_000),
        deleted: false,
    }
}

/// Builds a commit on shard 0 at epoch 1 that advances an actor from `previous` to the next revision.
fn turn(key: &str, previous: u64, data: &[u8]) -> ActorCommit {
    ActorCommit::new(id(key), 0, Epoch(1), Revision(previous), record(previous + 1, data))
}

fn accepted(key: &str, sequence: u64) -> InboxInsert {
    InboxInsert {
        id: id(key),
        shard: 0,
        epoch: Epoch(1),
        sequence,
        call: Bytes::from(format!("call {sequence}")),
    }
}

fn pack(from: i64, until: i64, data: &str) -> SpillPack {
    SpillPack {
        from: Millis(from),
        until: Millis(until),
        data: Bytes::copy_from_slice(data.as_bytes()),
    }
}

/// Commits turns that must all succeed.
async fn commit(store: &Arc<dyn StateStore>, actors: Vec<ActorCommit>) {
    let count = actors.len();
    let batch = CommitBatch { actors, inbox: vec![], ..CommitBatch::default() };
    let results = store.commit(batch).await.expect("commit");
    assert_eq!(results, vec![CommitResult::Committed; count]);
}

/// Loads one actor.
async fn load(store: &Arc<dyn StateStore>, key: &str) -> Option<ActorRecord> {
    let mut rows = store.load(&[id(key)]).await.expect("load");
    assert_eq!(rows.len(), 1);
    rows.remove(0)
}
