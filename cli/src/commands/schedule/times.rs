//! The flags that define a schedule's timing and its call.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use callboard_proto::control::v1::{
    Overlap, ScheduleSpec,
    schedule_spec::{Argument, When},
};
use clap::{Args, ValueEnum};

use crate::{
    actor_ref::ActorRef, commands::invoke::name_and_value, duration::Interval, failure::Failure,
    payload,
};

/// The flags that define when a schedule fires.
#[derive(Args)]
pub(super) struct Times {
    /// Timestamp at which the schedule fires once, for example 2027-01-31T09:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time, group = "when")]
    at: Option<i64>,

    /// Delay after which the schedule fires once, for example 90s or 2h
    #[arg(long = "in", value_name = "DURATION", value_parser = crate::duration::parse, group = "when")]
    delay: Option<Duration>,

    /// Interval between runs, for example 500ms, 15m or 1month. A monthly schedule always fires on the same day of the
    /// month, at the same time of day. If a month lacks that day, the schedule fires on the month's last day
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::interval, group = "when")]
    every: Option<Interval>,

    /// Cron expression that defines when the schedule fires. Give five fields, six fields (the first is the seconds),
    /// or a shortcut such as @daily
    #[arg(long, value_name = "LINE", group = "when")]
    cron: Option<String>,

    /// Time zone for --cron or a monthly interval, for example Europe/Berlin. Default: UTC
    #[arg(long, value_name = "ZONE", conflicts_with_all = ["at", "delay"], requires = "when")]
    zone: Option<String>,

    /// Maximum delay to add to each run, for example 30s. The actual delay varies from run to run
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    pub(super) jitter: Option<Duration>,

    /// Earliest timestamp at which the schedule may fire, for example 2027-01-31T09:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    from: Option<i64>,

    /// Latest timestamp at which the schedule may fire, for example 2027-12-31T23:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    until: Option<i64>,

    /// Number of times that the schedule fires before it ends
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    times: Option<u64>,

    /// What to do when a run is due while the previous run is still in progress
    #[arg(long, value_enum, value_name = "POLICY")]
    overlap: Option<OverlapFlag>,

    /// How long after its due time a run may still start, for example 10m. After that, the run is skipped and counted
    /// as missed. Without this flag, a late run is skipped only if the next run is already due, so a one-time schedule
    /// always fires
    #[arg(long, value_name = "DURATION", value_parser = crate::duration::parse)]
    pub(super) catch_up: Option<Duration>,
}

/// The call that a schedule makes.
#[derive(Args)]
pub(super) struct Call {
    /// Actor, as TYPE/KEY, or only TYPE for a single-actor (NAMED) type
    #[arg(value_name = "TYPE/KEY")]
    actor: ActorRef,

    /// Name of the action, exactly as the actor defines it
    action: String,

    /// The action's argument as JSON. Use @FILE to read it from a file, or - to read it from stdin
    #[arg(short, long, value_name = "JSON|@FILE|-", allow_negative_numbers = true)]
    data: Option<String>,

    /// Metadata to send with each call, repeatable
    #[arg(long, value_name = "NAME=VALUE", value_parser = name_and_value)]
    metadata: Vec<(String, String)>,
}

/// The values of `--overlap`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum OverlapFlag {
    /// Skip the new run and count it as missed.
    Skip,
    /// Start the new run when the previous one ends. At most one run waits.
    Queue,
    /// Start the new run immediately.
    Allow,
}

// === impl Times ===

impl Times {
    /// Builds a spec with the timing fields set and the call fields empty.
    ///
    /// # Errors
    /// Returns a usage error if no time is given.
    pub(super) fn spec(&self) -> Result<ScheduleSpec, Failure> {
        let when = match (self.at, self.delay, self.every, &self.cron) {
            (Some(at), ..) => When::AtMs(at),
            (_, Some(delay), ..) => When::DelayMs(millis(delay)),
            (_, _, Some(Interval::Fixed(_)), _) if self.zone.is_some() => {
                return Err(Failure::usage(
                    "--zone cannot be used with a fixed interval, such as hours or days".to_owned(),
                )
                .advice("omit --zone, or use --cron, or use --every with months"));
            }
            (_, _, Some(Interval::Fixed(every)), _) => When::IntervalMs(millis(every)),
            (_, _, Some(Interval::Months(months)), _) => When::IntervalMonths(months),
            (.., Some(line)) => When::Cron(line.clone()),
            (None, None, None, None) => {
                return Err(Failure::usage(
                    "the command does not specify when the schedule fires".to_owned(),
                )
                .advice("pass one of --at, --in, --every or --cron"));
            }
        };
        let overlap = match self.overlap {
            None => Overlap::Unspecified,
            Some(OverlapFlag::Skip) => Overlap::Skip,
            Some(OverlapFlag::Queue) => Overlap::Queue,
            Some(OverlapFlag::Allow) => Overlap::Allow,
        };
        Ok(ScheduleSpec {
            when: Some(when),
            time_zone: self.zone.clone().unwrap_or_default(),
            jitter_ms: self.jitter.map_or(0, millis),
            overlap: overlap.into(),
            catchup_window_ms: self.catch_up.map_or(0, millis),
            starts_at_ms: self.from.unwrap_or_default(),
            ends_at_ms: self.until.unwrap_or_default(),
            max_firings: self.times.unwrap_or_default(),
            ..ScheduleSpec::default()
        })
    }
}

// === impl Call ===

impl Call {
    /// Adds the target, action, argument and metadata to a spec.
    pub(super) fn fill(&self, spec: ScheduleSpec) -> Result<ScheduleSpec, Failure> {
        // An empty system means the schedule's own system.
        let target = self.actor.in_system("");
        let argument = payload::argument(self.data.as_deref())?;
        Ok(ScheduleSpec {
            target: Some(target),
            action: self.action.clone(),
            argument: argument.map(|json| Argument::Payload(payload::json_payload(json))),
            metadata: self.metadata.iter().cloned().collect(),
            ..spec
        })
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Parses an RFC 3339 timestamp into Unix milliseconds.
pub(super) fn time(text: &str) -> Result<i64, String> {
    let time: SystemTime = humantime::parse_rfc3339_weak(text)
        .map_err(|error| format!("expected a time such as 2027-01-31T09:00:00Z: {error}"))?;
    let since =
        time.duration_since(UNIX_EPOCH).map_err(|_| "the time is before 1970".to_owned())?;
    i64::try_from(since.as_millis()).map_err(|error| error.to_string())
}
