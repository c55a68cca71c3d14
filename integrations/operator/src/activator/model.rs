//! Reads an Activator, in Callboard's form or in Spawn's.

use std::collections::BTreeSet;

use callboard::{
    ActorId, Json, Payload,
    proto::control::v1::{
        CreateScheduleRequest, ScheduleSpec,
        schedule_spec::{Argument, When},
    },
};
use callboard_connect_api::Kind;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    names::hash,
    overlay::without_nulls,
    problem::{Problem, Result},
    resources::activator::{ActivatorSpec, Schedule},
};

/// A schedule is named `k8s:ACTIVATOR`, or `k8s:ACTIVATOR:SOURCE:SINK` for Spawn's bindings.
pub(super) const SCHEDULE_PREFIX: &str = "k8s:";
/// The metadata entry that identifies a schedule's declaration. Nodes normalise a spec, so it cannot be compared directly.
pub(super) const HASH_ENTRY: &str = "activator-hash";

pub(super) struct Model {
    pub(super) system: String,
    pub(super) declared: Declared,
}

pub(super) enum Declared {
    Schedules(Vec<CreateScheduleRequest>),
    Connector(Connector),
}

pub(super) struct Connector {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) definition: Value,
    pub(super) is_paused: bool,
}

impl Model {
    pub(super) fn new(name: &str, spec: &ActivatorSpec) -> Result<Self> {
        let system = spec.actor_system.as_deref().map(|name| name.trim().to_owned());
        let is_paused = spec.suspend == Some(true);
        let connectors =
            [(Kind::Source, &spec.source), (Kind::Sink, &spec.sink), (Kind::Bridge, &spec.bridge)];
        if let Some((kind, definition)) =
            connectors.into_iter().find(|(_, definition)| definition.is_some())
        {
            let connector =
                Connector { name: name.to_owned(), kind, definition: json!(definition), is_paused };
            return Ok(Self {
                system: system.unwrap_or_default(),
                declared: Declared::Connector(connector),
            });
        }
        let schedules = match &spec.schedule {
            Some(schedule) => vec![(name.to_owned(), schedule.clone())],
            None => spawn_schedules(name, spec)?,
        };
        // In Spawn, each system is an ActorSystem. Without `spec.actorSystem`, all schedules must name the same system.
        let mut systems: BTreeSet<String> =
            schedules.iter().filter_map(|(_, it)| it.system.clone()).collect();
        let system = system
            .or_else(|| systems.pop_first().filter(|_| systems.is_empty()))
            .ok_or_else(|| {
                Problem::unsupported(
                    "more than one value of spec.bindings.sinks[].system",
                    "write one Activator per system",
                )
            })?;
        let requests = schedules.iter().map(|(name, schedule)| request(name, schedule, is_paused));
        Ok(Self { system, declared: Declared::Schedules(requests.collect::<Result<_>>()?) })
    }
}

fn request(name: &str, schedule: &Schedule, paused: bool) -> Result<CreateScheduleRequest> {
    let Schedule { cron, every, time_zone, system, r#type, key, action, argument } =
        schedule.clone();
    let system = system.unwrap_or_else(|| "default".to_owned());
    let when = match every {
        Some(every) => When::IntervalMs(every.parse()?.as_millis().try_into().unwrap_or(u64::MAX)),
        None => When::Cron(cron.unwrap_or_default()),
    };
    let spec = ScheduleSpec {
        target: Some(ActorId { system: system.clone(), r#type, key: key.unwrap_or_default() }),
        action,
        metadata: [(
            HASH_ENTRY.to_owned(),
            hash(&json!([without_nulls(json!(schedule)), argument])),
        )]
        .into(),
        argument: argument.map(|value| encode(value.to_string())),
        when: Some(when),
        time_zone: time_zone.unwrap_or_default(),
        ..ScheduleSpec::default()
    };
    let name = format!("{SCHEDULE_PREFIX}{name}");
    Ok(CreateScheduleRequest {
        system,
        name,
        spec: Some(spec),
        paused,
        replace: true,
        request_id: String::new(),
    })
}

/// A protobuf Value would round large integers, so those are sent as text.
fn encode(text: String) -> Argument {
    match Json::parse(&text) {
        Ok(json) if json.fits_value() => Argument::Json(json.into_value()),
        _ => Argument::Payload(Payload {
            content_type: "application/json".into(),
            data: text.into(),
            ..Payload::default()
        }),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Bindings {
    sources: Vec<CronSource>,
    sinks: Vec<CronSink>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CronSource {
    name: String,
    expr: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CronSink {
    name: String,
    system: Option<String>,
    actor: String,
    #[serde(alias = "command")]
    action: String,
    binding: Vec<callboard_connect_api::Named>,
}

fn spawn_schedules(activator: &str, spec: &ActivatorSpec) -> Result<Vec<(String, Schedule)>> {
    let kind = spec
        .activator
        .as_ref()
        .and_then(|it| it.0.get("type")?.as_str())
        .unwrap_or("(missing)")
        .trim();
    if !kind.eq_ignore_ascii_case("cron") {
        let advice = match kind.to_lowercase().as_str() {
            "grpc" | "http" | "api" => {
                "the ActorSystem's Service already serves every actor over gRPC and HTTP"
            }
            _ => "declare the broker in spec.source instead",
        };
        return Err(Problem::unsupported(&format!("spec.activator.type {kind}"), advice));
    }
    let invalid = |cause: &str| Problem::invalid(format!("spec.bindings: {cause}"));
    let bindings =
        Bindings::deserialize(json!(spec.bindings)).map_err(|error| invalid(&error.to_string()))?;
    let mut schedules = Vec::new();
    for (sink, bound) in
        bindings.sinks.iter().flat_map(|sink| sink.binding.iter().map(move |it| (sink, &it.name)))
    {
        let source = bindings.sources.iter().find(|source| source.name == *bound);
        let source = source.ok_or_else(|| invalid(&format!("there is no source named {bound}")))?;
        let name = format!("{activator}:{bound}:{}", sink.name);
        if schedules.iter().any(|(known, _)| *known == name) {
            return Err(invalid(&format!("the sink {} is bound to {bound} twice", sink.name)));
        }
        let (actor_type, key) = sink.actor.split_once('/').unwrap_or((&sink.actor, ""));
        let schedule = Schedule {
            cron: Some(source.expr.clone()),
            system: Some(sink.system.clone().unwrap_or_else(|| "spawn-system".to_owned())),
            r#type: actor_type.to_owned(),
            key: Some(key.to_owned()),
            action: sink.action.clone(),
            ..Schedule::default()
        };
        schedules.push((name, schedule));
    }
    if schedules.is_empty() { Err(invalid("no sink is bound to a source")) } else { Ok(schedules) }
}

pub(super) fn ignored_fields(spec: &ActivatorSpec) -> Vec<String> {
    let fields = spec.activator.iter().flat_map(|it| it.0.keys()).filter(|name| *name != "type");
    let bindings =
        (spec.bindings.is_some() && spec.activator.is_none()).then(|| "spec.bindings".to_owned());
    fields.map(|name| format!("spec.activator.{name}")).chain(bindings).collect()
}
