//! Computes cluster time, the median of the voters' wall clocks. Lease renewals carry the data between three pure state
//! machines:
//!
//! * [`RoundTrips`] runs on each node and measures the round-trip time of its renewals.
//! * [`Clocks`] runs on the leader. Each renewal carries the sender's wall-clock time. When a renewal arrives, the
//!   leader records the difference between that time and its own monotonic clock. The leader replies with the median of
//!   the voters' clocks.
//! * [`OffsetEstimator`] runs on each node. When the leader's reply arrives, the estimator records the difference
//!   between the time in the reply and the node's monotonic clock.
//!
//! Both sides treat a received timestamp as if it had been taken on arrival. It is really a little older, so network
//! delay can put the estimate behind, but never ahead of the majority of the voters' clocks. The estimate is behind by
//! at most the delay of the fastest recent renewal plus that of the fastest recent reply. As in Cristian's algorithm,
//! the round-trip time bounds this error.

use std::collections::{BTreeMap, VecDeque};

use callboard_types::{NodeId, Tick};

/// The number of recent clock samples to keep. The sample with the shortest network delay is used. At four renewals per
/// second, the samples span four seconds.
const SAMPLES: usize = 16;
/// The number of recent round trips to keep. The node reports the fastest of them to the leader as an error bound.
///
/// That bound is valid only if the measured renewal is still among the leader's [`SAMPLES`]. With the default timings
/// this holds: the only newer samples are the renewals in flight, which were all sent within one lease.
const TRIPS: usize = 4;
/// The longest usable round trip, in microseconds. With slower round trips, the number of renewals in flight would
/// exceed the number of samples that the leader keeps.
const TRIP_US_MAX: u64 = 1_000_000;
/// The delay assumed for a renewal whose round-trip time is unknown, in microseconds. It equals the default lease,
/// because no sender waits longer.
const TRIP_UNKNOWN_US: i64 = 2_000_000;
/// A sample that is this far behind the best one shows that the clock was set back, in microseconds.
const STEP_US_MIN: i64 = 10_000_000;

/// A time with an error bound: either microseconds since 1970, or the offset of that time from a monotonic clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeEstimate {
    /// The lower bound of the true value, in microseconds.
    pub time_us: i64,
    /// The maximum amount by which the true value exceeds `time_us`, in microseconds.
    pub error_us: i64,
}

impl TimeEstimate {
    fn latest(self) -> i64 {
        self.time_us.saturating_add(self.error_us)
    }
}

/// Recent samples of the offset of Unix time from a monotonic clock, in microseconds.
#[derive(Clone, Debug, Default)]
struct Offset(VecDeque<i64>);

impl Offset {
    /// Records that a wall clock read `wall_us` at or before the tick `at`.
    fn record(&mut self, wall_us: i64, at: Tick) {
        push(&mut self.0, SAMPLES, wall_us.saturating_sub(at.micros()));
    }

    /// Discards the samples of a clock that has since been set back. Otherwise two clocks that were ahead one after the
    /// other would form a majority.
    fn discard_before_step(&mut self) {
        let limit_us = self.0.back().map_or(i64::MAX, |latest| latest.saturating_add(STEP_US_MIN));
        self.0.retain(|sample| *sample <= limit_us);
    }

    /// Returns the offset from the message with the shortest delay.
    fn best(&self) -> Option<i64> {
        self.0.iter().max().copied()
    }
}

/// The leader's estimate of one node's clock.
#[derive(Clone, Debug, Default)]
struct Clock {
    offset: Offset,
    /// An upper bound on the delay of the node's renewals, or 0 if it is unknown.
    trip_us: u64,
}

impl Clock {
    fn read(&self) -> Option<TimeEstimate> {
        let error_us = match i64::try_from(self.trip_us) {
            Ok(1..TRIP_UNKNOWN_US) => self.trip_us.cast_signed(),
            _ => TRIP_UNKNOWN_US,
        };
        self.offset.best().map(|time_us| TimeEstimate { time_us, error_us })
    }
}

/// The leader's estimates of the nodes' clocks. The entry is `None` for a node whose version does not report its clock.
#[derive(Clone, Debug, Default)]
pub struct Clocks(BTreeMap<NodeId, Option<Clock>>);

impl Clocks {
    /// Records a renewal with the sender's wall-clock time (0 if it is not reported) and its [round-trip
    /// time](RoundTrips).
    pub fn record_renewal(&mut self, node: NodeId, wall_us: i64, trip_us: u64, arrived: Tick) {
        let clock = self.0.entry(node).or_default();
        if wall_us != 0 {
            let clock = clock.get_or_insert_default();
            clock.offset.record(wall_us, arrived);
            clock.offset.discard_before_step();
            clock.trip_us = trip_us;
        }
    }

