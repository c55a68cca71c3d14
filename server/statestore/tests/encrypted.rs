//! Tests that an encrypted store passes the conformance suite, and that its values cannot be read without the key or
//! from another row.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use callboard_statestore::{
    ActorCommit, ActorRecord, CommitBatch, CommitResult, Error, InboxInsert, LogEntry, LogRead,
    OutboxInsert, Scan, ShardClaim, StateBlob, StateStore,
    conformance::Fixture,
    encrypted::{Encrypted, Keys},
    is_full_page,
    memory::MemoryStore,
    state_store_conformance,
};
use callboard_types::{ActorId, Epoch, Millis, NodeId, Revision, ShardId};

const FIRST: &str = "first:AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
const SECOND: &str = "second:0101010101010101010101010101010101010101010101010101010101010101";

struct Memory(MemoryStore);

#[async_trait]
impl Fixture for Memory {
    async fn store(&mut self) -> Arc<dyn StateStore> {
        Arc::new(encrypted(&self.0, FIRST).await)
    }

    async fn reopened(&mut self) -> Arc<dyn StateStore> {
        self.store().await
    }
}

async fn memory() -> Memory {
    Memory(MemoryStore::new())
}

state_store_conformance!(memory);

async fn opened(store: &MemoryStore, keys: &str) -> Result<Encrypted, Error> {
    let keys = if keys.is_empty() { Keys::default() } else { Keys::parse(keys).expect("keys") };
    Encrypted::open(Arc::new(store.clone()), keys).await
}

async fn encrypted(store: &MemoryStore, keys: &str) -> Encrypted {
    opened(store, keys).await.expect("the keys match the store")
}

fn shard() -> ShardId {
    ShardId { system: "default".into(), actor_type: "Note".into(), number: 0 }
}

fn id(key: &str) -> ActorId {
    ActorId::parse("default", "Note", key).expect("a valid key")
}

/// Builds the commit of an actor's first turn.
fn turn(key: &str, record: ActorRecord) -> ActorCommit {
    ActorCommit::new(id(key), 0, Epoch(1), Revision(0), record)
}

fn record(text: &'static str) -> ActorRecord {
    let data = Bytes::from_static(text.as_bytes());
    ActorRecord {
        revision: Revision(1),
        state: Some(StateBlob { data: data.clone(), ..StateBlob::default() }),
        tags: data.clone(),
        outcomes: data,
        ..ActorRecord::default()
    }
}

async fn commit(store: &dyn StateStore, actors: Vec<ActorCommit>, inbox: Vec<InboxInsert>) {
    let claim = ShardClaim { shard: shard(), epoch: Epoch(1), node: NodeId(1) };
    store.claim(&[claim]).await.expect("claimed");
    let batch = CommitBatch { actors, inbox, ..CommitBatch::default() };
    let results = store.commit(batch).await.expect("committed");
    assert!(results.iter().all(|result| *result == CommitResult::Committed), "{results:?}");
}

async fn load(store: &dyn StateStore, key: &str) -> Result<ActorRecord, Error> {
    Ok(store.load(&[id(key)]).await?.remove(0).expect("it has a row"))
}

#[tokio::test]
async fn a_moved_or_damaged_value_is_rejected() {
    let behind = MemoryStore::new();
    let store = encrypted(&behind, FIRST).await;
    let mine = || record("mine");
    commit(&store, vec![turn("a", mine()), turn("b", record("theirs"))], Vec::new()).await;
    let a = load(&behind, "a").await.expect("raw");
    let b = load(&behind, "b").await.expect("raw");
    let damaged = |value: &Bytes| {
        let mut bytes = value.to_vec();
        *bytes.last_mut().expect("it is not empty") ^= 1;
        Bytes::from(bytes)
    };
    let moved = [
        ("state", ActorRecord { state: b.state, ..a.clone() }),
        ("tags", ActorRecord { tags: b.tags, ..a.clone() }),
        ("outcomes", ActorRecord { outcomes: b.outcomes, ..a.clone() }),
        ("tags-as-outcomes", ActorRecord { outcomes: a.tags.clone(), ..a.clone() }),
        ("damaged", ActorRecord { outcomes: damaged(&a.outcomes), ..a.clone() }),
        ("cut", ActorRecord { outcomes: a.outcomes.slice(..9), ..a.clone() }),
        ("all-of-another-actor", a),
    ];
    for (key, record) in moved {
        commit(&behind, vec![turn(key, record)], Vec::new()).await;
        let read = load(&store, key).await;
        assert!(matches!(read, Err(Error::Rejected(_))), "{key}: {read:?}");
    }
    assert_eq!(load(&store, "a").await.expect("untouched"), mine());
}

