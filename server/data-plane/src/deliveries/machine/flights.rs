//! Tracks the attempts in flight, and limits their number.

use callboard_types::limits;
use hashbrown::HashMap;

/// The maximum number of followers in flight per worker. They have their own limit, so that the windows of slow targets
/// cannot stop other queues.
const FOLLOWERS_MAX: usize = 4_096;
/// The maximum number of all attempts in flight per worker.
pub const ATTEMPTS_MAX: usize = limits::DELIVERIES_IN_FLIGHT_MAX + FOLLOWERS_MAX;

#[derive(Clone, Copy, Debug)]
pub(super) struct Flight {
    /// The attempt's queue, or `None` if its result is no longer needed.
    pub(super) queue: Option<usize>,
    /// True if the attempt was sent as a follower, even if its row has become the head since.
    pub(super) is_follower: bool,
}

#[derive(Debug, Default)]
pub(super) struct Flights {
    by_ticket: HashMap<u64, Flight>,
    followers: usize,
    pub(super) last_ticket: u64,
}

impl Flights {
    pub(super) fn is_empty(&self) -> bool {
        self.by_ticket.is_empty()
    }

    pub(super) fn heads(&self) -> usize {
        self.by_ticket.len() - self.followers
    }

    pub(super) fn has_follower_slot(&self) -> bool {
        self.followers < FOLLOWERS_MAX
    }

    /// Records an attempt, and returns its ticket.
    pub(super) fn start(&mut self, queue: usize, is_follower: bool) -> u64 {
        self.last_ticket += 1;
        self.followers += usize::from(is_follower);
        self.by_ticket.insert(self.last_ticket, Flight { queue: Some(queue), is_follower });
        self.last_ticket
    }

    pub(super) fn get(&self, ticket: u64) -> Option<Flight> {
        self.by_ticket.get(&ticket).copied()
    }

    pub(super) fn end(&mut self, ticket: u64) -> Option<Flight> {
        let flight = self.by_ticket.remove(&ticket)?;
        self.followers -= usize::from(flight.is_follower);
        Some(flight)
    }

    /// Ignores the result of an attempt. It counts against the limit until that result arrives.
    pub(super) fn ignore(&mut self, ticket: u64) {
        if let Some(flight) = self.by_ticket.get_mut(&ticket) {
            flight.queue = None;
        }
    }
}