    /// Removes the clocks of nodes that are not members.
    pub fn retain(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.0.retain(|node, _| is_member(*node));
    }

    /// Discards all samples. Call it when this node gains or loses leadership, because samples from other terms may be
    /// stale.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns the cluster time at the tick `at`, or `None` until there are samples from a majority of the voters.
    /// Voters whose version does not report a clock are not counted.
    ///
    /// With an even number of clocks, `before` (this node's previous estimate of the time) breaks the tie. Without
    /// `before`, the earlier of the two middle values is used, because running late is safer than running early.
    #[must_use]
    pub fn time(
        &self,
        voters: impl IntoIterator<Item = NodeId>,
        at: Tick,
        before: Option<TimeEstimate>,
    ) -> Option<TimeEstimate> {
        // A voter without samples yields `None`, so that it still counts towards the size of the majority.
        let clocks = voters.into_iter().filter_map(|voter| match self.0.get(&voter) {
            Some(clock) => clock.as_ref().map(Clock::read),
            None => Some(None),
        });
        let all: Vec<Option<TimeEstimate>> = clocks.collect();
        let mut known: Vec<TimeEstimate> = all.iter().flatten().copied().collect();
        if known.len() * 2 <= all.len() {
            return None;
        }
        if known.len().is_multiple_of(2) {
            let offset = |time: TimeEstimate| time.time_us.saturating_sub(at.micros());
            known.extend(before.map(|time| TimeEstimate { time_us: offset(time), ..time }));
        }
        let median = |mut all: Vec<i64>| {
            all.sort_unstable();
            all[(all.len() - 1) / 2]
        };
        let earliest = median(known.iter().map(|known| known.time_us).collect());
        let latest = median(known.iter().map(|known| known.latest()).collect());
        let time_us = earliest.saturating_add(at.micros());
        Some(TimeEstimate { time_us, error_us: latest.saturating_sub(earliest) })
    }
}

/// A node's estimate of cluster time, as lower and upper bounds on its offset from the node's monotonic clock.
#[derive(Clone, Debug, Default)]
pub struct OffsetEstimator {
    lower: Offset,
    upper: VecDeque<i64>,
}

impl OffsetEstimator {
    /// Records the time from a reply of the leader, ignoring a time that is 0 or negative. Returns the offset to add to
    /// the monotonic clock to get Unix time, in microseconds.
    pub fn record_reply(
        &mut self,
        time: TimeEstimate,
        sent: Tick,
        arrived: Tick,
    ) -> Option<TimeEstimate> {
        if time.time_us > 0 {
            self.lower.record(time.time_us, arrived);
            push(&mut self.upper, SAMPLES, time.latest().saturating_sub(sent.micros()));
        }
        let lower_bound = self.lower.best()?;
        // If a clock was adjusted between samples, the upper bound can fall below the lower bound.
        let upper_bound = self.upper.iter().min().copied().unwrap_or(lower_bound).max(lower_bound);
        Some(TimeEstimate {
            time_us: lower_bound,
            error_us: upper_bound.saturating_sub(lower_bound),
        })
    }
}

/// The round-trip times of a node's recent renewals.
#[derive(Clone, Debug, Default)]
pub struct RoundTrips {
    leader: u64,
    samples: VecDeque<u64>,
}

impl RoundTrips {
    /// Records that a reply from `leader` took `took_us` microseconds. Returns true if this is the only sample so far,
    /// which means that the node now has a round-trip time to report in its next renewal.
    pub fn record_reply(&mut self, leader: u64, took_us: u64) -> bool {
        if leader != std::mem::replace(&mut self.leader, leader) || took_us > TRIP_US_MAX {
            self.samples.clear();
        }
        if took_us <= TRIP_US_MAX {
            push(&mut self.samples, TRIPS, took_us.max(1));
        }
        self.samples.len() == 1
    }

    /// Discards all samples after an unconfirmed renewal, because it is then unknown which renewals the leader received
    /// last.
    pub fn record_failure(&mut self) {
        self.samples.clear();
    }

    /// Returns the fastest recent round trip in microseconds, or 0 if there is none.
    #[must_use]
    pub fn fastest(&self) -> u64 {
        self.samples.iter().min().copied().unwrap_or_default()
    }
}