#[tokio::test]
async fn a_moved_inbox_call_is_returned_still_encrypted() {
    let behind = MemoryStore::new();
    let started_before_there_was_a_key = encrypted(&behind, "").await;
    let store = encrypted(&behind, FIRST).await;
    let call =
        |sequence, call| InboxInsert { id: id("a"), shard: 0, epoch: Epoch(1), sequence, call };
    commit(&store, Vec::new(), vec![call(1, Bytes::from_static(b"call"))]).await;
    let stored = behind.inbox(&shard(), 0, 1).await.expect("raw").remove(0).call;
    commit(&behind, Vec::new(), vec![call(2, stored.clone())]).await;
    let rows = store.inbox(&shard(), 0, 9).await.expect("the other rows are readable");
    assert_eq!((&*rows[0].call, &rows[1].call), (&b"call"[..], &stored));

    // The row itself is intact, so a node without the key must fail instead of discarding it.
    let without_key = started_before_there_was_a_key.inbox(&shard(), 0, 9).await;
    assert!(matches!(without_key, Err(Error::Rejected(_))), "{without_key:?}");
}

#[tokio::test]
async fn a_new_first_key_writes_and_the_old_one_still_reads() {
    let behind = MemoryStore::new();
    commit(&encrypted(&behind, "").await, vec![turn("plain", record("plain"))], Vec::new()).await;
    commit(&encrypted(&behind, FIRST).await, vec![turn("old", record("old"))], Vec::new()).await;
    let both = format!("{SECOND}\n{FIRST}");
    let store = encrypted(&behind, &both).await;
    commit(&store, vec![turn("new", record("new"))], Vec::new()).await;
    for text in ["plain", "old", "new"] {
        assert_eq!(load(&store, text).await.expect("readable"), record(text));
    }
    for (keys, missing) in [("", "first"), (FIRST, "second"), (SECOND, "first")] {
        let error = opened(&behind, keys).await.err().expect("refused").to_string();
        assert!(error.contains(&format!("key \"{missing}\"")), "{error}");
    }
    let other = SECOND.replace('1', "2");
    let error = opened(&behind, &format!("{other}\n{FIRST}")).await.err().expect("refused");
    assert!(error.to_string().contains("another key \"second\""), "{error}");
}

/// Encrypted rows are longer than their plaintext, and both sizes affect where a page ends.
#[tokio::test]
async fn paging_until_a_page_is_not_full_returns_every_row() {
    let store = encrypted(&MemoryStore::new(), FIRST).await;
    let row =
        |sequence| OutboxInsert { sequence, due_at: Millis(0), item: Bytes::from(vec![7; 1_000]) };
    let outbox = (1..=1_030).map(row).collect();
    commit(&store, vec![ActorCommit { outbox, ..turn("a", record("sent")) }], Vec::new()).await;
    let mut found = 0;
    let mut more = true;
    while more {
        let page =
            store.outbox(&shard(), (Millis(0), found), Millis(0), 5_000).await.expect("read");
        more = is_full_page(5_000, page.iter().map(|row| row.item.len()));
        found = page.last().map_or(found, |row| row.sequence);
    }
    assert_eq!(found, 1_030);
}

#[tokio::test]
async fn actor_logs_and_scans_reject_moved_values() {
    let behind = MemoryStore::new();
    assert!(!encrypted(&behind, "").await.is_encrypted());
    let store = encrypted(&behind, FIRST).await;
    assert!(store.is_encrypted());
    let log = vec![LogEntry { position: 1, at: Millis(1), data: "secret".into() }];
    commit(&store, vec![ActorCommit { log, ..turn("a", record("mine")) }], Vec::new()).await;
    let all = LogRead { after: 0, before: 9, not_before: Millis(0), newest_first: false, limit: 9 };
    let sealed = behind.read_log(&id("a"), all).await.expect("raw").0.remove(0);
    assert!(!sealed.data.windows(6).any(|part| part == b"secret"));

    let row = load(&behind, "a").await.expect("raw");
    let other_actor = ActorCommit { log: vec![sealed.clone()], ..turn("b", row.clone()) };
    let log = vec![LogEntry { position: 2, ..sealed }];
    let other_position = ActorCommit { log, previous: Revision(1), ..turn("a", row) };
    commit(&behind, vec![other_actor, other_position], Vec::new()).await;
    for key in ["a", "b"] {
        assert!(matches!(store.read_log(&id(key), all).await, Err(Error::Rejected(_))), "{key}");
    }
    let scan = Scan {
        system: "default".into(),
        actor_type: "Note".into(),
        index: None,
        from: Default::default(),
        to: ("".into(), "z".into()),
        descending: false,
        limit: 9,
    };
    let error = store.snapshot().await.expect("snapshot").scan(&scan).await.expect_err("damaged");
    assert!(error.to_string().contains("default/Note/b"), "{error}");
}
