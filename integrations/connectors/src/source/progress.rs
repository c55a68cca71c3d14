//! Holds the routed entries of a partition, and turns them into moves of its cursor. This module does no I/O.

use std::collections::VecDeque;

use super::writer::batch_length;
use crate::{
    actors::cursor::{Item, Offset},
    broker::Entry,
    event::Mark,
};

/// A routed [`Entry`].
struct Step {
    next: u64,
    mark: Option<Mark>,
    lost: u64,
    not_before_ms: Option<i64>,
    items: Vec<Item>,
}

/// The next commit.
pub(super) struct Move {
    pub(super) items: Vec<Item>,
    pub(super) to: Offset,
    /// The number of events on the way that were deleted before they were read.
    pub(super) missed: u64,
}

/// The entries that wait for capacity.
pub(super) struct Progress {
    steps: VecDeque<Step>,
    /// The offset after the last entry.
    pub(super) fetched_to: u64,
    /// The value of [`Offset::not_before_ms`] after the last entry.
    not_before_ms: Option<i64>,
}

impl Progress {
    pub(super) fn new(cursor: &Offset) -> Self {
        Self {
            steps: VecDeque::new(),
            fetched_to: cursor.next,
            not_before_ms: cursor.not_before_ms,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn has_items(&self) -> bool {
        self.steps.iter().any(|step| !step.items.is_empty())
    }

    /// Returns false if the next event is from before the start time.
    ///
    /// The first event that reaches the time ends the wait, as if the source had been created afterwards. An event
    /// from a producer whose clock is ahead does not end it early.
    pub(super) fn has_started(&mut self, time_ms: Option<i64>, now_ms: i64) -> bool {
        let Some(start) = self.not_before_ms else { return true };
        let has_started = time_ms.unwrap_or(now_ms) >= start;
        self.not_before_ms.take_if(|_| has_started && now_ms >= start);
        has_started
    }

    /// Adds the next entry, with the items for its event.
    pub(super) fn push(&mut self, Entry { next, mark, lost, .. }: &Entry, items: Vec<Item>) {
        self.fetched_to = *next;
        self.steps.push_back(Step {
            next: *next,
            mark: *mark,
            lost: *lost,
            not_before_ms: self.not_before_ms,
            items,
        });
    }

    /// Removes the entries for one commit of at most `free` items.
    pub(super) fn take(&mut self, from: &Offset, free: usize) -> Move {
        let length = batch_length(self.steps.iter().flat_map(|step| &step.items).take(free));
        let mut batch = Move { items: Vec::with_capacity(length), to: from.clone(), missed: 0 };
        while let Some(step) =
            self.steps.pop_front_if(|it| batch.items.len() + it.items.len() <= length)
        {
            let known_gaps = step.lost.min(batch.to.gaps);
            batch.missed += step.lost - known_gaps;
            batch.to.gaps -= known_gaps;
            batch.to.next = step.next;
            batch.to.mark = step.mark;
            batch.to.not_before_ms = step.not_before_ms;
            batch.items.extend(step.items);
        }
        batch
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_commit_has_the_mark_and_the_losses_of_its_own_entries() {
        let start = Offset { gaps: 3, ..Offset::default() };
        let mut progress = Progress::new(&start);
        let mark = |next| Some(Mark { epoch: None, digest: Some(next) });
        for (next, lost, items) in [(3, 2, 1), (4, 0, 0), (9, 4, 1), (11, 2, 0)] {
            progress.push(
                &Entry { next, lost, mark: mark(next), event: None },
                vec![Item::default(); items],
            );
        }
        let first = progress.take(&start, 1);
        assert_eq!(
            (first.items.len(), first.to.next, first.to.mark, first.missed),
            (1, 4, mark(4), 0)
        );
        let second = progress.take(&first.to, 1);
        assert_eq!(
            (second.to.next, second.to.gaps, second.missed, progress.is_empty()),
            (11, 0, 5, true)
        );
    }

    #[test]
    fn an_event_from_the_future_does_not_end_the_wait_for_the_start_time() {
        let mut progress = Progress::new(&Offset { not_before_ms: Some(100), ..Offset::default() });
        let events = [
            (Some(500), 50),
            (Some(60), 60),
            (None, 70),
            (Some(99), 101),
            (Some(100), 102),
            (Some(98), 103),
        ];
        assert_eq!(
            events.map(|(time, now)| progress.has_started(time, now)),
            [true, false, false, false, true, true]
        );
    }
}
