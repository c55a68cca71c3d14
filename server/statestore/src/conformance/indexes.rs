//! Rules for index entries, snapshots and index builds.

use std::sync::Arc;

use bytes::Bytes;
use callboard_types::{Revision, limits};

use super::{Fixture, SharedFixture, claim, claimed, commit, id, record, turn};
use crate::{
    ActorCommit, CommitBatch, CommitResult, IndexBackfill, IndexChange, KeyRead, Scan, ScanRow,
    Snapshot, StateStore,
};

const INDEX: u64 = i64::MAX as u64;

fn change(value: impl AsRef<[u8]>, present: bool) -> IndexChange {
    IndexChange { index: INDEX, value: Bytes::copy_from_slice(value.as_ref()), present }
}

/// Builds a turn from changes such as `"-old +new"`.
fn indexed(key: &str, previous: u64, changes: &str) -> ActorCommit {
    let index = changes.split(' ').map(|text| change(&text[1..], text.starts_with('+'))).collect();
    ActorCommit { index, ..turn(key, previous, changes.as_bytes()) }
}

fn deleting(mut commit: ActorCommit) -> ActorCommit {
    commit.record.deleted = true;
    commit
}

fn backfill(key: &str, revision: u64, value: &str) -> IndexBackfill {
    let entries = vec![(INDEX, value.to_owned().into())];
    IndexBackfill { id: id(key), shard: 0, revision: Revision(revision), entries }
}

fn whole(index: Option<u64>) -> Scan {
    let end = Bytes::from_static(&[0xff; 2_000]);
    Scan {
        system: "default".into(),
        actor_type: "Counter".into(),
        index,
        from: Default::default(),
        to: (end.clone(), end),
        descending: false,
        limit: 1_000,
    }
}

/// Reads all pages of a scan.
async fn pages(snapshot: &mut dyn Snapshot, mut scan: Scan) -> Vec<Vec<ScanRow>> {
    let mut pages = Vec::new();
    loop {
        let page = snapshot.scan(&scan).await.expect("scan");
        assert!(page.rows.len() <= scan.limit);
        match page.rows.last().cloned() {
            Some(last) if scan.descending => scan.to = (last.value, last.key.into()),
            Some(last) => scan.from = (last.value, (last.key + "\0").into()),
            None => assert!(pages.is_empty() && !page.more, "more rows were announced"),
        }
        pages.push(page.rows);
        if !page.more {
            return pages;
        }
    }
}

/// Checks that the reads without actors agree with a scan whose entries all have an actor.
async fn check_entries(snapshot: &mut dyn Snapshot, scan: &Scan, all: &[ScanRow]) {
    let page = snapshot.entries(scan).await.expect("entries");
    let expected = all.iter().take(scan.limit).map(|row| (row.value.to_vec(), row.key.clone()));
    assert_eq!((page.entries, page.more), (expected.collect(), all.len() > scan.limit), "{scan:?}");
    for limit in [scan.limit, usize::MAX] {
        let count = snapshot.count(&Scan { limit, ..scan.clone() }).await.expect("count");
        assert_eq!(count, all.len().min(limit) as u64, "{scan:?}");
    }
}

/// Returns the entries of an index as `value:key`.
async fn entries(store: &Arc<dyn StateStore>, index: u64) -> Vec<String> {
    let mut snapshot = store.snapshot().await.expect("snapshot");
    let rows = pages(&mut *snapshot, whole(Some(index))).await.concat();
    rows.iter().map(|row| format!("{}:{}", row.value.escape_ascii(), row.key)).collect()
}

/// Changes are idempotent, the last one wins, and those of an excluded actor are not applied.
pub async fn index_entries_are_written_with_their_actor(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    commit(&store, vec![indexed("a", 0, "+x +y +y -never"), indexed("b", 0, "+x +z -z")]).await;
    commit(&store, vec![indexed("a", 1, "-x +x +y -y +w")]).await;
    assert_eq!(entries(&store, INDEX).await, ["w:a", "x:a", "x:b"]);
    let actors = vec![indexed("a", 7, "-x +lost"), indexed("b", 1, "-x +v")];
    let results = store.commit(CommitBatch { actors, ..CommitBatch::default() }).await;
    assert_eq!(results.expect("commit")[1], CommitResult::Committed);
    assert_eq!(entries(&fixture.reopened().await, INDEX).await, ["v:b", "w:a", "x:a"]);
}

