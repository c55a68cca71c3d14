//! Splits a batch that the store has rejected as a whole.

use callboard_statestore::CommitBatch;

/// Some items of a batch, as a batch of their own.
#[derive(Debug, Default)]
pub(super) struct Part {
    pub(super) batch: CommitBatch,
    /// The index of each item in the results of the whole batch.
    pub(super) indexes: Vec<usize>,
}

/// Splits a batch into two parts that must be committed in order. Returns `None` if the batch has a single item.
///
/// Inbox insertions come first, because one batch can both insert a call's inbox row and delete it. If the deletion
/// were committed first, the row would remain and the call would run again.
pub(super) fn halve(batch: &CommitBatch) -> Option<[Part; 2]> {
    let count = batch.len();
    if count < 2 {
        return None;
    }
    let actors = batch.actors.len();
    let inbox = batch.inbox.len();
    let is_mixed = inbox > 0 && inbox < count;
    let is_first = |at: usize| match is_mixed {
        true => (actors..actors + inbox).contains(&at),
        false => at < count / 2,
    };
    let mut parts = [Part::default(), Part::default()];
    let mut at = 0;
    let mut next = || {
        at += 1;
        (usize::from(!is_first(at - 1)), at - 1)
    };
    macro_rules! share_out {
        ($($kind:ident),*) => {$(
            for item in &batch.$kind {
                let (part, index) = next();
                parts[part].batch.$kind.push(item.clone());
                parts[part].indexes.push(index);
            }
        )*};
    }
    // The order must match that of the results.
    share_out!(actors, inbox, outbox_done, broadcasts);
    Some(parts)
}

#[cfg(test)]
mod tests {
    use callboard_statestore::{BroadcastChange, BroadcastStep, OutboxDone};
    use callboard_types::{Epoch, ShardId};

    use super::*;

    #[test]
    fn every_item_appears_once_with_its_index() {
        let shard = ShardId { system: "default".into(), actor_type: "Counter".into(), number: 0 };
        let done = |sequence| OutboxDone {
            shard: shard.clone(),
            epoch: Epoch(1),
            sequence,
            dead_letter: None,
        };
        let change = BroadcastChange {
            shard: shard.clone(),
            epoch: Epoch(1),
            id: "m".into(),
            step: BroadcastStep::Done,
        };
        let batch = CommitBatch {
            outbox_done: (0..4).map(done).collect(),
            broadcasts: vec![change],
            ..CommitBatch::default()
        };
        let [first, second] = halve(&batch).expect("there are two halves");
        assert_eq!((first.indexes, second.indexes), (vec![0, 1], vec![2, 3, 4]));
        assert_eq!(second.batch.outbox_done, [done(2), done(3)]);
        assert_eq!(second.batch.broadcasts, batch.broadcasts);
        let one = CommitBatch { outbox_done: vec![done(1)], ..CommitBatch::default() };
        assert!(halve(&one).is_none());
    }
}
