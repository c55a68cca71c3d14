//! Rules for side effects: outbox rows, their completion, and dead letters.

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{ActorId, Epoch, Millis, Revision, limits};

use super::{Fixture, claim, claimed, commit, load, shard, turn};
use crate::{
    ActorCommit, CommitBatch, CommitResult, DeadLetterRow, Error, OutboxDone, OutboxInsert,
    OutboxRow, StateStore, is_full_page,
};

const EVER: Millis = Millis(i64::MAX);

fn item(sequence: u64, due_at: i64) -> OutboxInsert {
    OutboxInsert { sequence, due_at: Millis(due_at), item: Bytes::from(format!("item {sequence}")) }
}

/// Builds a turn that writes these outbox rows.
fn sending(key: &str, previous: u64, outbox: Vec<OutboxInsert>) -> ActorCommit {
    ActorCommit { outbox, ..turn(key, previous, b"sent") }
}

fn ended(sequence: u64) -> OutboxDone {
    OutboxDone { shard: shard(0), epoch: Epoch(1), sequence, dead_letter: None }
}

fn dead_letter(id: &str, system: &str, actor_type: &str) -> DeadLetterRow {
    DeadLetterRow {
        id: id.to_owned(),
        source: ActorId::parse(system, actor_type, "source").expect("a valid key"),
        payload: Bytes::from(format!("letter {id}")),
        died_at: Millis(1_700_000_000_123),
    }
}

async fn end(store: &Arc<dyn StateStore>, outbox_done: Vec<OutboxDone>) -> Vec<CommitResult> {
    let batch = CommitBatch { outbox_done, ..CommitBatch::default() };
    store.commit(batch).await.expect("end")
}

/// Returns all outbox rows of a shard.
async fn rows(store: &Arc<dyn StateStore>, number: u32) -> Vec<OutboxRow> {
    let rows = store.outbox(&shard(number), (Millis(i64::MIN), 0), EVER, 10_000).await;
    rows.expect("outbox")
}

async fn sequences(store: &Arc<dyn StateStore>) -> Vec<u64> {
    rows(store, 0).await.into_iter().map(|row| row.sequence).collect()
}

/// An actor that is skipped in a batch writes no outbox rows. The rows of the other actors are stored unchanged,
/// together with their state.
pub async fn outbox_rows_are_written_if_and_only_if_the_state_is(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    store.claim(&[claim(1, 9)]).await.expect("claim");
    commit(&store, vec![turn("stale", 0, b"1")]).await;
    let mut lost = sending("lost", 0, vec![item(1, 0)]);
    (lost.shard, lost.epoch) = (1, Epoch(8));
    let batch = CommitBatch {
        actors: vec![
            sending("good", 0, vec![item(4, 0), item(5, 7_000)]),
            lost,
            sending("stale", 0, vec![item(6, 0)]),
            turn("quiet", 0, b"1"),
        ],
        ..CommitBatch::default()
    };
    let results = store.commit(batch).await.expect("commit");
    let fence = CommitResult::FenceLost { stored: Epoch(9) };
    let revision = CommitResult::RevisionMismatch { stored: Revision(1) };
    assert_eq!(results, [CommitResult::Committed, fence, revision, CommitResult::Committed]);
    drop(store);
    let store = fixture.reopened().await;
    let row = |sequence, due_at| OutboxRow {
        key: "good".into(),
        sequence,
        due_at: Millis(due_at),
        item: Bytes::from(format!("item {sequence}")),
    };
    assert_eq!(rows(&store, 0).await, [row(4, 0), row(5, 7_000)]);
    assert_eq!(rows(&store, 1).await, []);
    // Some stores use a different code path for a single turn.
    commit(&store, vec![sending("good", 1, vec![item(8, 0)])]).await;
    assert_eq!(sequences(&store).await, [4, 8, 5]);
    assert_eq!(load(&store, "good").await.expect("row").revision, Revision(2));
}

/// Rows are paged in order of due time and then sequence number. Rows that are due after `until` are not returned.
pub async fn outbox_rows_come_in_the_order_in_which_they_are_due(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let sent = [item(3, 0), item(1, 500), item(2, 0), item(9, 0), item(7, 500), item(8, 90)];
    commit(&store, vec![sending("a", 0, sent.to_vec())]).await;
    let page = |after: (i64, u64), until, limit| {
        let store = Arc::clone(&store);
        async move {
            let after = (Millis(after.0), after.1);
            let rows = store.outbox(&shard(0), after, Millis(until), limit).await.expect("outbox");
            rows.into_iter().map(|row| row.sequence).collect::<Vec<_>>()
        }
    };
    assert_eq!(page((0, 0), i64::MAX, 100).await, [2, 3, 9, 8, 1, 7]);
    assert_eq!(page((0, 0), 0, 100).await, [2, 3, 9]);
    assert_eq!(page((0, 0), 90, 100).await, [2, 3, 9, 8]);
    assert_eq!(page((0, 0), 89, 100).await, [2, 3, 9]);
    assert_eq!(page((0, 2), 500, 3).await, [3, 9, 8]);
    assert_eq!(page((90, 8), 500, 100).await, [1, 7]);
    assert_eq!(page((500, 1), 500, 100).await, [7]);
    assert_eq!(page((500, 7), i64::MAX, 100).await, [0; 0]);
    assert_eq!(page((0, u64::MAX), i64::MAX, 100).await, [8, 1, 7]);
}

