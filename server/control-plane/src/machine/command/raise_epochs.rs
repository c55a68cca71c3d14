//! The command that raises shard epochs above the epochs recorded in the store.

use callboard_types::{CallError, Epoch, ErrorKind};
use serde::{Deserialize, Serialize};

use crate::machine::Machine;

/// The highest epoch accepted from a store. No cluster runs long enough to reach it, so a higher value indicates
/// corruption.
pub const EPOCH_MAX: Epoch = Epoch(1 << 62);

/// A request to raise the epoch of one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EpochRaise {
    /// The type's id.
    pub type_id: u32,
    /// The shard.
    pub shard: u32,
    /// The epoch recorded in the store. If the shard's epoch in the cluster metadata is lower, the command raises it
    /// above the stored epoch.
    ///
    /// If the shard is at exactly this epoch, nothing changes. That normally means that the current owner wrote the
    /// store's row, and that an earlier owner saw that row and sent this request.
    ///
    /// This assumption does not hold when a lost control plane is rebuilt. In that case, pass the stored epoch plus
    /// one.
    pub above: Epoch,
}

/// Raises the epochs of shards that their owner could not claim because the store has a higher epoch. This happens when
/// the control plane was rebuilt from outdated metadata. Shard owners do not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RaiseEpochs {
    /// The shards to raise. A shard whose epoch is already high enough is skipped.
    pub shards: Vec<EpochRaise>,
}

impl RaiseEpochs {
    pub(super) fn run(self, machine: &mut Machine) -> Result<bool, CallError> {
        if let Some(damaged) = self.shards.iter().find(|raised| raised.above > EPOCH_MAX) {
            return Err(CallError::new(
                ErrorKind::InvalidArgument,
                format!(
                    "the store has an impossibly high epoch {} for shard {} of the type with id {}: the shard's \
                     row in the shard_fence table is damaged",
                    damaged.above, damaged.shard, damaged.type_id
                ),
            ));
        }
        let shards = self.shards.into_iter().map(|one| (one.type_id, one.shard, one.above));
        Ok(machine.edit_shards(shards, |editor, number, above| {
            let shard = &mut editor.shards[number];
            let low = shard.epoch < above;
            if low {
                shard.epoch = above.next();
            }
            low
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::command::{
        Command,
        fixtures::{cluster, counter, epochs, offer, owners, view},
    };

    #[test]
    fn an_epoch_rises_above_the_stored_epoch_and_never_falls() {
        let mut machine = cluster(1);
        machine.apply(offer(1, vec![counter(3)]));
        let type_id = view(&machine, "Counter").id;
        let mut raise = |above: u64| {
            let shards = vec![EpochRaise { type_id, shard: 1, above: Epoch(above) }];
            machine.apply(Command::RaiseEpochs(RaiseEpochs { shards }))
        };
        assert!(raise(40).changed);
        assert!(!raise(40).changed);
        assert!(!raise(41).changed, "the current epoch, reported by an earlier owner");
        assert!(!raise(3).changed);
        raise(u64::MAX).outcome.expect_err("damage");
        assert_eq!((owners(&machine), epochs(&machine)), (vec![1, 1, 1], vec![1, 41, 1]));
    }
}
