//! Defines which parts of each row are encrypted, and which associated data each part is bound to.
//!
//! The associated data must be available whenever the value is read, and must not change while the value is stored.

use callboard_types::{ActorId, Millis, Revision, ShardId};

use super::{
    keys::Keys,
    place::{Kind, Place},
    value::Unreadable,
};
use crate::{
    ActorCommit, ActorRecord, BroadcastRow, BroadcastStep, CommitBatch, DeadLetterRow, Error,
    HistoryRow, InboxRow, OutboxRow,
};

fn current(kind: Kind, id: &ActorId, revision: Revision) -> Place {
    Place::of(kind, id).number(revision.0)
}

fn past(kind: Kind, id: &ActorId, revision: Revision, at: Millis) -> Place {
    Place::of(kind, id).number(revision.0).number(at.0.cast_unsigned())
}

fn letter(row: &DeadLetterRow) -> Place {
    Place::of(Kind::Letter, &row.source).text(&row.id)
}

/// Handles a decryption error in a page: ignores a damaged row, which fails later in its decoder, but reports a missing
/// key.
fn left_if_damaged(opened: Result<(), Unreadable>) -> Result<(), Error> {
    match opened {
        Err(why @ Unreadable::NoKey(_)) => Err(why.into()),
        Ok(()) | Err(Unreadable::Damaged) => Ok(()),
    }
}

// === Encryption ===

impl Keys {
    pub(super) fn seal_batch(&self, batch: &mut CommitBatch) -> Result<(), Error> {
        if self.writer().is_none() {
            return Ok(());
        }
        batch.actors.iter_mut().try_for_each(|item| self.seal_actor(item))?;
        for item in &mut batch.inbox {
            let shard = shard_of(&item.id, item.shard);
            let place = Place::in_shard(Kind::Call, &shard, &item.id.key, item.sequence);
            self.seal(&place, &mut item.call)?;
        }
        for item in &mut batch.outbox_done {
            item.dead.as_mut().map_or(Ok(()), |letter| self.seal_letter(letter))?;
        }
        for change in &mut batch.broadcasts {
            if let BroadcastStep::Record { sequence, item, .. } = &mut change.step {
                let place = Place::in_shard(Kind::Message, &change.shard, &change.id, *sequence);
                self.seal(&place, item)?;
            }
        }
        Ok(())
    }

    fn seal_actor(&self, item: &mut ActorCommit) -> Result<(), Error> {
        let (id, record) = (&item.id, &mut item.record);
        let revision = record.revision;
        if let Some(state) = &mut record.state {
            self.seal_state(current(Kind::State, id, revision), state)?;
        }
        self.seal(&current(Kind::Tags, id, revision), &mut record.tags)?;
        self.seal(&current(Kind::Outcomes, id, revision), &mut record.outcomes)?;
        for pack in &mut item.spill {
            self.seal(&Place::of(Kind::Pack, id), &mut pack.data)?;
        }
        let shard = shard_of(id, item.shard);
        for row in &mut item.outbox {
            let place = Place::in_shard(Kind::Item, &shard, &id.key, row.sequence);
            self.seal(&place, &mut row.item)?;
        }
        for row in &mut item.history {
            if let Some(state) = &mut row.state {
                self.seal_state(past(Kind::PastState, id, row.revision, row.at), state)?;
            }
            self.seal(&past(Kind::PastTags, id, row.revision, row.at), &mut row.tags)?;
        }
        item.letters.iter_mut().try_for_each(|letter| self.seal_letter(letter))
    }

    pub(super) fn seal_letter(&self, row: &mut DeadLetterRow) -> Result<(), Error> {
        self.seal(&letter(row), &mut row.letter)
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

    pub(super) fn open_pack(&self, id: &ActorId, pack: &mut bytes::Bytes) -> Result<(), Error> {
        Ok(self.open(&Place::of(Kind::Pack, id), pack)?)
    }

    pub(super) fn open_past(&self, id: &ActorId, row: &mut HistoryRow) -> Result<(), Error> {
        if let Some(state) = &mut row.state {
            self.open_state(past(Kind::PastState, id, row.revision, row.at), state)?;
        }
        self.open(&past(Kind::PastTags, id, row.revision, row.at), &mut row.tags)?;
        Ok(())
    }

    pub(super) fn open_call(&self, shard: &ShardId, row: &mut InboxRow) -> Result<(), Error> {
        let place = Place::in_shard(Kind::Call, shard, &row.id.key, row.sequence);
        left_if_damaged(self.open(&place, &mut row.call))
    }

    pub(super) fn open_item(&self, shard: &ShardId, row: &mut OutboxRow) -> Result<(), Error> {
        let place = Place::in_shard(Kind::Item, shard, &row.key, row.sequence);
        left_if_damaged(self.open(&place, &mut row.item))
    }

    pub(super) fn open_message(
        &self,
        shard: &ShardId,
        row: &mut BroadcastRow,
    ) -> Result<(), Error> {
        let place = Place::in_shard(Kind::Message, shard, &row.id, row.sequence);
        left_if_damaged(self.open(&place, &mut row.item))
    }

    pub(super) fn open_letter(&self, row: &mut DeadLetterRow) -> Result<(), Error> {
        left_if_damaged(self.open(&letter(row), &mut row.letter))
    }
}

fn shard_of(id: &ActorId, number: u32) -> ShardId {
    ShardId { system: id.system.clone(), actor_type: id.actor_type.clone(), number }
}
