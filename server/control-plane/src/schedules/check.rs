//! Validates schedule names and specs.

use callboard_types::{ActorId, CallError, ErrorKind, Millis, access::PRINCIPAL_ENTRY, limits};

use super::times::Times;
use crate::machine::schedules::{Spec, When};

/// The maximum size of a scheduled call's argument, in bytes. Every node keeps the argument in memory for as long as
/// the schedule exists.
pub(crate) const ARGUMENT_BYTES_MAX: usize = 16 * 1024;
/// Shortest interval, in milliseconds.
pub(crate) const INTERVAL_MIN_MS: u64 = 100;
/// Longest interval and delay, in milliseconds: a hundred years.
pub(super) const INTERVAL_MAX_MS: u64 = 100 * 366 * 24 * 3_600 * 1_000;
/// Longest interval of calendar months: a hundred years.
const MONTHS_MAX: u32 = 1_200;
/// Largest jitter, in milliseconds.
pub(crate) const JITTER_MAX_MS: u64 = 24 * 3_600 * 1_000;
/// Longest cron line and zone name, in bytes.
const LINE_BYTES_MAX: usize = 256;

/// Checks the name of a schedule.
pub(crate) fn name(name: &str) -> Result<(), CallError> {
    let fits = (1..=limits::NAME_BYTES_MAX).contains(&name.len());
    if fits && !name.chars().any(char::is_control) {
        return Ok(());
    }
    invalid(format!(
        "a schedule name must have 1 to {} bytes and no control characters",
        limits::NAME_BYTES_MAX
    ))
}

/// Checks the id of a request.
pub(crate) fn request_id(id: &str) -> Result<(), CallError> {
    if id.len() <= limits::REQUEST_ID_BYTES_MAX {
        return Ok(());
    }
    invalid(format!("a request id must have at most {} bytes", limits::REQUEST_ID_BYTES_MAX))
}

/// Runs every check on a spec that does not depend on the current time.
pub(crate) fn spec(spec: &Spec) -> Result<(), CallError> {
    call(spec)?;
    if spec.action.starts_with('$') {
        return invalid("action names that begin with $ are reserved for Callboard".into());
    }
    let is_ours = |name: &str| name.starts_with("callboard-") && name != PRINCIPAL_ENTRY;
    if spec.metadata.iter().any(|(name, _)| is_ours(name)) {
        return invalid(
            "metadata names that begin with \"callboard-\" are reserved for Callboard".into(),
        );
    }
    when(spec)
}

/// Checks a single delayed call.
pub(crate) fn once(spec: &Spec) -> Result<(), CallError> {
    call(spec)?;
    one_shot_time(&spec.when)
}

/// Checks the target, action, argument and metadata of the scheduled call.
fn call(spec: &Spec) -> Result<(), CallError> {
    let system = if spec.system.is_empty() { "default" } else { &spec.system };
    ActorId::parse(system, &spec.actor_type, &spec.key)?;
    let action = &spec.action;
    let fits = (1..=limits::ACTION_BYTES_MAX).contains(&action.len());
    if !fits || action.chars().any(char::is_control) {
        return invalid(format!(
            "an action name must have 1 to {} bytes and no control characters",
            limits::ACTION_BYTES_MAX
        ));
    }
    let argument = &spec.argument;
    if argument.data.len() > ARGUMENT_BYTES_MAX {
        let text = format!(
            "the argument of a scheduled call must have at most {ARGUMENT_BYTES_MAX} bytes; this one has {}. \
                 Store the data elsewhere, and pass a reference to it",
            argument.data.len()
        );
        return Err(CallError::new(ErrorKind::PayloadTooLarge, text));
    }
    let metadata = spec.metadata.iter().map(|(name, value)| name.len() + value.len());
    let names = argument.content_type.len() + argument.type_url.len();
    let bytes = metadata.sum::<usize>() + names;
    if bytes > limits::METADATA_BYTES_MAX || spec.metadata.len() > limits::METADATA_ENTRIES_MAX {
        let text = format!(
            "metadata must have at most {} entries and {} bytes",
            limits::METADATA_ENTRIES_MAX,
            limits::METADATA_BYTES_MAX
        );
        return Err(CallError::new(ErrorKind::MetadataTooLarge, text));
    }
    Ok(())
}

