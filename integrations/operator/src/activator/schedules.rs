//! Keeps the cluster's schedules in line with the Activators.

use callboard::ActorId;
use callboard::proto::control::v1::{
    CreateScheduleRequest, DeleteScheduleRequest, GetScheduleRequest, ListActorTypesRequest,
    ListSchedulesRequest, ListSystemsRequest, PauseScheduleRequest, ResumeScheduleRequest,
    Schedule, ScheduleSpec, actor_types_service_client::ActorTypesServiceClient,
    schedules_service_client::SchedulesServiceClient as Schedules,
    systems_service_client::SystemsServiceClient,
};
use callboard::proto::types::v1::ActorTypeDefinition;

use super::model::{HASH_ENTRY, SCHEDULE_PREFIX};
use crate::{
    cluster::{Cluster, or_missing},
    problem::{Problem, Result},
};

pub(super) async fn apply(cluster: &Cluster, schedules: &[CreateScheduleRequest]) -> Result<()> {
    let mut results = Vec::new();
    for wanted in schedules {
        let result = apply_one(cluster, wanted).await;
        results.push(result.map_err(|problem| problem.about(&format!("schedule {}", wanted.name))));
    }
    results.into_iter().collect()
}

async fn apply_one(cluster: &Cluster, wanted: &CreateScheduleRequest) -> Result<()> {
    let system = wanted.system.clone();
    let name = wanted.name.clone();
    let request = GetScheduleRequest { system: system.clone(), name: name.clone() };
    let live = cluster.rpc(request, |channel, request| async {
        Schedules::new(channel).get_schedule(request).await
    });
    let mut live = or_missing(live.await)?.schedule.unwrap_or_default();
    if declaration(live.spec.as_ref()) != declaration(wanted.spec.as_ref()) {
        let request =
            CreateScheduleRequest { request_id: callboard::raw::request_id(), ..wanted.clone() };
        let created = cluster.rpc(request, |channel, request| async {
            Schedules::new(channel).create_schedule(request).await
        });
        live = created.await?.schedule.unwrap_or_default();
    }
    if wanted.paused && !live.paused {
        let request = PauseScheduleRequest { system, name };
        cluster
            .rpc(request, |channel, request| async {
                Schedules::new(channel).pause_schedule(request).await
            })
            .await?;
    } else if live.paused && !wanted.paused {
        let request = ResumeScheduleRequest { system, name };
        cluster
            .rpc(request, |channel, request| async {
                Schedules::new(channel).resume_schedule(request).await
            })
            .await?;
    }
    if let Some(spec) = wanted.spec.as_ref().filter(|_| !wanted.paused) {
        check_target(cluster, spec).await?;
    }
    if wanted.paused || live.last_error.is_empty() {
        return Ok(());
    }
    Err(Problem::new("LastRunFailed", live.last_error))
}

/// Finds a mistyped name now, instead of at the first run.
async fn check_target(cluster: &Cluster, spec: &ScheduleSpec) -> Result<()> {
    let ActorId { system, r#type: name, .. } = spec.target.clone().unwrap_or_default();
    let request = ListActorTypesRequest { system: system.clone() };
    let response = cluster.rpc(request, |channel, request| async {
        ActorTypesServiceClient::new(channel).list_actor_types(request).await
    });
    let mut types = or_missing(response.await)?.types.into_iter().filter_map(|it| it.definition);
    let message = match types.find(|it| it.name == name) {
        Some(found) if found.actions.iter().any(|it| it.name == spec.action) => return Ok(()),
        Some(found) if is_undeclared_signal(&found, &spec.action) => return Ok(()),
        Some(_) => format!("the type {name} has no action {}", spec.action),
        None => format!("no host has registered the type {name} in the system {system}"),
    };
    Err(Problem::new("UnknownTarget", message))
}

/// Returns true for a signal to a workflow that declares no signals, and therefore accepts any.
fn is_undeclared_signal(definition: &ActorTypeDefinition, action: &str) -> bool {
    action.starts_with("signal.")
        && definition.actions.iter().any(|it| it.name == "$execute")
        && !definition.actions.iter().any(|it| it.name.starts_with("signal."))
}

fn declaration(spec: Option<&ScheduleSpec>) -> Option<&String> {
    spec?.metadata.get(HASH_ENTRY)
}

/// Deletes each of the operator's schedules for which `keep`, given the name of its Activator, returns false.
pub(super) async fn retain(
    cluster: &Cluster,
    keep: impl Fn(&str, &Schedule) -> bool,
) -> Result<()> {
    let systems = cluster.rpc(ListSystemsRequest {}, |channel, request| async move {
        SystemsServiceClient::new(channel).list_systems(request).await
    });
    for system in systems.await?.systems {
        let mut request = ListSchedulesRequest {
            system: system.name,
            name_prefix: SCHEDULE_PREFIX.into(),
            ..Default::default()
        };
        loop {
            let page = cluster
                .rpc(request.clone(), |channel, request| async {
                    Schedules::new(channel).list_schedules(request).await
                })
                .await?;
            for live in page.schedules {
                let activator = live.name.split(':').nth(1).unwrap_or_default();
                if declaration(live.spec.as_ref()).is_some() && !keep(activator, &live) {
                    delete(cluster, live).await?;
                }
            }
            if page.next_page_token.is_empty() {
                break;
            }
            request.page_token = page.next_page_token;
        }
    }
    Ok(())
}

async fn delete(cluster: &Cluster, Schedule { system, name, .. }: Schedule) -> Result<()> {
    tracing::info!(system, name, "deleting a schedule that no Activator declares");
    let request = DeleteScheduleRequest { system, name, request_id: callboard::raw::request_id() };
    cluster
        .rpc(request, |channel, request| async {
            Schedules::new(channel).delete_schedule(request).await
        })
        .await?;
    Ok(())
}
