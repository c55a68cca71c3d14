//! Defines which parts of each row are encrypted, and which associated data each part is bound to.
//!
//! The associated data must be available whenever the value is read, and must not change while the value is stored.

use std::sync::Arc;

use callboard_types::{ActorId, Millis, Revision, ShardId};

use super::{
    keys::Keys,
    location::{Kind, Location},
    value::{DecryptError, is_any_sealed},
};
use crate::{
    ActorCommit, ActorRecord, BroadcastRow, BroadcastStep, CommitBatch, DeadLetterRow, Error,
    HistoryRow, InboxRow, LogEntry, OutboxRow, ScanRow,
};

fn current(kind: Kind, id: &ActorId, revision: Revision) -> Location {
    Location::of(kind, id).number(revision.0)
}

fn past(kind: Kind, id: &ActorId, revision: Revision, at: Millis) -> Location {
    Location::of(kind, id).number(revision.0).number(at.0.cast_unsigned())
}

fn log_entry(id: &ActorId, entry: &LogEntry) -> Location {
    Location::of(Kind::LogEntry, id).number(entry.position).number(entry.at.0.cast_unsigned())
}

fn dead_letter(row: &DeadLetterRow) -> Location {
    Location::of(Kind::DeadLetter, &row.source).text(&row.id)
}

/// Handles the result of decrypting one row of a page. A missing key is an error. A damaged row is not an error here:
/// it stays encrypted, and fails later when it is decoded.
fn ignore_damaged(opened: Result<(), DecryptError>) -> Result<(), Error> {
    match opened {
        Err(why @ DecryptError::NoKey(_)) => Err(why.into()),
        Ok(()) | Err(DecryptError::Damaged) => Ok(()),
    }
}

// === Encryption ===

impl Keys {
    pub(super) fn seal_batch(&self, batch: &mut CommitBatch) -> Result<(), Error> {
        if self.encryption_key().is_none() {
            return Ok(());
        }
        batch.actors.iter_mut().try_for_each(|item| self.seal_actor(item))?;
        for item in &mut batch.inbox {
            let shard = shard_of(&item.id, item.shard);
            let place = Location::in_shard(Kind::Call, &shard, &item.id.key, item.sequence);
            self.seal(&place, &mut item.call)?;
        }
        for item in &mut batch.outbox_done {
            item.dead_letter
                .as_mut()
                .map_or(Ok(()), |dead_letter| self.seal_dead_letter(dead_letter))?;
        }
        for change in &mut batch.broadcasts {
            if let BroadcastStep::Record { sequence, item, .. } = &mut change.step {
                let place = Location::in_shard(Kind::Message, &change.shard, &change.id, *sequence);
                self.seal(&place, item)?;
            }
        }
        Ok(())
    }

    fn seal_actor(&self, item: &mut ActorCommit) -> Result<(), Error> {
        let id = &item.id;
        let record = &mut item.record;
        let revision = record.revision;
        if let Some(state) = &mut record.state {
            self.seal_state(current(Kind::State, id, revision), state)?;
        }
        self.seal(&current(Kind::Tags, id, revision), &mut record.tags)?;
        self.seal(&current(Kind::Outcomes, id, revision), &mut record.outcomes)?;
        for pack in &mut item.spill {
            self.seal(&Location::of(Kind::Pack, id), &mut pack.data)?;
        }
        let shard = shard_of(id, item.shard);
        for row in &mut item.outbox {
            let place = Location::in_shard(Kind::Item, &shard, &id.key, row.sequence);
            self.seal(&place, &mut row.item)?;
        }
        for row in &mut item.history {
            if let Some(state) = &mut row.state {
                self.seal_state(past(Kind::PastState, id, row.revision, row.at), state)?;
            }
            self.seal(&past(Kind::PastTags, id, row.revision, row.at), &mut row.tags)?;
        }
        for entry in &mut item.log {
            self.seal(&log_entry(id, entry), &mut entry.data)?;
        }
        if let Some(calls) = &mut item.calls {
            for entry in &mut calls.entries {
                self.seal(&log_entry(&calls.id, entry), &mut entry.data)?;
            }
        }
        item.dead_letters.iter_mut().try_for_each(|dead_letter| self.seal_dead_letter(dead_letter))
    }

    pub(super) fn seal_dead_letter(&self, row: &mut DeadLetterRow) -> Result<(), Error> {
        self.seal(&dead_letter(row), &mut row.payload)
    }
}

// === Decryption ===

impl Keys {
    pub(super) fn open_record(&self, id: &ActorId, record: &mut ActorRecord) -> Result<(), Error> {
        let revision = record.revision;
        if let Some(state) = &mut record.state {
            self.open_state(current(Kind::State, id, revision), state)?;
        }
        self.open(&current(Kind::Tags, id, revision), &mut record.tags)?;
        self.open(&current(Kind::Outcomes, id, revision), &mut record.outcomes)?;
        Ok(())
    }

    pub(super) fn open_scanned(
        &self,
        system: &Arc<str>,
        actor_type: &Arc<str>,
        row: &mut ScanRow,
    ) -> Result<(), Error> {
        // Building the locations takes three allocations per row, which a store without encryption should not pay for.
        if !is_any_sealed(row.state.as_ref(), &row.tags) {
            return Ok(());
        }
        let id = ActorId {
            system: system.clone(),
            actor_type: actor_type.clone(),
            key: row.key.as_str().into(),
        };
        if let Some(state) = &mut row.state {
            self.open_state(current(Kind::State, &id, row.revision), state)?;
        }
        Ok(self.open(&current(Kind::Tags, &id, row.revision), &mut row.tags)?)
    }

    pub(super) fn open_log_entry(&self, id: &ActorId, entry: &mut LogEntry) -> Result<(), Error> {
        Ok(self.open(&log_entry(id, entry), &mut entry.data)?)
    }

    pub(super) fn open_pack(&self, id: &ActorId, pack: &mut bytes::Bytes) -> Result<(), Error> {
        Ok(self.open(&Location::of(Kind::Pack, id), pack)?)
    }

    pub(super) fn open_past(&self, id: &ActorId, row: &mut HistoryRow) -> Result<(), Error> {
        if let Some(state) = &mut row.state {
            self.open_state(past(Kind::PastState, id, row.revision, row.at), state)?;
        }
        self.open(&past(Kind::PastTags, id, row.revision, row.at), &mut row.tags)?;
        Ok(())
    }

    pub(super) fn open_call(&self, shard: &ShardId, row: &mut InboxRow) -> Result<(), Error> {
        let place = Location::in_shard(Kind::Call, shard, &row.id.key, row.sequence);
        ignore_damaged(self.open(&place, &mut row.call))
    }

    pub(super) fn open_item(&self, shard: &ShardId, row: &mut OutboxRow) -> Result<(), Error> {
        let place = Location::in_shard(Kind::Item, shard, &row.key, row.sequence);
        ignore_damaged(self.open(&place, &mut row.item))
    }

    pub(super) fn open_message(
        &self,
        shard: &ShardId,
        row: &mut BroadcastRow,
    ) -> Result<(), Error> {
        let place = Location::in_shard(Kind::Message, shard, &row.id, row.sequence);
        ignore_damaged(self.open(&place, &mut row.item))
    }

    pub(super) fn open_dead_letter(&self, row: &mut DeadLetterRow) -> Result<(), Error> {
        ignore_damaged(self.open(&dead_letter(row), &mut row.payload))
    }
}

fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: id.system.clone(), actor_type: id.actor_type.clone(), number }
}
