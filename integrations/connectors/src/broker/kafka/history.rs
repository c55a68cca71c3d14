//! Recognizes a partition that has lost records and reused their offsets.
//!
//! The leader epoch reveals an unclean leader election. A cluster that is restored from disk snapshots repeats its
//! epochs, so the last record that was read is compared too.

use bytes::Bytes;
use krafka::__private::{
    protocol::{Record, RecordBatch, RecordBatchHeader},
    util::crc32c,
};

use super::batches::{self, BATCH_BYTES_MAX};
use crate::event::Mark;

/// Returns the mark of an offset. Compaction may rewrite a batch, but changes nothing that a mark is derived from.
pub(super) fn mark(batch: &RecordBatchHeader, record: Option<&Record>) -> Mark {
    let digest = record.map(|record| {
        let checksum = crc32c(record.value.as_deref().unwrap_or_default());
        batches::time_ms(batch, record).cast_unsigned() ^ (u64::from(checksum) << 32)
    });
    Mark { epoch: Some(batch.partition_leader_epoch).filter(|epoch| *epoch >= 0), digest }
}

/// Returns the mark of an offset from a response that starts there, or `None` if compaction has removed its batch.
pub(super) fn find_mark(mut response: Bytes, offset: u64) -> Option<Mark> {
    let header = RecordBatchHeader::peek(&response).ok()?;
    if !(header.base_offset as u64..batches::end(&header)).contains(&offset) {
        return None;
    }
    // After a seek, the offset may be that of a damaged batch.
    let batch = RecordBatch::decode_with_limit(&mut response, BATCH_BYTES_MAX).ok();
    let mut records = batch.iter().flat_map(|batch| &batch.records);
    Some(mark(&header, records.find(|it| batches::offset(&header, it) == offset)))
}

/// Returns true if two marks cannot be of the same record.
pub(super) fn differ(a: Mark, b: Mark) -> bool {
    a.epoch.zip(b.epoch).is_some_and(|(a, b)| a != b)
        || a.digest.zip(b.digest).is_some_and(|(a, b)| a != b)
}
