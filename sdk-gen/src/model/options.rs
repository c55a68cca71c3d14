//! Converts Callboard and Spawn options to [`ActorSettings`].

use std::collections::BTreeSet;

use callboard_schema::options::{WORKFLOW, spawn::is_projection};
use prost_reflect::{DynamicMessage, FileDescriptor, ServiceDescriptor, Value};

use super::{ActorKind, ActorSettings, Durability, ServiceKind};
use crate::error::{Diagnostic, Position};

/// The option of `google.protobuf.ServiceOptions` that makes a service an actor type.
const ACTOR: &str = "callboard.options.v1.actor";
/// Spawn's equivalent of [`ACTOR`].
const SPAWN_ACTOR: &str = "spawn.actors.actor";

/// Spawn's kinds by number; see the embedded `spawn/actors/actor.proto`.
const SPAWN_KINDS: [&str; 7] =
    ["UNKNOW_KIND", "NAMED", "UNNAMED", "POOLED", "PROXY", "TASK", "PROJECTION"];

/// The number of Spawn's kind for long-running actors, and the turn timeout that such a type gets.
const SPAWN_TASK: u64 = 5;
const TASK_TURN_TIMEOUT_MS: u64 = 3_600_000;

/// The number of Spawn's kind for projections.
const SPAWN_PROJECTION: u64 = 6;

/// Returns the value of an extension in an options message, if it is set.
pub(super) fn extension(options: &DynamicMessage, full_name: &str) -> Option<Value> {
    options
        .extensions()
        .find(|(extension, _)| extension.full_name() == full_name)
        .map(|(_, value)| value.clone())
}

/// Returns true if the boolean extension is set to true.
pub(super) fn flag(options: &DynamicMessage, full_name: &str) -> bool {
    extension(options, full_name).and_then(|value| value.as_bool()).unwrap_or(false)
}

/// Determines from its options whether a service is an actor type. Records any errors and still returns a best-effort
/// result, so that one run reports all errors.
pub(super) fn service_kind(
    service: &ServiceDescriptor,
    position: &Position,
    diagnostics: &mut Vec<Diagnostic>,
) -> ServiceKind {
    let options = service.options();
    // `searchable` cannot declare an index on several fields, so a Spawn projection may also use Callboard's `indexes`.
    let adds_indexes = |own: &DynamicMessage| {
        is_projection(service) && own.fields().all(|(field, _)| field.name() == "indexes")
    };
    let native =
        extension(&options, ACTOR).filter(|own| !own.as_message().is_some_and(adds_indexes));
    let spawn = extension(&options, SPAWN_ACTOR);
    if native.is_some() && spawn.is_some() {
        diagnostics.push(Diagnostic::new(
            position,
            format!("service {} has both ({ACTOR}) and ({SPAWN_ACTOR})", service.name()),
            "remove one of the two options; they are equivalent",
        ));
    }
    if let Some(Value::Message(workflow)) = extension(&options, WORKFLOW) {
        if native.is_some() || spawn.is_some() {
            diagnostics.push(Diagnostic::new(
                position,
                format!("service {} has both an actor option and ({WORKFLOW})", service.name()),
                "remove one of the two options",
            ));
        }
        // The two options share the field `name`. All other settings of an actor get their defaults.
        let settings = own_settings(&workflow, service, position, diagnostics);
        let run_retention_ms = Some(Fields(&workflow).number("retention_ms"));
        return ServiceKind::Actor(ActorSettings { run_retention_ms, ..settings });
    }
    let settings = match (native, spawn) {
        (Some(Value::Message(native)), _) => own_settings(&native, service, position, diagnostics),
        (None, Some(Value::Message(spawn))) => {
            spawn_settings(&spawn, service, position, diagnostics)
        }
        _ => return ServiceKind::Plain,
    };
    ServiceKind::Actor(settings)
}

/// Reads the fields of an options message by name. A missing field has its type's default value.
struct Fields<'a>(&'a DynamicMessage);

impl Fields<'_> {
    fn string(&self, name: &str) -> String {
        self.0
            .get_field_by_name(name)
            .and_then(|value| value.as_str().map(str::to_owned))
            .unwrap_or_default()
    }

    fn number(&self, name: &str) -> u64 {
        self.0.get_field_by_name(name).map_or(0, |value| match *value {
            Value::U64(number) => number,
            Value::U32(number) => number.into(),
            Value::I64(number) => number.max(0).unsigned_abs(),
            Value::EnumNumber(number) | Value::I32(number) => number.max(0).unsigned_abs().into(),
            _ => 0,
        })
    }

    fn small(&self, name: &str) -> u32 {
        u32::try_from(self.number(name)).unwrap_or(u32::MAX)
    }

    fn is_true(&self, name: &str) -> bool {
        self.0.get_field_by_name(name).and_then(|value| value.as_bool()).unwrap_or(false)
    }

    fn is_set(&self, name: &str) -> bool {
        self.0.has_field_by_name(name)
    }
}

