//! Rules for nodes that share a store: only the current owner can write, and no node serves cached data that another
//! node has changed.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use bytes::Bytes;
use callboard_types::{Epoch, Millis, NodeId, Revision};

use super::{SharedFixture, accepted, claim, commit, id, load, pack, record, shard, turn};
use crate::{ActorCommit, ClaimResult, CommitBatch, CommitResult, ShardClaim, StateStore};

/// Builds a claim whose node id equals its epoch, so that each epoch has a different node.
fn takeover(number: u32, epoch: u64) -> ShardClaim {
    ShardClaim { node: NodeId(epoch), ..claim(number, epoch) }
}

fn at_epoch(epoch: u64, commit: ActorCommit) -> ActorCommit {
    ActorCommit { epoch: Epoch(epoch), ..commit }
}

const HELD: ClaimResult = ClaimResult::Held { low_water: Millis(0) };

/// State, accepted calls and the right to write pass from node to node.
pub async fn what_one_node_commits_the_next_owner_loads(fixture: &mut impl SharedFixture) {
    let first = fixture.node().await;
    let second = fixture.node().await;
    assert_eq!(first.claim(&[takeover(0, 1)]).await.expect("claim"), [HELD]);
    let batch = CommitBatch {
        actors: vec![turn("a", 0, b"1")],
        inbox: vec![accepted("a", 1)],
        ..CommitBatch::default()
    };
    first.commit(batch).await.expect("commit");
    assert_eq!(second.claim(&[takeover(0, 2)]).await.expect("claim"), [HELD]);
    assert_eq!(load(&second, "a").await, Some(record(1, b"1")));
    assert_eq!(second.inbox(&shard(0), 0, 10).await.expect("inbox").len(), 1);
    commit(&second, vec![at_epoch(2, turn("a", 1, b"2"))]).await;
    assert_eq!(first.claim(&[takeover(0, 3)]).await.expect("back"), [HELD]);
    assert_eq!(load(&first, "a").await, Some(record(2, b"2")));
    commit(&first, vec![at_epoch(3, turn("a", 2, b"3"))]).await;
}

/// A claim or commit with a stale epoch gets the current epoch back.
pub async fn a_higher_epoch_is_reported_with_its_value(fixture: &mut impl SharedFixture) {
    let first = fixture.node().await;
    let second = fixture.node().await;
    first.claim(&[takeover(0, 1), takeover(1, 1)]).await.expect("claim");
    second.claim(&[takeover(0, 41)]).await.expect("claim");
    let mut kept = turn("kept", 0, b"1");
    kept.shard = 1;
    let batch = CommitBatch {
        actors: vec![turn("lost", 0, b"1"), kept],
        inbox: vec![],
        ..CommitBatch::default()
    };
    let lost = CommitResult::FenceLost { stored: Epoch(41) };
    assert_eq!(first.commit(batch).await.expect("commit"), [lost, CommitResult::Committed]);
    let answers = first.claim(&[takeover(0, 40), takeover(1, 2)]).await.expect("claim");
    assert_eq!(answers, [ClaimResult::Lost { stored: Epoch(41) }, HELD]);
}

/// Two nodes with the same epoch could not be fenced from each other, so the second node's claim fails.
pub async fn an_epoch_belongs_to_one_node(fixture: &mut impl SharedFixture) {
    let first = fixture.node().await;
    let second = fixture.node().await;
    let claim_by = |node| ShardClaim { node: NodeId(node), ..claim(0, 7) };
    assert_eq!(first.claim(&[claim_by(1)]).await.expect("first"), [HELD]);
    let lost = ClaimResult::Lost { stored: Epoch(7) };
    assert_eq!(second.claim(&[claim_by(2)]).await.expect("second"), [lost]);
    assert_eq!(first.claim(&[claim_by(1)]).await.expect("again"), [HELD]);
    commit(&first, vec![at_epoch(7, turn("a", 0, b"1"))]).await;
}

/// When a new owner claims a shard, each commit in progress either finishes first or is rejected. The new owner
/// therefore loads every commit that was acknowledged to the old owner, and no late commit changes the state
/// afterwards.
pub async fn nothing_of_an_old_epoch_is_committed_once_a_new_one_is_claimed(
    fixture: &mut impl SharedFixture,
) {
    const ROUNDS: u64 = 20;
    let old = fixture.node().await;
    let new = fixture.node().await;
    for round in 0..ROUNDS {
        let epoch = 2 * round + 1;
        let next = 2 * round + 2;
        old.claim(&[takeover(0, epoch)]).await.expect("claim");
        let start = load(&old, "a").await.map_or(0, |row| row.revision.0);
        let acknowledged = Arc::new(AtomicU64::new(start));
        let writing =
            tokio::spawn(write_until_lost(Arc::clone(&old), epoch, Arc::clone(&acknowledged)));
        while acknowledged.load(Ordering::Acquire) < start + 3 && !writing.is_finished() {
            tokio::task::yield_now().await;
        }
        loop {
            // A claim can fail while the fence row is locked, so retry it.
            match new.claim(&[takeover(0, next)]).await {
                Ok(answers) => break assert_eq!(answers, [HELD]),
                Err(error) => assert!(matches!(error, crate::Error::Unavailable(_)), "{error}"),
            }
        }
        let loaded = load(&new, "a").await.expect("row").revision;
        assert_eq!(writing.await.expect("writer"), Epoch(next), "the old owner gets the new epoch");
        let told = acknowledged.load(Ordering::Acquire);
        assert_eq!(loaded, Revision(told), "the loaded revision is the acknowledged one");
        assert_eq!(load(&new, "a").await.expect("row").revision, loaded, "a late commit");
    }
}