fn push<T>(last: &mut VecDeque<T>, at_most: usize, new: T) {
    if last.len() == at_most {
        last.pop_front();
    }
    last.push_back(new);
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: i64 = 3_600_000_000;
    const VOTERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

    /// Records one renewal per voter, given as (offset from the leader's monotonic clock, message delay).
    fn record_renewal(clocks: &mut Clocks, at: u64, all: [(i64, u64); 3]) {
        for (node, (ahead, took)) in VOTERS.into_iter().zip(all) {
            let sent = i64::try_from(at - took).expect("small");
            clocks.record_renewal(node, sent + ahead, 2 * took, Tick(at));
        }
    }

    fn time(clocks: &Clocks, at: u64) -> Option<i64> {
        clocks.time(VOTERS, Tick(at), None).map(|time| time.time_us)
    }

    fn exact(time_us: i64) -> TimeEstimate {
        TimeEstimate { time_us, error_us: 0 }
    }

    #[test]
    fn one_clock_that_is_wrong_moves_nothing() {
        for wrong in [HOUR_US, -HOUR_US] {
            let mut clocks = Clocks::default();
            record_renewal(
                &mut clocks,
                10_000,
                [(5_000_000, 7), (5_000_000 + wrong, 7), (5_000_000, 7)],
            );
            let three = TimeEstimate { time_us: 5_010_493, error_us: 14 };
            assert_eq!(clocks.time(VOTERS, Tick(10_500), None), Some(three));
            let mut two = clocks.clone();
            two.retain(|node| node != NodeId(3));
            let before = Some(TimeEstimate { time_us: 5_010_491, error_us: 20 });
            let right =
                TimeEstimate { time_us: if wrong > 0 { 5_010_493 } else { 5_010_491 }, ..three };
            let told = two.time(VOTERS, Tick(10_500), before).expect("a majority has reported");
            assert_eq!(told.time_us, right.time_us);
            assert!((right.error_us..=20).contains(&told.error_us), "{told:?}");
        }
    }

    #[test]
    fn a_corrected_clock_no_longer_counts_as_ahead() {
        let mut clocks = Clocks::default();
        let right = (5_000_000, 7);
        let wrong = (5_000_000 + HOUR_US, 7);
        record_renewal(&mut clocks, 250_000, [wrong, right, right]);
        record_renewal(&mut clocks, 500_000, [right, wrong, right]);
        assert_eq!(time(&clocks, 500_000), Some(5_500_000 - 7));
    }

    #[test]
    fn the_time_is_never_ahead_and_slow_messages_count_only_until_a_faster_one() {
        let mut clocks = Clocks::default();
        record_renewal(
            &mut clocks,
            1_000_000,
            [(5_000_000, 900_000), (5_000_000, 800_000), (5_000_000, 300)],
        );
        assert_eq!(time(&clocks, 1_000_000), Some(6_000_000 - 800_000));
        record_renewal(
            &mut clocks,
            1_250_000,
            [(5_000_000, 200), (5_000_000, 900_000), (5_000_000, 500)],
        );
        assert_eq!(time(&clocks, 1_250_000), Some(6_250_000 - 300));
        for at in 1..=SAMPLES as u64 {
            record_renewal(
                &mut clocks,
                2_000_000 + at,
                [(4_000_000, 7), (4_000_000, 7), (4_000_000, 7)],
            );
        }
        assert_eq!(time(&clocks, 3_000_000), Some(7_000_000 - 7), "old samples are discarded");
    }

    #[test]
    fn the_error_bound_covers_message_delays() {
        const AHEAD: i64 = 5_000_000;
        // Two of the three voters are far away. However the delay is split between the directions, the true time is
        // within the bounds.
        for (there, back) in [(50_000, 0), (0, 50_000), (25_000, 25_000), (50_000, 50_000)] {
            let mut clocks = Clocks::default();
            let mut trips = RoundTrips::default();
            for at in [1_000_000, 1_250_000, 1_500_000] {
                for (node, there, trip) in
                    [(1, 10, 20), (2, there, there + back), (3, there, there + back)]
                {
                    let known = if at == 1_000_000 { 0 } else { trip };
                    clocks.record_renewal(NodeId(node), at + AHEAD, known, Tick(at as u64 + there));
                }
                trips.record_reply(1, there + back);
            }
            assert_eq!(trips.fastest(), there + back);
            let now = 2_000_000 + AHEAD;
            let told =
                clocks.time(VOTERS, Tick(2_000_000), None).expect("all voters have reported");
            assert!(told.time_us <= now && now <= told.latest(), "{told:?}");
            assert!(told.error_us <= 100_000, "{told:?}");
            // This follower's monotonic clock equals the leader's.
            let sent = Tick(2_000_000 - there);
            let arrived = Tick(2_000_000 + back);
            let known = OffsetEstimator::default().record_reply(told, sent, arrived).expect("told");
            assert!(known.time_us <= AHEAD && AHEAD <= known.latest(), "{known:?}");
        }
    }

    #[test]
    fn an_unknown_round_trip_time_gives_the_maximum_error() {
        let mut clocks = Clocks::default();
        VOTERS.iter().for_each(|voter| clocks.record_renewal(*voter, 7, 0, Tick(1)));
        let error = |clocks: &Clocks| clocks.time(VOTERS, Tick(1), None).map(|time| time.error_us);
        assert_eq!(error(&clocks), Some(TRIP_UNKNOWN_US));
        clocks.record_renewal(NodeId(1), 7, 5, Tick(1));
        assert_eq!(error(&clocks), Some(TRIP_UNKNOWN_US));
        clocks.record_renewal(NodeId(2), 7, 6, Tick(1));
        assert_eq!(error(&clocks), Some(6), "a majority knows its round-trip time");
        clocks.record_renewal(NodeId(2), 7, u64::MAX, Tick(1));
        assert_eq!(
            error(&clocks),
            Some(TRIP_UNKNOWN_US),
            "an excessive round-trip time counts as unknown"
        );
    }

    #[test]
    fn the_time_is_unknown_until_a_majority_of_voters_has_reported() {
        let mut clocks = Clocks::default();
        clocks.record_renewal(NodeId(1), 7, 1, Tick(1));
        clocks.record_renewal(NodeId(9), 7, 1, Tick(1));
        assert_eq!(time(&clocks, 1), None);
        let time_among = |voters: &[NodeId]| {
            clocks.time(voters.iter().copied(), Tick(1), None).map(|time| time.time_us)
        };
        assert_eq!(time_among(&[NodeId(1)]), Some(7), "a single voter is a majority");
        assert_eq!(time_among(&[NodeId(1), NodeId(9)]), Some(7));
        clocks.record_renewal(NodeId(3), 3, 1, Tick(1));
        assert_eq!(time(&clocks, 1), Some(3), "late is better than early");
        clocks.retain(|node| node != NodeId(3));
        assert_eq!(time(&clocks, 1), None);
    }

    #[test]
    fn voters_that_do_not_report_a_clock_are_ignored() {
        let mut clocks = Clocks::default();
        clocks.record_renewal(NodeId(1), 7, 1, Tick(1));
        clocks.record_renewal(NodeId(2), 0, 0, Tick(1));
        assert_eq!(time(&clocks, 1), None, "only one of two possible clocks has reported");
        clocks.record_renewal(NodeId(3), 0, 0, Tick(1));
        assert_eq!(time(&clocks, 1), Some(7));
        // Nodes 2 and 3 are upgraded and start to report their clocks.
        clocks.record_renewal(NodeId(2), 9, 1, Tick(1));
        clocks.record_renewal(NodeId(3), 9, 1, Tick(1));
        assert_eq!(time(&clocks, 1), Some(9));
    }

    #[test]
    fn a_follower_uses_the_fastest_recent_reply() {
        let mut estimator = OffsetEstimator::default();
        let mut told = |time_us, sent, arrived| {
            estimator.record_reply(exact(time_us), Tick(sent), Tick(arrived))
        };
        let known = |time_us, error_us| Some(TimeEstimate { time_us, error_us });
        assert_eq!(told(0, 1, 2), None);
        assert_eq!(told(-1, 1, 2), None);
        assert_eq!(told(5_000, 1, 1_000), known(4_000, 999));
        assert_eq!(told(5_000, 1, 2_000), known(4_000, 999));
        assert_eq!(told(7_500, 2_700, 3_000), known(4_500, 300));
        assert_eq!(
            told(9_000, 3_100, 1_900_000),
            known(4_500, 300),
            "a slow reply does not change the estimate"
        );
        assert_eq!(told(9_000, 3_900, 4_000), known(5_000, 0), "a clock was adjusted");
    }

    #[test]
    fn round_trips_reset_after_a_leader_change_or_a_failure() {
        let mut trips = RoundTrips::default();
        assert_eq!(trips.fastest(), 0);
        assert!(trips.record_reply(1, 0), "the first");
        assert!(!trips.record_reply(1, 700));
        assert_eq!(trips.fastest(), 1);
        (0..TRIPS).for_each(|_| assert!(!trips.record_reply(1, 700)));
        assert_eq!(trips.fastest(), 700, "old samples are discarded");
        assert!(trips.record_reply(2, 900), "another leader");
        assert_eq!(trips.fastest(), 900);
        trips.record_failure();
        assert_eq!(trips.fastest(), 0);
        assert!(trips.record_reply(2, 5));
        assert!(!trips.record_reply(2, TRIP_US_MAX + 1));
        assert_eq!(trips.fastest(), 0, "a very slow reply counts as a failure");
    }
}
