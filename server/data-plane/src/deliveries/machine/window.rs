//! The window of a target queue: the rows behind its head that have been sent ahead. They are called *followers*.
//!
//! A follower's result is used only when the follower becomes the head. Retries and dead letters therefore work as they do
//! without a window, and a row never has two attempts in flight.

use std::collections::VecDeque;

use callboard_types::limits;

use crate::call::Outcome;

/// The size of a new window. It grows by one with each delivery, and halves with each follower that fails.
const SIZE_FIRST: usize = 16;

#[derive(Debug)]
pub(super) struct Follower {
    pub(super) ticket: u64,
    bytes: usize,
    pub(super) status: Status,
}

#[derive(Debug)]
pub(super) enum Status {
    InFlight,
    /// The target could not take the follower. That does not count as an attempt.
    Returned,
    Ended(Box<Outcome>),
}

#[derive(Debug)]
pub(super) struct Window {
    /// The attempts of the rows that directly follow the head, in order.
    followers: VecDeque<Follower>,
    bytes: usize,
    /// The number of followers that are no longer in flight.
    ended: usize,
    size: usize,
    /// The largest size that the target supports.
    pub(super) size_max: usize,
    /// True if the queue's last result was a delivery.
    pub(super) is_flowing: bool,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            followers: VecDeque::new(),
            bytes: 0,
            ended: 0,
            size: SIZE_FIRST,
            size_max: 0,
            is_flowing: false,
        }
    }
}

impl Window {
    pub(super) fn len(&self) -> usize {
        self.followers.len()
    }

    pub(super) fn is_open(&self) -> bool {
        self.is_flowing && self.ended == 0 && self.len() < self.size.min(self.size_max)
    }

    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.is_open() && self.bytes + bytes <= limits::PAYLOAD_BYTES_MAX
    }

    pub(super) fn push(&mut self, ticket: u64, bytes: usize) {
        self.bytes += bytes;
        self.followers.push_back(Follower { ticket, bytes, status: Status::InFlight });
    }

    /// Returns the index among the queue's rows of the follower with this ticket.
    pub(super) fn row_of(&self, ticket: u64) -> Option<usize> {
        self.followers.binary_search_by_key(&ticket, |it| it.ticket).ok().map(|at| at + 1)
    }

    /// Records the result of a follower that has not become the head yet.
    pub(super) fn on_follower_result(&mut self, row: usize, status: Status) {
        self.followers[row - 1].status = status;
        self.ended += 1;
        let is_returned = |it: &mut Follower| matches!(it.status, Status::Returned);
        while let Some(last) = self.followers.pop_back_if(is_returned) {
            self.bytes -= last.bytes;
            self.ended -= 1;
            self.on_result(false);
        }
    }

    pub(super) fn on_result(&mut self, is_delivered: bool) {
        self.is_flowing = is_delivered;
        self.size = if is_delivered { self.size + 1 } else { self.size / 2 };
        self.size = self.size.min(limits::DELIVERY_WINDOW_MAX);
    }

    /// Removes the first follower, because it has become the head.
    pub(super) fn pop(&mut self) -> Option<Follower> {
        let first = self.followers.pop_front()?;
        self.bytes -= first.bytes;
        self.ended -= usize::from(!matches!(first.status, Status::InFlight));
        Some(first)
    }
}
