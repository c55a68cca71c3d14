use callboard_types::{Lease, NodeId, Tick};
use proptest::{collection::vec, prelude::*};

use super::*;

fn ms(millis: u64) -> Tick {
    Tick(1_000_000).plus_millis(millis)
}

fn member(index: u64) -> Holder {
    let mut holder = Holder::new(Timings::default());
    assert_eq!(holder.applied(index, MemberStatus::Member), Grant::Unchanged);
    holder
}

#[test]
fn the_default_times_are_sound_and_a_lease_shorter_than_two_elections_is_refused() {
    assert_eq!(Timings::default().check(), Ok(()));
    let short = Timings { lease: Duration::from_millis(1_650), ..Timings::default() };
    assert!(short.check().expect_err("too short").to_string().contains("Lengthen the lease"));
    let bare = Timings { margin: Duration::ZERO, ..Timings::default() };
    assert_eq!(bare.check(), Err(TimingsError::ZeroMargin));
    let no_interval = Timings { renewal: Duration::ZERO, ..Timings::default() };
    assert_eq!(no_interval.check(), Err(TimingsError::ZeroRenewal));
}

#[test]
fn a_lease_starts_when_the_renewal_is_sent() {
    let mut holder = member(5);
    let renewal = holder.record_sent(ms(0));
    assert_eq!(holder.on_confirmed(renewal, 5), Grant::Extend(ms(1_800)));
    assert_eq!(holder.on_confirmed(renewal, 5), Grant::Unchanged, "a duplicate reply is ignored");
    let refused = holder.record_sent(ms(250));
    holder.on_rejected(refused);
    assert_eq!(holder.on_confirmed(refused, 5), Grant::Unchanged);
}

#[test]
fn a_confirmation_takes_effect_only_after_its_index_is_applied() {
    let mut holder = member(5);
    let [first, second, third] = [0, 250, 500].map(|at| holder.record_sent(ms(at)));
    assert_eq!(holder.on_confirmed(second, 9), Grant::Unchanged);
    assert_eq!(holder.on_confirmed(first, 7), Grant::Unchanged, "replies may arrive out of order");
    assert_eq!(holder.on_confirmed(third, 12), Grant::Unchanged);
    assert_eq!(holder.applied(6, MemberStatus::Member), Grant::Unchanged);
    assert_eq!(holder.applied(10, MemberStatus::Member), Grant::Extend(ms(250 + 1_800)));
    assert_eq!(holder.applied(12, MemberStatus::Member), Grant::Extend(ms(500 + 1_800)));
}

#[test]
fn a_node_that_finds_itself_down_stops_at_once_and_serves_again_by_a_later_confirmation() {
    let mut holder = member(5);
    let renewal = holder.record_sent(ms(0));
    let _ = holder.on_confirmed(renewal, 5);
    assert_eq!(holder.applied(6, MemberStatus::Inactive), Grant::Revoke);
    let renewal = holder.record_sent(ms(5_000));
    assert_eq!(holder.on_confirmed(renewal, 8), Grant::Unchanged, "it is down");
    assert_eq!(holder.applied(8, MemberStatus::Member), Grant::Extend(ms(6_800)));
}

#[test]
fn a_new_leader_grants_full_leases_and_reports_expired_nodes_until_they_are_down() {
    let mut tracker = LeaseTracker::new(Timings::default());
    let members = [(NodeId(1), 11), (NodeId(2), 12)];
    tracker.set_members(ms(0), members);
    assert_eq!(
        tracker.on_renewal(NodeId(1), 11, ms(0)),
        RenewalResult::Untracked,
        "this node is not the leader"
    );
    tracker.elected(ms(100));
    tracker.set_members(ms(100), members);
    assert_eq!(tracker.wake_at(), ms(2_300));
    assert_eq!(tracker.on_renewal(NodeId(1), 11, ms(900)), RenewalResult::Accepted);
    assert_eq!(
        tracker.on_renewal(NodeId(1), 99, ms(901)),
        RenewalResult::Untracked,
        "a different incarnation"
    );
    assert_eq!(tracker.expired(ms(2_299)), []);
    assert_eq!(tracker.expired(ms(2_300)), [(NodeId(2), 12)]);
    assert_eq!(tracker.on_renewal(NodeId(2), 12, ms(2_301)), RenewalResult::TooLate);
    assert_eq!(tracker.expired(ms(2_302)), [(NodeId(2), 12)], "the proposal may have been lost");
    tracker.set_members(ms(2_400), [(NodeId(1), 11)]);
    assert_eq!(tracker.expired(ms(2_400)), []);
    assert_eq!(tracker.wake_at(), ms(900 + 2_200));

    tracker.set_members(ms(3_000), [(NodeId(1), 11), (NodeId(2), 13)]);
    assert_eq!(
        tracker.on_renewal(NodeId(2), 13, ms(3_001)),
        RenewalResult::Accepted,
        "the node's next incarnation"
    );
    tracker.on_leadership_lost();
    assert_eq!((tracker.expired(ms(99_000)), tracker.wake_at()), (vec![], Tick::NEVER));
}

