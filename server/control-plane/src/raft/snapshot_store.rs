//! Stores the latest snapshot in redb, split into chunks.
//!
//! The snapshot and the log are all that a node needs to restart. The state machine lives in memory and is rebuilt from
//! the snapshot and the entries after it. The log is purged only up to a snapshot that is on disk.

use std::{io, path::Path, sync::Arc};

use callboard_types::Cipher;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};

use super::{
    codec,
    file::{CloseSignal, File},
    types::{LogId, Snapshot, SnapshotMeta},
};

const CHUNKS: TableDefinition<'_, u32, &[u8]> = TableDefinition::new("chunks");
const META: TableDefinition<'_, (), &[u8]> = TableDefinition::new("meta");

/// The size of a snapshot chunk, both in the database and in messages to peers.
pub(crate) const CHUNK_BYTES: usize = 1024 * 1024;
/// The size of the largest snapshot that a node accepts from a peer.
pub(crate) const SNAPSHOT_BYTES_MAX: usize = 3 * 1024 * 1024 * 1024;
const _: () = assert!(
    4 * crate::machine::REGISTERED_BYTES_MAX + 2 * crate::machine::schedules::SCHEDULES_BYTES_MAX
        <= SNAPSHOT_BYTES_MAX
);
/// The size of redb's page cache. It is small, because a snapshot is normally read only once, at startup.
const CACHE_BYTES: usize = 1024 * 1024;

/// An encoded state, followed by its checksum.
pub(crate) type SnapshotBytes = Arc<[u8]>;

/// The on-disk store for the latest snapshot. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotStore {
    database: Arc<File>,
    cipher: Arc<dyn Cipher>,
}

impl SnapshotStore {
    pub(crate) fn open(path: &Path, cipher: Arc<dyn Cipher>) -> io::Result<Self> {
        let database = Database::builder()
            .set_cache_size(CACHE_BYTES)
            .create(path)
            .map_err(io::Error::other)?;
        let transaction = database.begin_write().map_err(io::Error::other)?;
        transaction.open_table(CHUNKS).map_err(io::Error::other)?;
        transaction.open_table(META).map_err(io::Error::other)?;
        transaction.commit().map_err(io::Error::other)?;
        Ok(Self { database: Arc::new(File::new(database)), cipher })
    }

    /// Completes when every clone is dropped and the file is closed.
    pub(crate) fn closed(&self) -> CloseSignal {
        self.database.closed()
    }

    /// Replaces the stored snapshot, even with one that has a lower log index. Recovery needs this, because it starts a
    /// new log.
    pub(crate) fn save(&self, meta: &SnapshotMeta, bytes: &[u8]) -> io::Result<()> {
        let transaction = self.database.begin_write().map_err(io::Error::other)?;
        self.put(transaction, meta, bytes).map_err(io::Error::other)
    }

    /// Replaces the stored snapshot, unless the stored one covers more of the log. Returns true if it was replaced.
    ///
    /// openraft can install a snapshot from the leader while it is still building an older local snapshot. It then
    /// purges the log up to the installed snapshot. If the older snapshot overwrote the installed one, the entries
    /// between the two would be lost, and the node could not restart.
    pub(crate) fn save_unless_stale(&self, meta: &SnapshotMeta, bytes: &[u8]) -> io::Result<bool> {
        let transaction = self.database.begin_write().map_err(io::Error::other)?;
        if stored_log_id(&transaction)? > meta.last_log_id {
            return Ok(false);
        }
        self.put(transaction, meta, bytes).map_err(io::Error::other)?;
        Ok(true)
    }

    /// Writes a snapshot and commits. It is on disk when this returns.
    fn put(
        &self,
        transaction: WriteTransaction,
        meta: &SnapshotMeta,
        bytes: &[u8],
    ) -> Result<(), redb::Error> {
        {
            let mut chunks = transaction.open_table(CHUNKS)?;
            chunks.retain(|_, _| false)?;
            for (number, chunk) in (0_u32..).zip(bytes.chunks(CHUNK_BYTES)) {
                let chunk = self.cipher.seal(&chunk_context(number), chunk.to_vec())?;
                chunks.insert(number, chunk.as_slice())?;
            }
            transaction.open_table(META)?.insert((), codec::encode_checksummed(meta).as_slice())?;
        }
        Ok(transaction.commit()?)
    }

    /// Loads the stored snapshot, if there is one. Returns an error if it is damaged.
    pub(crate) fn load(&self) -> io::Result<Option<Snapshot>> {
        let transaction = self.database.begin_read().map_err(io::Error::other)?;
        let meta = transaction.open_table(META).map_err(io::Error::other)?;
        let Some(meta) = meta.get(()).map_err(io::Error::other)? else {
            return Ok(None);
        };
        let meta: SnapshotMeta = codec::decode_checksummed(meta.value())?;
        let chunks = transaction.open_table(CHUNKS).map_err(io::Error::other)?;
        let mut bytes = Vec::new();
        let mut is_sealed = false;
        for row in chunks.iter().map_err(io::Error::other)? {
            let (number, chunk) = row.map_err(io::Error::other)?;
            let number = number.value();
            let chunk = chunk.value();
            // Decide from the first chunk whether the snapshot is encrypted. A later plaintext chunk can start with any
            // bytes, so it could look encrypted by chance.
            if number == 0 {
                is_sealed = self.cipher.is_sealed(chunk);
            }
            match is_sealed {
                true => bytes.extend(self.cipher.open(&chunk_context(number), chunk.to_vec())?),
                false => bytes.extend_from_slice(chunk),
            }
        }
        Ok(Some(Snapshot { meta, snapshot: bytes.into() }))
    }
}

/// Returns the id of the last log entry that the stored snapshot includes.
fn stored_log_id(transaction: &WriteTransaction) -> io::Result<Option<LogId>> {
    let table = transaction.open_table(META).map_err(io::Error::other)?;
    let Some(row) = table.get(()).map_err(io::Error::other)? else {
        return Ok(None);
    };
    let meta: SnapshotMeta = codec::decode_checksummed(row.value())?;
    Ok(meta.last_log_id)
}

/// Returns the encryption context that a chunk is bound to.
fn chunk_context(number: u32) -> String {
    format!("snapshot {number}")
}

#[cfg(test)]
mod tests {
    use callboard_types::NoCipher;

    use super::*;

    #[test]
    fn the_newest_snapshot_replaces_the_one_before_whatever_their_sizes() {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let path = directory.path().join("snapshot.redb");
        let store = SnapshotStore::open(&path, NoCipher::shared()).expect("open");
        assert!(store.load().expect("readable").is_none());
        let meta = SnapshotMeta { last_log_id: None, last_membership: Default::default() };
        for length in [3 * CHUNK_BYTES + 1, 10] {
            store.save(&meta, &vec![length as u8; length]).expect("saved");
        }
        drop(store);
        let store = SnapshotStore::open(&path, NoCipher::shared()).expect("open again");
        let snapshot = store.load().expect("readable").expect("there");
        assert_eq!((snapshot.meta, snapshot.snapshot.len()), (meta, 10));
    }
}
