//! Computes how many more events a cursor's outbox should take. This module does no I/O.
//!
//! A backlog belongs in the broker. The outbox needs only enough events to keep the actors busy. A slow actor must not
//! use up that window, so it counts only in part, up to `max_pending`.

use callboard_proto::control::v1::GetOutboxResponse;

/// The events in flight for a whole source, and the bounds of one partition's share.
const SOURCE_WINDOW: u64 = 4_096;
const PARTITION_WINDOW_MIN: u64 = 128;
const PARTITION_WINDOW_MAX: u64 = 2_048;
/// The number of actors with long queues that fill the window.
const BUSY_ACTORS: u64 = 16;
/// The number of events per target that a node keeps in memory, unless the target is stalled. All actors share that memory.
const NODE_QUEUE_EVENTS: u64 = 256;
const IN_MEMORY_MIN: u64 = 10 * NODE_QUEUE_EVENTS;
const PENDING_DEFAULT: u64 = 20_000;
/// The event size for which the limits are meant. They shrink in proportion for larger events.
const USUAL_EVENT_BYTES: u64 = 8 << 10;

#[derive(Debug)]
pub(super) struct Capacity {
    window: u64,
    max_pending: u64,
    /// A moving average.
    event_bytes: u64,
    /// The number of events that may be added before the outbox is measured again.
    pub(super) free: u64,
    /// An upper bound of the events in the outbox.
    pub(super) pending: u64,
}

impl Capacity {
    pub(super) fn new(partitions: usize, max_pending: Option<u64>) -> Self {
        let window = (SOURCE_WINDOW / partitions.max(1) as u64)
            .clamp(PARTITION_WINDOW_MIN, PARTITION_WINDOW_MAX);
        Self {
            window,
            max_pending: max_pending.unwrap_or(PENDING_DEFAULT),
            event_bytes: 0,
            free: 0,
            pending: 0,
        }
    }

    pub(super) fn measure(&mut self, outbox: &GetOutboxResponse) {
        let scale = (self.event_bytes / USUAL_EVENT_BYTES).max(1);
        let window = (self.window / scale).max(BUSY_ACTORS);
        let capped = |queues: &[u32], cap: u64| {
            queues.iter().map(|events| cap.min((*events).into())).sum::<u64>()
        };
        self.pending = outbox.moving.iter().chain(&outbox.stalled).copied().map(u64::from).sum();
        let in_window = window.saturating_sub(capped(&outbox.moving, window / BUSY_ACTORS));
        let in_memory = IN_MEMORY_MIN.max(3 * self.window).saturating_sub(
            capped(&outbox.moving, NODE_QUEUE_EVENTS) + outbox.stalled.len() as u64,
        );
        let in_total = self.max_pending.div_ceil(scale).saturating_sub(self.pending);
        // Waiting for a quarter of the window keeps the batches large.
        let is_full = outbox.incomplete || in_window < window / 4;
        self.free = if is_full { 0 } else { in_window.min(in_memory).min(in_total) };
    }

    pub(super) fn add(&mut self, events: u64, bytes: u64) {
        self.free = self.free.saturating_sub(events.max(bytes / USUAL_EVENT_BYTES));
        self.pending += events;
        self.event_bytes = (self.event_bytes * BUSY_ACTORS + bytes) / (BUSY_ACTORS + events);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_open(capacity: &mut Capacity, moving: &[u32], stalled: &[u32]) -> bool {
        capacity.measure(&GetOutboxResponse {
            moving: moving.into(),
            stalled: stalled.into(),
            ..Default::default()
        });
        capacity.free > 0
    }

    #[test]
    fn slow_actors_leave_capacity_for_others_until_the_limit() {
        for partitions in [1, 100] {
            let capacity = &mut Capacity::new(partitions, None);
            assert!(is_open(capacity, &[5_000], &[200; 70]));
            assert!(is_open(capacity, &[], &[1; 2_000]));
            assert!(!is_open(capacity, &[], &[20_000]));
            assert!(!is_open(capacity, &[2; 1_000], &[]), "all actors are busy");
        }
    }

    #[test]
    fn large_events_shrink_the_window() {
        let capacity = &mut Capacity::new(1, None);
        assert!(is_open(capacity, &[1; 100], &[]));
        (0..16).for_each(|_| capacity.add(1, 1 << 20));
        assert!(capacity.free == 0 && !is_open(capacity, &[1; 100], &[]));
    }
}
