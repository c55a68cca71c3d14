//! Keeps the cluster's connectors in line with the Activators.
//!
//! Users' code refers to connectors by name, so the operator's cannot have a prefix. Instead, the ConfigMap
//! `SYSTEM-activators` lists them. Like the volumes, it outlives the ActorSystem.

use callboard::{
    ActorId,
    proto::gateway::v1::{
        GetStateRequest, InvokeRequest, gateway_service_client::GatewayServiceClient,
        invoke_request::Argument,
    },
};
use callboard_connect_api::{REGISTRY, Registry, STATUS, SYSTEM, State, Status};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::{
    ResourceExt,
    api::{Patch, PatchParams},
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::model::Connector;
use crate::{
    clock,
    cluster::{Cluster, or_missing},
    context::Context,
    names::Owner,
    overlay::Manifest,
    problem::{Problem, Result},
    resources::system::System,
};

const COMPONENT: &str = "activators";

pub(super) async fn apply(
    cx: &Context,
    cluster: &Cluster,
    system: &System,
    wanted: &Connector,
) -> Result<()> {
    let name = &wanted.name;
    let owner = Owner::new(system);
    let Some(status) = running_status(cluster).await? else {
        let system_name = &owner.name;
        return Err(if system.spec.as_ref().is_ok_and(|it| it.connectors.is_none()) {
            Problem::new(
                "NoConnectorProcess",
                format!("set spec.connectors in ActorSystem {system_name}"),
            )
        } else {
            Problem::progress(
                "WaitingForActorSystem",
                format!("no Pod of Deployment {system_name}-connect is running"),
            )
        });
    };
    if !listed(cx, &owner).contains(name) {
        set_listed(cx, &owner, name, true).await?;
    }
    let applying =
        || Problem::progress("Starting", "waiting for the connector processes to apply the change");
    let registry: Registry = state(cluster, REGISTRY).await?;
    let live = registry
        .connectors
        .get(name)
        .filter(|it| it.kind == wanted.kind && it.definition == wanted.definition);
    let Some(live) = live else {
        // A source would consume events between its creation and its pause.
        if wanted.is_paused && !registry.connectors.contains_key(name) {
            return Ok(());
        }
        call(cluster, "apply", json!({format!("{}s", wanted.kind): {name: wanted.definition}}))
            .await?;
        return Err(applying());
    };
    if live.paused != wanted.is_paused {
        call(cluster, if wanted.is_paused { "pause" } else { "resume" }, json!({"name": name}))
            .await?;
        return Err(applying());
    }
    let report = status
        .connectors
        .get(name)
        .filter(|it| it.generation >= live.generation)
        .ok_or_else(applying)?;
    match report.state {
        State::Starting => Err(applying()),
        State::Failing => {
            Err(Problem::new("ConnectorFailing", report.cause.clone().unwrap_or_default()))
        }
        State::Standby | State::Paused | State::Running | State::Waiting => Ok(()),
    }
}

/// Deletes each of the operator's connectors for which `keep` returns false. Returns true if a deletion has to wait
/// for a connector process.
pub(super) async fn retain(
    cx: &Context,
    system: &Owner,
    cluster: &Cluster,
    keep: impl Fn(&str) -> bool,
) -> Result<bool> {
    for name in listed(cx, system).into_iter().filter(|name| !keep(name)) {
        if running_status(cluster).await?.is_none() {
            return Ok(true);
        }
        let exists = state::<Registry>(cluster, REGISTRY).await?.connectors.contains_key(&name);
        // The Activator may have been applied again during these requests.
        if keep(&name) {
            continue;
        }
        tracing::info!(name, "deleting a connector that no Activator declares");
        if exists {
            call(cluster, "delete", json!({"name": name})).await?;
        }
        set_listed(cx, system, &name, false).await?;
    }
    Ok(false)
}

fn listed(cx: &Context, system: &Owner) -> Vec<String> {
    let list = cx.kubernetes.config_maps.get(&system.namespace, &system.child(COMPONENT));
    let list = list.filter(|it| system.matches(it.labels()));
    list.and_then(|it| it.data.clone()).unwrap_or_default().into_keys().collect()
}

async fn set_listed(cx: &Context, system: &Owner, connector: &str, is_listed: bool) -> Result<()> {
    let name = system.child(COMPONENT);
    let list = ConfigMap { metadata: system.kept_metadata(&name, COMPONENT), ..Default::default() };
    cx.kubernetes.apply(&cx.kubernetes.config_maps, system, &Manifest::new(list)).await?;
    // Activators are reconciled concurrently, so each patches only its own entry. The type cannot express a removal.
    let patch = Patch::Merge(json!({"data": {connector: is_listed.then_some("connector")}}));
    let api = cx.kubernetes.api::<ConfigMap>(&system.namespace);
    api.patch(&name, &PatchParams::default(), &patch).await?;
    Ok(())
}

async fn running_status(cluster: &Cluster) -> Result<Option<Status>> {
    let now = clock::now().as_millis().try_into().unwrap_or(i64::MAX);
    Ok(Some(state::<Status>(cluster, STATUS).await?).filter(|status| !status.is_stale(now)))
}

fn actor(name: &str) -> Option<ActorId> {
    Some(ActorId { system: SYSTEM.into(), r#type: name.into(), key: String::new() })
}

async fn state<T: DeserializeOwned + Default>(cluster: &Cluster, name: &str) -> Result<T> {
    let request = GetStateRequest { actor: actor(name), ..GetStateRequest::default() };
    let response = cluster.rpc(request, |channel, request| async {
        GatewayServiceClient::new(channel).get_state(request).await
    });
    let Some(state) = or_missing(response.await)?.state else { return Ok(T::default()) };
    serde_json::from_slice(&state.data).map_err(|error| {
        Problem::new(
            "OperatorTooOld",
            format!("cannot read the data of callboard-connect: {error}; upgrade the operator"),
        )
    })
}

async fn call(cluster: &Cluster, action: &str, argument: Value) -> Result<()> {
    let request = InvokeRequest {
        actor: actor(REGISTRY),
        action: action.into(),
        argument: Some(Argument::JsonText(argument.to_string())),
        request_id: callboard::raw::request_id(),
        age_ms: Some(0),
        ..InvokeRequest::default()
    };
    match cluster
        .rpc(request, |channel, request| async {
            GatewayServiceClient::new(channel).invoke(request).await
        })
        .await
    {
        Err(error) if error.is_from_actor() => Err(Problem::invalid(error.message())),
        result => Ok(result.map(drop)?),
    }
}
