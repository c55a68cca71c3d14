//! The named timers, tells and broadcasts that an actor has committed and that are not delivered yet.

use callboard_proto::control::v1::PendingCall;
use callboard_statestore::{OutboxRow, StateStore};
use callboard_types::{CallError, Durability, limits};

use crate::{
    activation::{machine::TIMER_ENTRY, named_timers::ID_SUFFIX, outcome::Outcomes},
    convert,
    deliveries::Item,
    router::Route,
    store::read_error,
};

/// The outbox of one actor, in the order of due times.
#[derive(Debug, Default)]
pub(in crate::grpc) struct Pending {
    /// The pending calls, each with the sequence number of its row.
    calls: Vec<(u64, PendingCall)>,
    /// True if the actor has more rows than were read.
    more: bool,
}

impl Pending {
    /// Reads the actor's rows. Timers that were replaced or cancelled are left out.
    pub(in crate::grpc) async fn read(
        store: &dyn StateStore,
        route: &Route,
    ) -> Result<Self, CallError> {
        if route.actor_type.definition.durability != Durability::Durable {
            return Ok(Self::default());
        }
        let shard = route.actor_type.view.shard_id(route.shard);
        let rows = store.outbox_of(&shard, &route.key, limits::PENDING_READ_MAX).await;
        let (rows, more) = rows.map_err(|error| read_error(&error))?;
        let mut calls: Vec<_> = rows.iter().filter_map(describe).collect();
        if calls.iter().any(|(_, call)| !call.timer.is_empty()) {
            // The actor's row lists its current timers. Load it after the outbox rows, or a timer that was set between
            // the two reads would look cancelled.
            let records =
                store.load(&[route.actor_id()]).await.map_err(|error| read_error(&error))?;
            let record = records.into_iter().flatten().next().unwrap_or_default();
            if let Ok(Outcomes { timers, .. }) =
                Outcomes::load(&record.outcomes, record.spilled_until)
            {
                calls.retain(|(_, call)| {
                    call.timer.is_empty() || timers.is_current(&call.request_id)
                });
            }
        }
        Ok(Self { calls, more })
    }

    /// Returns the first calls, and whether there are more. If `timer` is not empty, returns only the timer with that
    /// name.
    pub(super) fn into_first(mut self, timer: &str) -> (Vec<PendingCall>, bool) {
        self.calls.retain(|(_, call)| timer.is_empty() || call.timer == timer);
        let has_more = self.more || self.calls.len() > limits::PENDING_SHOWN_MAX;
        let first = self.calls.into_iter().take(limits::PENDING_SHOWN_MAX);
        (first.map(|(_, call)| call).collect(), has_more)
    }

    /// Returns the sequence number and due time of the call with this request id.
    pub(in crate::grpc) fn find(&self, request_id: &str) -> Option<(u64, i64)> {
        let entry = self.calls.iter().find(|(_, call)| call.request_id == request_id);
        entry.map(|(sequence, call)| (*sequence, call.due_at_ms))
    }
}

/// Describes an outbox row. Returns `None` for a row that cannot be decoded, which becomes a dead letter when it is
/// due.
fn describe(row: &OutboxRow) -> Option<(u64, PendingCall)> {
    let item = Item::decode(&row.item).ok()?;
    let mut pending = PendingCall {
        request_id: item.id().to_owned(),
        due_at_ms: row.due_at.0,
        created_at_ms: item.created_at().0,
        ..PendingCall::default()
    };
    match item {
        Item::Broadcast(message) => pending.channel = message.channel,
        Item::Call(mut call) => {
            if call.request_id.ends_with(ID_SUFFIX) {
                pending.timer = call.metadata.remove(TIMER_ENTRY).unwrap_or_default();
            }
            pending.target = Some(convert::actor_id_to_proto(&call.target));
            pending.action = call.action;
        }
    }
    Some((row.sequence, pending))
}
