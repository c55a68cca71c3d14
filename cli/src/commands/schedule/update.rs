//! `callboard schedule update NAME TYPE/KEY ACTION`.

use callboard_proto::control::v1::{
    GetScheduleRequest, Overlap, ScheduleSpec, UpdateScheduleRequest, schedule_spec::When,
};
use callboard_types::access::PRINCIPAL_ENTRY;
use clap::{Args, ValueEnum};

use super::{
    display::Schedule,
    times::{Call, Times},
};
use crate::{
    args::Global,
    failure::{Exit, Failure},
    output,
};

/// The new call and times of a schedule. Options that are left out keep their values.
#[derive(Args)]
#[command(
    after_help = "Always specify the actor, the action and the timing, even if they do not change. Other options keep \
                  their values if you omit them. --metadata adds entries to the schedule's current metadata. If an \
                  --every schedule has no start time (--from), changing the schedule restarts the interval.\n\n\
    Examples:\n  \
    callboard schedule update report Report/daily Send --cron '0 7 * * *' --zone Europe/Berlin\n  \
    callboard schedule update poll Feed/news Refresh --every 5m --if-generation 2\n  \
    callboard schedule update poll Feed/news Refresh --every 5m --clear data,until"
)]
pub(crate) struct UpdateArgs {
    /// Name of the schedule
    #[arg(value_name = "NAME")]
    name: String,

    #[command(flatten)]
    call: Call,

    #[command(flatten)]
    times: Times,

    /// Comma-separated names of the options to remove from the schedule
    #[arg(long, value_enum, value_delimiter = ',', value_name = "OPTION")]
    clear: Vec<Part>,

    /// Expected generation (version number) of the schedule, as shown by `callboard schedule get`. The update fails if
    /// the schedule has a different generation
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    if_generation: u64,
}

/// An optional part of a schedule, named like its option.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    All,
    #[value(alias = "argument")]
    Data,
    Metadata,
    Zone,
    Jitter,
    From,
    Until,
    Times,
    Overlap,
    CatchUp,
}

// === impl UpdateArgs ===

impl UpdateArgs {
    /// Changes the schedule and shows it.
    pub(super) async fn run(self, global: &Global) -> Result<(), Failure> {
        let mut spec = self.call.fill(self.times.spec()?)?;
        let connection = global.connect().await?;
        let system = global.system.clone();
        let name = self.name.clone();
        let mut if_generation = self.if_generation;
        let mut carried = Carried::default();
        let mut is_unread = false;
        let mut next_before = 0;
        if !self.clear.contains(&Part::All) {
            let request = GetScheduleRequest { system: system.clone(), name: name.clone() };
            match connection.call(connection.schedules().get_schedule(request)).await {
                Ok(answer) => {
                    let current = answer.schedule.unwrap_or_default();
                    // Require the generation just read, so that a concurrent change is not overwritten.
                    if if_generation == 0 {
                        if_generation = current.generation;
                    }
                    let before = current.spec.unwrap_or_default();
                    if before.when == spec.when {
                        next_before = current.next_ms;
                    }
                    carried = self.carry_over(before, &mut spec);
                }
                // The role `caller` may change a schedule, but not read it.
                Err(failure) if failure.exit() == Exit::Denied => is_unread = true,
                Err(failure) => return Err(failure),
            }
        }
        let kept = carried.kept.join(", ");
        let kept = (!kept.is_empty())
            .then(|| format!("the schedule keeps its {kept}; use --clear to remove options"));
        let request =
            UpdateScheduleRequest { system, name, spec: Some(spec.clone()), if_generation };
        let answer = connection.call(connection.schedules().update_schedule(request)).await;
        let answer = answer.map_err(|failure| match &kept {
            Some(kept) if failure.reason() == "INVALID_ARGUMENT" => failure.advice_also(kept),
            _ => failure,
        })?;
        if let Some(kept) = kept {
            global.reporter().note(&kept);
        }
        // These warnings report lost settings, so they are printed even with --quiet.
        if is_unread {
            output::print_stderr(
                "warning: you may not view this schedule, so its previous argument, metadata, time zone and limits \
                 could not be kept. The schedule now has only the options given in this command. Add `--clear all` to \
                 silence this warning",
            );
        }
        if let Some(zone) = carried.lost_zone {
            let zone = output::visible(&zone);
            output::print_stderr(&format!(
                "warning: the time zone {zone} is removed; only --cron and intervals in months use a time zone"
            ));
        }
        let next = answer.schedule.as_ref().map_or(0, |schedule| schedule.next_ms);
        let is_interval = matches!(spec.when, Some(When::IntervalMs(_) | When::IntervalMonths(_)));
        let has_next_run_moved = next_before != 0 && next_before != next;
        if is_interval && spec.starts_at_ms == 0 && has_next_run_moved {
            let before = output::time(next_before);
            output::print_stderr(&format!(
                "warning: the interval starts again now, so the next run is no longer at {before}; to count the interval \
                 from that time, repeat the command with --from {before}"
            ));
        }
        super::check_action(&connection, global, &spec).await;
        Ok(global.printer().one(&Schedule::from_response(answer.schedule)?)?)
    }

