//! The node's side of a lease.

use callboard_types::Tick;

use super::Timings;

/// The maximum number of renewals awaiting a reply. At four renewals per second, the limit is reached only when the
/// oldest renewal is already too old to extend the lease.
const IN_FLIGHT_MAX: usize = 64;
/// The maximum number of confirmations that wait for the state machine to catch up.
const PENDING_MAX: usize = 16;

/// The node's status in its own copy of the state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStatus {
    /// The node is up or draining, in this incarnation.
    Member,
    /// The node is down, or its start has not been applied yet, so it must not serve.
    Inactive,
}

/// The change to make to the node's [`callboard_types::Lease`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum Grant {
    /// Leave the lease unchanged.
    Unchanged,
    /// Extend the lease until this tick.
    Extend(Tick),
    /// End the lease immediately.
    Revoke,
}

/// Computes how long the node may serve from its confirmed renewals. Each incarnation has one holder. A single task
/// sends the renewals, passes in the replies, and applies each returned [`Grant`].
#[derive(Clone, Debug)]
pub struct Holder {
    timings: Timings,
    next_renewal: u64,
    /// The renewals awaiting a reply, as (renewal number, send time), oldest first.
    in_flight: Vec<(u64, Tick)>,
    /// The confirmed renewals that wait for the state machine, as (send time, log index that must be applied first).
    /// Both values increase along the list.
    pending: Vec<(Tick, u64)>,
    applied: u64,
    status: MemberStatus,
}

impl Holder {
    /// Creates a holder without a lease.
    #[must_use]
    pub fn new(timings: Timings) -> Self {
        Self {
            timings,
            next_renewal: 0,
            in_flight: Vec::new(),
            pending: Vec::new(),
            applied: 0,
            status: MemberStatus::Inactive,
        }
    }

    /// Records a renewal that is about to be sent, and returns its number for [`Holder::on_confirmed`]. Read `now`
    /// before sending.
    pub fn record_sent(&mut self, now: Tick) -> u64 {
        let served = self.timings.serve_micros();
        self.in_flight.retain(|(_, sent)| now.micros_since(*sent) < served);
        if self.in_flight.len() >= IN_FLIGHT_MAX {
            self.in_flight.remove(0);
        }
        let number = self.next_renewal;
        self.next_renewal += 1;
        self.in_flight.push((number, now));
        number
    }

    /// Handles the leader's confirmation of a renewal. The lease is extended only once the node has applied the log up
    /// to `applied_at_least`. Renewals that are not in flight are ignored.
    pub fn on_confirmed(&mut self, renewal: u64, applied_at_least: u64) -> Grant {
        let Some(at) = self.in_flight.iter().position(|(number, _)| *number == renewal) else {
            return Grant::Unchanged;
        };
        let (_, sent) = self.in_flight.remove(at);
        // This confirmation is redundant if a pending one extends the lease at least as far, and does not wait for a
        // higher log index.
        if self.pending.iter().any(|(later, index)| *later >= sent && *index <= applied_at_least) {
            return Grant::Unchanged;
        }
        self.pending.retain(|(earlier, index)| *earlier > sent || *index < applied_at_least);
        if self.pending.len() >= PENDING_MAX {
            self.pending.remove(0);
        }
        let at = self.pending.partition_point(|(earlier, _)| *earlier < sent);
        self.pending.insert(at, (sent, applied_at_least));
        self.grant_latest()
    }

    /// Discards a renewal that failed or was not confirmed.
    pub fn on_rejected(&mut self, renewal: u64) {
        self.in_flight.retain(|(number, _)| *number != renewal);
    }

    /// Records that the state machine has applied the log up to `index`, and the node's status at that index.
    pub fn applied(&mut self, index: u64, status: MemberStatus) -> Grant {
        self.applied = self.applied.max(index);
        let previous = std::mem::replace(&mut self.status, status);
        match (previous, status) {
            (MemberStatus::Member, MemberStatus::Inactive) => Grant::Revoke,
            _ => self.grant_latest(),
        }
    }

    /// Extends the lease, using the latest confirmed renewal whose required log index has been applied.
    fn grant_latest(&mut self) -> Grant {
        if self.status == MemberStatus::Inactive {
            return Grant::Unchanged;
        }
        let ready = self.pending.partition_point(|(_, index)| *index <= self.applied);
        match self.pending.drain(..ready).next_back() {
            Some((sent, _)) => {
                Grant::Extend(Tick(sent.0.saturating_add(self.timings.serve_micros())))
            }
            None => Grant::Unchanged,
        }
    }
}