fn own_settings(
    message: &DynamicMessage,
    service: &ServiceDescriptor,
    position: &Position,
    diagnostics: &mut Vec<Diagnostic>,
) -> ActorSettings {
    let fields = Fields(message);
    let name = fields.string("name");
    let kind = match fields.number("kind") {
        0 | 2 => ActorKind::Unnamed,
        1 => ActorKind::Named,
        3 => ActorKind::Pooled,
        other => {
            let choices = "KIND_NAMED, KIND_UNNAMED or KIND_POOLED";
            diagnostics.push(unknown_number(position, "kind", other, choices));
            ActorKind::Unnamed
        }
    };
    let specified = fields.number("durability");
    let durability = match specified {
        0 if kind == ActorKind::Pooled => Durability::Volatile,
        0 | 1 => Durability::Durable,
        2 => Durability::Snapshot,
        3 => Durability::Volatile,
        other => {
            let choices = "DURABILITY_DURABLE, DURABILITY_SNAPSHOT or DURABILITY_VOLATILE";
            diagnostics.push(unknown_number(position, "durability", other, choices));
            Durability::Durable
        }
    };
    let state_type =
        resolve_state_type(&fields.string("state_type"), service, position, diagnostics);
    if kind == ActorKind::Pooled && specified != 0 {
        diagnostics.push(stateful_pool(position, "durability"));
    }
    let settings = ActorSettings {
        type_name: if name.is_empty() { service.name().to_owned() } else { name },
        kind,
        durability,
        state_type,
        idle_timeout_ms: fields.number("idle_timeout_ms"),
        snapshot_interval_ms: fields.number("snapshot_interval_ms"),
        turn_timeout_ms: fields.number("turn_timeout_ms"),
        mailbox_limit: fields.small("mailbox_limit"),
        shards: fields.small("shards"),
        speculation_off: fields.is_true("speculation_off"),
        pool_min: fields.small("pool_min"),
        pool_max: fields.small("pool_max"),
        run_retention_ms: None,
    };
    check_pool(&settings, position, diagnostics);
    settings
}

/// Checks the pool settings. A pooled type must have no state type, and its `pool_min` must not exceed its `pool_max`.
/// Other kinds must not set either bound.
fn check_pool(settings: &ActorSettings, position: &Position, diagnostics: &mut Vec<Diagnostic>) {
    let min = settings.pool_min;
    let max = settings.pool_max;
    if settings.kind != ActorKind::Pooled {
        if (min, max) != (0, 0) {
            diagnostics.push(Diagnostic::new(
                position,
                "pool_min and pool_max apply only to pooled actor types",
                "set kind to KIND_POOLED, or remove pool_min and pool_max",
            ));
        }
        return;
    }
    if settings.state_type.is_some() {
        diagnostics.push(stateful_pool(position, "state_type"));
    }
    if max != 0 && min > max {
        diagnostics.push(Diagnostic::new(
            position,
            format!("pool_min {min} is above pool_max {max}"),
            "raise pool_max or lower pool_min",
        ));
    }
}

fn stateful_pool(position: &Position, option: &str) -> Diagnostic {
    Diagnostic::new(
        position,
        format!("a pooled actor has no state, so '{option}' cannot be set"),
        format!("remove '{option}', or use another kind"),
    )
}

