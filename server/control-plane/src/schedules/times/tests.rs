mod clock_set_back;

use callboard_types::ErrorKind;
use chrono::DateTime;
use proptest::prelude::*;

use super::*;
use crate::machine::{
    Command, DEFAULT_SYSTEM, Machine,
    command::{ChangeSchedules, CreateSystem},
    schedules::{
        Change,
        change::{Completion, Create, MissedOccurrences},
        tests::spec,
    },
};

fn cron(line: &str, zone: &str) -> Spec {
    spec(When::Cron { line: line.into(), zone: zone.into() })
}

fn utc(text: &str) -> Millis {
    Millis(DateTime::parse_from_rfc3339(text).expect("a time").timestamp_millis())
}

fn next(line: &str, zone: &str, after: &str, count: usize) -> Vec<String> {
    let times = preview(&cron(line, zone), utc(after), count).expect("a cron line");
    let shown = times.iter().map(|time| {
        let time = DateTime::from_timestamp_millis(time.0).expect("a time");
        time.format("%Y-%m-%dT%H:%M:%SZ").to_string()
    });
    shown.collect()
}

/// A state machine with one schedule.
struct Fixture {
    machine: Machine,
    batch: u128,
}

impl Fixture {
    /// Creates a schedule that was requested at `asked` and committed at `committed`.
    fn new(spec: Spec, asked: Millis, committed: Millis) -> Self {
        let mut machine = Machine::default();
        machine.apply(Command::CreateSystem(CreateSystem { name: DEFAULT_SYSTEM.into() }));
        let first = Times::of("", "", &spec, asked).expect("fine").first(asked);
        let system = DEFAULT_SYSTEM.into();
        let name = "a".into();
        let create = Create { system, name, spec, first, paused: false, once: false, limit: 1 };
        let mut fixture = Self { machine, batch: 0 };
        fixture.change(committed, Change::Create(create));
        fixture
    }

    fn change(&mut self, now: Millis, change: Change) {
        self.batch += 1;
        let command = ChangeSchedules { id: self.batch, now, changes: vec![change] };
        let mut applied = self.machine.apply(Command::ChangeSchedules(command));
        applied.results.remove(0).expect("taken");
    }

    fn schedule(&self) -> Arc<Schedule> {
        Arc::clone(self.machine.schedules().get(DEFAULT_SYSTEM, "a").expect("there"))
    }

    /// Records that the pending occurrence fired on time.
    fn end(&mut self, next: Option<NextTime>) {
        let schedule = self.schedule();
        let pending = schedule.next().expect("a next occurrence");
        let ended = Completion {
            schedule: schedule.number(),
            generation: schedule.generation(),
            number: pending.number,
            fired_at: pending.nominal,
            error: String::new(),
            next,
            missed: 0,
        };
        self.change(pending.nominal, Change::Completion(ended));
    }
}

#[test]
fn a_time_that_a_change_of_clocks_skips_fires_right_after_the_gap() {
    // Berlin skips from 02:00 to 03:00 on 29 March 2026, and New York on 8 March. Lord Howe skips half an hour on 4
    // October.
    assert_eq!(
        next("30 2 * * *", "Europe/Berlin", "2026-03-27T12:00:00Z", 3),
        ["2026-03-28T01:30:00Z", "2026-03-29T01:00:00Z", "2026-03-30T00:30:00Z"]
    );
    assert_eq!(
        next("15 2 * * *", "America/New_York", "2026-03-08T00:00:00Z", 2),
        ["2026-03-08T07:00:00Z", "2026-03-09T06:15:00Z"]
    );
    assert_eq!(
        next("10 2 * * *", "Australia/Lord_Howe", "2026-10-03T00:00:00Z", 2),
        ["2026-10-03T15:30:00Z", "2026-10-04T15:10:00Z"]
    );
    // Several matches within one gap fire only once.
    assert_eq!(
        next("*/20 2,3 * * *", "Europe/Berlin", "2026-03-29T00:00:00Z", 3),
        ["2026-03-29T01:00:00Z", "2026-03-29T01:20:00Z", "2026-03-29T01:40:00Z"]
    );
}