/// Checks the timing fields of a spec.
pub(crate) fn when(spec: &Spec) -> Result<(), CallError> {
    match &spec.when {
        When::Every(interval) if !(INTERVAL_MIN_MS..=INTERVAL_MAX_MS).contains(interval) => {
            return invalid(format!(
                "an interval must be between {INTERVAL_MIN_MS} ms and a hundred years; got {interval} ms"
            ));
        }
        When::Months { count, .. } if !(1..=MONTHS_MAX).contains(count) => {
            return invalid("an interval must be between 1 month and a hundred years".into());
        }
        When::Months { zone, .. } if zone.len() > LINE_BYTES_MAX => {
            return invalid(format!("a time zone name must have at most {LINE_BYTES_MAX} bytes"));
        }
        When::Cron { line, zone } if line.len() > LINE_BYTES_MAX || zone.len() > LINE_BYTES_MAX => {
            return invalid(format!(
                "a cron line and its time zone name must each have at most {LINE_BYTES_MAX} bytes"
            ));
        }
        when => one_shot_time(when)?,
    }
    for (what, time) in [("starts_at", spec.starts_at), ("ends_at", spec.ends_at)] {
        time.map_or(Ok(()), |time| time_in_range(what, time))?;
    }
    if let (Some(starts), Some(ends)) = (spec.starts_at, spec.ends_at)
        && ends < starts
    {
        return invalid("the schedule ends before it starts".into());
    }
    if u64::from(spec.jitter_ms) > JITTER_MAX_MS {
        return invalid(format!("jitter_ms must be at most {JITTER_MAX_MS} (one day)"));
    }
    // Check that the cron line and the time zone can be parsed.
    Times::of("", "", spec, Millis(0)).map(|_| ())
}

/// Rejects a time outside the years 1970 to 9999. `what` names the field in the error.
pub(crate) fn time_in_range(what: &str, time: Millis) -> Result<(), CallError> {
    if (Millis(0)..=Millis::LAST).contains(&time) {
        return Ok(());
    }
    invalid(format!("{what} is not within the years 1970 to 9999"))
}

/// Checks the time or delay of a one-shot schedule.
fn one_shot_time(when: &When) -> Result<(), CallError> {
    match when {
        When::At(at) if *at <= Millis(0) || *at > Millis::LAST => {
            invalid("the scheduled time is not within the years 1970 to 9999".into())
        }
        When::After(delay) if *delay > INTERVAL_MAX_MS => {
            invalid("a delay must be at most a hundred years".into())
        }
        _ => Ok(()),
    }
}

/// Rejects a one-shot time whose catch-up window has already passed.
pub(crate) fn not_expired(spec: &Spec, now: Millis) -> Result<(), CallError> {
    let window = spec.window();
    match spec.when {
        When::At(at) if at.plus(window) < now => invalid(format!(
            "the scheduled time is {} ms in the past, but the catch-up window lets the call start at most {} ms \
             late; specify a later time",
            now.0 - at.0,
            window
        )),
        _ => Ok(()),
    }
}

/// Returns the error for a spec that would never fire.
pub(crate) fn never_fires(spec: &Spec) -> CallError {
    let text = match &spec.when {
        When::Cron { line, .. } => format!(
            "the cron line \"{}\" never fires: either it names a date that does not exist, or the schedule ends \
             before the first match. Use `callboard schedule preview` to see when a cron line fires",
            line.escape_debug()
        ),
        _ => "the schedule would never fire: its due time is before the schedule's start time or after its end time"
            .into(),
    };
    CallError::new(ErrorKind::InvalidArgument, text)
}

fn invalid(text: String) -> Result<(), CallError> {
    Err(CallError::new(ErrorKind::InvalidArgument, text + "; nothing was done"))
}