#[test]
fn a_leader_pause_extends_all_leases_except_those_declared_down() {
    let mut tracker = LeaseTracker::new(Timings::default());
    tracker.elected(ms(0));
    tracker.set_members(ms(0), [(NodeId(1), 11), (NodeId(2), 12)]);
    assert_eq!(tracker.on_renewal(NodeId(1), 11, ms(1_000)), RenewalResult::Accepted);
    assert_eq!(tracker.expired(ms(2_500)), [(NodeId(2), 12)]);
    tracker.on_pause(ms(9_000));
    assert_eq!(
        tracker.expired(ms(9_000)),
        [(NodeId(2), 12)],
        "the proposal may still be committed"
    );
    assert_eq!(tracker.on_renewal(NodeId(2), 12, ms(9_001)), RenewalResult::TooLate);
    assert_eq!(tracker.expired(ms(11_200)), [(NodeId(1), 11), (NodeId(2), 12)]);
}

/// A clock with its own origin and rate.
#[derive(Clone, Copy, Debug)]
struct Clock {
    origin: u64,
    /// The clock's rate, where 10,000 is the rate of true time.
    rate: u64,
}

impl Clock {
    fn at(self, truth: u64) -> Tick {
        Tick(self.origin + truth * self.rate / 10_000)
    }
}

fn clock() -> impl Strategy<Value = Clock> {
    (0_u64..1 << 40, 9_100_u64..=10_900).prop_map(|(origin, rate)| Clock { origin, rate })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    /// Times are microseconds of true time. Each renewal has a random delay to the leader and back, and some renewals
    /// are lost.
    #[test]
    fn no_node_is_declared_down_while_its_lease_is_valid(
        holder_clock in clock(),
        tracker_clock in clock(),
        renewals in vec((50_000_u64..900_000, 0_u64..3_000_000, 0_u64..3_000_000, any::<bool>()), 1..30),
    ) {
        let timings = Timings::default();
        let lease = Lease::lapsed();
        let mut holder = member(1);
        let mut tracker = LeaseTracker::new(timings);
        tracker.elected(tracker_clock.at(0));
        tracker.set_members(tracker_clock.at(0), [(NodeId(1), 1)]);
        // Each event is (true time, event kind, renewal number).
        let mut events = Vec::new();
        let mut sent = 0;
        for (number, (pause, there, back, lost)) in renewals.into_iter().enumerate() {
            sent += pause;
            events.push((sent, 0, number));
            if !lost {
                events.push((sent + there, 1, number));
                events.push((sent + there + back, 2, number));
            }
        }
        let end = sent + 20_000_000;
        events.extend((0..end / 10_000).map(|step| (step * 10_000, 3, 0)));
        events.sort_unstable();
        let mut numbers = Vec::new();
        let mut counted = std::collections::BTreeSet::new();
        for (truth, what, number) in events {
            match what {
                0 => numbers.push(holder.record_sent(holder_clock.at(truth))),
                1 if tracker.on_renewal(NodeId(1), 1, tracker_clock.at(truth)) == RenewalResult::Accepted => {
                    counted.insert(number);
                }
                2 if counted.contains(&number) => {
                    if let Grant::Extend(until) = holder.on_confirmed(numbers[number], 1) {
                        lease.extend_to(until);
                    }
                }
                _ => {}
            }
            if !tracker.expired(tracker_clock.at(truth)).is_empty() {
                prop_assert!(!lease.is_valid_at(holder_clock.at(truth)), "two nodes could serve");
            }
        }
        prop_assert!(!tracker.expired(tracker_clock.at(end)).is_empty(), "the lease of an unresponsive node eventually expires");
    }
}
