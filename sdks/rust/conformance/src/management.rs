//! The commands for schedules, single actors and dead letters, which use the generated gRPC clients.

use callboard::{
    ActorId, Codec, Json, Payload, PayloadExt, Result,
    proto::control::v1::{
        actors_service_client::ActorsServiceClient as Actors,
        dead_letters_service_client::DeadLettersServiceClient as DeadLetters,
        schedule_spec::{Argument, When},
        schedules_service_client::SchedulesServiceClient as Schedules,
        *,
    },
    raw::{Client, request_id},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::actor_json;

/// Calls a method, and leaves the request's other fields at their defaults.
macro_rules! rpc {
    ($client:ident, $service:ident.$method:ident, $request:ident { $($field:ident $(: $value:expr)?),* }) => {{
        #[allow(clippy::needless_update, reason = "only some requests have other fields")]
        let request = $request { $($field $(: $value)?,)* ..Default::default() };
        $client.rpc(request, |channel, request| async { $service::new(channel).$method(request).await }).await?
    }};
}

/// Returns a field of a command, or the default if it is missing.
fn get<T: DeserializeOwned + Default>(command: &Value, name: &str) -> T {
    T::deserialize(&command[name]).unwrap_or_default()
}

pub(crate) async fn execute(client: &Client, op: &str, command: &Value) -> Result<Value> {
    match op {
        "list_schedules" => list_schedules(client, command).await,
        "list_dead_letters" => list_dead_letters(client, command).await,
        "history" => history(client, command).await,
        "retry_dead_letter" => {
            rpc!(
                client,
                DeadLetters.retry_dead_letter,
                RetryDeadLetterRequest { id: get(command, "letter") }
            );
            Ok(Value::Null)
        }
        "drop_dead_letter" => {
            rpc!(
                client,
                DeadLetters.drop_dead_letter,
                DropDeadLetterRequest { id: get(command, "letter") }
            );
            Ok(Value::Null)
        }
        _ if op.ends_with("_schedule") => schedule(client, op, command).await,
        _ => actor(client, op, command).await,
    }
}

async fn schedule(client: &Client, op: &str, command: &Value) -> Result<Value> {
    let name = get::<Option<String>>(command, "name").unwrap_or_else(request_id);
    let spec = Some(spec(&command["spec"])?);
    let request_id = request_id();
    let schedule = match op {
        "create_schedule" => {
            let paused = get(command, "paused");
            rpc!(
                client,
                Schedules.create_schedule,
                CreateScheduleRequest { name, spec, paused, request_id }
            )
            .schedule
        }
        "update_schedule" => {
            let if_generation = get(command, "if_generation");
            rpc!(
                client,
                Schedules.update_schedule,
                UpdateScheduleRequest { name, spec, if_generation }
            )
            .schedule
        }
        "get_schedule" => {
            rpc!(client, Schedules.get_schedule, GetScheduleRequest { name }).schedule
        }
        "pause_schedule" => {
            rpc!(client, Schedules.pause_schedule, PauseScheduleRequest { name }).schedule
        }
        "resume_schedule" => {
            rpc!(client, Schedules.resume_schedule, ResumeScheduleRequest { name }).schedule
        }
        "trigger_schedule" => {
            rpc!(client, Schedules.trigger_schedule, TriggerScheduleRequest { name, request_id })
                .schedule
        }
        "delete_schedule" => {
            rpc!(client, Schedules.delete_schedule, DeleteScheduleRequest { name, request_id });
            None
        }
        _ => {
            let count = get(command, "count");
            let after_ms = get(command, "after_ms");
            let preview = rpc!(
                client,
                Schedules.preview_schedule,
                PreviewScheduleRequest { spec, count, after_ms }
            );
            return Ok(json!(preview.times_ms));
        }
    };
    Ok(json!(schedule.map(schedule_json)))
}

async fn actor(client: &Client, op: &str, command: &Value) -> Result<Value> {
    let actor = Some(target(command));
    let revision = command["revision"].as_u64();
    let time = get(command, "time_ms");
    Ok(match op {
        "checkpoint_actor" => {
            let saved = rpc!(client, Actors.checkpoint_actor, CheckpointActorRequest { actor });
            json!({"revision": saved.revision})
        }
        "delete_actor" => {
            let deleted = rpc!(client, Actors.delete_actor, DeleteActorRequest { actor });
            json!({"revision": deleted.revision})
        }
        "deactivate_actor" => {
            rpc!(client, Actors.deactivate_actor, DeactivateActorRequest { actor });
            Value::Null
        }
        "state_at" => {
            use get_revision_request::At;
            let at = Some(revision.map_or(At::TimeMs(time), At::Revision));
            let past = rpc!(client, Actors.get_revision, GetRevisionRequest { actor, at });
            let Revision { revision, committed_at_ms, .. } = past.revision.unwrap_or_default();
            let state = payload_json(past.state);
            json!({"revision": revision, "committed_at_ms": committed_at_ms, "state": state, "tags": past.tags})
        }
        _ => {
            use restore_actor_request::At;
            let at = Some(revision.map_or(At::TimeMs(time), At::Revision));
            let done = rpc!(client, Actors.restore_actor, RestoreActorRequest { actor, at });
            json!({"revision": done.revision, "restored": done.restored})
        }
    })
}

async fn list_schedules(client: &Client, command: &Value) -> Result<Value> {
    let mut all = Vec::new();
    let mut page_token = String::new();
    loop {
        let name_prefix = get(command, "prefix");
        let page = rpc!(
            client,
            Schedules.list_schedules,
            ListSchedulesRequest { name_prefix, page_token }
        );
        all.extend(page.schedules.into_iter().map(schedule_json));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(all.into());
        }
    }
}

