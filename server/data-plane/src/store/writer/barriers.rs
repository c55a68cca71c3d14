//! Numbers the writer's jobs, and reports when all jobs before a barrier have ended.

use std::collections::VecDeque;

use tokio::sync::oneshot;

#[derive(Debug, Default)]
pub(super) struct Barriers {
    received: u64,
    /// The lowest job number of each transaction in progress.
    running: Vec<u64>,
    /// Each barrier with the number of the last job before it.
    waiting: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Barriers {
    pub(super) fn next_number(&mut self) -> u64 {
        self.received += 1;
        self.received
    }

    pub(super) fn add(&mut self, to: oneshot::Sender<()>) {
        self.waiting.push_back((self.received, to));
    }

    pub(super) fn on_started(&mut self, first_job: u64) {
        self.running.push(first_job);
    }

    pub(super) fn on_ended(&mut self, first_job: u64) {
        self.running.retain(|number| *number != first_job);
    }

    /// Releases the barriers that no job precedes. `queued` yields the number of the first job of each queue.
    pub(super) fn release(&mut self, queued: impl Iterator<Item = u64>) {
        if self.waiting.is_empty() {
            return;
        }
        let oldest = queued.chain(self.running.iter().copied()).min().unwrap_or(u64::MAX);
        while let Some((_, to)) = self.waiting.pop_front_if(|(last, _)| *last < oldest) {
            let _ = to.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_barrier_waits_for_earlier_jobs_but_not_for_later_ones() {
        let mut barriers = Barriers::default();
        let (to, mut passed) = oneshot::channel();
        let earlier = barriers.next_number();
        barriers.add(to);
        let later = barriers.next_number();
        barriers.release([later, earlier].into_iter());
        barriers.on_started(earlier);
        barriers.release([later].into_iter());
        assert!(passed.try_recv().is_err());
        barriers.on_ended(earlier);
        barriers.release([later].into_iter());
        assert_eq!(passed.try_recv(), Ok(()));
    }
}