/// Large rows produce shorter pages, and no row is skipped.
pub async fn a_page_ends_with_its_bytes_too(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let large = |sequence, due_at| OutboxInsert {
        item: Bytes::from(vec![7; limits::PAGE_BYTES / 2]),
        ..item(sequence, due_at)
    };
    let sent = [1, 2, 3, 4, 5].map(|at| large(at, if at > 3 { 700 } else { 0 }));
    commit(&store, vec![sending("a", 0, sent.to_vec())]).await;
    let mut after = (Millis(i64::MIN), 0);
    let mut pages = Vec::new();
    loop {
        let rows = store.outbox(&shard(0), after, EVER, 100).await.expect("outbox");
        pages.push(rows.iter().map(|row| row.sequence).collect::<Vec<_>>());
        let Some(last) = rows.last() else { break };
        after = (last.due_at, last.sequence);
        if !is_full_page(100, rows.iter().map(|row| row.item.len())) {
            break;
        }
    }
    assert!(pages.iter().all(|page| page.len() <= 3), "{pages:?}");
    assert_eq!(pages.concat(), [1, 2, 3, 4, 5], "{pages:?}");
    let dead_letters = ["l1", "l2", "l3"].map(|id| DeadLetterRow {
        payload: Bytes::from(vec![7; limits::PAGE_BYTES]),
        ..dead_letter(id, "default", "Counter")
    });
    store.insert_dead_letters(dead_letters.to_vec()).await.expect("inserted");
    let ids = |rows: Vec<DeadLetterRow>| rows.into_iter().map(|row| row.id).collect::<Vec<_>>();
    assert_eq!(ids(store.dead_letters("default", "", "", 9).await.expect("read")), ["l1"]);
    let of_type = store.dead_letters("default", "Counter", "l1", 9).await;
    assert_eq!(ids(of_type.expect("read")), ["l2"]);
}

/// The store reports an outbox's next due time and highest sequence number.
pub async fn the_ends_of_an_outbox_are_known(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let ends = |after| {
        let store = Arc::clone(&store);
        async move { store.outbox_bounds(&shard(0), Millis(after)).await.expect("ends") }
    };
    assert_eq!(ends(0).await, (None, 0));
    let sent = vec![item(5, 0), item(11, 700), item(6, 300), item(12, 0)];
    commit(&store, vec![sending("a", 0, sent)]).await;
    assert_eq!(ends(0).await, (Some(Millis(300)), 12));
    assert_eq!(ends(300).await, (Some(Millis(700)), 12));
    assert_eq!(ends(700).await, (None, 12));
    end(&store, vec![ended(12), ended(6)]).await;
    assert_eq!(ends(0).await, (Some(Millis(700)), 11));
    let other = store.outbox_bounds(&shard(1), Millis(0)).await.expect("ends");
    assert_eq!(other, (None, 0));
}

/// One actor's rows are returned in order of due time, without the rows of other actors.
pub async fn the_outbox_of_one_actor_is_read(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let late = 1 << 41;
    let own = vec![item(1, 700), item(late, 300), item(3, 0)];
    commit(&store, vec![sending("a", 0, own), sending("A", 0, vec![item(4, 100)])]).await;
    let read = async |key, limit| {
        let (rows, is_full) = store.outbox_of(&shard(0), key, limit).await.expect("read");
        (rows.into_iter().map(|row| (row.sequence, row.item)).collect::<Vec<_>>(), is_full)
    };
    let row = |sequence| (sequence, item(sequence, 0).item);
    assert_eq!(read("a", 9).await, (vec![row(3), row(late), row(1)], false));
    assert_eq!(read("a", 2).await, (vec![row(3), row(late)], true));
    assert_eq!(read("b", 9).await, (Vec::new(), false));
}

/// Completing a delivery deletes its row, subject to the shard's fence. A row that is already deleted is not an error.
pub async fn an_ended_delivery_goes_under_its_fence(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let sent = (1..=4).map(|sequence| item(sequence, 0)).collect();
    commit(&store, vec![sending("a", 0, sent)]).await;
    let stale = OutboxDone { epoch: Epoch(7), ..ended(2) };
    let elsewhere = OutboxDone { shard: shard(3), ..ended(4) };
    let results = end(&store, vec![ended(1), stale, elsewhere, ended(99), ended(3)]).await;
    let lost = |stored| CommitResult::FenceLost { stored: Epoch(stored) };
    let done = CommitResult::Committed;
    assert_eq!(results, [done, lost(1), lost(0), done, done]);
    assert_eq!(end(&store, vec![ended(1)]).await, [done]);
    assert_eq!(end(&store, vec![OutboxDone { epoch: Epoch(2), ..ended(2) }]).await, [lost(1)]);
    drop(store);
    let store = fixture.reopened().await;
    assert_eq!(sequences(&store).await, [2, 4]);
}