/// Commits an actor's turns until the fence is lost, and returns the stored epoch.
async fn write_until_lost(
    store: Arc<dyn StateStore>,
    epoch: u64,
    acknowledged: Arc<AtomicU64>,
) -> Epoch {
    loop {
        let previous = acknowledged.load(Ordering::Acquire);
        let one = at_epoch(epoch, turn("a", previous, b"old owner"));
        let batch = CommitBatch { actors: vec![one], inbox: vec![], ..CommitBatch::default() };
        match store.commit(batch).await.expect("commit")[..] {
            [CommitResult::Committed] => acknowledged.store(previous + 1, Ordering::Release),
            [CommitResult::FenceLost { stored }] => return stored,
            ref other => panic!("{other:?}"),
        }
        // The in-memory store never yields, so yield here to let the claim run.
        tokio::task::yield_now().await;
    }
}

/// Regardless of the order of the claims, the highest epoch wins, and only its node can write.
pub async fn of_nodes_that_claim_at_once_the_highest_epoch_stays(fixture: &mut impl SharedFixture) {
    let mut nodes = vec![];
    for _ in 0..4 {
        nodes.push(fixture.node().await);
    }
    let claiming = |(node, epoch): (&Arc<dyn StateStore>, u64)| {
        let node = Arc::clone(node);
        tokio::spawn(async move {
            let shards = (0..16).map(|number| takeover(number, epoch));
            node.claim(&shards.collect::<Vec<_>>()).await.expect("claim")
        })
    };
    let tasks: Vec<_> = nodes.iter().zip([3, 9, 1, 5]).map(claiming).collect();
    for (task, epoch) in tasks.into_iter().zip([3, 9, 1, 5]) {
        for answer in task.await.expect("claim") {
            match answer {
                ClaimResult::Held { .. } => {}
                ClaimResult::Lost { stored } => assert!(stored > Epoch(epoch), "{stored:?}"),
            }
        }
    }
    for (node, epoch) in nodes.iter().zip([3, 9, 1, 5]) {
        let one = at_epoch(epoch, turn(&format!("of-{epoch}"), 0, b"1"));
        let batch = CommitBatch { actors: vec![one], inbox: vec![], ..CommitBatch::default() };
        let results = node.commit(batch).await.expect("commit");
        let expected = match epoch {
            9 => CommitResult::Committed,
            _ => CommitResult::FenceLost { stored: Epoch(9) },
        };
        assert_eq!(results, [expected]);
    }
}

/// Nodes that own different shards do not interfere with each other, even when they write spilled outcomes and accepted
/// calls.
pub async fn nodes_commit_side_by_side(fixture: &mut impl SharedFixture) {
    const COMMITS: u64 = 40;
    let mut tasks = vec![];
    for number in 0..3 {
        let store = fixture.node().await;
        tasks.push(tokio::spawn(async move {
            let owner = takeover(number, 1);
            store.claim(&[owner]).await.expect("claim");
            let key = format!("of-{number}");
            for previous in 0..COMMITS {
                let mut one = turn(&key, previous, b"x");
                one.shard = number;
                one.spill = vec![pack(1_000, 1_000, &format!("{key} {previous}"))];
                let mut call = accepted(&key, previous + 1);
                call.shard = number;
                let batch =
                    CommitBatch { actors: vec![one], inbox: vec![call], ..CommitBatch::default() };
                let results = store.commit(batch).await.expect("commit");
                assert_eq!(results, [CommitResult::Committed; 2]);
            }
            let packs = store.spilled(&[(id(&key), Millis(1_000))]).await.expect("spilled");
            assert_eq!(packs[0].len() as u64, COMMITS);
            let calls = store.inbox(&shard(number), 0, 1_000).await.expect("inbox");
            assert_eq!(calls.len() as u64, COMMITS);
        }));
    }
    for task in tasks {
        task.await.expect("node");
    }
}

/// Spilled outcomes are visible to every node. Expiry respects the low-water marks of all nodes, and other nodes can
/// keep spilling into a table that was emptied.
pub async fn outcomes_that_one_node_spilled_another_finds_and_expires(
    fixture: &mut impl SharedFixture,
) {
    const NOW: i64 = 1_700_000_000_000;
    let first = fixture.node().await;
    let second = fixture.node().await;
    first.claim(&[takeover(0, 1)]).await.expect("claim");
    second.claim(&[ShardClaim { node: NodeId(2), ..claim(1, 1) }]).await.expect("claim");
    let spill = |previous, data: &'static str| ActorCommit {
        spill: vec![pack(NOW, NOW, data)],
        ..turn("a", previous, b"x")
    };
    let found = |store: &Arc<dyn StateStore>| {
        let store = Arc::clone(store);
        async move {
            let queries = [(id("a"), Millis(NOW))];
            store.spilled(&queries).await.expect("spilled").remove(0)
        }
    };
    commit(&first, vec![spill(0, "one")]).await;
    assert_eq!(found(&second).await, [Bytes::from_static(b"one")]);
    let far = Millis(NOW + 3_600_000);
    let second_claim = ShardClaim { node: NodeId(2), ..claim(1, 1) };
    second.raise_low_water(&[second_claim], far).await.expect("raise");
    while second.expire().await.expect("expire") {}
    assert_eq!(found(&second).await.len(), 1, "the first node's shard keeps it");
    first.raise_low_water(&[takeover(0, 1)], far).await.expect("raise");
    while second.expire().await.expect("expire") {}
    assert_eq!(found(&first).await.len(), 0);
    // The first node has not observed that its table was emptied.
    commit(&first, vec![spill(1, "two")]).await;
    assert_eq!(found(&second).await, [Bytes::from_static(b"two")]);
    assert_eq!(found(&first).await, [Bytes::from_static(b"two")]);
}
