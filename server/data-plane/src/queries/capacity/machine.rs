//! Decides which system's query gets the next permit.
//!
//! The system that holds the fewest permits goes first, and equal systems take turns. The queries of one system start in
//! their order of arrival. A system's long queue therefore delays another system only until one permit is released.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// The most permits that may be held at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) total: usize,
    pub(super) per_system: usize,
}

/// The permits that are held, and the waiters of type `W`. A ticket identifies a waiter, and later its permit.
#[derive(Debug)]
pub(super) struct FairQueue<W> {
    limits: Limits,
    held: usize,
    /// The systems that hold a permit or wait for one.
    systems: HashMap<Arc<str>, System<W>>,
    /// Numbers the tickets and the turns.
    counter: u64,
}

#[derive(Debug)]
struct System<W> {
    held: usize,
    /// When the system last got a permit, or began to wait.
    turn: u64,
    waiting: BTreeMap<u64, W>,
}

impl<W> Default for FairQueue<W> {
    fn default() -> Self {
        let limits = Limits { total: 0, per_system: 0 };
        Self { limits, held: 0, systems: HashMap::new(), counter: 0 }
    }
}

impl<W> FairQueue<W> {
    /// Adds a waiter and returns its ticket. `limits` apply from now on.
    pub(super) fn join(&mut self, system: &Arc<str>, limits: Limits, waiter: W) -> u64 {
        self.limits = limits;
        self.counter += 1;
        let ticket = self.counter;
        let new = || System { held: 0, turn: ticket, waiting: BTreeMap::new() };
        self.systems.entry(Arc::clone(system)).or_insert_with(new).waiting.insert(ticket, waiter);
        ticket
    }

    /// Removes a waiter, or releases its permit if it has one.
    pub(super) fn leave(&mut self, system: &str, ticket: u64) {
        let Some(found) = self.systems.get_mut(system) else { return };
        if found.waiting.remove(&ticket).is_none() {
            found.held -= 1;
            self.held -= 1;
        }
        if found.held == 0 && found.waiting.is_empty() {
            self.systems.remove(system);
        }
    }

    /// Gives a permit to the next waiter, if the limits allow it.
    pub(super) fn grant(&mut self) -> Option<W> {
        if self.held >= self.limits.total {
            return None;
        }
        let may_start = |it: &System<W>| !it.waiting.is_empty() && it.held < self.limits.per_system;
        let candidates = self.systems.values_mut().filter(|it| may_start(it));
        let next = candidates.min_by_key(|it| (it.held, it.turn))?;
        self.counter += 1;
        self.held += 1;
        next.held += 1;
        next.turn = self.counter;
        next.waiting.pop_first().map(|(_, waiter)| waiter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue whose waiters are named after their system and their position, such as `a1`.
    struct Fixture {
        queue: FairQueue<&'static str>,
        limits: Limits,
        tickets: HashMap<&'static str, u64>,
    }

    impl Fixture {
        fn new(total: usize, per_system: usize) -> Self {
            let limits = Limits { total, per_system };
            Self { queue: FairQueue::default(), limits, tickets: HashMap::new() }
        }

        fn join(&mut self, names: &[&'static str]) -> Vec<&'static str> {
            for name in names {
                let ticket = self.queue.join(&name[..1].into(), self.limits, name);
                self.tickets.insert(name, ticket);
            }
            std::iter::from_fn(|| self.queue.grant()).collect()
        }

        fn leave(&mut self, name: &str) -> Vec<&'static str> {
            self.queue.leave(&name[..1], self.tickets[name]);
            self.join(&[])
        }
    }

    #[test]
    fn a_system_does_not_wait_for_the_queue_of_another() {
        let mut it = Fixture::new(2, 2);
        assert_eq!(it.join(&["a1", "a2", "a3", "a4"]), ["a1", "a2"]);
        assert!(it.join(&["b1", "b2"]).is_empty());
        assert_eq!(it.leave("a1"), ["b1"]);
        assert_eq!(it.leave("b1"), ["b2"], "a2 still runs, so the other system has fewer");
        assert_eq!(it.leave("b2"), ["a3"]);
    }

    #[test]
    fn systems_take_turns_at_a_single_permit() {
        let mut it = Fixture::new(1, 1);
        assert_eq!(it.join(&["a1", "a2"]), ["a1"]);
        it.join(&["b1", "c1"]);
        assert_eq!(it.leave("a1"), ["a2"]);
        it.join(&["a3"]);
        assert_eq!(it.leave("a2"), ["b1"]);
        assert_eq!(it.leave("b1"), ["c1"]);
        it.join(&["b2"]);
        assert_eq!(it.leave("c1"), ["a3"], "a system that returns does not overtake");
    }

    #[test]
    fn the_limit_of_one_system_keeps_a_permit_free_for_others() {
        let mut it = Fixture::new(3, 2);
        assert_eq!(it.join(&["a1", "a2", "a3"]), ["a1", "a2"]);
        assert_eq!(it.join(&["b1", "c1"]), ["b1"]);
    }

    #[test]
    fn a_waiter_that_leaves_releases_no_permit_and_leaves_nothing_behind() {
        let mut it = Fixture::new(1, 1);
        it.join(&["a1", "a2", "a3"]);
        assert!(it.leave("a2").is_empty());
        assert_eq!(it.leave("a1"), ["a3"]);
        it.leave("a3");
        assert!(it.queue.systems.is_empty());
    }
}
