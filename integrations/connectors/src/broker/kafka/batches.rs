//! Turns the record batches of a fetch response into events, without those of aborted transactions.
//!
//! Each entry gets a mark, which reveals a partition that has lost records and reused their offsets. The leader epoch shows
//! an unclean leader election. A cluster that is restored from disk snapshots repeats its epochs, so the mark also has a
//! digest of the record.

use std::{cmp::Reverse, collections::HashSet};

use bytes::{Buf as _, Bytes};
use krafka::{
    __private::{
        protocol::{AbortedTransaction, Record, RecordBatch, RecordBatchHeader},
        util::crc32c,
    },
    ProtocolErrorKind, TimestampType,
};
use prost::Message as _;

use crate::{
    broker::Entry,
    event::{Event, Header, Mark},
};

/// After this many bytes of events, the remaining batches stay compressed until the next call.
const DECODED_BYTES: usize = 512 << 10;
/// The largest size of one batch after decompression.
const BATCH_BYTES_MAX: usize = 128 << 20;
/// The type of the control record that ends an aborted transaction. It follows a two-byte version in the key.
const ABORT_MARKER: &[u8] = &[0, 0];

/// The part of a response that has not been decoded yet.
#[derive(Default)]
pub(super) struct Batches {
    bytes: Bytes,
    /// The aborted transactions that start later in the response. The earliest is last.
    aborted: Vec<AbortedTransaction>,
    /// The producers whose current transaction is aborted.
    aborting: HashSet<i64>,
}

impl Batches {
    pub(super) fn new(bytes: Bytes, mut aborted: Vec<AbortedTransaction>) -> Self {
        aborted.sort_unstable_by_key(|transaction| Reverse(transaction.first_offset));
        Self { bytes, aborted, aborting: HashSet::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Returns the next entries, from the offset `from`. The first batch may start before it.
    pub(super) fn decode(&mut self, topic: &str, from: u64) -> Result<Vec<Entry>, String> {
        let mut entries = Vec::new();
        let mut next = from;
        let mut size = 0;
        while !self.is_empty() && size < DECODED_BYTES {
            let (header, records) = match self.next_batch() {
                Ok(batch) => batch,
                // The events before a damaged batch are delivered, and the next call fails.
                Err(_) if next > from => break,
                Err(cause) => return Err(cause),
            };
            for record in records {
                let offset = record_offset(&header, &record);
                if offset >= next {
                    next = offset + 1;
                    let mark = Some(mark(&header, Some(&record)));
                    let event = (!header.attributes.is_control_batch)
                        .then(|| event(topic, &header, record));
                    size += size_of::<Entry>() + event.as_ref().map_or(0, Event::encoded_len);
                    entries.push(Entry { next, event, mark, lost: 0 });
                }
            }
            // A batch keeps its last offset when compaction removes its last records.
            if end(&header) > next {
                next = end(&header);
                entries.push(Entry { next, mark: Some(mark(&header, None)), ..Entry::default() });
            }
            if !self.has_whole_batch() {
                *self = Self::default();
            }
        }
        Ok(entries)
    }

    /// The broker cuts a response at the size limit, usually inside a batch.
    fn has_whole_batch(&self) -> bool {
        match RecordBatchHeader::peek(&self.bytes) {
            Ok(header) => header.total_size() <= self.bytes.len(),
            Err(error) => error.protocol_error_kind() != Some(ProtocolErrorKind::TruncatedFrame),
        }
    }

    /// Removes one batch, and returns its records unless they are aborted.
    fn next_batch(&mut self) -> Result<(RecordBatchHeader, Vec<Record>), String> {
        let header = RecordBatchHeader::peek(&self.bytes).map_err(|error| error.to_string())?;
        while let Some(started) = self.aborted.pop_if(|it| it.first_offset <= header.last_offset())
        {
            self.aborting.insert(started.producer_id);
        }
        let is_control = header.attributes.is_control_batch;
        let is_aborted =
            header.attributes.is_transactional && self.aborting.contains(&header.producer_id);
        if is_aborted && !is_control {
            self.bytes.advance(header.total_size().min(self.bytes.len()));
            return Ok((header, Vec::new()));
        }
        let batch =
            RecordBatch::decode_with_limit(&mut self.bytes, BATCH_BYTES_MAX).map_err(|error| {
                format!("{error}; to skip it, seek the partition to {}", end(&header))
            })?;
        if is_control
            && batch.records.first().and_then(|it| it.key.as_ref()?.get(2..4)) == Some(ABORT_MARKER)
        {
            self.aborting.remove(&header.producer_id);
        }
        Ok((header, batch.records))
    }
}

fn end(batch: &RecordBatchHeader) -> u64 {
    batch.last_offset().saturating_add(1).try_into().unwrap_or_default()
}

fn record_offset(batch: &RecordBatchHeader, record: &Record) -> u64 {
    batch.base_offset.saturating_add(record.offset_delta.into()) as u64
}

fn time_ms(batch: &RecordBatchHeader, record: &Record) -> i64 {
    match batch.attributes.timestamp_type {
        // The broker writes its time only into the header of the batch.
        TimestampType::LogAppendTime => batch.max_timestamp,
        _ => batch.base_timestamp.saturating_add(record.timestamp_delta),
    }
}

fn event(topic: &str, batch: &RecordBatchHeader, record: Record) -> Event {
    let time_ms = time_ms(batch, &record);
    let headers = record.headers.into_iter().map(|header| {
        Header::new(String::from_utf8_lossy(&header.key), header.value.unwrap_or_default())
    });
    Event {
        id: None,
        key: record.key,
        subject: topic.to_owned(),
        headers: headers.collect(),
        payload: record.value,
        time_ms: (time_ms >= 0).then_some(time_ms),
    }
}

/// Returns the mark of an offset. Compaction may rewrite a batch, but changes nothing that a mark is derived from.
fn mark(batch: &RecordBatchHeader, record: Option<&Record>) -> Mark {
    let digest = record.map(|record| {
        let checksum = crc32c(record.value.as_deref().unwrap_or_default());
        time_ms(batch, record).cast_unsigned() ^ (u64::from(checksum) << 32)
    });
    Mark { epoch: Some(batch.partition_leader_epoch).filter(|epoch| *epoch >= 0), digest }
}

/// Returns the mark of an offset from a response that starts there, or `None` if compaction has removed its batch.
pub(super) fn find_mark(mut response: Bytes, offset: u64) -> Option<Mark> {
    let header = RecordBatchHeader::peek(&response).ok()?;
    if !(header.base_offset as u64..end(&header)).contains(&offset) {
        return None;
    }
    // After a seek, the offset may be that of a damaged batch.
    let batch = RecordBatch::decode_with_limit(&mut response, BATCH_BYTES_MAX).ok();
    let mut records = batch.iter().flat_map(|batch| &batch.records);
    Some(mark(&header, records.find(|it| record_offset(&header, it) == offset)))
}

/// Returns true if two marks cannot be of the same record.
pub(super) fn marks_differ(a: Mark, b: Mark) -> bool {
    a.epoch.zip(b.epoch).is_some_and(|(a, b)| a != b)
        || a.digest.zip(b.digest).is_some_and(|(a, b)| a != b)
}