/// Turns, accepted calls and completed deliveries can share a commit. The results follow the order of the batch's
/// lists.
pub async fn a_batch_mixes_turns_and_ended_deliveries(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let sent = (1..=700).map(|sequence| item(sequence, 0)).collect();
    commit(&store, vec![sending("a", 0, sent)]).await;
    let batch = CommitBatch {
        actors: vec![sending("a", 1, vec![item(701, 0)]), turn("b", 3, b"stale")],
        inbox: vec![super::accepted("c", 1)],
        outbox_done: (1..=699).map(ended).collect(),
        ..CommitBatch::default()
    };
    let results = store.commit(batch).await.expect("commit");
    let mut expected = vec![CommitResult::Committed; 702];
    expected[1] = CommitResult::RevisionMismatch { stored: Revision(0) };
    assert_eq!(results, expected);
    assert_eq!(sequences(&store).await, [700, 701]);
    assert_eq!(store.inbox(&shard(0), 0, 10).await.expect("inbox").len(), 1);
}

/// Reusing the sequence number of a pending row fails, and does not overwrite that row.
pub async fn an_outbox_sequence_used_twice_loses_no_row(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![sending("first", 0, vec![item(7, 0)])]).await;
    let actors = vec![sending("second", 0, vec![item(8, 0), item(7, 300)])];
    let second = store.commit(CommitBatch { actors, ..CommitBatch::default() }).await;
    assert!(matches!(second, Err(Error::Fatal(_))), "{second:?}");
    drop(store);
    let store = fixture.reopened().await;
    let left = rows(&store, 0).await;
    assert_eq!(left.iter().map(|row| &*row.key).collect::<Vec<_>>(), ["first"]);
    assert_eq!(load(&store, "second").await, None);
}

/// Dead letters are kept until they are deleted. They can be read by id, and listed by source type.
pub async fn dead_letters_stay_until_they_are_dropped(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let sent = (1..=4).map(|sequence| item(sequence, 0)).collect();
    commit(&store, vec![sending("a", 0, sent)]).await;
    let dead = |sequence, dead| OutboxDone { dead_letter: Some(dead), ..ended(sequence) };
    let counter = |id| dead_letter(id, "default", "Counter");
    let ends = vec![
        dead(3, counter("0c")),
        dead(1, dead_letter("0b", "default", "Order")),
        dead(2, counter("0a")),
        OutboxDone { epoch: Epoch(4), ..dead(4, counter("0d")) },
        dead(50, dead_letter("0e", "elsewhere", "Counter")),
    ];
    let lost = CommitResult::FenceLost { stored: Epoch(1) };
    let done = CommitResult::Committed;
    assert_eq!(end(&store, ends).await, [done, done, done, lost, done]);
    // A retry after a lost response leaves the original dead letter unchanged.
    let again = DeadLetterRow { payload: Bytes::from_static(b"other"), ..counter("0c") };
    assert_eq!(end(&store, vec![dead(3, again)]).await, [done]);
    // A failed call's dead letter is stored only if its actor's commit succeeds.
    let giving_up = |key, previous, id| {
        let dead_letters = vec![dead_letter(id, "default", "Ledger")];
        ActorCommit { dead_letters, ..turn(key, previous, b"gave up") }
    };
    let refused = CommitResult::RevisionMismatch { stored: Revision(1) };
    let batch = vec![giving_up("b", 0, "0f"), giving_up("a", 7, "0g")];
    let batch = CommitBatch { actors: batch, ..CommitBatch::default() };
    assert_eq!(store.commit(batch).await.expect("commit"), [done, refused]);
    drop(store);
    let store = fixture.reopened().await;
    assert_eq!(sequences(&store).await, [4]);
    let list = |of_type: &'static str, after: &'static str, limit| {
        let store = Arc::clone(&store);
        async move { store.dead_letters("default", of_type, after, limit).await.expect("list") }
    };
    let order = dead_letter("0b", "default", "Order");
    let ledger = dead_letter("0f", "default", "Ledger");
    let all = [counter("0a"), order.clone(), counter("0c"), ledger];
    assert_eq!(list("", "", 100).await, all);
    assert_eq!(list("Counter", "", 100).await, [counter("0a"), counter("0c")]);
    assert_eq!(list("", "0a", 1).await, [order]);
    assert_eq!(list("Count", "", 100).await, []);
    assert_eq!(store.dead_letter("0c").await.expect("read"), Some(counter("0c")));
    assert!(store.drop_dead_letter("0c").await.expect("drop"));
    assert!(!store.drop_dead_letter("0c").await.expect("drop again"));
    assert_eq!(store.dead_letter("0c").await.expect("read"), None);
    assert_eq!(list("Counter", "", 100).await, [counter("0a")]);
    let changed = DeadLetterRow { died_at: Millis(99), ..counter("0a") };
    store.insert_dead_letters(vec![changed, counter("0d")]).await.expect("keep");
    assert_eq!(list("Counter", "", 100).await, [counter("0a"), counter("0d")]);
}