#[test]
fn a_time_that_a_change_of_clocks_repeats_fires_the_first_time_only() {
    assert_eq!(
        next("30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 2),
        ["2026-10-25T00:30:00Z", "2026-10-26T01:30:00Z"]
    );
    assert_eq!(
        next("30 1 * * *", "America/New_York", "2026-11-01T05:30:00Z", 1),
        ["2026-11-02T06:30:00Z"],
        "from within the first of the two hours"
    );
    assert_eq!(
        next("45 1 * * *", "Australia/Lord_Howe", "2026-04-04T00:00:00Z", 2),
        ["2026-04-04T14:45:00Z", "2026-04-05T15:15:00Z"]
    );
    // Start within the second occurrence of the repeated hour.
    assert_eq!(
        next("*/30 * * * *", "Europe/Berlin", "2026-10-25T01:10:00Z", 2),
        ["2026-10-25T01:30:00Z", "2026-10-25T02:00:00Z"]
    );
}

#[test]
fn an_hourly_line_keeps_its_interval_across_clock_changes() {
    // Each line must fire every 15 minutes across both clock changes of a year.
    let lines = ["*/15 * * * *", "0,15,30,45 * * * *", "*/15 1-6 * * *", "0 */15 * * * *"];
    for (line, start) in lines
        .iter()
        .flat_map(|line| [(line, "2027-03-28T00:15:00Z"), (line, "2027-10-31T00:15:00Z")])
    {
        let all = preview(&cron(line, "Europe/Berlin"), utc(start), 12).expect("a cron line");
        let steps: Vec<i64> = all.windows(2).map(|pair| pair[1].0 - pair[0].0).collect();
        assert_eq!(steps, [900_000; 11], "{line} from {start}");
        assert_eq!(all[0], utc(start).plus(900_000));
    }
    assert_eq!(
        next("30 * * * *", "Europe/Berlin", "2027-03-28T00:00:00Z", 3),
        ["2027-03-28T00:30:00Z", "2027-03-28T01:30:00Z", "2027-03-28T02:30:00Z"]
    );
    assert_eq!(
        next("0 2,14 * * *", "Europe/Berlin", "2027-10-30T22:30:00Z", 2),
        ["2027-10-31T00:00:00Z", "2027-10-31T13:00:00Z"],
        "fixed times of day are not repeated"
    );
}

#[test]
fn wildcards_and_steps_keep_firing_during_the_repeated_hour() {
    assert_eq!(
        next("*/30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 5),
        [
            "2026-10-25T00:00:00Z",
            "2026-10-25T00:30:00Z",
            "2026-10-25T01:00:00Z",
            "2026-10-25T01:30:00Z",
            "2026-10-26T01:00:00Z"
        ]
    );
    assert_eq!(
        next("0 */2 * * *", "Europe/Berlin", "2026-10-24T23:00:00Z", 3),
        ["2026-10-25T00:00:00Z", "2026-10-25T01:00:00Z", "2026-10-25T03:00:00Z"]
    );
    assert_eq!(
        next("*/30 30 2 * * *", "Europe/Berlin", "2026-10-24T12:00:00Z", 3),
        ["2026-10-25T00:30:00Z", "2026-10-25T00:30:30Z", "2026-10-26T01:30:00Z"],
        "a wildcard in the seconds field does not repeat a fixed minute"
    );
}

fn monthly(count: u32, zone: &str) -> Spec {
    spec(When::Months { count, zone: zone.into() })
}

fn days(spec: &Spec, after: &str, count: usize) -> Vec<String> {
    let times = preview(spec, utc(after), count).expect("fine");
    let shown = times.iter().map(|time| {
        let time = DateTime::from_timestamp_millis(time.0).expect("a time");
        time.format("%Y-%m-%dT%H:%MZ").to_string()
    });
    shown.collect()
}

#[test]
fn months_keep_their_day_and_hour_and_the_31st_is_the_last_day_of_shorter_ones() {
    assert_eq!(
        days(&monthly(1, ""), "2027-01-31T08:00:00Z", 4),
        ["2027-02-28T08:00Z", "2027-03-31T08:00Z", "2027-04-30T08:00Z", "2027-05-31T08:00Z"]
    );
    assert_eq!(
        days(&monthly(12, ""), "2028-02-29T08:00:00Z", 4),
        ["2029-02-28T08:00Z", "2030-02-28T08:00Z", "2031-02-28T08:00Z", "2032-02-29T08:00Z"]
    );
    // Months use the zone's local time, even when that time is skipped, as 02:30 is on 28 March 2027.
    let starts_at = Some(utc("2027-01-28T01:30:00Z"));
    let started = Spec { starts_at, ..monthly(1, "Europe/Berlin") };
    assert_eq!(
        days(&started, "2027-01-01T00:00:00Z", 4),
        ["2027-01-28T01:30Z", "2027-02-28T01:30Z", "2027-03-28T01:00Z", "2027-04-28T00:30Z"]
    );
    assert_eq!(days(&started, "2027-03-28T01:00:00Z", 1), ["2027-04-28T00:30Z"]);
}

#[test]
fn months_are_counted_from_the_start_and_not_from_one_another() {
    // The schedule is committed just after its first time was computed, with midnight in between.
    let asked = utc("2027-01-31T23:59:59Z");
    let committed = utc("2027-02-01T00:00:01Z");
    let mut fixture = Fixture::new(monthly(1, ""), asked, committed);
    for expected in ["2027-02-28T23:59:59Z", "2027-03-31T23:59:59Z", "2027-04-30T23:59:59Z"] {
        let next = fixture.schedule().next().expect("a next occurrence");
        assert_eq!(next.nominal, utc(expected));
        fixture.end(after_end(&fixture.schedule(), next.number, next.nominal.plus(20)).next);
    }
}

#[test]
fn the_latest_missed_occurrence_fires_until_the_next_one_is_due() {
    let statement = Spec { window_ms: UNTIL_NEXT, ..monthly(1, "") };
    let since = utc("2027-01-31T08:00:00Z");
    let made = Fixture::new(statement.clone(), since, since).schedule();
    assert!(
        !is_following_due(&made, utc("2027-03-31T07:59:00Z")),
        "a month late is still within the window"
    );
    assert!(is_following_due(&made, utc("2027-03-31T08:00:00Z")));
    let times = Times::of("", "", &statement, since).expect("fine");
    let step =
        times.after_miss(&statement, utc("2027-02-28T08:00:00Z"), utc("2027-06-02T00:00:00Z"));
    assert_eq!(step.next.map(|next| next.nominal), Some(utc("2027-05-31T08:00:00Z")));
    assert_eq!(step.missed, 3, "February, March and April");
    let seconds = Spec { window_ms: UNTIL_NEXT, ..spec(When::Every(1_000)) };
    let times = Times::of("", "", &seconds, Millis(0)).expect("fine");
    let step = times.after_miss(&seconds, Millis(1_000), Millis(90_500));
    assert_eq!(step.next.map(|next| next.nominal), Some(Millis(90_000)));
    assert_eq!(step.missed, 89);
}

#[test]
fn times_are_recomputed_when_time_zone_rules_change() {
    let now = utc("2027-01-10T12:00:00Z");
    let daily = cron("0 9 * * *", "America/Vancouver");
    let mut fixture = Fixture::new(daily, now, now);
    assert_eq!(after_new_rules(&fixture.schedule(), now), None);
    let next = fixture.schedule().next().expect("a next occurrence");
    let off = Some(NextTime { nominal: next.nominal.plus(3_600_000), jitter_ms: 0 });
    let generation = 1;
    let number = next.number;
    let wrong = MissedOccurrences { schedule: 1, generation, number, missed: 0, next: off };
    fixture.change(now, Change::MissedOccurrences(wrong));
    let corrected = after_new_rules(&fixture.schedule(), now).expect("an hour off");
    assert_eq!(corrected.nominal, next.nominal);
    // The schedule fired an hour late, and its next time is also wrong by an hour.
    let day = 86_400_000;
    fixture.end(off.map(|off| NextTime { nominal: off.nominal.plus(day), ..off }));
    let corrected = after_new_rules(&fixture.schedule(), now).expect("an hour off");
    assert_eq!(corrected.nominal, next.nominal.plus(day), "a fired occurrence is not repeated");
}

#[test]
fn a_day_that_a_time_zone_skipped_has_no_occurrences() {
    assert_eq!(
        next("0 12 * * *", "Pacific/Apia", "2011-12-29T21:00:00Z", 3),
        ["2011-12-29T22:00:00Z", "2011-12-30T22:00:00Z", "2011-12-31T22:00:00Z"]
    );
}

#[test]
fn cron_lines_nicknames_and_seconds_are_parsed() {
    assert_eq!(next("@daily", "", "2026-01-01T00:00:00Z", 1), ["2026-01-02T00:00:00Z"]);
    assert_eq!(next("*/10 * * * * *", "", "2026-01-01T00:00:00Z", 1), ["2026-01-01T00:00:10Z"]);
    assert_eq!(next("0 9 * * MON-FRI", "UTC", "2026-01-02T10:00:00Z", 1), ["2026-01-05T09:00:00Z"]);
    assert_eq!(next("0 0 29 2 *", "", "2026-01-01T00:00:00Z", 1), ["2028-02-29T00:00:00Z"]);
    for line in ["", "* * * *", "* * * * * * *", "61 * * * *", "@reboot", "@every 5m", "tomorrow"] {
        let error = Times::of("", "", &cron(line, ""), Millis(0)).expect_err(line);
        assert_eq!(error.kind, ErrorKind::InvalidArgument);
    }
    let error = Times::of("", "", &cron("@daily", "Mars/Base"), Millis(0)).expect_err("no zone");
    assert!(error.message.contains("Mars/Base"), "{error}");
}

#[test]
fn a_line_that_never_matches_has_no_time() {
    assert_eq!(next("0 0 30 2 *", "", "2026-01-01T00:00:00Z", 1), [""; 0]);
    assert_eq!(next("0 0 31 4 *", "Europe/Berlin", "2026-01-01T00:00:00Z", 1), [""; 0]);
}

#[test]
fn intervals_are_counted_from_their_start() {
    let since = Millis(1_000_050);
    let times = Times::of("", "", &spec(When::Every(100)), since).expect("fine");
    assert_eq!(times.first(since).map(|next| next.nominal), Some(Millis(1_000_150)));
    let started = Spec { starts_at: Some(Millis(2_000_000)), ..spec(When::Every(100)) };
    let times = Times::of("", "", &started, since).expect("fine");
    assert_eq!(times.first(since).map(|next| next.nominal), Some(Millis(2_000_000)));
    assert_eq!(times.after(Millis(2_000_000)), Some(Millis(2_000_100)));
    let ended = Spec { ends_at: Some(Millis(1_000_200)), ..spec(When::Every(100)) };
    let times = Times::of("", "", &ended, since).expect("fine");
    assert_eq!(times.after(Millis(1_000_150)), None);
}

#[test]
fn overdue_occurrences_are_missed_queued_or_allowed() {
    let times = Times::of("", "", &spec(When::Every(1_000)), Millis(0)).expect("fine");
    let end = |overlap, now| times.after_end(overlap, Millis(1_000), Millis(now));
    let step = |nominal, missed| Step {
        next: Some(NextTime { nominal: Millis(nominal), jitter_ms: 0 }),
        missed,
    };
    assert_eq!(end(Overlap::Skip, 1_500), step(2_000, 0));
    assert_eq!(end(Overlap::Skip, 4_500), step(5_000, 3));
    assert_eq!(end(Overlap::Queue, 1_500), step(2_000, 0));
    assert_eq!(end(Overlap::Queue, 4_500), step(4_000, 2));
    assert_eq!(end(Overlap::Allow, 4_500), step(2_000, 0));
    assert_eq!(end(Overlap::Skip, 500), step(2_000, 0), "a clock that went back");

    let late = |overlap, window_ms, now| {
        let spec = Spec { overlap, window_ms, ..spec(When::Every(1_000)) };
        times.after_miss(&spec, Millis(1_000), Millis(now))
    };
    assert_eq!(late(Overlap::Queue, 2_500, 9_700), step(9_000, 8), "only the latest fires");
    assert_eq!(
        late(Overlap::Allow, 2_500, 9_700),
        step(8_000, 7),
        "all occurrences in the window fire"
    );
    assert_eq!(late(Overlap::Skip, 100, 9_700), step(10_000, 9), "no overdue occurrence fires");
    assert_eq!(times.after_pause(Millis(1_000), Millis(3_500)), step(4_000, 3));
    assert_eq!(times.after_pause(Millis(1_000), Millis(500)), step(1_000, 0));
}

#[test]
fn a_cron_line_that_was_down_for_years_is_caught_up_with_at_once() {
    let times = Times::of("", "", &cron("* * * * * *", ""), Millis(0)).expect("fine");
    let now = utc("2026-01-01T00:00:00Z").plus(500);
    let step = times.after_end(Overlap::Skip, utc("2020-01-01T00:00:00Z"), now);
    assert_eq!(step.next.map(|next| next.nominal), Some(utc("2026-01-01T00:00:01Z")));
    assert!(step.missed >= COUNTED_MAX);
}

proptest! {
    #[test]
    fn jitter_is_within_its_bound_spread_and_the_same_each_time(
        name in "[a-z]{1,8}", jitter_ms in 1_u32..5_000, nominal in 0_i64..1_000_000_000,
    ) {
        let jittery = Spec { jitter_ms, ..spec(When::Every(1_000)) };
        let times = Times::of("s", &name, &jittery, Millis(0)).expect("fine");
        let again = Times::of("s", &name, &jittery, Millis(77)).expect("fine");
        let put_off = times.with_jitter(Millis(nominal));
        prop_assert!(put_off.jitter_ms <= jitter_ms);
        prop_assert_eq!(put_off, again.with_jitter(Millis(nominal)));
        let drawn: std::collections::BTreeSet<u32> =
            (0..64).map(|at| times.with_jitter(Millis(nominal + at)).jitter_ms * 4 / (jitter_ms + 1)).collect();
        prop_assert!(drawn.len() >= 2 || jitter_ms < 4);
    }

    #[test]
    fn counting_intervals_is_the_same_as_walking_them(
        interval in 100_u64..5_000, jitter_ms in 0_u32..3_000, past in 0_i64..200_000, skip: bool,
    ) {
        let jittery = Spec { jitter_ms, ..spec(When::Every(interval)) };
        let times = Times::of("s", "n", &jittery, Millis(0)).expect("fine");
        let nominal = times.first(Millis(0)).expect("one").nominal;
        let now = nominal.plus(past);
        let overlap = if skip { Overlap::Skip } else { Overlap::Queue };
        let step = times.after_end(overlap, nominal, now);
        let mut walked = Vec::new();
        let mut at = nominal;
        while let Some(next) = times.after(at).map(|next| times.with_jitter(next)) {
            if due(next) > now { walked.push(next); break; }
            at = next.nominal;
            walked.push(next);
        }
        let first_later = walked.pop();
        let missed = walked.len() as u64;
        match walked.pop().filter(|_| !skip) {
            Some(latest) => {
                prop_assert_eq!(step, Step { next: Some(latest), missed: missed - 1 });
            }
            None => prop_assert_eq!(step, Step { next: first_later, missed }),
        }
    }

    #[test]
    fn times_rise_and_a_step_is_never_before_its_time(
        minute in 0_u8..60, hour in 0_u8..24, after in 1_500_000_000_000_i64..1_900_000_000_000,
        zone in prop::sample::select(vec!["Europe/Berlin", "America/New_York", "Australia/Lord_Howe", "Pacific/Apia", ""]),
    ) {
        let spec = cron(&format!("{minute} {hour} * * *"), zone);
        let found = preview(&spec, Millis(after), 5).expect("fine");
        prop_assert_eq!(found.len(), 5);
        prop_assert!(found[0] > Millis(after));
        prop_assert!(found.windows(2).all(|pair| pair[0] < pair[1]));
    }
}

#[test]
fn a_schedule_committed_after_its_times_were_computed_fires_each_time_once() {
    let schedule = |when| {
        let mut machine = Machine::default();
        let create = Create {
            system: DEFAULT_SYSTEM.into(),
            name: "a".into(),
            spec: spec(when),
            first: Some(NextTime { nominal: Millis(1_000), jitter_ms: 0 }),
            paused: false,
            once: false,
            limit: 1,
        };
        machine.apply(Command::CreateSystem(CreateSystem { name: DEFAULT_SYSTEM.into() }));
        let changes = vec![Change::Create(create)];
        let command = ChangeSchedules { id: 1, now: Millis(3), changes };
        let made = machine.apply(Command::ChangeSchedules(command)).results.remove(0);
        made.expect("made").expect("there")
    };
    let every = schedule(When::Every(1_000));
    let next = NextTime { nominal: Millis(2_000), jitter_ms: 0 };
    let step = Step { next: Some(next), missed: 0 };
    assert_eq!(after_end(&every, 1, Millis(1_010)), step);
    assert_eq!(after_end(&every, 1, Millis(1_001)), step);
    let (_, single) = Times::of_schedule(&schedule(When::After(1_000))).expect("times");
    let step = Step { next: None, missed: 1 };
    assert_eq!(single.after_pause(Millis(1_000), Millis(1_001)), step);
}

#[test]
fn a_preview_after_a_time_that_no_calendar_reaches_is_refused() {
    let preview =
        |after| crate::schedules::Schedules::preview(&cron("@daily", "Asia/Tokyo"), after, 2);
    for after in [i64::MIN, -1, Millis::LAST.0 + 1, i64::MAX] {
        let error = preview(Millis(after)).expect_err("out of range");
        assert_eq!(error.kind, ErrorKind::InvalidArgument, "{error}");
    }
    assert_eq!(preview(Millis::LAST).expect("in range"), []);
    assert_eq!(preview(Millis(0)).expect("in range").len(), 2);
}