/// Scans and counts include actors without a state, but no deleted actors and no other types.
pub async fn index_scans_return_live_actors_only(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let mut stateless = indexed("c", 0, "+x");
    (stateless.record.state, stateless.record.tags) = (None, Bytes::new());
    commit(&store, vec![deleting(indexed("a", 0, "+x")), indexed("b", 0, "+x"), stateless]).await;
    assert_eq!(store.count_actors("default", "Counter").await.expect("count"), 2);
    assert_eq!(store.count_actors("other", "Counter").await.expect("count"), 0);
    let mut snapshot = store.snapshot().await.expect("snapshot");
    for (index, value) in [(Some(INDEX), "x"), (None, "")] {
        let row = |key: &str, state, tags: &'static str| ScanRow {
            value: value.into(),
            key: key.into(),
            revision: Revision(1),
            state,
            tags: tags.into(),
            updated_at: record(1, b"").updated_at,
        };
        let found = pages(&mut *snapshot, Scan { limit: 1, ..whole(index) }).await;
        assert_eq!(found, [[row("b", record(1, b"+x").state, "tags")], [row("c", None, "")]]);
        let other = Scan { actor_type: "Other".into(), ..whole(index) };
        assert_eq!(pages(&mut *snapshot, other).await, [[]]);
    }
    check_reads_by_key(&store).await;
}

/// A read by key skips missing and deleted actors, and ends its page early if the states are large.
async fn check_reads_by_key(store: &Arc<dyn StateStore>) {
    let large = vec![b'x'; limits::PAGE_BYTES / 2];
    let keys = ["d'?$1", "e\"{,}", "f\\", "é"];
    let writes = keys.map(|key| turn(key, 0, &large));
    commit(store, writes.into()).await;
    let mut snapshot = store.snapshot().await.expect("snapshot");
    let mut keys = Vec::from_iter(["B", "a", "b", "b "].into_iter().chain(keys).map(str::to_owned));
    let mut found = Vec::new();
    loop {
        let read =
            KeyRead { system: "default".into(), actor_type: "Counter".into(), keys: keys.clone() };
        let page = snapshot.get(&read).await.expect("get");
        assert!(
            page.rows
                .iter()
                .all(|row| row.key == "b" || row.state.as_ref().is_some_and(|it| it.data == large))
        );
        keys.retain(|key| page.rows.last().is_some_and(|last| *key > last.key));
        found.push(Vec::from_iter(page.rows.into_iter().map(|row| row.key)));
        if !page.more {
            break;
        }
    }
    assert_eq!(found, [&["b", "d'?$1", "e\"{,}"][..], &["f\\", "é"]]);
}

/// Bounds are compared byte by byte, even if they are too long or are not text.
pub async fn index_scans_accept_any_bytes_as_bounds(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let highest = "\u{10ffff}".repeat(limits::KEY_BYTES_MAX / 4);
    let keys = ["A", "a", "a\u{1}", "a ", "aé", "a\u{d7ff}", "a\u{e000}", "b", &highest];
    let long = |last| [vec![b'w'; limits::INDEX_VALUE_BYTES_MAX - 1], vec![last]].concat();
    let values: [&[u8]; 6] = [b"", b"v", b"v\0", b"v ", &long(1), &long(0xff)];
    let index = Vec::from(values.map(|value| change(value, true)));
    commit(
        &store,
        keys.map(|key| ActorCommit { index: index.clone(), ..turn(key, 0, b"") }).into(),
    )
    .await;
    let odd_keys: [&[u8]; 11] = [
        b"",
        b"a",
        b"a\0",
        b"a\0z",
        b"a\x80",
        b"a\xc3",
        b"a\xed\xa0\x80",
        b"a\xff",
        highest.as_bytes(),
        &[highest.as_bytes(), &[0; 999]].concat(),
        b"\xff",
    ];
    let odd_values: [&[u8]; 5] = [b"", b"v", b"v\0", &long(1), &[long(1), vec![0; 999]].concat()];
    let bound = |n: usize| {
        (Bytes::copy_from_slice(odd_values[n / 11 % 5]), Bytes::copy_from_slice(odd_keys[n % 11]))
    };
    let mut snapshot = store.snapshot().await.expect("snapshot");
    for n in 0..220 {
        let mut from = bound(n);
        let mut to = bound(n + 1 + n % 17);
        let index = (n % 3 > 0).then_some(INDEX);
        let scan = Scan {
            from: from.clone(),
            to: to.clone(),
            descending: n % 2 == 0,
            limit: 4,
            ..whole(index)
        };
        if index.is_none() {
            (from.0, to.0) = Default::default();
        }
        let stored = if index.is_some() { &values[..] } else { &values[..1] };
        let mut expected: Vec<_> =
            stored.iter().flat_map(|value| keys.map(|key| (*value, key.as_bytes()))).collect();
        expected.retain(|entry| ((&*from.0, &*from.1)..(&*to.0, &*to.1)).contains(entry));
        if scan.descending {
            expected.reverse();
        }
        let found = pages(&mut *snapshot, scan.clone()).await.concat();
        if index.is_some() {
            check_entries(&mut *snapshot, &scan, &found).await;
        }
        let found: Vec<_> = found.iter().map(|row| (&*row.value, row.key.as_bytes())).collect();
        assert!(found == expected, "case {n}: {} rows instead of {}", found.len(), expected.len());
    }
}

