//! Decides when the commit writer starts a transaction, and which write partitions the transaction covers.
//!
//! A transaction costs as much as dozens of rows, so a busy node should make few large ones. Jobs therefore accumulate
//! while a transaction is in progress, and the next transaction takes them from all partitions. Transactions overlap in
//! only three cases:
//!
//! - The load is so light that there is nothing to group, and waiting would only add latency.
//! - Enough jobs are waiting to fill another transaction.
//! - The database is slow or far away, so that jobs would wait for longer than [`LINGER_MS`].
//!
//! The cost is that a transaction which waits for a lock in the database holds up every partition that it covers.

use callboard_types::Tick;

/// The number of waiting jobs that justifies another transaction. With twice as many, a typical load fits into one
/// transaction, and PostgreSQL and the hosts then wait for each other.
pub(super) const GROUP_JOBS_MIN: usize = 64;
/// The number of jobs in progress up to which the load counts as light.
const LIGHT_JOBS_MAX: usize = 8;
/// How long after the start of one transaction a small one may start beside it, in milliseconds.
const LINGER_MS: u64 = 10;
/// The maximum number of write partitions, which is the capacity of a [`PartitionSet`].
pub(super) const PARTITIONS_MAX: usize = 64;

/// A set of write partitions, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PartitionSet(pub(super) u64);

impl PartitionSet {
    pub(super) fn insert(&mut self, partition: usize) {
        self.0 |= 1 << partition;
    }

    pub(super) fn contains(self, partition: usize) -> bool {
        self.0 & (1 << partition) != 0
    }
}

/// The transactions in progress.
#[derive(Debug)]
pub(super) struct Batching {
    /// The number of transactions in progress, by partition.
    transactions: Vec<u8>,
    jobs: usize,
    last_start: Tick,
    /// The partitions, least recently served first.
    order: Vec<usize>,
}

impl Batching {
    pub(super) fn new(partitions: usize) -> Self {
        Self {
            transactions: vec![0; partitions],
            jobs: 0,
            last_start: Tick::default(),
            order: (0..partitions).collect(),
        }
    }

    /// Returns the partitions of the transaction to start now, or none. `waiting` counts the jobs of a partition.
    pub(super) fn next(&self, now: Tick, waiting: impl Fn(usize) -> usize) -> Vec<usize> {
        let mut left: usize = self.free(&waiting).map(&waiting).sum();
        let is_due =
            self.jobs <= LIGHT_JOBS_MAX || left >= GROUP_JOBS_MIN || now >= self.linger_end();
        if left == 0 || !is_due {
            // Queue a second transaction behind the first, so that the store can start it without a gap.
            let is_full =
                |at: &usize| self.transactions[*at] == 1 && waiting(*at) >= GROUP_JOBS_MIN;
            return self.order.iter().copied().find(is_full).into_iter().collect();
        }
        let mut chosen = Vec::new();
        let mut jobs = 0;
        for partition in self.free(&waiting) {
            if jobs >= GROUP_JOBS_MIN && left >= GROUP_JOBS_MIN {
                break;
            }
            chosen.push(partition);
            jobs += waiting(partition);
            left -= waiting(partition);
        }
        chosen
    }

    /// Returns when to call [`next`](Self::next) again if nothing else happens.
    pub(super) fn next_wake(&self, waiting: impl Fn(usize) -> usize) -> Option<Tick> {
        self.free(&waiting).next().map(|_| self.linger_end())
    }

    pub(super) fn started(&mut self, now: Tick, partitions: PartitionSet, jobs: usize) {
        self.counts(partitions).for_each(|count| *count += 1);
        self.order.sort_by_key(|partition| partitions.contains(*partition));
        self.jobs += jobs;
        self.last_start = now;
    }

    pub(super) fn finished(&mut self, partitions: PartitionSet, jobs: usize) {
        self.counts(partitions).for_each(|count| *count -= 1);
        self.jobs -= jobs;
    }

    /// Iterates over the partitions that have waiting jobs and no transaction.
    fn free(&self, waiting: impl Fn(usize) -> usize) -> impl Iterator<Item = usize> {
        self.order.iter().copied().filter(move |at| self.transactions[*at] == 0 && waiting(*at) > 0)
    }

    fn counts(&mut self, partitions: PartitionSet) -> impl Iterator<Item = &mut u8> {
        let counts = self.transactions.iter_mut().enumerate();
        counts.filter_map(move |(at, count)| partitions.contains(at).then_some(count))
    }

    fn linger_end(&self) -> Tick {
        self.last_start.plus_millis(LINGER_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Tick = Tick(1_000_000);

    /// Returns four partitions, of which the first is committing this many jobs.
    fn committing(jobs: usize) -> Batching {
        let mut batching = Batching::new(4);
        batching.started(NOW, PartitionSet(1), jobs);
        batching
    }

    #[test]
    fn a_moderate_load_shares_one_transaction_and_a_backlog_is_spread() {
        assert_eq!(Batching::new(4).next(NOW, |_| 20), [0, 1, 2, 3]);
        assert_eq!(Batching::new(4).next(NOW, |_| 40), [0, 1]);
        assert_eq!(Batching::new(4).next(NOW, |_| 100), [0]);
        assert_eq!(committing(100).next(NOW, |_| 100), [1]);
    }

    #[test]
    fn under_a_light_load_a_job_does_not_wait_for_another_partition() {
        assert_eq!(committing(1).next(NOW, |at| [1, 0, 1, 0][at]), [2]);
    }

    #[test]
    fn jobs_accumulate_during_a_commit_but_not_for_long() {
        let batching = committing(30);
        assert!(batching.next(NOW, |_| 5).is_empty());
        assert_eq!(batching.next_wake(|_| 5), Some(NOW.plus_millis(LINGER_MS)));
        assert_eq!(batching.next(NOW.plus_millis(LINGER_MS), |_| 5), [1, 2, 3]);
    }

    #[test]
    fn a_busy_partition_queues_one_more_transaction() {
        let mut batching = committing(64);
        let waiting = |at: usize| [500, 0, 0, 0][at];
        assert_eq!(batching.next(NOW, waiting), [0]);
        batching.started(NOW, PartitionSet(1), 64);
        assert!(batching.next(NOW, waiting).is_empty());
        assert_eq!(batching.next_wake(waiting), None);
    }

    #[test]
    fn the_partition_that_has_waited_longest_goes_first() {
        let mut batching = committing(64);
        batching.finished(PartitionSet(1), 64);
        assert_eq!(batching.next(NOW, |_| 100), [1]);
    }
}