async fn list_dead_letters(client: &Client, command: &Value) -> Result<Value> {
    let mut all = Vec::new();
    let mut page_token = String::new();
    loop {
        let source_type = get(command, "source_type");
        let page = rpc!(
            client,
            DeadLetters.list_dead_letters,
            ListDeadLettersRequest { source_type, page_token }
        );
        all.extend(page.letters.into_iter().map(dead_letter_json));
        page_token = page.next_page_token;
        if page_token.is_empty() {
            return Ok(all.into());
        }
    }
}

async fn history(client: &Client, command: &Value) -> Result<Value> {
    let mut all = Vec::new();
    let mut below = 0;
    loop {
        let actor = Some(target(command));
        let page = rpc!(client, Actors.list_revisions, ListRevisionsRequest { actor, below });
        let Some(oldest) = page.revisions.last() else { return Ok(all.into()) };
        below = oldest.revision;
        all.extend(page.revisions.iter().map(|Revision { revision, committed_at_ms, state_bytes }| {
            json!({"revision": revision, "committed_at_ms": committed_at_ms, "state_bytes": state_bytes})
        }));
    }
}

fn target(command: &Value) -> ActorId {
    ActorId { system: "default".into(), r#type: get(command, "type"), key: get(command, "key") }
}

fn spec(spec: &Value) -> Result<ScheduleSpec> {
    let timings = [
        spec["at_ms"].as_i64().map(When::AtMs),
        spec["delay_ms"].as_u64().map(When::DelayMs),
        spec["every_ms"].as_u64().map(When::IntervalMs),
        get::<Option<_>>(spec, "every_months").map(When::IntervalMonths),
        get::<Option<_>>(spec, "cron").map(When::Cron),
    ];
    let argument = spec.get("argument").map(|value| Codec::json().encode(value)).transpose()?;
    let overlap = format!("OVERLAP_{}", get::<String>(spec, "overlap").to_uppercase());
    Ok(ScheduleSpec {
        target: Some(target(spec)),
        action: get(spec, "action"),
        argument: argument.map(Argument::Payload),
        metadata: get(spec, "metadata"),
        when: timings.into_iter().flatten().next(),
        time_zone: get(spec, "time_zone"),
        jitter_ms: get(spec, "jitter_ms"),
        overlap: Overlap::from_str_name(&overlap).unwrap_or_default().into(),
        catchup_window_ms: get(spec, "catch_up_ms"),
        starts_at_ms: get(spec, "starts_at_ms"),
        ends_at_ms: get(spec, "ends_at_ms"),
        max_firings: get(spec, "max_firings"),
    })
}

fn schedule_json(schedule: Schedule) -> Value {
    let spec = schedule.spec.unwrap_or_default();
    let target = spec.target.unwrap_or_default();
    let argument = spec.argument.map(|argument| match argument {
        Argument::Payload(payload) => payload_json(Some(payload)),
        Argument::Json(value) => json!(Json::from_value(value).ok()),
    });
    let time = |millis: i64| (millis != 0).then_some(millis);
    json!({
        "name": schedule.name, "type": target.r#type, "key": target.key, "action": spec.action,
        "argument": argument, "paused": schedule.paused, "generation": schedule.generation,
        "next_ms": time(schedule.next_ms), "fired": schedule.fired, "missed": schedule.missed,
        "failed": schedule.failed, "last_fired_ms": time(schedule.last_fired_ms),
        "last_error": Some(schedule.last_error).filter(|error| !error.is_empty()),
    })
}

fn dead_letter_json(dead: DeadLetter) -> Value {
    let error = dead.error.unwrap_or_default();
    json!({
        "letter": dead.id, "source": actor_json(dead.source.as_ref()), "target": actor_json(dead.target.as_ref()),
        "action": dead.action, "argument": payload_json(dead.payload), "request_id": dead.request_id,
        "reason": error.reason, "message": error.message, "attempts": dead.attempts,
        "created_at_ms": dead.created_at_ms, "died_at_ms": dead.died_at_ms,
    })
}

fn payload_json(payload: Option<Payload>) -> Value {
    payload.and_then(|payload| payload.json().ok()).unwrap_or_default()
}