/// Large states end a page early, and arrive whole.
pub async fn index_pages_end_at_their_byte_limit(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let sizes = [1, 600_000, 600_000, 1_100_000, 0];
    for (key, size) in sizes.into_iter().enumerate() {
        let index = vec![change("x", true)];
        commit(&store, vec![ActorCommit { index, ..turn(&key.to_string(), 0, &vec![7; size]) }])
            .await;
    }
    let mut snapshot = store.snapshot().await.expect("snapshot");
    for index in [Some(INDEX), None] {
        let size = |row: &ScanRow| row.state.as_ref().expect("a state").data.len();
        let found = pages(&mut *snapshot, whole(index)).await;
        let found: Vec<Vec<_>> = found.iter().map(|page| page.iter().map(size).collect()).collect();
        assert_eq!(found, [&sizes[..3], &sizes[3..4], &sizes[4..]]);
    }
}

/// A snapshot does not see later commits. A dropped one frees its connection, even during a scan.
pub async fn index_snapshots_are_isolated(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let scan = whole(Some(INDEX));
    commit(&store, vec![indexed("a", 0, "+1")]).await;
    for revision in 1..20 {
        let mut snapshot = store.snapshot().await.expect("snapshot");
        commit(&store, vec![indexed("a", revision, &format!("-{revision} +{}", revision + 1))])
            .await;
        let rows = snapshot.scan(&scan).await.expect("scan").rows;
        let found: Vec<_> = rows.into_iter().map(|row| (row.value, row.revision.0)).collect();
        assert_eq!(found, [(revision.to_string().into(), revision)]);
        tokio::select! {
            biased;
            _ = snapshot.scan(&scan) => {}
            _ = store.snapshot() => {}
            () = tokio::task::yield_now() => {}
        }
    }
    // An open snapshot must not keep the store from closing.
    let _open = store.snapshot().await.expect("snapshot");
    assert_eq!(entries(&fixture.reopened().await, INDEX).await, ["20:a"]);
}

/// One commit can change more entries than fit into a statement, and dropping their index leaves other indexes alone.
pub async fn index_entries_are_written_and_dropped_in_bulk(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let other = IndexChange { index: 1, ..change("kept", true) };
    let index = (0..9_000).map(|n| change(n.to_string(), true)).chain([other]).collect();
    commit(&store, vec![ActorCommit { index, ..turn("a", 0, b"") }]).await;
    let index = (0..6_500).map(|n| change(n.to_string(), false)).collect();
    commit(&store, vec![ActorCommit { index, ..turn("a", 1, b"") }]).await;
    assert_eq!(entries(&store, INDEX).await.len(), 2_500);
    while store.drop_index(INDEX).await.expect("drop") {}
    assert_eq!(entries(&store, INDEX).await.len(), 0);
    assert_eq!(entries(&store, 1).await, ["kept:a"]);
}

/// A backfill skips changed, deleted and missing actors, and can be repeated.
pub async fn index_backfills_apply_to_unchanged_actors(fixture: &mut impl Fixture) {
    let store = claimed(fixture).await;
    let keys = || (0..600).map(|n| format!("{n:03}"));
    commit(&store, keys().map(|key| turn(&key, 0, b"")).collect()).await;
    commit(&store, vec![turn("000", 1, b""), deleting(turn("deleted", 0, b""))]).await;
    let mut rows: Vec<_> = keys().map(|key| backfill(&key, 1, "x")).collect();
    rows.extend([backfill("deleted", 1, "x"), backfill("missing", 0, "x")]);
    store.backfill_index(rows.clone()).await.expect("backfill");
    store.backfill_index(rows).await.expect("backfill again");
    // Scans would hide a wrong entry until its actor exists.
    commit(&store, vec![turn("deleted", 1, b""), turn("missing", 0, b"")]).await;
    let expected: Vec<_> = keys().skip(1).map(|key| format!("x:{key}")).collect();
    assert_eq!(entries(&store, INDEX).await, expected);
}

/// A backfill on one node leaves no outdated entry while another node commits, and that node's commits are visible at once.
pub async fn index_backfills_are_atomic_against_other_nodes(fixture: &mut impl SharedFixture) {
    let owner = fixture.node().await;
    let builder = fixture.node().await;
    owner.claim(&[claim(0, 1)]).await.expect("claim");
    for round in 0..8 {
        let keys: Vec<_> = (0..24).map(|n| format!("{round}-{n:02}")).collect();
        commit(&owner, keys.iter().map(|key| turn(key, 0, b"")).collect()).await;
        let changes = async {
            for part in keys[4..].chunks(2) {
                commit(&owner, part.iter().map(|key| indexed(key, 1, "-a +b")).collect()).await;
            }
        };
        let rows = keys.iter().rev().map(|key| backfill(key, 1, "a")).collect();
        tokio::join!(builder.backfill_index(rows), changes).0.expect("backfill");
        let entry = |(n, key)| format!("{}:{key}", if n < 4 { "a" } else { "b" });
        assert_eq!(
            entries(&builder, INDEX).await,
            Vec::from_iter(keys.iter().enumerate().map(entry))
        );
        while builder.drop_index(INDEX).await.expect("drop") {}
    }
}