/// Translates Spawn's options to Callboard's settings. The kind defaults to NAMED. The durability is:
///
/// - volatile, if neither `stateful` nor `state_type` is set;
/// - otherwise snapshot, if `snapshot_interval` is set and the type is neither a projection nor `sourceable`;
/// - otherwise durable.
fn spawn_settings(
    message: &DynamicMessage,
    service: &ServiceDescriptor,
    position: &Position,
    diagnostics: &mut Vec<Diagnostic>,
) -> ActorSettings {
    let fields = Fields(message);
    let kind = match fields.number("kind") {
        0 | 1 => ActorKind::Named,
        2 | SPAWN_TASK | SPAWN_PROJECTION => ActorKind::Unnamed,
        3 => ActorKind::Pooled,
        other => {
            let name = usize::try_from(other).ok().and_then(|index| SPAWN_KINDS.get(index));
            diagnostics.push(Diagnostic::new(
                position,
                format!("kind {} is not supported", name.copied().unwrap_or("(unknown)")),
                "use NAMED, UNNAMED, POOLED, TASK or PROJECTION",
            ));
            ActorKind::Unnamed
        }
    };
    if !is_projection(service) {
        check_source(&fields, position, diagnostics);
    }
    let state_type =
        resolve_state_type(&fields.string("state_type"), service, position, diagnostics);
    // Changes and index entries are written with each commit, which snapshot types do not have.
    let commits = is_projection(service) || fields.is_true("sourceable");
    let interval = if commits { 0 } else { fields.number("snapshot_interval") };
    let stateful = fields.is_true("stateful");
    if kind == ActorKind::Pooled && stateful {
        diagnostics.push(stateful_pool(position, "stateful"));
    }
    let durability = match (stateful || state_type.is_some(), interval) {
        (false, _) => Durability::Volatile,
        (true, 0) => Durability::Durable,
        (true, _) => Durability::Snapshot,
    };
    let settings = ActorSettings {
        type_name: service.name().to_owned(),
        kind,
        durability,
        state_type,
        idle_timeout_ms: fields.number("deactivate_timeout"),
        snapshot_interval_ms: if durability == Durability::Snapshot { interval } else { 0 },
        turn_timeout_ms: if fields.number("kind") == SPAWN_TASK { TASK_TURN_TIMEOUT_MS } else { 0 },
        mailbox_limit: 0,
        shards: 0,
        speculation_off: false,
        pool_min: 0,
        pool_max: 0,
        run_retention_ms: None,
    };
    check_pool(&settings, position, diagnostics);
    settings
}

/// Checks the projection settings of a Spawn actor that is not a projection itself.
fn check_source(fields: &Fields<'_>, position: &Position, diagnostics: &mut Vec<Diagnostic>) {
    for name in ["strict_events_ordering", "events_retention_strategy"] {
        if fields.is_set(name) {
            diagnostics.push(Diagnostic::new(
                position,
                format!("'{name}' is not supported, because there is no stream of events"),
                format!("remove '{name}' from ({SPAWN_ACTOR})"),
            ));
        }
    }
    if fields.is_true("sourceable") && !fields.is_true("stateful") && !fields.is_set("state_type") {
        diagnostics.push(Diagnostic::new(
            position,
            "a 'sourceable' actor must be 'stateful'",
            "set 'stateful: true', or remove 'sourceable'",
        ));
    }
}

fn unknown_number(position: &Position, option: &str, number: u64, known: &str) -> Diagnostic {
    Diagnostic::new(position, format!("unknown {option} {number}"), format!("use {known}"))
}

/// Resolves the message that `state_type` names, searching from the service's innermost scope outwards as protobuf
/// does.
fn resolve_state_type(
    name: &str,
    service: &ServiceDescriptor,
    position: &Position,
    diagnostics: &mut Vec<Diagnostic>,
) -> Option<String> {
    if name.is_empty() {
        return None;
    }
    let visible = imported(&service.parent_file());
    let is_message = |name: &str| {
        let message = service.parent_pool().get_message_by_name(name);
        message.is_some_and(|message| visible.contains(message.parent_file().name()))
    };
    let package = service.package_name();
    let candidates: Vec<String> = match name.strip_prefix('.') {
        Some(full_name) => vec![full_name.to_owned()],
        None => scopes(package).map(|scope| join(scope, name)).collect(),
    };
    let resolved = candidates.iter().find(|name| is_message(name));
    if resolved.is_none() {
        diagnostics.push(Diagnostic::new(
            position,
            format!("state_type \"{name}\" is not a known message"),
            format!(
                "write the message's full name or its name within package \"{package}\", and import its file"
            ),
        ));
    }
    resolved.cloned()
}

/// Returns the paths of the file and of all its direct and indirect imports.
fn imported(file: &FileDescriptor) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let mut waiting = vec![file.clone()];
    while let Some(file) = waiting.pop() {
        if seen.insert(file.name().to_owned()) {
            waiting.extend(file.dependencies());
        }
    }
    seen
}

fn scopes(package: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(package), |scope| {
        (!scope.is_empty()).then(|| scope.rsplit_once('.').map_or("", |(outer, _)| outer))
    })
}

fn join(scope: &str, name: &str) -> String {
    if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") }
}
