//! Records published messages in the store, one row per shard, and reports to the fan-out which shards succeeded.
//!
//! The fan-out retries every shard that did not record a message, so a shard may decline at no risk.

use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
};

use bytes::Bytes;
use callboard_statestore::BroadcastStep;
use callboard_types::Millis;
use slab::Slab;
use tokio::sync::oneshot;

use super::{
    scans::Scans,
    writes::{Write, Writes},
};
use crate::{
    catalog::TypeShard,
    channels::Publication,
    worker::{actor_type::ShardStatus, claims, context::Context},
    workers::BroadcastReceipt,
};

/// The most messages that wait for the claim of one shard.
const UNCLAIMED_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Recorder {
    requests: Slab<Request>,
    /// Messages for shards that are being claimed, each with the index of its request.
    unclaimed: HashMap<TypeShard, Vec<(usize, Arc<Publication>)>>,
    /// The rows that are being written, as (shard, message id).
    writing: HashSet<(TypeShard, String)>,
    /// The most recently encoded message, which the rows of all its shards share.
    encoded: Option<(Arc<Publication>, Bytes)>,
}

/// A request to record one message in several shards.
#[derive(Debug)]
struct Request {
    pending_shards: usize,
    result: BroadcastReceipt,
    reply_to: oneshot::Sender<BroadcastReceipt>,
}

/// The result for one shard.
#[derive(Clone, Copy, Debug)]
enum ShardResult {
    Recorded,
    /// The shard has too many undelivered messages.
    Full,
    /// The shard cannot record the message at the moment.
    Declined,
}

impl Recorder {
    pub(super) fn record_all(
        &mut self,
        cx: &mut Context,
        (scans, writes): (&Scans, &mut Writes),
        message: &Arc<Publication>,
        shards: Vec<TypeShard>,
        reply_to: oneshot::Sender<BroadcastReceipt>,
    ) {
        let result = BroadcastReceipt::default();
        if shards.is_empty() {
            return drop(reply_to.send(result));
        }
        let request =
            self.requests.insert(Request { pending_shards: shards.len(), result, reply_to });
        for shard in shards {
            match cx.shards.status(shard) {
                ShardStatus::Serving => self.record(cx, (scans, writes), (request, shard), message),
                ShardStatus::NotOwned => self.complete(request, shard, ShardResult::Declined),
                ShardStatus::NeedsClaim => {
                    let waiting = self.unclaimed.entry(shard).or_default();
                    if waiting.len() < UNCLAIMED_MAX {
                        waiting.push((request, Arc::clone(message)));
                        claims::claim_shard(cx, shard);
                    } else {
                        self.complete(request, shard, ShardResult::Declined);
                    }
                }
            }
        }
    }

    /// Records the messages that waited for a shard's claim.
    pub(super) fn on_claimed(
        &mut self,
        cx: &mut Context,
        (scans, writes): (&Scans, &mut Writes),
        shard: TypeShard,
    ) {
        for (request, message) in self.unclaimed.remove(&shard).unwrap_or_default() {
            self.record(cx, (scans, writes), (request, shard), &message);
        }
    }

    /// Declines the messages that wait for a shard which this worker has stopped serving.
    pub(super) fn forget(&mut self, shard: TypeShard) {
        for (request, _) in self.unclaimed.remove(&shard).unwrap_or_default() {
            self.complete(request, shard, ShardResult::Declined);
        }
    }

    pub(super) fn on_written(&mut self, request: usize, shard: TypeShard, id: &str, durable: bool) {
        self.writing.remove(&(shard, id.to_owned()));
        let result = if durable { ShardResult::Recorded } else { ShardResult::Declined };
        self.complete(request, shard, result);
    }

    /// Submits the write that records a message in a shard, or reports that the shard cannot take it now.
    fn record(
        &mut self,
        cx: &mut Context,
        (scans, writes): (&Scans, &mut Writes),
        (request, shard): (usize, TypeShard),
        message: &Arc<Publication>,
    ) {
        if scans.is_full(shard) {
            return self.complete(request, shard, ShardResult::Full);
        }
        let id = message.record_id();
        let at = cx.round.wall;
        let must_wait = self.writing.contains(&(shard, id.clone()))
            || cx.out.store_is_down()
            || cx.out.writer_is_full()
            // Without the cluster time, the row would look ancient and be deleted as expired.
            || at == Millis(0);
        let Some(state) = cx.shards.get_mut(shard).filter(|_| !must_wait) else {
            return self.complete(request, shard, ShardResult::Declined);
        };
        state.messages += 1;
        // Put the epoch in the high bits, so that a new owner's messages sort after those of the previous owner.
        let sequence = (state.epoch.0 << 32) | u64::from(state.messages);
        let write = Write::Record { shard, epoch: state.epoch, request, id: id.clone() };
        let step = BroadcastStep::Record { sequence, at, item: self.encode(message) };
        self.writing.insert((shard, id.clone()));
        writes.submit(cx, shard, (id, step), write);
    }

    fn encode(&mut self, message: &Arc<Publication>) -> Bytes {
        match &self.encoded {
            Some((cached, row)) if Arc::ptr_eq(cached, message) => row.clone(),
            _ => {
                let row = message.encode();
                self.encoded = Some((Arc::clone(message), row.clone()));
                row
            }
        }
    }

    /// Notes the result for one shard, and replies once all shards have a result.
    fn complete(&mut self, index: usize, shard: TypeShard, result: ShardResult) {
        let Some(request) = self.requests.get_mut(index) else { return };
        match result {
            ShardResult::Recorded => request.result.recorded.push(shard),
            ShardResult::Full => request.result.full.push(shard),
            ShardResult::Declined => {}
        }
        request.pending_shards -= 1;
        if request.pending_shards == 0 {
            let request = self.requests.remove(index);
            // If the fan-out has stopped waiting, it sends the message again.
            let _ = request.reply_to.send(request.result);
        }
    }
}