    /// Copies the optional parts of the current spec into the new one, except those that the command sets or clears.
    fn carry_over(&self, mut current: ScheduleSpec, new: &mut ScheduleSpec) -> Carried {
        let mut carried = Carried::default();
        // Keep the target's system: an SDK can schedule an actor in another system, which the CLI cannot express.
        if let (Some(from), Some(to)) = (current.target.take(), &mut new.target)
            && from.r#type == to.r#type
        {
            to.system = from.system;
        }
        let mut keeps = |part, label, is_set: bool, is_given: bool| {
            let keeps = is_set && !is_given && !self.clear.contains(&part);
            carried.kept.extend(keeps.then_some(label));
            keeps
        };
        if keeps(Part::Data, "argument", current.argument.is_some(), new.argument.is_some()) {
            new.argument = current.argument.take();
        }
        // Do not copy the metadata entry that names the principal. The node sets it to the caller of this update.
        current
            .metadata
            .retain(|name, _| name != PRINCIPAL_ENTRY && !new.metadata.contains_key(name));
        if keeps(Part::Metadata, "metadata", !current.metadata.is_empty(), false) {
            new.metadata.extend(current.metadata.drain());
        }
        let has_policy = !matches!(current.overlap(), Overlap::Unspecified | Overlap::Skip);
        if keeps(Part::Overlap, "overlap policy", has_policy, new.overlap() != Overlap::Unspecified)
        {
            new.overlap = current.overlap;
        }
        for (part, label, from, to) in [
            (Part::From, "start time", current.starts_at_ms, &mut new.starts_at_ms),
            (Part::Until, "end time", current.ends_at_ms, &mut new.ends_at_ms),
        ] {
            if keeps(part, label, from != 0, *to != 0) {
                *to = from;
            }
        }
        for (part, label, from, to) in [
            (Part::Jitter, "jitter", current.jitter_ms, &mut new.jitter_ms),
            (Part::Times, "limit of firings", current.max_firings, &mut new.max_firings),
            (
                Part::CatchUp,
                "catch-up window",
                current.catchup_window_ms,
                &mut new.catchup_window_ms,
            ),
        ] {
            let is_given = match part {
                Part::Jitter => self.times.jitter.is_some(),
                Part::CatchUp => self.times.catch_up.is_some(),
                _ => *to != 0,
            };
            if keeps(part, label, from != 0, is_given) {
                *to = from;
            }
        }
        let zone = current.time_zone;
        if matches!(new.when, Some(When::Cron(_) | When::IntervalMonths(_))) {
            if keeps(Part::Zone, "time zone", !zone.is_empty(), !new.time_zone.is_empty()) {
                new.time_zone = zone;
            }
        } else if !zone.is_empty() && !self.clear.contains(&Part::Zone) {
            carried.lost_zone = Some(zone);
        }
        carried
    }
}

/// The optional parts of the current spec that an update kept or lost.
#[derive(Default)]
struct Carried {
    kept: Vec<&'static str>,
    /// The time zone that was dropped, because the new timing does not use a time zone.
    lost_zone: Option<String>,
}
