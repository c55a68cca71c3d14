//! Chooses the size of one pool of hosts. It grows at once, and shrinks only after the demand has stayed low.

use std::time::Duration;

use crate::clock::Time;

#[derive(Clone, Copy, Debug)]
pub(super) struct Policy {
    pub(super) min: u16,
    pub(super) max: u16,
    pub(super) turns_per_pod: u16,
    pub(super) delay: Duration,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Load {
    /// The number of running and waiting actors.
    pub(super) actors: u64,
    /// The number of Pods that must not be stopped, because they are in a long turn.
    pub(super) busy_pods: u64,
    /// True if a turn has ended since the last sample. Short turns are rarely running at the moment of a sample.
    pub(super) was_used: bool,
    /// True if a node did not answer, so that the real load may be higher.
    pub(super) is_partial: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Autoscaler {
    pub(super) replicas: u16,
    /// Since when fewer Pods have been needed, and the most that were needed since then.
    surplus: Option<(Time, u16)>,
}

impl Autoscaler {
    pub(super) fn new(replicas: u16) -> Self {
        Self { replicas, surplus: None }
    }

    pub(super) fn observe(&mut self, policy: Policy, load: Load, now: Time) {
        let for_demand =
            load.actors.div_ceil(policy.turns_per_pod.max(1).into()).max(load.was_used.into());
        // During an update, old and new Pods can be busy together, which is no reason to grow.
        let needed = for_demand.max(load.busy_pods.min(self.replicas.into()));
        let needed = u16::try_from(needed).unwrap_or(u16::MAX).max(policy.min).min(policy.max);
        self.replicas = self.replicas.min(policy.max);
        if needed >= self.replicas || load.is_partial {
            *self = Self::new(self.replicas.max(needed));
            return;
        }
        let (since, peak) =
            self.surplus.map_or((now, needed), |(since, peak)| (since, peak.max(needed)));
        self.surplus = Some((since, peak));
        if now.saturating_sub(since) >= policy.delay {
            *self = Self::new(peak.min(policy.max));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: Policy =
        Policy { min: 0, max: 5, turns_per_pod: 10, delay: Duration::from_secs(2) };

    /// Returns the size after each load, with one sample per second.
    fn sizes<const N: usize>(start: u16, loads: [Load; N]) -> [u16; N] {
        let mut autoscaler = Autoscaler::new(start);
        let mut now = Time::ZERO;
        loads.map(|load| {
            now += Duration::from_secs(1);
            autoscaler.observe(POLICY, load, now);
            autoscaler.replicas
        })
    }

    #[test]
    fn a_pool_grows_at_once_and_shrinks_to_the_recent_peak() {
        let loads = [0, 1, 11, 9_999_999, 0, 25, 0, 0, 0, 0]
            .map(|actors| Load { actors, ..Load::default() });
        assert_eq!(sizes(0, loads), [0, 1, 2, 5, 5, 5, 3, 3, 3, 0]);
    }

    #[test]
    fn short_turns_long_turns_and_silent_nodes_keep_their_pods() {
        assert_eq!(sizes(4, [Load { was_used: true, ..Load::default() }; 9])[8], 1);
        assert_eq!(sizes(4, [Load { actors: 2, busy_pods: 2, ..Load::default() }; 9])[8], 2);
        assert_eq!(sizes(4, [Load { is_partial: true, ..Load::default() }; 9])[8], 4);
    }
}
