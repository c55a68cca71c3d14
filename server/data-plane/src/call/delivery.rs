//! Waiters for deliveries. A delivery is made on behalf of an outbox row, a schedule firing or a channel message, not a
//! caller.

use callboard_types::{CallError, ErrorKind};
use tokio::sync::mpsc;

use super::Outcome;

/// The result of a delivery attempt.
#[derive(Debug)]
pub struct DeliveryOutcome {
    /// The sender's id for the attempt.
    pub ticket: u64,
    /// The target's reply, or the reason why the delivery failed.
    pub outcome: Outcome,
}

/// Waits for the result of one delivery. A result is sent even if the call is dropped in transit.
///
/// The sender must not have more deliveries in flight than its result channel has slots. This guarantees that there is
/// space for every result, without blocking.
#[derive(Debug)]
pub struct DeliveryWaiter {
    results: mpsc::Sender<DeliveryOutcome>,
    ticket: u64,
    answered: bool,
}

impl DeliveryWaiter {
    /// Creates a waiter that reports its result under the sender's ticket.
    #[must_use]
    pub fn new(ends: mpsc::Sender<DeliveryOutcome>, ticket: u64) -> Self {
        Self { results: ends, ticket, answered: false }
    }

    /// Sends the result to the sender, if it is still receiving.
    pub fn answer(mut self, outcome: Outcome) {
        self.send(outcome);
    }

    fn send(&mut self, outcome: Outcome) {
        self.answered = true;
        let _ = self.results.try_send(DeliveryOutcome { ticket: self.ticket, outcome });
    }
}

impl Drop for DeliveryWaiter {
    fn drop(&mut self) {
        if !self.answered {
            self.send(Err(CallError::new(
                ErrorKind::OutcomeUnknown,
                "the delivery was dropped in transit; it may have been applied. It will be retried",
            )));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Reply;

    #[test]
    fn a_delivery_that_is_dropped_on_its_way_ends_as_unknown() {
        let (ends, mut received) = mpsc::channel(2);
        DeliveryWaiter::new(ends.clone(), 1).answer(Ok(Reply::default()));
        drop(DeliveryWaiter::new(ends, 2));
        assert!(received.try_recv().is_ok_and(|end| end.ticket == 1 && end.outcome.is_ok()));
        let lost = received.try_recv().expect("the result of the second delivery");
        assert_eq!(
            (lost.ticket, lost.outcome.expect_err("unknown").kind),
            (2, ErrorKind::OutcomeUnknown)
        );
    }
}
