//! Converts schedules between their proto form and the state machine's form.

use callboard_proto::{
    control::v1::{
        self as pb,
        schedule_spec::{Argument as PbArgument, When as PbWhen},
    },
    json::Json,
    types::v1::{ActorId, Payload},
};
use callboard_types::{CallError, ErrorKind, Kind, Millis, TypeDefinition, shard::key_hash};

use crate::machine::schedules::{Argument, Overlap, Schedule, Spec, When};

/// The longest catch-up window that a response shows, in milliseconds. An unlimited window is shown as 100 years, which
/// fits the duration type of every language.
const WINDOW_SHOWN_MAX_MS: u64 = 100 * 365 * 24 * 3_600_000;

/// Parses a spec. The target's actor key may still be empty: see [`key`].
pub(super) fn spec(from: pb::ScheduleSpec) -> Result<Spec, CallError> {
    let target = from.target.unwrap_or_default();
    let mut metadata: Vec<(String, String)> = from.metadata.into_iter().collect();
    metadata.sort();
    let millis = |what: &str, value: u64| {
        u32::try_from(value)
            .map_err(|_| invalid_argument(format!("{what} must be at most one day")))
    };
    let overlap = match pb::Overlap::try_from(from.overlap) {
        Ok(pb::Overlap::Unspecified | pb::Overlap::Skip) => Overlap::Skip,
        Ok(pb::Overlap::Queue) => Overlap::Queue,
        Ok(pb::Overlap::Allow) => Overlap::Allow,
        Err(_) => return Err(invalid_argument(format!("unknown overlap policy {}", from.overlap))),
    };
    let by_clock = matches!(from.when, Some(PbWhen::Cron(_) | PbWhen::IntervalMonths(_)));
    if !by_clock && !from.time_zone.is_empty() {
        return Err(invalid_argument(
            "a time zone applies only to cron and monthly schedules; omit the time zone".into(),
        ));
    }
    let when = match from.when {
        Some(PbWhen::AtMs(at)) => When::At(Millis(at)),
        Some(PbWhen::DelayMs(delay)) => When::After(delay),
        Some(PbWhen::IntervalMs(interval)) => When::Every(interval),
        Some(PbWhen::IntervalMonths(count)) => When::Months { count, zone: from.time_zone },
        Some(PbWhen::Cron(line)) => When::Cron { line, zone: from.time_zone },
        None => {
            let text = "a schedule must specify when it fires: set one of at_ms, delay_ms, interval_ms, interval_months \
                 or cron";
            return Err(invalid_argument(text.into()));
        }
    };
    Ok(Spec {
        system: target.system,
        actor_type: target.r#type,
        key: target.key,
        action: from.action,
        argument: argument(from.argument)?,
        metadata,
        when,
        jitter_ms: millis("jitter_ms", from.jitter_ms)?,
        overlap,
        // 0 means `UNTIL_NEXT`.
        window_ms: from.catchup_window_ms,
        starts_at: (from.starts_at_ms != 0).then_some(Millis(from.starts_at_ms)),
        ends_at: (from.ends_at_ms != 0).then_some(Millis(from.ends_at_ms)),
        max_firings: (from.max_firings != 0).then_some(from.max_firings),
    })
}

/// Converts an argument. JSON stays text until the schedule fires, because the action's input type may change.
fn argument(from: Option<PbArgument>) -> Result<Argument, CallError> {
    Ok(match from {
        None => Argument::default(),
        Some(PbArgument::Payload(payload)) => Argument {
            content_type: payload.content_type,
            type_url: payload.type_url,
            data: payload.data.to_vec(),
        },
        Some(PbArgument::Json(value)) => Argument {
            content_type: "application/json".into(),
            type_url: String::new(),
            data: Json::from_value(value).map_err(invalid_argument)?.to_string().into_bytes(),
        },
    })
}

/// Returns the default actor key of a target: the only actor of a NAMED type, or an instance of a pool.
pub(super) fn key(target: Option<&TypeDefinition>, spec: &Spec, name: &str) -> String {
    match target {
        Some(target) if target.kind == Kind::Pooled => {
            (key_hash(name) % u64::from(target.shards.max(1))).to_string()
        }
        Some(target) if target.kind == Kind::Unnamed => String::new(),
        _ => spec.actor_type.clone(),
    }
}

/// Converts a stored schedule to its proto form.
pub(super) fn schedule(from: &Schedule) -> pb::Schedule {
    let counters = from.counters();
    let (last_fired, last_error) = from.last_firing();
    let mut spec = from.spec();
    // For a delayed call, show the due time instead of the delay.
    if let (true, Some(next)) = (from.is_delayed_call(), from.next()) {
        spec.when = When::At(next.due());
    }
    pb::Schedule {
        system: from.system().to_string(),
        name: from.name().to_string(),
        spec: Some(spec_to_proto(spec)),
        paused: from.paused_at().is_some(),
        generation: from.generation(),
        next_ms: from.next().map_or(0, |next| next.due().0),
        fired: counters.fired,
        missed: counters.missed,
        failed: counters.failed,
        last_fired_ms: last_fired.map_or(0, |at| at.0),
        last_error: last_error.to_string(),
        created_ms: from.created_at().0,
    }
}

/// Builds the proto form of a schedule from the caller's request alone. This is used when the stored schedule has been
/// deleted, or when the caller may not see it.
pub(super) fn from_request(system: &str, name: String, spec: Option<Spec>) -> pb::Schedule {
    let system = system.to_owned();
    let spec = spec.map(spec_to_proto);
    pb::Schedule { system, name, spec, ..pb::Schedule::default() }
}

fn spec_to_proto(from: Spec) -> pb::ScheduleSpec {
    let target = ActorId { system: from.system, r#type: from.actor_type, key: from.key };
    let Argument { content_type, type_url, data } = from.argument;
    let has_argument = !content_type.is_empty() || !type_url.is_empty() || !data.is_empty();
    let payload = Payload { content_type, type_url, data: data.into() };
    let (when, time_zone) = match from.when {
        When::At(at) => (PbWhen::AtMs(at.0), String::new()),
        When::After(delay) => (PbWhen::DelayMs(delay), String::new()),
        When::Every(interval) => (PbWhen::IntervalMs(interval), String::new()),
        When::Months { count, zone } => (PbWhen::IntervalMonths(count), zone),
        When::Cron { line, zone } => (PbWhen::Cron(line), zone),
    };
    let overlap = match from.overlap {
        Overlap::Skip => pb::Overlap::Skip,
        Overlap::Queue => pb::Overlap::Queue,
        Overlap::Allow => pb::Overlap::Allow,
    };
    pb::ScheduleSpec {
        target: Some(target),
        action: from.action,
        argument: has_argument.then_some(PbArgument::Payload(payload)),
        metadata: from.metadata.into_iter().collect(),
        when: Some(when),
        time_zone,
        jitter_ms: from.jitter_ms.into(),
        overlap: overlap.into(),
        catchup_window_ms: from.window_ms.min(WINDOW_SHOWN_MAX_MS),
        starts_at_ms: from.starts_at.map_or(0, |at| at.0),
        ends_at_ms: from.ends_at.map_or(0, |at| at.0),
        max_firings: from.max_firings.unwrap_or_default(),
    }
}

fn invalid_argument(text: String) -> CallError {
    CallError::new(ErrorKind::InvalidArgument, text + "; nothing was done")
}
